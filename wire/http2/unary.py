"""Single requests in the shape of grpc.aio's channel, for a process that is to start nothing of grpcio's core.

Used by node.background.tables for the reports of nodes: that core takes 4 MB and threads of its own.
Invariant: a call returns the answer or raises AioRpcError; the one behind a lost connection makes a new one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final

import grpc
import grpc.aio
from h2.exceptions import ProtocolError

from wire.http2.client import PipeCall, PipeChannel, rpc_error

# An attempt to connect outlasts the call that began it. The kernel's own would be repeated ever more seldom.
CONNECT_S_MAX: Final = 2.0


class UnaryChannel:
    def __init__(self, address: str) -> None:
        self._channel = PipeChannel(address, CONNECT_S_MAX)

    async def close(self) -> None:
        await self._channel.close()

    def unary_unary(
        self, path: str, *, request_serializer: Callable[[Any], bytes], response_deserializer: Callable[[bytes], Any]
    ) -> Callable[..., Awaitable[Any]]:
        """A method, as grpc.aio has it."""

        async def call(request: Any, timeout: float) -> Any:  # noqa: ASYNC109 - the name that grpc.aio gives it
            if self._channel.is_lost:
                self._channel = PipeChannel(self._channel.address, CONNECT_S_MAX)
            made = PipeCall(self._channel, path, request_serializer, response_deserializer)
            try:
                async with asyncio.timeout(timeout):
                    return await _exchange(made, request)
            except TimeoutError as error:
                raise rpc_error(grpc.StatusCode.DEADLINE_EXCEEDED, "deadline exceeded") from error
            except ProtocolError as error:
                raise rpc_error(grpc.StatusCode.UNAVAILABLE, "the connection is closing") from error
            finally:
                made.cancel()

        return call


async def _exchange(call: PipeCall, request: Any) -> Any:
    await call.write(request)
    call.done_writing()
    answer = await call.read()
    # The status comes behind the answer.
    if answer is grpc.aio.EOF or await call.read() is not grpc.aio.EOF:
        raise rpc_error(grpc.StatusCode.INTERNAL, "expected exactly one response message")
    return answer
