"""NodeLink against a real gRPC server: only cancellation ends it, and it reports a lost stream before logging it."""

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import grpc
import grpc.aio
import pytest
from stream_servers import SERVERS

from router.counts import StreamCounts
from router.routing import node_link
from router.routing.batch_sender import BatchSender
from router.routing.node_link import NodeLink
from runtime.clock import SystemClock
from wire import data_pb2 as pb
from wire import services
from wire.levels import LEVEL

pytestmark = pytest.mark.integration

WAIT_S = 20


class Owner:
    """Records the link's events. The first `defects` calls of link_up raise an exception."""

    def __init__(self, defects: int = 0) -> None:
        self.events: list[str] = []
        self.defects = defects
        self.connected = asyncio.Event()
        self.lost = asyncio.Event()

    def link_up(self, node_id: str, hybrid_time: int) -> None:
        self.events.append("up")
        if self.defects:
            self.defects -= 1
            raise RuntimeError("a defect")
        self.connected.set()

    def link_down(self, node_id: str) -> None:
        self.events.append("down")
        self.lost.set()

    def frame_received(self, node_id: str, frame: pb.NodeFrame) -> None:
        return


# Every test runs against each server implementation.
_server_kind = "http2"


@pytest.fixture(autouse=True, params=sorted(SERVERS))
def server_kind(request: pytest.FixtureRequest) -> None:
    global _server_kind
    _server_kind = request.param


class Node:
    """The node's end of the link. It aborts the first `refusals` streams with `status`, and greets the later ones."""

    def __init__(self, refusals: int = 0, status: grpc.StatusCode = grpc.StatusCode.OK) -> None:
        self.refusals = refusals
        self.status = status
        self.disconnect = asyncio.Event()

    async def pipe(self, frames: AsyncIterator[pb.RouterFrame], context: Any) -> AsyncIterator[pb.NodeFrame]:
        await anext(frames)
        if self.refusals:
            self.refusals -= 1
            await context.abort(self.status, "not now")
        yield pb.NodeFrame(hello=pb.NodeHello(node_id="n1", cluster_id="c", az="az-a", level=LEVEL))
        await self.disconnect.wait()


async def with_link(owner: Owner, node: Node, scenario: Callable[[asyncio.Task[None]], Awaitable[None]]) -> None:
    server = SERVERS[_server_kind]()
    server.add_generic_rpc_handlers(
        (services.stream_handler(services.DATA_PIPE, pb.RouterFrame.FromString, node.pipe),)
    )
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    batch_sender = BatchSender(SystemClock.monotonic)
    link = NodeLink(
        node_id="n1",
        address=f"127.0.0.1:{port}",
        hello=pb.RouterHello(router_id="r1", cluster_id="c", az="az-a"),
        owner=owner,
        batch_sender=batch_sender,
        counts=StreamCounts(),
        connect_ms=5000,
        rng=random.Random(1),
    )
    task = asyncio.create_task(link.run())
    try:
        await scenario(task)
    finally:
        node.disconnect.set()
        task.cancel()
        await asyncio.wait_for(asyncio.gather(task, return_exceptions=True), WAIT_S)
        batch_sender.close()
        await server.stop(None)
    assert task.cancelled()


@pytest.mark.parametrize("status", [grpc.StatusCode.CANCELLED, grpc.StatusCode.UNAVAILABLE], ids=lambda code: code.name)
def test_refused_handshake_is_retried(status: grpc.StatusCode) -> None:
    async def run() -> None:
        owner, node = Owner(), Node(refusals=2, status=status)

        async def scenario(task: asyncio.Task[None]) -> None:
            await asyncio.wait_for(owner.connected.wait(), WAIT_S)
            assert owner.events == ["up"]
            assert not task.done()

        await with_link(owner, node, scenario)

    asyncio.run(run())


def test_link_reconnects_after_a_callback_raises() -> None:
    async def run() -> None:
        owner, node = Owner(defects=1), Node()

        async def scenario(task: asyncio.Task[None]) -> None:
            await asyncio.wait_for(owner.connected.wait(), WAIT_S)
            assert owner.events == ["up", "down", "up"]

        await with_link(owner, node, scenario)

    asyncio.run(run())


class UnwritableLog:
    """A logger that fails when a stream is lost."""

    def info(self, event: str, **fields: Any) -> None:
        return

    error = info

    def warning(self, event: str, **fields: Any) -> None:
        if event == "node_disconnected":
            raise OSError(28, "No space left on device")


def test_lost_stream_is_reported_and_reconnected_even_if_logging_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_link, "log", UnwritableLog())

    async def run() -> None:
        owner, node = Owner(), Node()

        async def scenario(task: asyncio.Task[None]) -> None:
            await asyncio.wait_for(owner.connected.wait(), WAIT_S)
            owner.connected.clear()
            node.disconnect.set()
            await asyncio.wait_for(owner.lost.wait(), WAIT_S)
            await asyncio.wait_for(owner.connected.wait(), WAIT_S)
            assert owner.events[:3] == ["up", "down", "up"]

        await with_link(owner, node, scenario)

    asyncio.run(run())
