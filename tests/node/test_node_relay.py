"""Relayed streams over real sockets: what a relay passes on, what it refuses, and the faults that apply to each hop."""

import asyncio
import random
import socket
from contextlib import asynccontextmanager
from dataclasses import dataclass

import grpc.aio
import pytest

from local.clients.faults import IN, OUT, link_rule
from node.faults.injector import FaultInjector
from node.relay.service import RelayService
from node.storage.in_memory import MemoryStore
from runtime.tasks import TaskOwner
from topology.status.problems import link_problems
from topology.status.readiness import router_ids
from wire import services
from wire.data_pb2 import NodeFrame, NodeStatus, RelayFrame, RelayHello, RouterFrame, RouterVersion
from wire.detours import DetourChannel, Detours
from wire.http2.server import PipeServer
from wire.http2.unary import UnaryChannel

pytestmark = pytest.mark.integration


@dataclass
class Triangle:
    """Three nodes, whose router method responds to each frame with that frame's catalog version."""

    detours: dict[str, Detours]
    faults: dict[str, FaultInjector]
    # Set when a router method has ended.
    ended: asyncio.Event

    async def first_response(self, first_hop, **hello):
        call = self.detours["n1"].dial(first_hop)
        try:
            await call.write(RelayFrame(hello=RelayHello(**{"sender": "n1", "cluster_id": "c", **hello})))
            return await call.read()
        finally:
            call.cancel()


@asynccontextmanager
async def triangle():
    names, addresses, servers, tasks = ("n1", "n2", "n3"), {}, [], TaskOwner()
    nodes = Triangle({}, {}, asyncio.Event())

    async def echo(frames, _context):
        try:
            async for frame in frames:
                yield NodeFrame(hybrid_time=frame.catalog_version)
        finally:
            nodes.ended.set()

    for name in names:
        faults = nodes.faults[name] = FaultInjector(name, MemoryStore(), random.Random(1))
        detours = nodes.detours[name] = Detours(
            RelayHello(sender=name, cluster_id="c"),
            services.RELAY_NODE,
            addresses=lambda: addresses,
            neighbors=lambda name=name: [other for other in names if other != name],
            open_channel=UnaryChannel,
            tasks=tasks,
            shape=faults.links.dial_relay,
        )
        tasks.start("detours", detours.run())
        handler = RelayService(name, "c", detours).handler({services.DATA_PIPE: (RouterFrame.FromString, echo)})
        shaped = faults.links.accept_relays(services.RELAY_NODE, handler)
        servers.append(server := PipeServer())
        server.add_generic_rpc_handlers([services.stream_handler(services.RELAY_NODE, RelayFrame.FromString, shaped)])
        addresses[name] = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        await server.start()
    try:
        async with asyncio.timeout(30):
            yield nodes
    finally:
        for faults in nodes.faults.values():
            faults.close()
        await tasks.close()
        for server in servers:
            await server.stop(grace=0)


async def until(condition):
    while not condition():  # noqa: ASYNC110 - Detours has no notification
        await asyncio.sleep(0.01)


def test_messages_are_relayed_in_order_through_a_third_node_when_a_link_is_cut():
    async def scenario():
        async with triangle() as nodes:
            nodes.faults["n1"].set([link_rule(for_s=60, peer="n2", cut=True, direction=IN)], keep=False)
            detours = nodes.detours["n1"]
            await until(lambda: detours.suspect("n2") or detours.via == {"n2": "n3"})
            call = services.data_pipe(DetourChannel(detours, "n2"))
            for version in range(1, 101):
                await call.write(RouterFrame(catalog_version=version))
            assert [(await call.read()).hybrid_time for _ in range(100)] == list(range(1, 101))
            call.cancel()
            await nodes.ended.wait()
            nodes.faults["n1"].clear()
            await until(lambda: not detours.via)

    asyncio.run(scenario())


@pytest.mark.parametrize(("node", "peer"), [("n1", "n3"), ("n3", "n1"), ("n3", "n2"), ("n2", "n3")])
@pytest.mark.parametrize("direction", [IN, OUT])
def test_relayed_connection_is_blocked_when_either_hop_is_cut(node, peer, direction):
    async def scenario():
        async with triangle() as nodes:
            nodes.faults[node].set([link_rule(for_s=60, peer=peer, cut=True, direction=direction)], keep=False)
            probe = asyncio.ensure_future(nodes.first_response("n3", target="n2"))
            assert await asyncio.wait([probe], timeout=0.1) == (set(), {probe})
            nodes.faults[node].clear()
            assert await probe == RelayFrame()

    asyncio.run(scenario())


@pytest.mark.parametrize(
    "hello",
    [
        pytest.param({"target": "n2", "is_relayed": True}, id="a second relay"),
        pytest.param({"target": "n9"}, id="an unknown node"),
        pytest.param({"target": "n2", "cluster_id": "another"}, id="another cluster"),
        pytest.param({"target": "n2", "method": services.PEER_PIPE}, id="Raft messages"),
    ],
)
def test_relay_refuses_ineligible_connections(hello):
    async def scenario():
        async with triangle() as nodes:
            assert await nodes.first_response("n3", **hello) is grpc.aio.EOF

    asyncio.run(scenario())


def test_call_that_is_still_connecting_gets_an_rpc_error_when_its_channel_closes():
    async def scenario():
        with socket.create_server(("127.0.0.1", 0)) as listener:
            channel = UnaryChannel(f"127.0.0.1:{listener.getsockname()[1]}")
            write = asyncio.ensure_future(services.data_pipe(channel).write(RouterFrame()))
            await asyncio.sleep(0)
            await channel.close()
            with pytest.raises(grpc.aio.AioRpcError, match="the channel was closed"):
                await write

    asyncio.run(scenario())


def test_router_connected_only_through_a_relay_does_not_count_as_ready():
    routers = [RouterVersion(router_id="r1"), RouterVersion(router_id="r2")]
    assert router_ids(NodeStatus(routers=routers, detours={"r1": "n3"})) == {"r2"}


def test_status_reports_each_broken_network_link_once():
    statuses = [
        NodeStatus(node_id="n1", detours={"n2": "n3", "r1": "n3"}),
        NodeStatus(node_id="n2", detours={"n1": "n3"}),
    ]
    assert [problem.text for problem in link_problems(statuses)] == [
        "the link between n1 and n2 is down or slow: requests pass through n3",
        "the link between n1 and r1 is down or slow: requests pass through n3",
    ]
