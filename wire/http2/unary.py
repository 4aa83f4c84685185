"""Unary calls with the interface of grpc.aio's channel, for a process that avoids starting grpcio's core.

That core needs 4 MB and its own threads. Invariant: a call returns the response or raises AioRpcError, and the first
call after a lost connection reconnects.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Final, Protocol

import grpc
import grpc.aio
from h2.exceptions import ProtocolError

from wire.http2.client import PipeCall, PipeChannel, rpc_error
from wire.tls import CertificateProblem, Certificates
from wire.tls_roles import NODE

# A connection attempt outlives the call that started it. Without a limit, the kernel's retries would keep backing off.
CONNECT_S_MAX: Final = 2.0
_RECONNECT_PAUSE_S: Final = 0.05


class StreamChannel(Protocol):
    """The part of grpc.aio's channel that starts bidirectional calls."""

    def stream_stream(
        self, path: str, *, request_serializer: Callable[[Any], bytes], response_deserializer: Callable[[bytes], Any]
    ) -> Callable[[], Any]: ...


class UnaryChannel:
    def __init__(
        self, address: str, certificates: Certificates | None = None, server_role: str = NODE, connect_s: float = 0.0
    ) -> None:
        """With `certificates`, the server must have `server_role`. `connect_s` replaces CONNECT_S_MAX."""
        self._open = partial(PipeChannel, address, connect_s or CONNECT_S_MAX, certificates, server_role)
        self._channel = self._open()

    async def close(self) -> None:
        await self._channel.close()

    def unary_unary(
        self, path: str, *, request_serializer: Callable[[Any], bytes], response_deserializer: Callable[[bytes], Any]
    ) -> Callable[..., Awaitable[Any]]:
        """Return a coroutine function that makes a unary call, as in grpc.aio."""

        async def call(
            request: Any,
            timeout: float,  # noqa: ASYNC109 - the name that grpc.aio gives it
            metadata: Sequence[tuple[str, str]] = (),
            wait_for_ready: bool = False,
        ) -> Any:
            with _as_rpc_errors():
                async with asyncio.timeout(timeout):
                    if wait_for_ready:
                        await self._wait_for_connection()
                    made = PipeCall(self._current(), path, request_serializer, response_deserializer, metadata)
                    try:
                        return await _exchange(made, request)
                    finally:
                        made.cancel()

        return call

    def stream_stream(
        self, path: str, *, request_serializer: Callable[[Any], bytes], response_deserializer: Callable[[bytes], Any]
    ) -> Callable[[], PipeCall]:
        """Return a function that starts a bidirectional call, as in grpc.aio."""
        return lambda: PipeCall(self._current(), path, request_serializer, response_deserializer)

    def _current(self) -> PipeChannel:
        if self._channel.is_lost:
            self._channel = self._open()
        return self._channel

    async def _wait_for_connection(self) -> None:
        while True:
            try:
                await self._current().connection()
            except CertificateProblem:
                # Waiting would not help. The call reports the cause.
                return
            except OSError:
                await asyncio.sleep(_RECONNECT_PAUSE_S)
            else:
                return


class RepeatedCall:
    """Sends requests one at a time over a long-lived stream, because a new call costs more than a small message.

    It is called like a unary method. Requests must be idempotent: one that finds the stream broken is sent again.
    """

    def __init__(
        self,
        channel: grpc.aio.Channel | StreamChannel,
        path: str,
        encode: Callable[[Any], bytes],
        decode: Callable[[bytes], Any],
    ) -> None:
        self._open: Any = channel.stream_stream(path, request_serializer=encode, response_deserializer=decode)
        self._idle: Any = None

    async def __call__(self, request: Any, timeout: float) -> Any:  # noqa: ASYNC109 - as in grpc.aio
        stream, self._idle = self._idle, None
        with _as_rpc_errors():
            async with asyncio.timeout(timeout):
                if stream is not None:
                    with suppress(grpc.aio.AioRpcError, ProtocolError):
                        return await self._round_trip(stream, request)
                return await self._round_trip(self._open(), request)

    async def _round_trip(self, stream: Any, request: Any) -> Any:
        try:
            await stream.write(request)
            if (reply := await stream.read()) is grpc.aio.EOF:
                raise rpc_error(grpc.StatusCode.UNAVAILABLE, "the server has ended the stream")
        except BaseException:
            # A late response must not be mistaken for the response to the next request.
            stream.cancel()
            raise
        self._idle = stream
        return reply


@contextmanager
def _as_rpc_errors() -> Iterator[None]:
    try:
        yield
    except TimeoutError as error:
        raise rpc_error(grpc.StatusCode.DEADLINE_EXCEEDED, "deadline exceeded") from error
    except ProtocolError as error:
        raise rpc_error(grpc.StatusCode.UNAVAILABLE, "the connection is closing") from error


async def _exchange(call: PipeCall, request: Any) -> Any:
    await call.write(request)
    call.done_writing()
    response = await call.read()
    # The status follows the response, so read once more to get it.
    if response is grpc.aio.EOF or await call.read() is not grpc.aio.EOF:
        raise rpc_error(grpc.StatusCode.INTERNAL, "expected exactly one response message")
    return response
