"""Cache nodes that are connected by real gRPC streams, in one process."""

import asyncio
import socket
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

import grpc
import pytest
import yaml

from dax.cache.node import CacheNode
from dax.cache.pipes import DialedLink
from dax.cache.record import Record
from dax.peer_service import PeerService
from runtime.clock import ManualClock
from topology.settings.loader import load_settings
from wire import services
from wire.dax_pb2 import DaxAdminRequest, DaxRequest, DaxStatus
from wire.http2.server import PipeServer
from wire.http2.unary import UnaryChannel

pytestmark = pytest.mark.integration


class Records:
    record = Record()

    async def read(self):
        return self.record

    async def write(self, record):
        follows = record.revision == self.record.revision + 1
        self.record = record if follows else self.record
        return follows


@asynccontextmanager
async def cache_nodes(count=2, cut=()):
    """The leader, the replicas, and the first replica's peer address. Their clocks stand still, so no lease expires.

    `cut` holds the pairs of nodes whose connections are accepted, but get no response.
    """
    servers, records = [PipeServer() for _ in range(count)], Records()
    ports = [server.add_insecure_port("127.0.0.1:0") for server in servers]
    listed = [
        {"id": f"d{n}", "az": "az-a", "port": 1 + n, "peer_port": port, "metrics_port": 11 + n}
        for n, port in enumerate(ports)
    ]
    settings = load_settings(yaml.safe_dump({"dax": {"nodes": listed}}), "cluster.yaml")

    def dial(own_id, node_id):
        is_cut = (own_id, node_id) in cut
        return DialedLink(silent_address if is_cut else settings.dax.node(node_id).peer_address, None)

    async with AsyncExitStack() as stack, asyncio.timeout(30):
        silent = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        nodes, silent_address = [], f"127.0.0.1:{silent.getsockname()[1]}"
        for own, server in zip(settings.dax.nodes, servers, strict=True):
            node = CacheNode(settings, own.id, "ours", ManualClock(), records, partial(dial, own.id))
            server.add_generic_rpc_handlers(PeerService(node, None, settings.dax, lambda _: None).handlers())
            await server.start()
            stack.push_async_callback(server.stop, None)
            stack.push_async_callback(asyncio.wait, [asyncio.create_task(node.run())])
            stack.callback(node.stop)
            await node.state.lease_extended.wait()
            nodes.append(node)
        yield *nodes, settings.dax.nodes[1].peer_address


async def call(address, path, cluster_id):
    channel = UnaryChannel(address)
    method = channel.unary_unary(
        path, request_serializer=DaxAdminRequest.SerializeToString, response_deserializer=DaxStatus.FromString
    )
    try:
        return await method(DaxAdminRequest(cluster_id=cluster_id), 10)
    finally:
        await channel.close()


@pytest.mark.slow
def test_values_larger_than_the_grpc_flow_control_window_pass_between_leader_and_replica():
    values = {b"i%d" % n: bytes([n]) * 400_000 for n in range(40)}

    async def run():
        async with cache_nodes() as (leader, replica, _):
            async with replica.writing(list(values)) as writing:
                writing.written.update(values)
            replica.caches.clear()
            # `reading` would give up after half a second, which is too short for 16 MB on a busy machine.
            reply = await replica.state.session.call(DaxRequest(kind=DaxRequest.BEGIN_READ, keys=values), 20)
            assert len(reply.entries) == len(values)
            for node in (leader, replica):
                now_s = node.state.clock.monotonic()
                assert all(node.caches.hit(key, now_s) == value for key, value in values.items())

    asyncio.run(run())


def test_flush_request_to_a_dax_replica_also_empties_the_cache_of_the_leader():
    async def run():
        async with cache_nodes() as (leader, _, address):
            async with leader.writing([b"ia"]) as writing:
                writing.written[b"ia"] = b"value"
            with pytest.raises(grpc.aio.AioRpcError, match="belongs to another cluster"):
                await call(address, services.DAX_FLUSH, "theirs")
            assert len(leader.caches.items) == 1
            status = await call(address, services.DAX_FLUSH, "ours")
            assert (len(leader.caches.items), status.items.entries, status.leader_id) == (0, 0, "d0")

    asyncio.run(run())


def test_replica_that_cannot_reach_the_leader_writes_through_another_replica():
    async def run():
        async with cache_nodes(count=3, cut=[("d2", "d0")]) as (*nodes, _):
            async with nodes[2].writing([b"ia"]) as writing:
                writing.written[b"ia"] = b"value"
            assert [node.status().leader_id for node in nodes] == ["d0"] * 3
            for node in (nodes[0], nodes[2]):
                assert node.caches.hit(b"ia", node.state.clock.monotonic()) == b"value"

    asyncio.run(run())


def test_connecting_to_a_peer_that_is_down_does_not_raise():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        received = []
        asyncio.run(DialedLink(f"127.0.0.1:{unused.getsockname()[1]}", None).run(received.append))
    assert received == []
