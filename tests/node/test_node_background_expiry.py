"""The TTL sweep: which tables and rows it covers, how it is sliced, and what happens if TTL changes while it runs."""

import asyncio
from collections.abc import Callable, Sequence

import orjson
import pytest
from jumping_clock import run_jumping

from dynamo.expiry import expiry_mark
from dynamo.records import encode_record
from node.background.expiry import (
    CONFIRM_S,
    EXPIRES_IN_FLIGHT_MAX,
    PAUSE_S,
    SLICE_S,
    ExpiringTable,
    ExpirySweeper,
    expiring,
    sweep_slice,
)
from node.machine.entries import LOG_ENTRY_VERSION
from node.machine.state import PartitionState
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from node.storage.recent_loads import RecentLoads
from runtime.clock import ManualClock, SkewedClock
from runtime.hybrid_clock import HybridClock
from simulation.base.table import TABLE_KEY, simulated_catalog
from simulation.cluster.process import Process
from simulation.scripted.quiet import QuietCluster
from wire import catalog_pb2, data_pb2, log_pb2

pytestmark = pytest.mark.unit

NOW_S = 1_700_000_000
TABLE = ExpiringTable(7, "ttl", expiry_mark("ttl"))


def state_with(rows: dict[tuple[int, bytes], int]) -> PartitionState:
    """Return a partition state with the given items. `rows` maps a table id and a key to the item's `ttl`."""
    store = MemoryStore()
    state = PartitionState(store, 1, HybridClock(ManualClock()))
    entry = log_pb2.LogEntry(version=LOG_ENTRY_VERSION)
    for (table_id, key), expires_s in rows.items():
        entry.mutations.add(table_id=table_id, key=key, item=encode_record({"ttl": {"N": str(expires_s)}}))
    state.apply(2, entry.SerializeToString())
    store.write_batch()
    state.batch_written()
    return state


def expired_keys_by_slice(state: PartitionState, clock: ManualClock, *, row_s: float = 0.0) -> list[list[bytes]]:
    """Return the expired keys of each slice of a full sweep, if every clock reading takes `row_s`."""

    def monotonic() -> float:
        clock.advance(row_s)
        return clock.monotonic()

    slices = []
    cursor: bytes | None = keyspace.table_range(TABLE.table_id)[0]
    while cursor is not None:
        expired, cursor = sweep_slice(state.scan, TABLE, cursor, NOW_S, monotonic, clock.monotonic() + SLICE_S)
        slices.append(expired)
    return slices


def test_only_expired_rows_of_the_table_are_found() -> None:
    state = state_with(
        {
            (6, b"before"): NOW_S - 1,
            (7, b"a"): NOW_S - 1,
            (7, b"b"): NOW_S + 1,
            (7, b"c"): NOW_S - 2,
            (8, b"after"): NOW_S - 1,
        }
    )
    assert expired_keys_by_slice(state, ManualClock()) == [[b"a", b"c"]]


def test_ttl_scan_yields_at_its_time_limit_and_resumes_from_its_cursor() -> None:
    keys = [number.to_bytes(2, "big") for number in range(1000)]
    state = state_with({(7, key): NOW_S + 60 for key in keys} | {(7, keys[900]): NOW_S - 1})
    slices = expired_keys_by_slice(state, ManualClock(), row_s=SLICE_S)
    assert len(slices) > 10
    assert [key for expired in slices for key in expired] == [keys[900]]


def test_ttl_scan_yields_all_expired_keys_in_batches_of_limited_size() -> None:
    keys = [number.to_bytes(2, "big") for number in range(2 * EXPIRES_IN_FLIGHT_MAX + 5)]
    slices = expired_keys_by_slice(state_with({(7, key): NOW_S - 1 for key in keys}), ManualClock())
    assert [len(expired) for expired in slices] == [EXPIRES_IN_FLIGHT_MAX, EXPIRES_IN_FLIGHT_MAX, 5]
    assert [key for expired in slices for key in expired] == keys


def table(state: catalog_pb2.TableState, settings: object) -> catalog_pb2.Table:
    return catalog_pb2.Table(table_id=7, state=state, settings_json=orjson.dumps(settings))


ENABLED = {"TimeToLive": {"AttributeName": "ttl", "Enabled": True}}
TABLES = {
    "enabled": (table(catalog_pb2.TABLE_ACTIVE, ENABLED), [TABLE]),
    "disabled": (table(catalog_pb2.TABLE_ACTIVE, {"TimeToLive": {"AttributeName": "ttl", "Enabled": False}}), []),
    "never configured": (table(catalog_pb2.TABLE_ACTIVE, {"BillingMode": "PAY_PER_REQUEST"}), []),
    "no settings at all": (catalog_pb2.Table(table_id=7, state=catalog_pb2.TABLE_ACTIVE), []),
    "being deleted": (table(catalog_pb2.TABLE_DELETING, ENABLED), []),
}


@pytest.mark.parametrize(("candidate", "expected"), TABLES.values(), ids=TABLES.keys())
def test_only_active_tables_with_ttl_enabled_are_swept(
    candidate: catalog_pb2.Table, expected: list[ExpiringTable]
) -> None:
    assert list(filter(None, [expiring(candidate)])) == expected


# ---------------------------------------------------------------------------------------------- sweeps on a cluster
EXPIRED_ITEMS = 3 * EXPIRES_IN_FLIGHT_MAX
LATER_SETTINGS = {
    "disabled": [table(catalog_pb2.TABLE_ACTIVE, {"TimeToLive": {"AttributeName": "ttl", "Enabled": False}})],
    "attribute changed": [table(catalog_pb2.TABLE_ACTIVE, {"TimeToLive": {"AttributeName": "other", "Enabled": True}})],
    "table being deleted": [table(catalog_pb2.TABLE_DELETING, ENABLED)],
    "table deleted": [],
}


def catalog_of(version: int, tables: list[catalog_pb2.Table]) -> catalog_pb2.Catalog:
    catalog = simulated_catalog(version)
    catalog.tables.extend(tables)
    return catalog


@pytest.fixture
def cluster() -> QuietCluster:
    """A cluster with a TTL table whose items are all expired and all in partition 1."""
    cluster = QuietCluster(proposals_in_flight_max=2000)
    cluster.publish(catalog_of(2, [table(catalog_pb2.TABLE_ACTIVE, ENABLED)]))
    fake_router = cluster.fake_router(cluster.leader(1))
    for number in range(EXPIRED_ITEMS):
        key = {"g": {"S": "g"}, "k": {"S": str(number)}}
        fake_router.submit(
            data_pb2.Operation(
                kind=data_pb2.PUT,
                partition=1,
                table_id=7,
                key=TABLE_KEY.item_key_of_key(key),
                item=encode_record(key | {"ttl": {"N": str(NOW_S - 3600)}}),
            )
        )
    cluster.run(1.0)
    assert set(fake_router.statuses.values()) == {data_pb2.OK}
    return cluster


def run_sweep(
    cluster: QuietCluster, process: Process, *, only: Sequence[int] = (), meanwhile: Callable[[], object] = lambda: None
) -> data_pb2.SweepReply:
    """Run a sweep on one node, and call `meanwhile` while its first deletions are in flight."""

    async def sweep_while_cluster_runs() -> data_pb2.SweepReply:
        sweeper = ExpirySweeper(process.host, process.machine.clock, interval_s=60.0)
        task = asyncio.ensure_future(sweeper.sweep(0.0, only=only))
        await asyncio.sleep(0)
        # The peers tell their time, which the sweep notices when it next looks.
        cluster.run(0.01)
        await asyncio.sleep(CONFIRM_S / 10)
        meanwhile()
        while not task.done():
            cluster.run(0.01)
            await asyncio.sleep(0.01)
        return task.result()

    return run_jumping(sweep_while_cluster_runs())


def items_left(process: Process) -> int:
    return len(list(process.host.replicas[1].state.rows_after(7, b"")))


def test_a_sweep_deletes_all_expired_items(cluster: QuietCluster) -> None:
    leader = cluster.leader(1)
    assert run_sweep(cluster, leader).deleted == EXPIRED_ITEMS
    assert items_left(leader) == 0


def test_ttl_sweep_reads_uncached_rows_in_background_threads(cluster: QuietCluster) -> None:
    leader = cluster.leader(1)
    leader.machine.store.cached = RecentLoads(leader.machine.clock.wall_ms)
    assert run_sweep(cluster, leader).deleted == EXPIRED_ITEMS
    assert leader.host.disk_reads.loads_total > EXPIRED_ITEMS, "the ranges, in addition to each deleted item"


def test_ttl_sweep_reports_a_partition_as_unfinished_if_its_leader_changes(cluster: QuietCluster) -> None:
    old, new = cluster.leader(1), cluster.follower(1)
    first = run_sweep(cluster, old, meanwhile=lambda: old.host.start_transfer(1, new.host.settings.node_id))
    assert 1 in first.unswept
    assert first.deleted < EXPIRED_ITEMS
    assert cluster.settle(1) is new
    assert run_sweep(cluster, old, only=[1]) == data_pb2.SweepReply(unswept=[1])
    assert run_sweep(cluster, new, only=[2]).deleted == 0
    assert run_sweep(cluster, new, only=[1]) == data_pb2.SweepReply(deleted=EXPIRED_ITEMS - first.deleted, swept=[1])


@pytest.mark.parametrize("tables", LATER_SETTINGS.values(), ids=LATER_SETTINGS.keys())
def test_a_running_sweep_stops_when_ttl_is_turned_off(cluster: QuietCluster, tables: list[catalog_pb2.Table]) -> None:
    leader = cluster.leader(1)
    deleted = run_sweep(cluster, leader, meanwhile=lambda: cluster.publish(catalog_of(3, tables))).deleted
    assert deleted == EXPIRES_IN_FLIGHT_MAX, "only the deletions that were in flight"
    assert items_left(leader) == EXPIRED_ITEMS - deleted


def test_ttl_sweep_is_not_interrupted_by_a_change_to_another_table(cluster: QuietCluster) -> None:
    other = table(catalog_pb2.TABLE_ACTIVE, {})
    other.table_id = 8
    tables = [table(catalog_pb2.TABLE_ACTIVE, ENABLED), other]
    changed = catalog_of(3, tables)
    assert run_sweep(cluster, cluster.leader(1), meanwhile=lambda: cluster.publish(changed)).deleted == EXPIRED_ITEMS


def test_ttl_sweep_keeps_deleting_until_the_node_learns_that_ttl_is_disabled(cluster: QuietCluster) -> None:
    leader, disabled = cluster.leader(1), catalog_of(3, LATER_SETTINGS["disabled"])

    def publish_to_other_nodes() -> None:
        for machine in cluster.machines.values():
            if machine.process is not None and machine.process is not leader:
                machine.process.host.take_remote_catalog(disabled)

    assert run_sweep(cluster, leader, meanwhile=publish_to_other_nodes).deleted == EXPIRED_ITEMS
    leader.host.take_remote_catalog(disabled)
    assert run_sweep(cluster, leader).deleted == 0


def test_requested_sweep_follows_all_clocks_at_once_but_not_the_leaders_alone(cluster: QuietCluster) -> None:
    leader = cluster.leader(1)
    others = [machine for machine in cluster.machines.values() if machine is not leader.machine]
    for machine in others:
        machine.clock.jump(-7_200_000)
    assert run_sweep(cluster, leader).deleted == 0
    for machine in others:
        machine.clock.jump(7_200_000)
    assert run_sweep(cluster, leader).deleted == EXPIRED_ITEMS


def test_sweep_reports_a_partition_as_unfinished_if_no_peer_tells_the_time(
    monkeypatch: pytest.MonkeyPatch, cluster: QuietCluster
) -> None:
    leader = cluster.leader(1)
    for process in map(cluster.process, cluster.machines):
        # An older program leaves the field at 0.
        monkeypatch.setattr(process.host.latency_watch, "_wall_ms", lambda: 0)
    assert run_sweep(cluster, leader, only=[1]) == data_pb2.SweepReply(unswept=[1])


def test_forward_clock_jump_does_not_expire_items_early(cluster: QuietCluster) -> None:
    leader, clock = cluster.leader(1), SkewedClock(ManualClock(wall_start_ms=(NOW_S - 7200) * 1000))
    sweeper = ExpirySweeper(leader.host, clock, interval_s=60.0)
    clock.skew(offset_ms=7_200_000, rate=1.0)

    async def three_sweeps() -> None:
        sweeping = asyncio.ensure_future(sweeper.run())
        for _ in range(20):
            await asyncio.sleep(10.0)
            cluster.run(0.01)
        sweeping.cancel()

    run_jumping(three_sweeps())
    assert items_left(leader) == EXPIRED_ITEMS


class _BusyClock(ManualClock):
    """A clock that advances by a tenth of a slice with every reading."""

    def monotonic(self) -> float:
        self.advance(SLICE_S / 10)
        return super().monotonic()


@pytest.mark.interpreted
def test_ttl_sweep_of_many_empty_tables_does_not_block_the_event_loop(
    monkeypatch: pytest.MonkeyPatch, cluster: QuietCluster
) -> None:
    tables = [table(catalog_pb2.TABLE_ACTIVE, ENABLED) for _ in range(500)]
    for table_id, empty_table in enumerate(tables, start=100):
        empty_table.table_id = table_id
    cluster.publish(catalog_of(3, tables))
    host, sleep = cluster.leader(1).host, asyncio.sleep
    woken: list[int] = []
    pauses: list[float] = []

    async def pause(seconds: float) -> None:
        pauses.append(seconds)
        await sleep(0)

    monkeypatch.setattr(host, "wake", woken.append)
    monkeypatch.setattr("node.background.expiry.asyncio.sleep", pause)
    monkeypatch.setattr("node.background.expiry.majority_time_s", lambda own_s, *_: own_s)
    assert asyncio.run(ExpirySweeper(host, _BusyClock(), interval_s=60.0).sweep(PAUSE_S)).deleted == 0
    assert woken == []
    assert set(pauses) == {PAUSE_S}
    # Each table reads the clock at least once, and ten readings use up a slice.
    assert len(pauses) >= 500 // 10
