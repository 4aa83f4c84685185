"""A node stays within its memory limit: the memory plan, and the memory held for large requests, in virtual time."""

from pathlib import Path

import pytest
from indexing_support import item, operation, put
from node_support import slow_down_syncs

from dynamo.records import encode_record
from node.base.memory_budget import BASE_BYTES, PAGES_MAX, plan, shared_by
from node.sessions import router as sessions
from replication.group import ReplicationSettings
from replication.raft.truncation import RATIO_FOR_PRESENT_MAX
from runtime.memory import MemoryBudget
from simulation.scripted.quiet import FakeRouter, QuietCluster
from topology.settings.cluster import MIB
from topology.settings.loader import load_settings
from wire import data_pb2

pytestmark = pytest.mark.unit

SETTINGS = load_settings((Path(__file__).parents[2] / "cluster.yaml").read_text(), "cluster.yaml")
WINDOW_BYTES = 3 * MIB
LARGE = "x" * 390_000
OK, OVERLOADED = data_pb2.OK, data_pb2.OVERLOADED


@pytest.mark.parametrize(
    ("memory_mib", "partitions"), [(256, 6), (512, 6), (1024, 6), (2048, 6), (4096, 6), (1024, 64), (2048, 64)]
)
def test_planned_caches_and_buffers_fit_the_memory_limit_at_peak_usage(memory_mib: int, partitions: int) -> None:
    settings = SETTINGS.model_copy(update={"partitions": SETTINGS.partitions.model_copy(update={"count": partitions})})
    planned = plan(memory_mib * MIB, settings, WINDOW_BYTES)
    groups = partitions + 1
    initial = ReplicationSettings(
        log_bytes_kept=planned.log_bytes_kept, append_window_bytes=planned.append_window_bytes
    )
    per_group = shared_by(groups, initial, planned.logs_bytes, planned.windows_bytes)
    busiest = (
        BASE_BYTES
        + planned.block_cache_bytes
        + planned.vector_cache_bytes
        + 6 * planned.memtable_bytes
        + RATIO_FOR_PRESENT_MAX * groups * per_group.log_bytes_kept
        + 3 * 2 * groups * per_group.append_window_bytes
        + 3 * planned.requests_bytes
    )
    assert busiest <= memory_mib * MIB
    # One transaction of 4 MB must not cost a follower the entries that it needs to catch up.
    assert RATIO_FOR_PRESENT_MAX * per_group.log_bytes_kept >= 8 * MIB


def test_the_configured_sizes_are_used_if_memory_suffices() -> None:
    planned = plan(4096 * MIB, SETTINGS, WINDOW_BYTES)
    storage, replication = SETTINGS.storage, SETTINGS.replication
    assert (planned.memtable_bytes, planned.block_cache_bytes) == (storage.memtable_bytes, storage.block_cache_bytes)
    assert (planned.log_bytes_kept, planned.append_window_bytes) == (replication.log_bytes_kept, WINDOW_BYTES)
    assert planned.vector_cache_bytes == SETTINGS.vectors.search_bytes_max
    assert plan(8192 * MIB, SETTINGS, WINDOW_BYTES).pages_max == PAGES_MAX


@pytest.fixture
def cluster() -> QuietCluster:
    return QuietCluster(proposals_in_flight_max=2000)


@pytest.fixture
def fake_router(cluster: QuietCluster) -> FakeRouter:
    return cluster.fake_router(cluster.leader(1))


def limit_memory(memory: MemoryBudget, bytes_max: int) -> None:
    memory.bytes_max, memory.large_bytes_max = bytes_max, bytes_max * 3 // 4


def get(key: str, kind: data_pb2.OperationKind = data_pb2.GET_STRONG, number: int = 0) -> data_pb2.Operation:
    read = operation(kind, key)
    read.id = number
    return read


def put_large_items(cluster: QuietCluster, fake_router: FakeRouter, count: int) -> None:
    for number in range(count):
        fake_router.submit(put(item(f"k{number}", v="v", data=LARGE)))
        cluster.run(0.1)
    assert set(fake_router.statuses.values()) == {OK}


def test_large_writes_over_the_memory_limit_are_refused_while_small_writes_succeed(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    memory = cluster.leader(1).host.memory
    limit_memory(memory, 4 * MIB)
    slow_down_syncs(cluster)
    large = fake_router.submit(*(put(item(f"k{number}", v="v", data=LARGE)) for number in range(100)))
    (small,) = fake_router.submit(put(item("small", v="v")))
    cluster.run(5.0)
    statuses = [fake_router.statuses[number] for number in large]
    assert set(statuses) == {OK, OVERLOADED}
    assert statuses.count(OVERLOADED) >= 90
    assert fake_router.statuses[small] == OK
    assert memory.peak_bytes <= memory.bytes_max
    assert memory.pushed_back >= 90
    assert memory.used_bytes == 0


@pytest.mark.parametrize("kind", [data_pb2.GET_STRONG, data_pb2.GET_EVENTUAL])
def test_many_reads_of_large_items_buffer_a_bounded_number_of_response_bytes(
    cluster: QuietCluster, fake_router: FakeRouter, kind: data_pb2.OperationKind
) -> None:
    put_large_items(cluster, fake_router, 3)
    memory = cluster.leader(1).host.memory
    memory.peak_bytes = 0
    numbers = fake_router.submit(*(get(f"k{number % 3}", kind) for number in range(100)))
    cluster.run(2.0)
    assert [fake_router.statuses[number] for number in numbers] == [OK] * 100
    assert all(len(fake_router.result(number).item) > 390_000 for number in numbers)
    allowed_bytes = sessions.WAITING_BYTES_MAX + 2 * sessions.FRAME_ITEM_BYTES_MAX
    assert len(numbers) * 390_000 > 3 * allowed_bytes
    assert memory.peak_bytes <= allowed_bytes
    assert memory.used_bytes == 0


def test_a_small_response_overtakes_large_ones(cluster: QuietCluster, fake_router: FakeRouter) -> None:
    put_large_items(cluster, fake_router, 1)
    fake_router.submit(put(item("small", v="v")))
    cluster.run(0.1)
    fake_router.results.clear()
    large = fake_router.submit(*[get("k0") for _ in range(100)])
    (small,) = fake_router.submit(get("small"))
    cluster.run(2.0)
    order = [result.id for result in fake_router.results]
    assert len(order) == len(large) + 1
    assert order.index(small) < 10


def test_read_deferred_by_backpressure_returns_the_latest_version_of_the_item(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    put_large_items(cluster, fake_router, 1)
    session = fake_router._session
    rows = cluster.leader(1).host.replicas[1].state
    earlier = encode_record(item("k0", v="v", data=LARGE))
    fake_router.submit(put(item("k0", v="new")))
    cluster.run(0.1)
    for number in range(1000, 1060):
        session.respond_to_read(rows, get("k0", number=number), earlier)
    cluster.run(1.0)
    assert fake_router.result(1000).item == earlier
    assert fake_router.result(1059).item == encode_record(item("k0", v="new"))


def test_closing_a_session_frees_its_queued_responses(cluster: QuietCluster, fake_router: FakeRouter) -> None:
    put_large_items(cluster, fake_router, 1)
    host = cluster.leader(1).host
    session, rows = fake_router._session, host.replicas[1].state
    record = encode_record(item("k0", v="v", data=LARGE))
    for number in range(1000, 1060):
        session.respond_to_read(rows, get("k0", number=number), record)
    assert host.memory.used_bytes >= sessions.WAITING_BYTES_MAX
    host.session_closed(session)
    session.respond(2000, OK, record)
    assert host.memory.used_bytes == 0


def test_small_writes_do_not_wait_behind_large_ones(cluster: QuietCluster, fake_router: FakeRouter) -> None:
    slow_down_syncs(cluster)
    large = fake_router.submit(*(put(item(f"k{number}", v="v", data=LARGE)) for number in range(50)))
    cluster.run(0.002)
    small = fake_router.submit(*(put(item(f"small{number}", v="v")) for number in range(10)))
    cluster.run(5.0)
    order = [result.id for result in fake_router.results]
    assert [fake_router.statuses[number] for number in small] == [OK] * 10
    assert sum(order.index(number) < order.index(small[-1]) for number in large) <= 15
    assert cluster.leader(1).host.memory.large_entry_bytes == 0


def test_small_response_does_not_queue_behind_many_large_responses() -> None:
    session = sessions.RouterSession(lambda _: None)
    item = bytes(sessions.LARGE_FRAME_BYTES_MAX // 4)
    for number in range(16):
        session.respond(number, OK, item)
    session.respond(99, OK, b"small")
    frames = [session.take_frame() for _ in range(3)]
    ahead = next(position for position, frame in enumerate(frames) if frame.results[0].id == 99)
    assert ahead <= 1
    assert all(frame.ByteSize() <= sessions.LARGE_FRAME_BYTES_MAX + 1024 for frame in frames)
