"""Unary calls over TLS for blocking code, which return futures like those of grpcio's channels.

grpcio's own TLS cannot check the role in a server's certificate, and reports most certificate problems as "Socket
closed", so these calls run on wire.http2 in a background thread.
"""

import asyncio
import threading
from concurrent.futures import Future
from contextlib import suppress
from functools import cache
from typing import Any

import grpc
import grpc.aio
from google.protobuf.message import DecodeError, Message

from wire.http2.client import rpc_error
from wire.http2.unary import UnaryChannel
from wire.tls import CertificateProblem, Certificates
from wire.tls_roles import NODE

_starting = threading.Lock()


@cache
def _start_loop() -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, name="tls-calls", daemon=True).start()
    return loop


class TlsCall(Future[Any]):
    """A call whose `result` raises grpc.RpcError if it failed."""

    def code(self) -> grpc.StatusCode:
        error = self.exception()
        return error.code() if isinstance(error, grpc.aio.AioRpcError) else grpc.StatusCode.OK

    def details(self) -> str:
        error = self.exception()
        return error.details() or "" if isinstance(error, grpc.aio.AioRpcError) else ""


class TlsChannel:
    """A thread-safe channel to one server. The first call after a lost connection reconnects."""

    def __init__(
        self, address: str, certificates: Certificates, server_role: str = NODE, connect_s: float = 0.0
    ) -> None:
        with _starting:
            self._loop = _start_loop()
        # Load the files now, so that this does not count against the first call's timeout. That call reports any error.
        with suppress(CertificateProblem):
            certificates.client_context("h2")
        self._channel = UnaryChannel(address, certificates, server_role, connect_s)
        self._tasks: set[asyncio.Task[Any]] = set()

    def start(
        self, path: str, request: Message, reply_type: type[Message], timeout_s: float, **options: Any
    ) -> TlsCall:
        """Start a call and return its future. `options` are gRPC's `metadata` and `wait_for_ready`."""
        call, payload = TlsCall(), request.SerializeToString()
        call.set_running_or_notify_cancel()
        method = self._channel.unary_unary(path, request_serializer=bytes, response_deserializer=bytes)

        def begin() -> None:
            task = asyncio.ensure_future(method(payload, timeout_s, **options))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
            task.add_done_callback(lambda _: _settle(call, task, reply_type))

        self._loop.call_soon_threadsafe(begin)
        return call

    def close(self) -> None:
        """Close the connection and cancel the calls in flight."""
        asyncio.run_coroutine_threadsafe(self._close(), self._loop).result()

    async def _close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._channel.close()


def _settle(call: TlsCall, task: asyncio.Task[Any], reply_type: type[Message]) -> None:
    try:
        call.set_result(reply_type.FromString(task.result()))
    except grpc.aio.AioRpcError as error:
        call.set_exception(error)
    except asyncio.CancelledError:
        call.set_exception(rpc_error(grpc.StatusCode.CANCELLED, "the call was cancelled"))
    except DecodeError:
        call.set_exception(rpc_error(grpc.StatusCode.INTERNAL, "the response is not valid protobuf"))
    except Exception as error:
        # For example a malformed host name. The caller must not be left waiting.
        call.set_exception(rpc_error(grpc.StatusCode.UNAVAILABLE, str(error)))
