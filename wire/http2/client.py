"""The client side of long-lived streams, with the interface of grpc.aio's channel and call.

Invariant: errors are grpc.aio's exceptions with its status codes, so callers work with either implementation.
"""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final
from urllib.parse import unquote

import grpc
import grpc.aio

from wire.http2.connection import Connection, Headers
from wire.http2.inbox import Inbox, until_writable
from wire.http2.stream import Stream
from wire.tls import CertificateProblem, Certificates
from wire.tls_roles import NODE

_CODES: Final = {str(code.value[0]): code for code in grpc.StatusCode}
# The prefix of the details of a call that is UNAVAILABLE because of a certificate.
TLS_ERROR: Final = "TLS error: "


def rpc_error(code: grpc.StatusCode, details: str) -> grpc.aio.AioRpcError:
    """Return the exception that grpc.aio raises for a call that ended with this status."""
    return grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata(), details)


class PipeChannel:
    """A channel to one server. It connects when the first call needs the connection."""

    def __init__(
        self,
        address: str,
        connect_s_max: float | None = None,
        certificates: Certificates | None = None,
        server_role: str = NODE,
    ) -> None:
        """`address` is `host:port` or `[IPv6]:port`. With `certificates`, the server must have `server_role`."""
        self.certificates = certificates
        self._server_role = server_role
        self.address = address
        self._connect_s_max = connect_s_max
        self._connecting: asyncio.Task[Connection] | None = None
        self._calls: list[PipeCall] = []

    async def __aenter__(self) -> PipeChannel:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        for call in self._calls:
            call.cancel()
        connecting = self._connecting
        if connecting is None:
            return
        if not connecting.done():
            connecting.cancel()
        await asyncio.wait((connecting,))
        if not connecting.cancelled() and connecting.exception() is None:
            connecting.result().close()

    @property
    def is_lost(self) -> bool:
        """Whether the connection has failed to open, has closed, or accepts no new calls."""
        connecting = self._connecting
        if connecting is None or not connecting.done():
            return False
        if connecting.cancelled() or connecting.exception():
            return True
        return connecting.result().is_draining or bool(connecting.result().transport.is_closing())

    async def connection(self) -> Connection:
        """Return the connection, waiting for it to be established. Raises OSError."""
        if self._connecting is None:
            self._connecting = asyncio.ensure_future(self._connect())
        if not self._connecting.done():
            # Waiting like this, a cancelled waiter does not cancel the attempt, nor a cancelled attempt the waiters.
            await asyncio.wait((self._connecting,))
        if self._connecting.cancelled():
            raise ConnectionError("the channel was closed")
        return self._connecting.result()

    async def _connect(self) -> Connection:
        host, _, port = self.address.rpartition(":")
        loop, new_connection = asyncio.get_running_loop(), partial(Connection, is_client=True)
        async with asyncio.timeout(self._connect_s_max):
            if self.certificates is not None:
                return await self.certificates.connect(new_connection, host.strip("[]"), int(port), self._server_role)
            _, connection = await loop.create_connection(new_connection, host.strip("[]"), int(port))
        return connection

    def stream_stream(
        self, path: str, *, request_serializer: Callable[[Any], bytes], response_deserializer: Callable[[bytes], Any]
    ) -> Callable[[], PipeCall]:
        """Return a function that starts a bidirectional call, as in grpc.aio."""

        def call() -> PipeCall:
            made = PipeCall(self, path, request_serializer, response_deserializer)
            self._calls.append(made)
            return made

        return call


class PipeCall:
    def __init__(
        self,
        channel: PipeChannel,
        path: str,
        encode: Callable[[Any], bytes],
        decode: Callable[[bytes], Any],
        metadata: Sequence[tuple[str, str]] = (),
    ) -> None:
        self._metadata = metadata
        self._channel = channel
        self._path = path
        self._encode = encode
        self._decode = decode
        self._connection: Connection | None = None
        self._stream: Stream | None = None
        self.inbox: Inbox | None = None
        # The status code and details, once the call has ended.
        self._status: tuple[grpc.StatusCode, str] | None = None
        # A reader and a writer may both try to open the stream.
        self._opening = asyncio.Lock()

    async def _open(self) -> Stream:
        async with self._opening:
            if self._stream is not None:
                return self._stream
            if self._status is not None:
                raise self._error()
            try:
                connection = await self._channel.connection()
            except OSError as error:
                prefix = TLS_ERROR if isinstance(error, CertificateProblem) else ""
                self._status = (grpc.StatusCode.UNAVAILABLE, f"{prefix}{str(error) or type(error).__name__}")
                raise self._error() from error
            if self._status is not None:
                raise self._error()
            headers: Headers = [
                (":method", "POST"),
                (":scheme", "http" if self._channel.certificates is None else "https"),
                (":path", self._path),
                (":authority", self._channel.address),
                ("te", "trailers"),
                ("content-type", "application/grpc"),
                ("user-agent", "trizone"),
                *self._metadata,
            ]
            self._connection = connection
            if connection.closed.done() or connection.is_draining:
                self._status = (grpc.StatusCode.UNAVAILABLE, self._why_lost())
                raise self._error()
            stream = self._stream = connection.open_stream(headers)
            self.inbox = Inbox(stream, self._decode)
            stream.ended = self._ended
            return stream

    def _ended(self, trailers: dict[str, str] | None) -> None:
        if self._status is None:
            if trailers is None:
                self._status = (grpc.StatusCode.UNAVAILABLE, self._why_lost())
            else:
                code = _CODES.get(trailers.get("grpc-status", ""), grpc.StatusCode.UNKNOWN)
                self._status = (code, unquote(trailers.get("grpc-message", "")))
        if self.inbox is not None:
            self.inbox.end()
        if self._stream is not None:
            self._stream.writable()

    def _why_lost(self) -> str:
        certificates, connection = self._channel.certificates, self._connection
        if certificates is None or connection is None or connection.has_received:
            return "the connection was lost"
        # In TLS 1.3, the server checks the client's certificate after the client has finished its handshake.
        return f"{TLS_ERROR}it closed the connection after the handshake, and may not trust {certificates.cert_file}"

    def _error(self) -> grpc.aio.AioRpcError:
        return rpc_error(*self._status or (grpc.StatusCode.UNKNOWN, ""))

    async def write(self, message: Any) -> None:
        """Send a message, and wait until the peer can accept more. Raises AioRpcError if the call has ended."""
        stream = self._stream or await self._open()
        if self._status is not None:
            raise self._error()
        stream.send(self._encode(message))
        if stream.is_blocked:
            await until_writable(stream, lambda: self._status is not None)

    def done_writing(self) -> None:
        """Half-close the stream. Call this only after the last `write` has returned."""
        if self._status is None and self._stream is not None and self._connection is not None:
            self._connection.half_close(self._stream)

    async def read(self) -> Any:
        """Return the next message or grpc.aio.EOF. Raises AioRpcError if the call ended with a status other than OK."""
        if self._stream is None:
            await self._open()
        assert self.inbox is not None, "the inbox is created with the stream"
        try:
            return await anext(self.inbox)
        except StopAsyncIteration:
            if self._status is not None and self._status[0] is not grpc.StatusCode.OK:
                raise self._error() from None
            return grpc.aio.EOF

    async def code(self) -> grpc.StatusCode:
        """Return the call's status code, or OK if the call has not ended."""
        return self._status[0] if self._status is not None else grpc.StatusCode.OK

    def cancel(self) -> bool:
        """Cancel the call. Returns False if it has already ended."""
        if self._status is not None:
            return False
        self._status = (grpc.StatusCode.CANCELLED, "cancelled by the client")
        if self._stream is not None and self._connection is not None:
            self._connection.reset(self._stream)
            self._ended(None)
        return True
