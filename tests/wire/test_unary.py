"""wire.http2.unary against our server and against grpcio's, which nodes of older versions have."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import wraps
from typing import Any

import grpc
import grpc.aio
import pytest
import uvloop
from google.protobuf.wrappers_pb2 import BytesValue

from wire.http2.server import PipeServer
from wire.http2.unary import RepeatedCall, UnaryChannel
from wire.services import repeated, stream_handler

pytestmark = [
    pytest.mark.integration,
    pytest.mark.parametrize("new_server", [PipeServer, grpc.aio.server]),
    pytest.mark.parametrize("is_repeated", [False, True]),
]

TIMEOUT_S = 30
# grpcio responds with CANCELLED while it stops.
GONE = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED)


def on_loop(test: Callable[..., Any]) -> Callable[..., None]:
    """Use the servers' event loop. asyncio's leaves Nagle's algorithm on for PipeServer, which delays each call."""
    return wraps(test)(lambda **fixtures: uvloop.run(test(**fixtures)))


async def echo(request: bytes, context: Any) -> bytes:
    if request == b"refuse":
        await context.abort(grpc.StatusCode.NOT_FOUND, "no such thing")
    if request == b"hang":
        await asyncio.Event().wait()
    return request


async def echo_message(request: bytes, context: Any) -> BytesValue:
    return BytesValue(value=await echo(request, context))


@asynccontextmanager
async def serving(new_server: Callable[[], Any], port: int = 0) -> AsyncIterator[int]:
    server, method = new_server(), grpc.unary_unary_rpc_method_handler(echo, bytes, bytes)
    echoes = stream_handler("/Repeated/Echo", bytes, repeated(echo_message))
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("Test", {"Echo": method}), echoes])
    port = server.add_insecure_port(f"127.0.0.1:{port}")
    await server.start()
    try:
        yield port
    finally:
        await server.stop(0)


@asynccontextmanager
async def calling(port: int, is_repeated: bool) -> AsyncIterator[Callable[..., Awaitable[Any]]]:
    channel = UnaryChannel(f"127.0.0.1:{port}")
    try:
        if is_repeated:
            yield RepeatedCall(channel, "/Repeated/Echo", bytes, lambda reply: BytesValue.FromString(reply).value)
        else:
            yield channel.unary_unary("/Test/Echo", request_serializer=bytes, response_deserializer=bytes)
    finally:
        await channel.close()


async def status_of(call: Awaitable[Any]) -> grpc.StatusCode:
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await call
    return raised.value.code()


@on_loop
async def test_channel_handles_any_message_size_and_survives_errors_and_timeouts(
    new_server: Callable[[], Any], is_repeated: bool
) -> None:
    async with serving(new_server) as port, calling(port, is_repeated) as call:
        # More calls than the limit on concurrent streams, and one message larger than the initial window.
        for request in [b"", b"x" * 1_000_000, *[b"%d" % number for number in range(150)]]:
            assert await call(request, timeout=TIMEOUT_S) == request
        assert await status_of(call(b"refuse", timeout=TIMEOUT_S)) is grpc.StatusCode.NOT_FOUND
        assert await status_of(call(b"hang", timeout=0.05)) is grpc.StatusCode.DEADLINE_EXCEEDED
        assert await call(b"still", timeout=TIMEOUT_S) == b"still"


@on_loop
async def test_channel_reconnects_after_a_server_restart(new_server: Callable[[], Any], is_repeated: bool) -> None:
    async with AsyncExitStack() as stack:
        async with serving(new_server) as port:
            call = await stack.enter_async_context(calling(port, is_repeated))
            assert await call(b"first", timeout=TIMEOUT_S) == b"first"
        for _ in range(2):
            assert await status_of(call(b"away", timeout=TIMEOUT_S)) in GONE
        async with serving(new_server, port):
            assert await call(b"back", timeout=TIMEOUT_S) == b"back"
        async with serving(new_server, port):
            if is_repeated:
                assert await call(b"unnoticed", timeout=TIMEOUT_S) == b"unnoticed"
