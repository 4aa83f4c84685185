"""A server for grpc.aio handlers, which serves unary, server-streaming and bidirectional calls.

Invariants: a handler is cancelled when its call ends, and a request that cannot be served gets the matching gRPC
status.
"""

import asyncio
import re
import socket
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple, cast
from urllib.parse import quote

import grpc
import grpc.aio
from google.protobuf.message import DecodeError
from h2.errors import ErrorCodes

from runtime.compression import Corrupt, TooLarge, gunzip, inflate
from runtime.logs import get_logger
from wire.http2.connection import KEEPALIVE_S, Connection, Headers
from wire.http2.inbox import Inbox, until_writable
from wire.http2.preface import PrefaceReader
from wire.http2.stream import MESSAGE_BYTES_MAX, Stream
from wire.http2.unauthenticated import UnauthenticatedConnections, UnauthenticatedLimits
from wire.tls import ServerTls
from wire.tls_listener import TlsListener
from wire.tls_roles import method_refusal, role_of

log = get_logger()

_OK = grpc.StatusCode.OK
_UNIT_S: Final = {"H": 3600.0, "M": 60.0, "S": 1.0, "m": 1e-3, "u": 1e-6, "n": 1e-9}
_LISTEN_BACKLOG = 512
_DEFAULT_LIMITS: Final = UnauthenticatedLimits()
# Messages are decompressed on the event loop, so the number of gzip members is limited to bound the time.
_DECOMPRESSORS: Final[dict[str, Callable[[bytes, int], bytes]]] = {
    "gzip": partial(gunzip, members_max=16),
    "deflate": inflate,
}
_ENCODINGS: Final = ("identity", *_DECOMPRESSORS)
_RESPONSE_HEADERS: Final = [("content-type", "application/grpc"), ("grpc-accept-encoding", ",".join(_ENCODINGS))]
_CONTENT_TYPE: Final = re.compile(r"application/grpc(\+proto)?\s*(;.*)?", re.IGNORECASE)
# Clients reject trailers above 8 KiB, and percent-encoding can turn one character into twelve bytes.
_DETAILS_LENGTH_MAX = 512
# The time allowed for a peer to read the output that is still unsent when its handler ends.
_LAST_WRITES_S_MAX = 10.0


class _Compressed(bytes):
    """A message that is still compressed. It is decompressed only when read, because it may grow a thousandfold."""


class _Details(NamedTuple):
    """The call details that a grpc.GenericRpcHandler uses to look up a method."""

    method: str
    invocation_metadata: Sequence[tuple[str, str]]


class CallAborted(Exception):
    """Raised to end a call with a gRPC status."""

    def __init__(self, code: grpc.StatusCode, details: str, *, http_status: int = 200) -> None:
        """`http_status` differs from 200 only for a request that is not gRPC."""
        super().__init__(details)
        self.http_status = http_status
        self.code = code
        self.details = details


class PipeContext:
    """The subset of grpc.aio.ServicerContext that the handlers use."""

    def __init__(self, connection: Connection, stream: Stream, headers: dict[str, str]) -> None:
        self._connection = connection
        self._stream = stream
        self._headers = headers

    def invocation_metadata(self) -> tuple[tuple[str, str], ...]:
        return tuple(self._headers.items())

    def peer(self) -> str:
        return str(self._connection.transport.get_extra_info("peername"))

    def peer_host(self) -> str:
        """Return the caller's IP address, or "" if the connection is already lost."""
        peer = self._connection.transport.get_extra_info("peername")
        return str(peer[0]).removeprefix("::ffff:") if peer else ""

    def peer_role(self) -> str:
        """Return the role in the caller's certificate, or "" if there is none."""
        return role_of(self._connection.transport.get_extra_info("peercert"))

    async def write(self, message: Any) -> None:
        """Send a message, and wait until the peer can accept more."""
        stream = self._stream
        if not stream.is_over:
            stream.send(message.SerializeToString())
        if stream.is_blocked:
            await until_writable(stream, lambda: stream.is_over)

    async def abort(self, code: grpc.StatusCode, details: str = "") -> None:
        raise CallAborted(code, details)


class _Refused(asyncio.Protocol):
    """Aborts a connection that exceeds the server's connection limit."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        cast(asyncio.Transport, transport).abort()


class PipeServer:
    """A replacement for grpc.aio.server that runs on the event loop."""

    def __init__(
        self,
        *,
        message_bytes_max: int = MESSAGE_BYTES_MAX,
        http1_refusal: bytes = b"",
        ping_timeout_s: float = KEEPALIVE_S,
        tls: ServerTls | None = None,
        connections_max: int | None = None,
        is_authentic: Callable[[str, PipeContext], bool] | None = None,
        unauthenticated_limits: UnauthenticatedLimits = _DEFAULT_LIMITS,
    ) -> None:
        """`http1_refusal` is the response for HTTP/1 clients. If it is empty, their connections are just closed.

        With `tls`, each call is checked against the caller's role (wire.tls_roles). With `is_authentic`, a connection
        is subject to `unauthenticated_limits` until that function accepts the path and headers of one of its calls.
        """
        self._is_authentic = is_authentic
        self._unauthenticated = UnauthenticatedConnections(unauthenticated_limits)
        self._tls = tls
        self._connections_max = connections_max
        # Connections whose protocol is not known yet, oldest first.
        self._undecided: dict[PrefaceReader, None] = {}
        self._ping_timeout_s = ping_timeout_s
        self._message_bytes_max = message_bytes_max
        self._bytes_max_by_path: dict[str, int] = {}
        self._http1_refusal = http1_refusal
        self._handlers: list[grpc.GenericRpcHandler] = []
        self._sockets: list[socket.socket] = []
        self._servers: list[asyncio.Server | TlsListener] = []
        self._connections: set[Connection] = set()
        self._tasks: set[asyncio.Task[None]] = set()

    def add_generic_rpc_handlers(self, handlers: Iterable[grpc.GenericRpcHandler]) -> None:
        self._handlers += handlers

    def limit_messages(self, path: str, bytes_max: int) -> None:
        """Override the server's message size limit for one method."""
        self._bytes_max_by_path[path] = bytes_max

    def add_insecure_port(self, address: str) -> int:
        """Bind `host:port` and return the port. The name is grpc.aio's, but TLS still applies. Raises OSError."""
        host, _, port = address.rpartition(":")
        family = socket.AF_INET6 if host.startswith("[") else socket.AF_INET
        bound = socket.create_server(
            (host.strip("[]"), int(port)),
            family=family,
            backlog=_LISTEN_BACKLOG,
            # runtime.listening expects a socket on `::` to accept both IPv4 and IPv6.
            dualstack_ipv6=host == "[::]" and socket.has_dualstack_ipv6(),
        )
        self._sockets.append(bound)
        return int(bound.getsockname()[1])

    async def start(self) -> None:
        loop = asyncio.get_running_loop()
        for bound in self._sockets:
            if self._tls is None:
                self._servers.append(await loop.create_server(self._first_protocol, sock=bound))
            else:
                self._servers.append(self._tls.serve(self._first_protocol, bound))

    async def stop(self, grace: float | None) -> None:
        """Stop accepting connections, give calls in flight `grace` seconds to finish, and then cancel them."""
        for server in self._servers:
            server.close()
        if self._tasks and grace:
            await asyncio.wait(self._tasks, timeout=grace)
        for task in self._tasks:
            task.cancel()
        for connection in list(self._connections):
            connection.close()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _first_protocol(self) -> asyncio.Protocol:
        if self._is_authentic is not None and len(self._undecided) >= self._unauthenticated.limits.count_max:
            self._evict_undecided()
        count = len(self._connections) + len(self._undecided)
        if self._connections_max is not None and count >= self._connections_max and not self._evict_one():
            return _Refused()
        if not self._http1_refusal:
            return self._accept()
        reader = PrefaceReader(self._accept, self._http1_refusal, self._decided)
        self._undecided[reader] = None
        return reader

    def _decided(self, reader: PrefaceReader) -> None:
        self._undecided.pop(reader, None)

    def _evict_one(self) -> bool:
        """Close one connection that has not authenticated yet. Returns False if there is none.

        The oldest connection of the larger group is closed: those whose protocol is still unknown, or the others.
        """
        if self._is_authentic is not None and len(self._undecided) > len(self._unauthenticated.connections):
            self._evict_undecided()
            return True
        return self._unauthenticated.evict_oldest()

    def _evict_undecided(self) -> None:
        oldest = next(iter(self._undecided))
        del self._undecided[oldest]
        oldest.abort()

    def _accept(self) -> asyncio.Protocol:
        def opened(stream: Stream, headers: dict[str, str]) -> None:
            self._begin(connection, stream, headers)

        connection = Connection(is_client=False, opened=opened, ping_timeout_s=self._ping_timeout_s)
        self._connections.add(connection)
        connection.closed.add_done_callback(lambda _: self._connections.discard(connection))
        return connection if self._is_authentic is None else self._unauthenticated.admit(connection)

    def _begin(self, connection: Connection, stream: Stream, headers: dict[str, str]) -> None:
        details: Any = _Details(headers.get(":path", ""), ())
        is_unauthenticated = connection in self._unauthenticated.connections
        if (
            is_unauthenticated
            and self._is_authentic
            and self._is_authentic(details.method, PipeContext(connection, stream, headers))
        ):
            self._unauthenticated.trust(connection)
        method: Any = next((found for one in self._handlers if (found := one.service(details)) is not None), None)
        parse = method.request_deserializer if method is not None else bytes
        bytes_max = self._bytes_max_by_path.get(details.method, self._message_bytes_max)
        if connection in self._unauthenticated.connections:
            bytes_max = min(bytes_max, self._unauthenticated.limits.message_bytes_max)
        encoding = headers.get("grpc-encoding", "")
        inbox = Inbox(stream, partial(_decode, parse, encoding, bytes_max))
        stream.message_bytes_max = bytes_max
        stream.rejected = lambda reason, is_too_large: inbox.fail(_bad_message(reason, is_too_large))
        if encoding in _DECOMPRESSORS:
            stream.arrived_compressed = lambda message: stream.arrived(_Compressed(message))
        call = _ServedCall(connection, stream, headers, method, inbox, checks_role=self._tls is not None)
        task = asyncio.get_running_loop().create_task(call.run())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

        def ended(_trailers: dict[str, str] | None) -> None:
            inbox.end()
            task.cancel()

        stream.ended = ended


class _ServedCall:
    __slots__ = ("_checks_role", "_connection", "_context", "_headers", "_headers_sent", "_inbox", "_method", "_stream")

    def __init__(
        self,
        connection: Connection,
        stream: Stream,
        headers: dict[str, str],
        method: Any,
        inbox: Inbox,
        *,
        checks_role: bool,
    ) -> None:
        self._checks_role = checks_role
        self._connection = connection
        self._stream = stream
        self._headers = headers
        self._method = method
        self._inbox = inbox
        self._context = PipeContext(connection, stream, headers)
        self._headers_sent = False

    async def run(self) -> None:
        """Run the handler, and end the call with its status."""
        code, details, http_status = _OK, "", 200
        try:
            async with asyncio.timeout(_timeout_s(self._headers.get("grpc-timeout", ""))):
                await self._serve()
        except CallAborted as aborted:
            code, details, http_status = aborted.code, aborted.details, aborted.http_status
        except TimeoutError:
            code, details = grpc.StatusCode.DEADLINE_EXCEEDED, "deadline exceeded"
        except Exception as error:
            log.error("call_failed", path=self._headers.get(":path", ""), exc_info=error)
            code, details = grpc.StatusCode.UNKNOWN, repr(error)
        with suppress(TimeoutError):
            async with asyncio.timeout(_LAST_WRITES_S_MAX):
                await until_writable(self._stream, lambda: self._stream.is_over)
        if self._stream.can_send:
            self._end(code, details, http_status)
        else:
            self._connection.reset(self._stream)

    def _check_request(self) -> None:
        headers = self._headers
        if not _CONTENT_TYPE.fullmatch(headers.get("content-type", "")):
            reason = "this is a gRPC port: content-type must be application/grpc"
            raise CallAborted(grpc.StatusCode.INVALID_ARGUMENT, reason, http_status=415)
        if headers.get(":method") != "POST":
            raise CallAborted(grpc.StatusCode.INTERNAL, "gRPC calls use the method POST", http_status=405)
        if self._method is None:
            raise CallAborted(grpc.StatusCode.UNIMPLEMENTED, f"unknown method {headers.get(':path')}")
        if self._checks_role and (refusal := method_refusal(headers[":path"], self._context.peer_role())):
            raise CallAborted(grpc.StatusCode.PERMISSION_DENIED, refusal)
        if headers.get("grpc-encoding", "identity") not in _ENCODINGS:
            raise CallAborted(grpc.StatusCode.UNIMPLEMENTED, f"grpc-encoding must be one of {', '.join(_ENCODINGS)}")

    async def _serve(self) -> None:
        self._check_request()
        method = self._method
        request = self._inbox if method.request_streaming else await anext(self._inbox, None)
        if request is None:
            raise CallAborted(grpc.StatusCode.INTERNAL, "the request contains no message")
        if method.response_streaming:
            self._send_headers([])
            # As in grpc.aio, a handler either yields its responses or writes them to its context.
            handling = (method.stream_stream or method.unary_stream)(request, self._context)
            await (self._send_all(handling) if isinstance(handling, AsyncIterator) else handling)
            return
        response = await method.unary_unary(request, self._context)
        self._send_headers([])
        self._stream.send(method.response_serializer(response))

    async def _send_all(self, responses: AsyncIterator[Any]) -> None:
        async for response in responses:
            await self._context.write(response)

    def _send_headers(self, more: Headers, *, is_last: bool = False, http_status: int = 200) -> None:
        headers: Headers = [] if self._headers_sent else [(":status", str(http_status)), *_RESPONSE_HEADERS]
        self._headers_sent = True
        self._connection.send_headers(self._stream, headers + more, is_last=is_last)

    def _end(self, code: grpc.StatusCode, details: str, http_status: int) -> None:
        number: Any = code.value[0]
        message = quote(details[:_DETAILS_LENGTH_MAX], safe=" /:;,")
        self._send_headers(
            [("grpc-status", str(number)), ("grpc-message", message)], is_last=True, http_status=http_status
        )
        if self._stream.is_half_closed:
            self._connection.finish(self._stream)
        else:
            # The client has not half-closed the stream, so tell it to stop sending.
            self._connection.reset(self._stream, ErrorCodes.NO_ERROR)


def _bad_message(reason: str, is_too_large: bool) -> CallAborted:
    return CallAborted(grpc.StatusCode.RESOURCE_EXHAUSTED if is_too_large else grpc.StatusCode.INTERNAL, reason)


def _decode(parse: Callable[[bytes], Any], encoding: str, bytes_max: int, message: bytes) -> Any:
    """Decompress and parse a request message. Raises CallAborted."""
    try:
        if isinstance(message, _Compressed):
            message = _DECOMPRESSORS[encoding](message, bytes_max)
        if len(message) > bytes_max:
            raise TooLarge
        return parse(message)
    except TooLarge:
        raise _bad_message(f"a message exceeds the limit of {bytes_max} bytes", is_too_large=True) from None
    except Corrupt as error:
        raise _bad_message(f"a message is not valid {encoding}: {error}", is_too_large=False) from error
    except DecodeError as error:
        raise _bad_message(f"a message is not valid protobuf: {error}", is_too_large=False) from error


def _timeout_s(text: str) -> float | None:
    """Return the seconds in a grpc-timeout header, or None if the header is missing or malformed."""
    number, unit = text[:-1], text[-1:]
    if not number.isascii() or not number.isdigit() or len(number) > 8 or unit not in _UNIT_S:
        return None
    return int(number) * _UNIT_S[unit]
