"""The peer transport over real sockets: the handshake, the order of messages, and the events when a stream ends."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import grpc
import grpc.aio
import pytest
from stream_servers import SERVERS

from replication.messages import Kind, LogEntry, Message
from replication.transport.grpc import PeerLink, PeerLinks, PeerService
from runtime.pacing import Pacer
from wire import replication_pb2, services
from wire.http2.server import PipeServer
from wire.levels import LEVEL

pytestmark = pytest.mark.integration

WAIT_S = 8.0
CLUSTER = "c1"


class Events:
    """Records the messages and link events that a host receives, and lets a test wait for them."""

    def __init__(self) -> None:
        self.messages: list[tuple[str, int, Message]] = []
        self.link_events: list[str] = []
        self._changed = asyncio.Event()

    def message_arrived(self, sender: str, group_id: int, message: Message) -> None:
        self.messages.append((sender, group_id, message))
        self._changed.set()

    def peer_connected(self, peer: str) -> None:
        self.link_events.append(f"connected {peer}")
        self._changed.set()

    def peer_disconnected(self, peer: str) -> None:
        self.link_events.append(f"disconnected {peer}")
        self._changed.set()

    def peer_lost(self, peer: str) -> None:
        self.link_events.append(f"lost {peer}")
        self._changed.set()

    async def until(self, condition: Callable[[], bool]) -> None:
        async with asyncio.timeout(WAIT_S):
            while not condition():
                self._changed.clear()
                await self._changed.wait()


# Every test runs against both server implementations.
_server_kind = "http2"


@pytest.fixture(autouse=True, params=sorted(SERVERS))
def server_kind(request: pytest.FixtureRequest) -> None:
    global _server_kind
    _server_kind = request.param


@dataclass
class Acceptor:
    """The service of node n2 on a free port."""

    server: grpc.aio.Server | PipeServer
    events: Events
    address: str
    broken: list[BaseException] = field(default_factory=list)
    # One element for each received message of an unknown kind.
    unknown: list[None] = field(default_factory=list)


@asynccontextmanager
async def accepting(port: int = 0, events: Events | None = None, level: int = 0) -> AsyncIterator[Acceptor]:
    """Run the server of n2 in a cluster at `level`. It accepts the peers n1 and n3."""
    events = events or Events()
    broken: list[BaseException] = []
    unknown: list[None] = []
    service = PeerService(
        node_id="n2",
        cluster_id=CLUSTER,
        peers=frozenset({"n1", "n3"}),
        events=events,
        count_frame=lambda: None,
        broken=broken.append,
        count_unknown=lambda: unknown.append(None),
        cluster_level=lambda: level,
    )
    server = SERVERS[_server_kind]()
    handler = services.stream_handler(services.PEER_PIPE, replication_pb2.PeerFrame.FromString, service.pipe)
    server.add_generic_rpc_handlers((handler,))
    port = server.add_insecure_port(f"127.0.0.1:{port}")
    await server.start()
    try:
        yield Acceptor(server, events, f"127.0.0.1:{port}", broken, unknown)
    finally:
        await server.stop(grace=None)


@asynccontextmanager
async def dialling(address: str, events: Events, first_epoch: int = 10) -> AsyncIterator[PeerLinks]:
    """Run n1's link to n2."""
    pacer = Pacer(200)
    links = PeerLinks()
    link = PeerLink(
        node_id="n1",
        cluster_id=CLUSTER,
        peer="n2",
        address=address,
        first_epoch=first_epoch,
        pacer=pacer,
        events=events,
        count_frame=lambda: None,
    )
    links.add(link)
    task = asyncio.create_task(link.run())
    try:
        yield links
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        pacer.close()


def run(scenario: Callable[[], Awaitable[None]]) -> None:
    asyncio.run(asyncio.wait_for(scenario(), 3 * WAIT_S))  # type: ignore[arg-type]


def hello(**changed: object) -> replication_pb2.PeerFrame:
    fields: dict[str, object] = {"node_id": "n1", "cluster_id": CLUSTER, "epoch": 5, "target": "n2", "level": LEVEL}
    return replication_pb2.PeerFrame(hello=replication_pb2.PeerHello(**(fields | changed)))  # type: ignore[arg-type]


def frame(index: int) -> replication_pb2.PeerFrame:
    return replication_pb2.PeerFrame(
        messages=[replication_pb2.RaftMessage(group=1, kind=Kind.APPEND_OK, term=1, index=index)]
    )


@asynccontextmanager
async def raw_stream(address: str) -> AsyncIterator[grpc.aio.StreamStreamCall]:
    """A stream whose frames the test writes itself."""
    async with grpc.aio.insecure_channel(address, options=services.CHANNEL_OPTIONS) as channel:
        call = services.peer_pipe(channel)
        try:
            yield call
        finally:
            call.cancel()


async def send_hello(call: grpc.aio.StreamStreamCall, **changed: object) -> replication_pb2.PeerAck:
    await call.write(hello(**changed))
    response = await call.read()
    assert isinstance(response, replication_pb2.PeerAck)
    return response


@pytest.mark.parametrize(
    ("changed", "reason"),
    [
        pytest.param({"cluster_id": "c9"}, "belongs to cluster c1, not c9", id="another cluster"),
        pytest.param({"target": "n3"}, "this node is n2, not n3", id="meant for another node"),
        pytest.param({"node_id": "n7"}, "n7 is not part of the cluster", id="unknown node"),
        pytest.param({"epoch": 4}, "epoch 4 is not newer", id="an older epoch"),
        pytest.param({"epoch": 5}, "epoch 5 is not newer", id="a reused epoch"),
    ],
)
def test_invalid_peer_handshake_is_rejected_with_the_reason(changed: dict[str, object], reason: str) -> None:
    async def scenario() -> None:
        async with accepting() as node, raw_stream(node.address) as first, raw_stream(node.address) as second:
            assert (await send_hello(first)).accepted
            response = await send_hello(second, **changed)
            assert not response.accepted
            assert reason in response.reason
            await first.write(frame(1))
            await node.events.until(lambda: len(node.events.messages) == 1)
            assert node.events.link_events == [], "the existing stream must stay open"

    run(scenario)


def test_rejected_handshake_emits_no_connection_event() -> None:
    async def scenario() -> None:
        async with accepting() as node:
            async with raw_stream(node.address) as rejected:
                assert not (await send_hello(rejected, cluster_id="c9")).accepted
                assert await rejected.read() is grpc.aio.EOF
            assert node.events.link_events == []

    run(scenario)


def test_peer_too_old_for_the_cluster_version_is_rejected() -> None:
    async def scenario() -> None:
        async with accepting(level=LEVEL + 1) as node, raw_stream(node.address) as old, raw_stream(node.address) as new:
            response = await send_hello(old, level=LEVEL)
            assert not response.accepted
            assert f"is at level {LEVEL + 1}, but this program supports only up to level {LEVEL}" in response.reason
            assert (await send_hello(new, level=LEVEL + 1)).accepted

    run(scenario)


def test_an_unknown_message_kind_is_skipped_and_the_stream_continues() -> None:
    async def scenario() -> None:
        async with accepting() as node, raw_stream(node.address) as call:
            assert (await send_hello(call)).accepted
            newer = replication_pb2.RaftMessage(group=1, kind=4_000, term=1)
            await call.write(replication_pb2.PeerFrame(messages=[newer, *frame(7).messages]))
            await node.events.until(lambda: len(node.events.messages) == 1)
            assert node.events.messages[0][2].index == 7
            assert len(node.unknown) == 1

    run(scenario)


def test_messages_arrive_complete_and_in_order() -> None:
    async def scenario() -> None:
        async with accepting() as node:
            events = Events()
            async with dialling(node.address, events) as links:
                await events.until(lambda: events.link_events == ["connected n2"])
                for index in range(3000):
                    entries = [LogEntry(b"payload %d" % index, index + 1, 7)]
                    links.send("n2", index % 5, Message(Kind.APPEND, 7, index=index, entries=entries))
                    if index % 100 == 0:
                        await asyncio.sleep(0)
                await node.events.until(lambda: len(node.events.messages) == 3000)
            arrived = [(group, message.index, message.entries[0].command) for _, group, message in node.events.messages]
            assert arrived == [(index % 5, index, b"payload %d" % index) for index in range(3000)]
            assert {sender for sender, _, _ in node.events.messages} == {"n1"}

    run(scenario)


def test_messages_for_a_link_that_is_down_are_dropped_not_kept() -> None:
    async def scenario() -> None:
        async with accepting() as node:
            events = Events()
            async with dialling(node.address, events) as links:
                links.send("n2", 1, Message(Kind.APPEND_OK, 1, index=1))
                await events.until(lambda: events.link_events == ["connected n2"])
                links.send("n2", 1, Message(Kind.APPEND_OK, 1, index=2))
                await node.events.until(lambda: bool(node.events.messages))
            assert [message.index for _, _, message in node.events.messages] == [2]

    run(scenario)


def test_both_peers_are_notified_when_the_connecting_peer_stops() -> None:
    async def scenario() -> None:
        async with accepting() as node:
            events = Events()
            async with dialling(node.address, events):
                await events.until(lambda: events.link_events == ["connected n2"])
            await node.events.until(lambda: node.events.link_events == ["lost n1"])
            assert events.link_events == ["connected n2", "disconnected n2"]

    run(scenario)


def test_peer_is_lost_if_its_stream_ends_while_the_hello_is_acknowledged() -> None:
    async def frames() -> AsyncIterator[replication_pb2.PeerFrame]:
        yield hello()

    async def scenario() -> None:
        events = Events()
        service = PeerService(
            node_id="n2",
            cluster_id=CLUSTER,
            peers=frozenset({"n1"}),
            events=events,
            count_frame=lambda: None,
            broken=lambda _: None,
        )
        acks = service.pipe(frames(), None)
        assert (await anext(acks)).accepted
        await acks.aclose()
        assert events.link_events == ["lost n1"]

    run(scenario)


def test_client_peer_reconnects_after_the_server_peer_restarts() -> None:
    async def scenario() -> None:
        events = Events()
        async with accepting() as first:
            address, port = first.address, int(first.address.rsplit(":", 1)[1])
            link = dialling(address, events)
            links = await link.__aenter__()
            await events.until(lambda: events.link_events == ["connected n2"])
        try:
            await events.until(lambda: events.link_events[-1] == "disconnected n2")
            links.send("n2", 1, Message(Kind.APPEND_OK, 1, index=1))
            async with accepting(port) as second:
                await events.until(lambda: events.link_events[-1] == "connected n2")
                links.send("n2", 1, Message(Kind.APPEND_OK, 1, index=2))
                await second.events.until(lambda: bool(second.events.messages))
                assert [message.index for _, _, message in second.events.messages] == [2]
        finally:
            await link.__aexit__(None, None, None)

    run(scenario)


def test_a_newer_connection_fences_the_older_one() -> None:
    async def scenario() -> None:
        async with accepting() as node, raw_stream(node.address) as old, raw_stream(node.address) as new:
            assert (await send_hello(old, epoch=5)).accepted
            await old.write(frame(1))
            await node.events.until(lambda: len(node.events.messages) == 1)
            assert (await send_hello(new, epoch=6)).accepted
            await old.write(frame(2))
            # The old stream is closed without being read, so its message is lost.
            assert await old.read() is grpc.aio.EOF
            await new.write(frame(3))
            await node.events.until(lambda: len(node.events.messages) == 2)
            assert [message.index for _, _, message in node.events.messages] == [1, 3]
            assert node.events.link_events == [], "closing a fenced stream must not report the peer as lost"

    run(scenario)


def test_peer_can_reconnect_after_its_clock_is_set_back() -> None:
    async def scenario() -> None:
        async with accepting() as node:
            async with raw_stream(node.address) as earlier:
                assert (await send_hello(earlier, epoch=1_000_000)).accepted
            await node.events.until(lambda: node.events.link_events == ["lost n1"])
            events = Events()
            async with dialling(node.address, events, first_epoch=10):
                await events.until(lambda: events.link_events == ["connected n2"])

    run(scenario)


def test_a_corrupt_chunk_closes_the_stream_without_stopping_the_process() -> None:
    async def scenario() -> None:
        async with accepting() as node, raw_stream(node.address) as call:
            assert (await send_hello(call)).accepted
            bad = replication_pb2.RaftMessage(group=1, kind=Kind.SNAPSHOT_CHUNK, term=1, chunk=b"abc", checksum=1)
            await call.write(replication_pb2.PeerFrame(messages=[bad]))
            await node.events.until(lambda: node.events.link_events == ["lost n1"])
            assert node.events.messages == []
            assert node.broken == []

    run(scenario)


def test_message_handler_exception_is_reported_and_closes_the_stream() -> None:
    class Breaking(Events):
        def message_arrived(self, sender: str, group_id: int, message: Message) -> None:
            raise RuntimeError("two leaders")

    async def scenario() -> None:
        events = Breaking()
        async with accepting(events=events) as node, raw_stream(node.address) as call:
            assert (await send_hello(call)).accepted
            await call.write(frame(1))
            await events.until(lambda: events.link_events == ["lost n1"])
            assert [str(error) for error in node.broken] == ["two leaders"]

    run(scenario)
