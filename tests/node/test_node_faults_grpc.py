"""Fault injection over real sockets: authentication, and the effect of faults on streams and unary calls."""

import asyncio
import random
import resource
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import grpc
import grpc.aio
import pytest
from stream_servers import SERVER_OPTIONS

from local.clients.faults import IN, OUT, FaultClient, FaultError, link_rule, machine_rule
from node.encryption.keys import StoreKeys
from node.encryption.store import EncryptedStore
from node.faults.injector import FaultInjector
from node.faults.service import FaultService
from node.storage.in_memory import MemoryStore
from node.storage.recent_loads import RecentLoads
from replication.messages import Kind, Message
from replication.ports import Family, Miss, NotCached
from replication.transport.grpc import PeerLink, PeerService
from replication.transport.shaped import PIPE_BYTES_MAX, ShapedPipe
from replication.transport.shaping import KEEPALIVE_S, NO_EFFECTS, LinkEffects
from runtime.fault_token import MissingFaultToken, read_token
from runtime.pacing import Pacer
from runtime.pauses import stall_thread
from runtime.root_key import RootKey
from runtime.secret_files import MemorySecretFile
from testbed.harness.waiting import wait_until
from wire import data_pb2, replication_pb2, services
from wire.http2.server import PipeServer

pytestmark = pytest.mark.integration

TOKEN = "0123456789abcdef0123456789abcdef"
WAIT_S = 10.0


def run(scenario: Callable[[], Awaitable[None]]) -> None:
    asyncio.run(asyncio.wait_for(scenario(), 3 * WAIT_S))  # type: ignore[arg-type]


@dataclass
class HostRecorder:
    """Records the messages and link events that a host receives."""

    indexes: list[int] = field(default_factory=list)
    events: list[str] = field(default_factory=list)
    changed: asyncio.Event = field(default_factory=asyncio.Event)

    def message_arrived(self, sender: str, group_id: int, message: Message) -> None:
        self.indexes.append(message.index)
        self.changed.set()

    def peer_connected(self, peer: str) -> None:
        self.record_event(f"connected {peer}")

    def peer_disconnected(self, peer: str) -> None:
        self.record_event(f"disconnected {peer}")

    def peer_lost(self, peer: str) -> None:
        self.record_event(f"lost {peer}")

    def record_event(self, text: str) -> None:
        self.events.append(text)
        self.changed.set()

    async def until(self, condition: Callable[[], bool]) -> None:
        async with asyncio.timeout(WAIT_S):
            while not condition():
                self.changed.clear()
                await self.changed.wait()


async def echo_router(frames: AsyncIterator[data_pb2.RouterFrame], _context: Any) -> AsyncIterator[data_pb2.NodeFrame]:
    """The node's side of a router stream. It responds to every frame with an empty one."""
    async for _ in frames:
        yield data_pb2.NodeFrame()


@dataclass
class Pair:
    """Two nodes with fault injectors. n1 dials n2, and n2 also serves routers."""

    n1: FaultInjector
    n2: FaultInjector
    link: PeerLink
    n1_recorder: HostRecorder
    n2_recorder: HostRecorder
    address: str
    sent: int = 0

    def send(self, count: int = 1) -> None:
        for _ in range(count):
            self.sent += 1
            self.link.send(1, Message(Kind.APPEND_OK, 1, index=self.sent))

    async def connected(self) -> None:
        await self.n1_recorder.until(lambda: self.link.is_up)


@asynccontextmanager
async def pair(*, is_direct: bool = False) -> AsyncIterator[Pair]:
    """With `is_direct`, frames may take the direct path (wire.http2.direct), as in a node without pacing."""
    n1, n2 = (FaultInjector(name, MemoryStore(), random.Random(7)) for name in ("n1", "n2"))
    n1_recorder, n2_recorder = HostRecorder(), HostRecorder()
    service = PeerService(
        node_id="n2",
        cluster_id="c",
        peers=frozenset({"n1"}),
        events=n2_recorder,
        count_frame=lambda: None,
        broken=lambda error: n2_recorder.record_event(f"broken {error}"),
    )

    async def report(request: data_pb2.NodeReport, _context: Any) -> data_pb2.NodeReportReply:
        return data_pb2.NodeReportReply(accepted=True)

    server: Any = PipeServer() if is_direct else grpc.aio.server(options=SERVER_OPTIONS)
    handlers = [
        services.stream_handler(
            services.PEER_PIPE, replication_pb2.PeerFrame.FromString, n2.links.accept_peers(service.pipe)
        ),
        services.stream_handler(
            services.DATA_PIPE, data_pb2.RouterFrame.FromString, n2.links.accept_routers(echo_router)
        ),
        *services.unary_handlers(
            {
                services.CONTROL_REPORT: (
                    data_pb2.NodeReport.FromString,
                    n2.links.accept_reports(report, lambda request: request.node_id),
                )
            }
        ),
        *FaultService(n2, TOKEN).handlers(),
    ]
    server.add_generic_rpc_handlers(tuple(handlers))
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    await server.start()
    pacer = Pacer(0 if is_direct else 200)
    link = PeerLink(
        node_id="n1",
        cluster_id="c",
        peer="n2",
        address=address,
        first_epoch=1,
        pacer=pacer,
        events=n1_recorder,
        count_frame=lambda: None,
        open_call=n1.links.dial_peer("n2"),
    )
    task = asyncio.create_task(link.run())
    nodes = Pair(n1, n2, link, n1_recorder, n2_recorder, address)
    try:
        await nodes.connected()
        yield nodes
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        n1.close()
        n2.close()
        await server.stop(grace=None)
        pacer.close()


def test_frames_bypass_the_pipes_only_while_no_rule_affects_them(monkeypatch: pytest.MonkeyPatch) -> None:
    queued, put = [], ShapedPipe.put

    async def counted_put(pipe: ShapedPipe[Any], frame: Any, size: int) -> None:
        queued.append(frame)
        await put(pipe, frame, size)

    async def queued_copies_of_a_message(nodes: Pair) -> int:
        queued.clear()
        nodes.send()
        await nodes.n2_recorder.until(lambda: len(nodes.n2_recorder.indexes) == nodes.sent)
        return len(queued)

    async def scenario() -> None:
        async with pair(is_direct=True) as nodes:
            assert await queued_copies_of_a_message(nodes) == 0
            for injector, peer in ((nodes.n1, "n2"), (nodes.n2, "n1")):
                injector.set([link_rule(for_s=60, peer=peer, latency_ms=1)], keep=False)
                assert await queued_copies_of_a_message(nodes) == 1
                injector.clear()
                assert await queued_copies_of_a_message(nodes) == 0

    monkeypatch.setattr(ShapedPipe, "put", counted_put)
    run(scenario)


def test_pipe_is_not_clear_until_a_blocked_writer_has_added_its_frame() -> None:
    async def scenario() -> None:
        pipe, read = ShapedPipe[str](LinkEffects(cut=True), time.monotonic, random.random), []
        await pipe.put("large", PIPE_BYTES_MAX + 1)

        async def read_two() -> None:
            pipe.change(NO_EFFECTS)
            # This runs after the reader has emptied the pipe, and before the writer resumes.
            asyncio.get_running_loop().call_soon(lambda: read.append(pipe.is_clear()))
            for _ in range(2):
                read.append(await pipe.get())

        await asyncio.gather(pipe.put("blocked", 1), read_two())
        assert read == ["large", False, "blocked"]

    run(scenario)


def test_error_in_handling_a_frame_that_bypassed_the_pipe_ends_the_stream() -> None:
    def fail(*_: object) -> None:
        raise ValueError("bug")

    async def scenario() -> None:
        async with pair(is_direct=True) as nodes:
            vars(nodes.n2_recorder)["message_arrived"] = fail
            nodes.send()
            await nodes.n2_recorder.until(lambda: nodes.n2_recorder.events == ["broken bug", "lost n1"])

    run(scenario)


@pytest.mark.parametrize("is_direct", [False, True])
@pytest.mark.parametrize("side", ["sender", "receiver"])
def test_messages_keep_their_order_under_latency_and_loss(side: str, *, is_direct: bool) -> None:
    async def scenario() -> None:
        async with pair(is_direct=is_direct) as nodes:
            nodes.send(100)
            rule = link_rule(
                for_s=5, peer="n1" if side == "receiver" else "n2", latency_ms=100, jitter_ms=50, loss_percent=5
            )
            (nodes.n2 if side == "receiver" else nodes.n1).set([rule], keep=False)
            started_at = time.monotonic()
            for _ in range(50):
                nodes.send(10)
                await asyncio.sleep(0.001)
            await nodes.n2_recorder.until(lambda: len(nodes.n2_recorder.indexes) == 600)
            assert nodes.n2_recorder.indexes == list(range(1, 601))
            assert time.monotonic() - started_at > 0.1

    run(scenario)


@pytest.mark.slow
@pytest.mark.parametrize(("side", "direction"), [("sender", OUT), ("receiver", IN)])
def test_network_cut_breaks_the_grpc_stream_after_the_keepalive_timeout(side: str, direction: int) -> None:
    async def scenario() -> None:
        async with pair() as nodes:
            injector = nodes.n2 if side == "receiver" else nodes.n1
            rule = link_rule(for_s=60, peer="n1" if side == "receiver" else "n2", cut=True, direction=direction)
            began_at = time.monotonic()
            injector.set([rule], keep=False)
            nodes.send(3)
            await nodes.n1_recorder.until(lambda: not nodes.link.is_up)
            assert time.monotonic() - began_at > KEEPALIVE_S - 0.8, "the stream broke before the keepalive timeout"
            await nodes.n2_recorder.until(lambda: nodes.n2_recorder.events == ["lost n1"])
            # This is longer than the handshake timeout, so at least one reconnect has failed.
            await asyncio.sleep(2.5)
            assert not nodes.link.is_up
            injector.clear()
            await nodes.connected()
            nodes.send()
            await nodes.n2_recorder.until(lambda: bool(nodes.n2_recorder.indexes))
            assert nodes.n2_recorder.indexes == [4], "the messages in flight are lost with their stream"

    run(scenario)


def test_network_cut_shorter_than_the_keepalive_timeout_only_delays_messages() -> None:
    async def scenario() -> None:
        async with pair() as nodes:
            began_at = time.monotonic()
            nodes.n1.set([link_rule(for_s=0.5, peer="n2", cut=True)], keep=False)
            nodes.send(5)
            await nodes.n2_recorder.until(lambda: bool(nodes.n2_recorder.indexes))
            assert time.monotonic() - began_at > 0.49
            await nodes.n2_recorder.until(lambda: nodes.n2_recorder.indexes == [1, 2, 3, 4, 5])
            assert nodes.n1.describe().faults == []
            assert nodes.n1_recorder.events == ["connected n2"]

    run(scenario)


def test_a_one_way_cut_does_not_affect_the_other_direction() -> None:
    async def scenario() -> None:
        async with pair() as nodes:
            nodes.n1.set([link_rule(for_s=60, peer="n2", cut=True, direction=IN)], keep=False)
            nodes.n2.set([link_rule(for_s=60, peer="n1", cut=True, direction=OUT)], keep=False)
            nodes.send(5)
            await nodes.n2_recorder.until(lambda: nodes.n2_recorder.indexes == [1, 2, 3, 4, 5])

    run(scenario)


def test_connection_reset_fault_breaks_the_grpc_stream_only_once() -> None:
    async def scenario() -> None:
        async with pair() as nodes:
            rule = link_rule(id="r", for_s=60, peer="n2", reset=True)
            nodes.n1.set([rule], keep=False)
            await nodes.n2_recorder.until(lambda: nodes.n2_recorder.events == ["lost n1"])
            await nodes.n1_recorder.until(lambda: nodes.n1_recorder.events[1:] == ["disconnected n2", "connected n2"])
            nodes.n1.set([rule], keep=False)
            nodes.send()
            await nodes.n2_recorder.until(lambda: nodes.n2_recorder.indexes == [1])
            assert nodes.n1_recorder.events[3:] == []

    run(scenario)


@asynccontextmanager
async def router_stream(address: str, name: str) -> AsyncIterator[Any]:
    async with grpc.aio.insecure_channel(address, options=services.CHANNEL_OPTIONS) as channel:
        call = services.data_pipe(channel)
        try:
            await call.write(data_pb2.RouterFrame(hello=data_pb2.RouterHello(router_id=name)))
            yield call
        finally:
            call.cancel()


@pytest.mark.slow
def test_cutting_off_a_router_does_not_affect_another_router() -> None:
    async def scenario() -> None:
        async with pair() as nodes, router_stream(nodes.address, "r1") as r1, router_stream(nodes.address, "r2") as r2:
            for call in (r1, r2):
                assert isinstance(await call.read(), data_pb2.NodeFrame)
            began_at = time.monotonic()
            nodes.n2.set([link_rule(for_s=60, router="r1", cut=True)], keep=False)
            for call in (r1, r2):
                await call.write(data_pb2.RouterFrame())
            assert isinstance(await r2.read(), data_pb2.NodeFrame)
            assert await r1.read() is grpc.aio.EOF
            assert time.monotonic() - began_at > KEEPALIVE_S - 0.8, "the stream broke before the keepalive timeout"
            async with router_stream(nodes.address, "r1") as reconnected:
                with pytest.raises(TimeoutError):
                    async with asyncio.timeout(0.5):
                        await reconnected.read()

    run(scenario)


def test_heartbeat_rpc_between_nodes_times_out_while_their_link_is_cut() -> None:
    async def scenario() -> None:
        async with pair() as nodes, grpc.aio.insecure_channel(nodes.address) as channel:
            call = nodes.n1.links.dial_report(
                "n2",
                channel.unary_unary(
                    services.CONTROL_REPORT,
                    request_serializer=data_pb2.NodeReport.SerializeToString,
                    response_deserializer=data_pb2.NodeReportReply.FromString,
                ),
            )
            report = data_pb2.NodeReport(node_id="n1")
            assert (await call(report, timeout=WAIT_S)).accepted
            for injector, peer in ((nodes.n1, "n2"), (nodes.n2, "n1")):
                injector.set([link_rule(for_s=60, peer=peer, cut=True)], keep=False)
                with pytest.raises(grpc.aio.AioRpcError) as failed:
                    await call(report, timeout=0.3)
                assert failed.value.code() == grpc.StatusCode.DEADLINE_EXCEEDED
                injector.clear()
            assert (await call(report, timeout=WAIT_S)).accepted

    run(scenario)


def test_calls_without_the_token_are_rejected() -> None:
    async def scenario() -> None:
        async with pair() as nodes:

            def error_codes(token: str) -> list[str]:
                codes = []
                with FaultClient(nodes.address, token) as client:
                    for call in (
                        client.describe,
                        client.clear,
                        lambda: client.set([machine_rule(for_s=1, sync_fails=True)]),
                    ):
                        with pytest.raises(FaultError) as error:
                            call()
                        assert error.value.hint
                        codes.append(error.value.code)
                return codes

            for token in ("", "x" * 32, TOKEN[:-1]):
                codes = await asyncio.to_thread(error_codes, token)
                assert codes == [grpc.StatusCode.UNAUTHENTICATED] * 3
            assert nodes.n2.describe().faults == []

    run(scenario)


def test_a_client_sets_and_clears_rules_over_grpc() -> None:
    async def scenario() -> None:
        async with pair() as nodes:

            def set_and_clear() -> None:
                with FaultClient(nodes.address, TOKEN) as client:
                    first = client.set([link_rule(id="a", for_s=5, peer="n1", latency_ms=5)])
                    assert first.node_id == "n2"
                    assert 0 < first.faults[0].ms_left <= 5000
                    both = client.set([machine_rule(id="b", for_s=5, sync_delay_ms=5)], keep=True)
                    assert [active.rule.id for active in both.faults] == ["a", "b"]
                    with pytest.raises(FaultError, match="loss_percent") as error:
                        client.set([link_rule(for_s=5, peer="n1", loss_percent=-1)])
                    assert error.value.code == grpc.StatusCode.INVALID_ARGUMENT
                    assert [active.rule.id for active in client.clear(["a"]).faults] == ["b"]
                    assert client.clear().faults == []

            await asyncio.to_thread(set_and_clear)

    run(scenario)


def test_an_existing_client_reconnects_to_a_restarted_node() -> None:
    async def start(address: str) -> tuple[PipeServer, str]:
        server = PipeServer()
        injector = FaultInjector("n1", MemoryStore(), random.Random(7))
        server.add_generic_rpc_handlers(FaultService(injector, TOKEN).handlers())
        port = server.add_insecure_port(address)
        await server.start()
        return server, f"127.0.0.1:{port}"

    async def scenario() -> None:
        server, address = await start("127.0.0.1:0")
        with FaultClient(address, TOKEN) as client:
            await asyncio.to_thread(client.describe)
            # A killed process does not close its connections gracefully.
            for connection in server._connections:
                connection.transport.abort()
            await server.stop(grace=None)
            server, _ = await start(address)
            try:
                reply = await asyncio.to_thread(client.set, [link_rule(id="a", for_s=5, peer="n2", latency_ms=5)])
            finally:
                await server.stop(grace=None)
        assert [active.rule.id for active in reply.faults] == ["a"]

    run(scenario)


def test_fault_injection_rpcs_are_unavailable_when_fault_injection_is_off() -> None:
    async def scenario() -> None:
        server = grpc.aio.server()
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()

        def describe() -> None:
            with FaultClient(f"127.0.0.1:{port}", TOKEN) as client, pytest.raises(FaultError) as error:
                client.describe()
            assert error.value.code == grpc.StatusCode.UNIMPLEMENTED
            assert "--fault-injection" in error.value.hint

        await asyncio.to_thread(describe)
        await server.stop(grace=None)

    run(scenario)


def test_read_hang_fault_blocks_even_cached_reads_until_the_fault_expires() -> None:
    async def scenario() -> None:
        disk = MemoryStore()
        injector = FaultInjector("n1", disk, random.Random(7))
        disk.cached = RecentLoads(lambda: 0)
        disk.load([Miss(Family.DATA, b"a"), Miss(Family.DATA, b"a", b"b")])
        store = EncryptedStore(
            injector.store, StoreKeys(MemorySecretFile(), RootKey(MemorySecretFile(), random.randbytes))
        )
        injector.set([machine_rule(for_s=0.1, reads_hang=True)], keep=False)
        with pytest.raises(NotCached):
            store.scan_cached(Family.DATA, b"a", b"b", backward=False)
        with pytest.raises(NotCached) as missed:
            store.get_cached(Family.DATA, b"a")
        await asyncio.to_thread(store.load, missed.value.misses)
        assert injector.texts() == []
        assert store.get_cached(Family.DATA, b"a") is None

    run(scenario)


def test_slow_sync_failed_sync_and_disk_full_faults_apply_until_they_end() -> None:
    async def scenario() -> None:
        injector = FaultInjector("n1", MemoryStore(), random.Random(7))
        started_at = time.monotonic()
        # The delay is longer than `run` allows, so the scenario passes only if the end of the rule releases the sync.
        injector.set([machine_rule(id="slow", for_s=0.3, sync_delay_ms=60_000)], keep=False)
        await asyncio.to_thread(injector.store.sync)
        assert time.monotonic() - started_at > 0.29
        injector.set([machine_rule(for_s=5, sync_fails=True)], keep=False)
        with pytest.raises(OSError, match="Input/output error"):
            injector.store.sync()
        injector.set([machine_rule(for_s=5, disk_full=True)], keep=False)
        with pytest.raises(OSError, match="No space left"):
            injector.store.write_batch()
        injector.clear()
        injector.store.write_batch()
        injector.store.sync()

    run(scenario)


def test_smallest_file_size_limit_wins_when_several_are_injected() -> None:
    # Far above any file that this process writes.
    size_bytes, before = 1 << 40, resource.getrlimit(resource.RLIMIT_FSIZE)

    async def limit_becomes(wanted: int) -> None:
        def is_set() -> bool:
            return resource.getrlimit(resource.RLIMIT_FSIZE) == (wanted, before[1])

        await asyncio.to_thread(wait_until, is_set, timeout_s=WAIT_S, what=f"the limit is {wanted}")

    async def scenario() -> None:
        injector = FaultInjector("n1", MemoryStore(), random.Random(7))
        rules = [machine_rule(id=str(times), for_s=60, file_bytes_max=times * size_bytes) for times in (1, 2)]
        injector.set(rules, keep=False)
        assert resource.getrlimit(resource.RLIMIT_FSIZE) == before
        await limit_becomes(size_bytes)
        injector.clear(["1"])
        await limit_becomes(2 * size_bytes)
        injector.close()
        assert resource.getrlimit(resource.RLIMIT_FSIZE) == before

    run(scenario)


def test_pause_and_kill_faults_fire_asynchronously_and_only_once() -> None:
    async def scenario() -> None:
        actions: list[float | str] = []
        injector = FaultInjector(
            "n1", MemoryStore(), random.Random(7), pause=actions.append, kill=lambda: actions.append("killed")
        )
        rules = [machine_rule(id="p", for_s=60, pause_ms=2500), machine_rule(id="k", for_s=60, kill=True)]
        injector.set(rules, keep=True)
        injector.set([*rules, machine_rule(id="other", for_s=60, sync_delay_ms=1)], keep=True)
        assert not actions
        await asyncio.to_thread(wait_until, lambda: len(actions) >= 2, timeout_s=WAIT_S, what="both faults have run")
        assert sorted(actions, key=str) == [2.5, "killed"]
        injector.close()

    run(scenario)


def assert_wall_clock_offset(injector: FaultInjector, offset_s: float) -> None:
    earliest_s, shown_s, latest_s = time.time(), injector.clock.wall_ms() / 1000, time.time()
    # The injector's clock has a resolution of one millisecond.
    assert earliest_s - 0.002 <= shown_s - offset_s <= latest_s + 0.002


def test_event_loop_stall_and_clock_skew_faults_apply_until_their_rule_expires() -> None:
    async def scenario() -> None:
        stalled = asyncio.Event()
        injector = FaultInjector("n1", MemoryStore(), random.Random(7), stall=lambda seconds: stalled.set())
        injector.set(
            [machine_rule(for_s=0.2, stall_ms=5, clock_offset_ms=3_600_000, clock_drift_ppm=500_000)], keep=False
        )
        assert_wall_clock_offset(injector, 3600)
        # Do not yield to the loop, where the rule could expire. Each reading is bracketed by two of the real clock.
        earliest, before, began = time.monotonic(), injector.clock.monotonic(), time.monotonic()
        stall_thread(0.05)
        ended, after, latest = time.monotonic(), injector.clock.monotonic(), time.monotonic()
        assert 1.49 * (ended - began) < after - before < 1.51 * (latest - earliest)
        async with asyncio.timeout(WAIT_S):
            await stalled.wait()
        await asyncio.to_thread(wait_until, lambda: not injector.texts(), timeout_s=WAIT_S, what="the rule ended")
        assert_wall_clock_offset(injector, 0)

    run(scenario)


def test_the_token_comes_from_the_environment_or_else_from_a_file(tmp_path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("TRIZONE_FAULT_TOKEN", raising=False)
    with pytest.raises(MissingFaultToken, match=r"fault-token cannot be read .* TRIZONE_FAULT_TOKEN is not set"):
        read_token(tmp_path)
    (tmp_path / "fault-token").write_text(TOKEN + "\n")
    assert read_token(tmp_path) == TOKEN
    monkeypatch.setenv("TRIZONE_FAULT_TOKEN", "y" * 32)
    assert read_token(tmp_path) == "y" * 32, "the environment variable takes precedence"
    monkeypatch.setenv("TRIZONE_FAULT_TOKEN", "short")
    with pytest.raises(MissingFaultToken, match="at least 32"):
        read_token(tmp_path)
