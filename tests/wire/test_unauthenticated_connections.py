"""Connections to a public gRPC port are limited until one of their calls is authenticated."""

import asyncio
from contextlib import asynccontextmanager, closing, suppress
from functools import wraps

import grpc
import pytest
import uvloop

from wire import data_pb2 as pb
from wire import services
from wire.http2.preface import WAIT_S_MAX
from wire.http2.server import PipeServer
from wire.http2.unauthenticated import UnauthenticatedLimits

pytestmark = pytest.mark.integration

PATH = services.ADMIN_STATUS
KEY = (("key", "right"),)
LARGE = bytes(1 << 20)


def on_loop(test):
    return wraps(test)(lambda **arguments: uvloop.run(test(**arguments)))


@asynccontextmanager
async def serving(limits: UnauthenticatedLimits, **options):
    """Yields the port, and a function whose response has the client's address as the server sees it."""

    async def status(_request, context) -> pb.NodeStatus:
        return pb.NodeStatus(node_id=context.peer())

    def is_authentic(_path, context) -> bool:
        return KEY[0] in context.invocation_metadata()

    server = PipeServer(is_authentic=is_authentic, unauthenticated_limits=limits, **options)
    server.add_generic_rpc_handlers(services.unary_handlers({PATH: (bytes, status)}))
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        async with asyncio.timeout(30), services.open_channel(f"127.0.0.1:{port}") as channel:
            yield port, channel.unary_unary(PATH)
    finally:
        await server.stop(0)


async def connect_unauthenticated(port: int):
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    assert await reader.read(1), "the server sends its settings"
    return reader, writer


async def until_closed(reader, writer) -> None:
    with closing(writer), suppress(ConnectionResetError):
        await reader.read()


@on_loop
async def test_large_message_is_accepted_only_on_an_authenticated_call() -> None:
    async with serving(UnauthenticatedLimits()) as (port, call):
        assert await call(b"small")
        with pytest.raises(grpc.RpcError):
            await call(LARGE)
        # The server is closing the first connection, and its channel may not have noticed yet.
        async with services.open_channel(f"127.0.0.1:{port}") as channel:
            assert await channel.unary_unary(PATH)(LARGE, metadata=KEY)


@pytest.mark.parametrize(
    ("limits", "options"),
    [(UnauthenticatedLimits(count_max=1), {}), (UnauthenticatedLimits(), {"connections_max": 2})],
    ids=["too many unauthenticated peers", "too many connections"],
)
@on_loop
async def test_oldest_unauthenticated_peer_is_evicted_at_the_limit(
    limits: UnauthenticatedLimits, options: dict
) -> None:
    # The long ping timeout ensures that only the limit can close a connection.
    async with serving(limits, ping_timeout_s=600, **options) as (port, call):
        address = await call(b"", metadata=KEY)
        first = await connect_unauthenticated(port)
        _, second = await connect_unauthenticated(port)
        with closing(second):
            await until_closed(*first)
        assert await call(b"", metadata=KEY) == address


@on_loop
async def test_only_unauthenticated_connections_are_closed_after_the_time_limit() -> None:
    async with serving(UnauthenticatedLimits(duration_s_max=0.5), ping_timeout_s=600) as (port, call):
        address = await call(b"", metadata=KEY, wait_for_ready=True)
        await until_closed(*await connect_unauthenticated(port))
        assert await call(b"", metadata=KEY) == address


@on_loop
async def test_compression_does_not_bypass_the_unauthenticated_size_limit() -> None:
    async with serving(UnauthenticatedLimits()) as (_, call):
        with pytest.raises(grpc.RpcError, match="RESOURCE_EXHAUSTED"):
            await call(LARGE, compression=grpc.Compression.Gzip)
        assert await call(LARGE, metadata=KEY, compression=grpc.Compression.Gzip)


async def write_until_it_fails(writer) -> None:
    async with asyncio.timeout(WAIT_S_MAX / 2):
        while not writer.is_closing():
            writer.write(LARGE)
            await writer.drain()
            await asyncio.sleep(0)
    await writer.drain()


@pytest.mark.parametrize(
    ("limits", "options"),
    [(UnauthenticatedLimits(count_max=1), {}), (UnauthenticatedLimits(), {"connections_max": 1})],
    ids=["too many unauthenticated peers", "too many connections"],
)
@on_loop
async def test_rejected_http1_connection_is_closed_to_make_room_for_a_new_client(
    limits: UnauthenticatedLimits, options: dict
) -> None:
    async with serving(limits, http1_refusal=b"no", **options) as (port, call):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with closing(writer):
            writer.write(b"GET")
            assert await reader.read() == b"no"
            assert await call(b"", metadata=KEY)
            # Only a closed socket makes writing fail.
            with pytest.raises(ConnectionError):
                await write_until_it_fails(writer)
