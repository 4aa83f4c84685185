"""When a partition splits automatically, where the cut goes, and where the child is placed."""

import asyncio
import random
from contextlib import closing
from pathlib import Path

import pytest
from changing_catalog import ChangingCatalog

from node.machine.lineage import Lineage
from node.splitting.load import SAMPLES_PER_PERIOD, LoadMeter
from node.splitting.stored_hashes import samples_of_spans
from node.splitting.watch import count_rows, granted_splits
from node.storage import keyspace
from node.storage.replica_sizes import Share, estimate
from node.storage.rocks import RocksStore
from replication.ports import Family
from router.capacity.usage import Usage
from services.capacity.hot_ranges import GAP_S_MAX, HotRanges, RangeId, highest_rate
from services.capacity.minutes import Flow, Minute
from topology.base.ring import RING_SIZE
from topology.catalog.capacity import Capacity
from topology.placement import balance, splits
from topology.placement.spare_cpu import NodeLoad
from topology.placement.split_policy import may_split, median_cut, plan_split
from topology.settings.partitions import SplitSettings
from wire import catalog_pb2 as pb
from wire import data_pb2

unit, integration = pytest.mark.unit, pytest.mark.integration

CREATED_MS = 1_700_000_000_000
PREFIX = keyspace.prefix(1, 1)
COUNT_MAX = 64
READS = RangeId(table_id=7, resource_id=7, is_write=False, key_range=256)
WRITES = READS._replace(is_write=True)


def at(first_byte: int) -> bytes:
    return bytes([first_byte]) + bytes(15)


def even_samples(first: int = 0, end: int = 100) -> list[tuple[bytes, float]]:
    return [(at(number), 1.0) for number in range(first, end)]


def split(cluster: ChangingCatalog, parent: int = 1, reason: pb.SplitReason = pb.SPLIT_BY_SIZE) -> int:
    first_hash = splits.middle_of(cluster.catalog, parent)
    plan = pb.SplitPartition(partition=parent, first_hash=first_hash, reason=reason, count_max=COUNT_MAX)
    cluster.state.apply(pb.CatalogCommand(split_partition=plan))
    record = cluster.catalog.partitions[parent]
    done = pb.SetSplit(parent=parent, child=record.split.child, first_hash=first_hash, replicas=record.replicas)
    done.created_at_ms = CREATED_MS
    assert cluster.state.apply(pb.CatalogCommand(set_split=done)).outcome == pb.CATALOG_OK
    return done.child


@unit
@pytest.mark.parametrize(
    ("samples", "cut"),
    [
        pytest.param(even_samples(), at(50), id="even load"),
        pytest.param([*even_samples(), (at(90), 40.0)], at(70), id="by weight"),
        pytest.param([(at(1), 1.0), (at(2), 1.0)] * 10, at(2), id="two keys are separated"),
        pytest.param([*even_samples(), (at(90), 200.0)], b"", id="one key has most"),
        pytest.param([(at(1), 1.0)] * 100, b"", id="one key has all"),
        pytest.param([*even_samples(), (b"", 200.0)], b"", id="scans have most"),
        pytest.param(even_samples(0, 5), b"", id="too few samples"),
        pytest.param([], b"", id="no samples"),
    ],
)
def test_split_point_is_the_load_weighted_median_of_sampled_keys(
    samples: list[tuple[bytes, float]], cut: bytes
) -> None:
    assert median_cut(samples) == cut


@unit
def test_partition_is_not_split_automatically_during_cooldown_or_at_the_partition_limit() -> None:
    cluster, resting = ChangingCatalog(partitions=2), SplitSettings(rest_ms=1000)
    child = split(cluster)

    def allowed(after_ms: int, count_max: int = COUNT_MAX, settings: SplitSettings = resting) -> list[int]:
        now_ms = CREATED_MS + after_ms
        return [number for number in range(5) if may_split(cluster.catalog, number, settings, count_max, now_ms)]

    assert allowed(1000) == [1, 2]
    cluster.settle()
    assert (allowed(999), allowed(1000)) == ([2], [1, 2, child])
    assert allowed(1000, count_max=3) == allowed(1000, settings=SplitSettings(automatic=False)) == []


@unit
def test_outdated_split_plan_is_refused_but_a_fresh_one_is_accepted() -> None:
    cluster = ChangingCatalog(partitions=1)
    outdated = plan_split(cluster.catalog, 1, even_samples(), pb.SPLIT_BY_THROTTLING, COUNT_MAX)
    split(cluster)
    assert cluster.state.apply(pb.CatalogCommand(split_partition=outdated)).outcome == pb.CATALOG_SPLIT_REFUSED
    plan = plan_split(cluster.catalog, 1, even_samples(0, 256), pb.SPLIT_BY_THROTTLING, COUNT_MAX)
    assert plan.first_hash == at(64)
    assert cluster.state.apply(pb.CatalogCommand(split_partition=plan)).outcome == pb.CATALOG_OK


@unit
@pytest.mark.parametrize(
    ("reason", "machine", "cpu_percent", "is_granted"),
    [
        pytest.param(pb.SPLIT_BY_LOAD, "other", 20, True, id="another host has spare CPU"),
        pytest.param(pb.SPLIT_BY_LOAD, "laptop", 0, False, id="all nodes share cores"),
        pytest.param(pb.SPLIT_BY_LOAD, "other", 70, False, id="the others are busy too"),
        pytest.param(pb.SPLIT_BY_SIZE, "laptop", 70, True, id="a split by size needs no spare CPU"),
    ],
)
def test_busy_partition_splits_only_if_another_host_has_spare_cpu(
    reason: pb.SplitReason, machine: str, cpu_percent: int, is_granted: bool
) -> None:
    catalog = ChangingCatalog(partitions=1).catalog
    leader, plan = catalog.partitions[1].preferred_leader, plan_split(catalog, 1, even_samples(), reason, COUNT_MAX)
    reports = [
        data_pb2.NodeReport(node_id=node.id, machine_id="laptop", cpu_percent=90, wanted_splits=[plan])
        if node.id == leader
        else data_pb2.NodeReport(node_id=node.id, machine_id=machine, cpu_percent=cpu_percent)
        for node in catalog.nodes
    ]
    assert [command.split_partition for command in granted_splits(catalog, reports)] == [plan] * is_granted


@unit
def test_child_partition_is_rebalanced_once_after_a_split() -> None:
    cluster = ChangingCatalog("abcabc")
    before, child = cluster.catalog.partitions[1].replicas[:], split(cluster)
    cluster.settle()
    assert [partition for partition, _ in cluster.moved] == [child]
    assert cluster.catalog.partitions[1].replicas == before
    assert not balance.has_work(cluster.catalog)
    cluster.move(child, *before)
    cluster.settle()
    assert cluster.catalog.partitions[child].replicas == before


@unit
def test_manual_replica_move_overrides_a_planned_automatic_move() -> None:
    cluster = ChangingCatalog("abcabc")
    child = split(cluster)
    planned = balance.next_commands(cluster.catalog, cluster.node_ids, {})
    cluster.move(child, *cluster.catalog.partitions[child].replicas)
    assert [cluster.state.apply(command).outcome for command in planned[:1]] == [pb.CATALOG_OK]
    assert not cluster.moving()
    assert not cluster.plan()


@unit
@pytest.mark.parametrize("is_one_az", [False, True])
def test_child_and_parent_partitions_get_different_leaders_unless_pinned_to_one_az(is_one_az: bool) -> None:
    cluster = ChangingCatalog(partitions=1)
    leader, child = cluster.catalog.partitions[1].preferred_leader, split(cluster)
    az = next(node.az for node in cluster.catalog.nodes if node.id == leader)
    cluster.settle(leaders_az=az if is_one_az else "")
    assert (cluster.catalog.partitions[child].preferred_leader == leader) is is_one_az
    assert not cluster.moved
    assert not balance.has_work(cluster.catalog)


@unit
@pytest.mark.parametrize("replica", range(3))
def test_new_partition_can_split_again_while_one_of_its_nodes_is_down(replica: int) -> None:
    cluster = ChangingCatalog("abcabc", partitions=1)
    child = split(cluster)
    down = cluster.catalog.partitions[child].replicas[replica]
    cluster.plan(silent={down})
    assert not cluster.moving()
    assert cluster.catalog.partitions[child].preferred_leader != down
    assert may_split(cluster.catalog, child, SplitSettings(rest_ms=1000), COUNT_MAX, CREATED_MS + 1000)


@unit
def test_a_busy_partition_splits_while_its_preferred_leader_is_down() -> None:
    catalog = ChangingCatalog(partitions=1).catalog
    partition, plan = catalog.partitions[1], plan_split(catalog, 1, even_samples(), pb.SPLIT_BY_LOAD, COUNT_MAX)
    leader, follower = (node_id for node_id in partition.replicas if node_id != partition.preferred_leader)
    reports = [
        data_pb2.NodeReport(node_id=leader, machine_id="first", cpu_percent=90, wanted_splits=[plan]),
        data_pb2.NodeReport(node_id=follower, machine_id="second", cpu_percent=20),
    ]
    assert [command.split_partition for command in granted_splits(catalog, reports)] == [plan]


@unit
@pytest.mark.parametrize("is_stalled", [False, True])
def test_a_moving_partition_splits_automatically_only_if_the_move_has_stalled(is_stalled: bool) -> None:
    catalog = ChangingCatalog("abca", partitions=1).catalog
    catalog.partitions[1].target_replicas.extend(["n4", "n2", "n3"])
    catalog.partitions[1].is_move_stalled = is_stalled
    assert may_split(catalog, 1, SplitSettings(), COUNT_MAX, CREATED_MS) is is_stalled


@unit
@pytest.mark.parametrize("is_follower", [False, True])
def test_partition_split_off_under_load_gets_a_leader_with_spare_cpu(is_follower: bool) -> None:
    cluster = ChangingCatalog("abcabc")
    child = split(cluster, reason=pb.SPLIT_BY_LOAD)
    record, zones = cluster.catalog.partitions[child], {node.id: node.az for node in cluster.catalog.nodes}
    others = sorted(cluster.node_ids - {record.preferred_leader})
    same_az = [node for node in others if zones[node] == zones[record.preferred_leader]]
    idle = next(node for node in others if node in (record.replicas if is_follower else same_az))
    loads = {node: NodeLoad(machine_id=node, cpu_percent=10 if node == idle else 90) for node in zones}
    for command in balance.next_commands(cluster.catalog, cluster.node_ids, {}, "", loads):
        cluster.state.apply(command)
    cluster.settle()
    assert cluster.catalog.partitions[child].preferred_leader == idle
    assert cluster.moved == ([] if is_follower else [(child, idle)])


def offer(meter: LoadMeter, frame: list[data_pb2.Operation], times: int) -> None:
    for _ in range(times):
        meter.countdown -= len(frame)
        meter.sample(frame)


@unit
def test_cpu_time_is_attributed_to_partitions_by_sampling_operations() -> None:
    frame = [data_pb2.Operation(kind=data_pb2.PUT, partition=1, key=at(number) + b"k") for number in range(60)]
    rows = data_pb2.Rows(keys=[at(number) for number in range(200, 220)]).SerializeToString()
    frame.append(data_pb2.Operation(kind=data_pb2.WRITE_ROWS, partition=2, item=rows))
    meter = LoadMeter(hot_cpu_percent=30.0)
    for period in (1, 2):
        offer(meter, frame, times=500)
        meter.end_period(period_s=2.0, cpu_s=1.6, led={1: 0, 2: 0}, followed_entries=0)
        assert meter.loads[1].hot_s == 2 * period
    assert meter.loads[1].operations_per_s == pytest.approx(15_000, rel=0.15)
    assert meter.loads[1].cpu_percent + meter.loads[2].cpu_percent == pytest.approx(80)
    assert at(25) <= median_cut(meter.loads[1].samples) <= at(35)
    offer(meter, frame, times=500)
    meter.end_period(period_s=2.0, cpu_s=1.6, led={1: 1}, followed_entries=0)
    assert meter.loads[1].hot_s == 2, "a split resets the timer"
    assert len(meter.loads[1].samples) < 2 * SAMPLES_PER_PERIOD
    meter.end_period(period_s=2.0, cpu_s=0.0, led={1: 1}, followed_entries=0)
    assert meter.is_idle


@unit
def test_lightly_used_partition_is_not_marked_hot_when_node_cpu_is_high() -> None:
    meter = LoadMeter(hot_cpu_percent=30.0)
    offer(meter, [data_pb2.Operation(kind=data_pb2.TRANSACT, partition=1, item=b"\xff")], times=40)
    meter.end_period(period_s=2.0, cpu_s=2.0, led={1: 0}, followed_entries=0)
    assert not meter.loads[1].hot_s


def fill(store: RocksStore, hashes: list[bytes], tables: int = 1) -> None:
    rng = random.Random(1)
    for number, ring_hash in enumerate(hashes):
        key = keyspace.item_key(1 + number % tables, ring_hash + rng.randbytes(4))
        store.put(Family.DATA, PREFIX + key, rng.randbytes(1000))
    store.write_batch()


@integration
@pytest.mark.parametrize("tables", [1, 3])
def test_partition_sizes_are_estimated_in_proportion_to_their_hash_ranges(tmp_path: Path, tables: int) -> None:
    shares = {1: Share(PREFIX, 0, RING_SIZE // 4), 2: Share(PREFIX, RING_SIZE // 4, RING_SIZE)}
    with closing(RocksStore(tmp_path)) as store:
        fill(store, [at(number) for number in range(256)] * 4, tables)
        unflushed = estimate(store, shares)
        store.flush_all()
        flushed = estimate(store, shares)
        lineage = Lineage(store, keyspace.prefix(2, 1), PREFIX)
        lineage.first_hash = at(64)
        count = asyncio.run(count_rows(store, lineage))
    # A memtable grows in blocks of 1 MiB.
    assert [size.row_bytes for size in unflushed.values()] == pytest.approx([1 << 19, 3 << 19], rel=0.1)
    assert [size.row_bytes for size in flushed.values()] == pytest.approx([265_000, 795_000], rel=0.1)
    assert count.size_bytes == 768 * 1036
    for samples in (count.samples(), samples_of_spans(flushed[2].spans)):
        assert at(150) <= median_cut(samples) <= at(170)


@integration
def test_partition_dominated_by_one_item_collection_has_no_split_point(tmp_path: Path) -> None:
    with closing(RocksStore(tmp_path)) as store:
        for hashes in ([at(7)] * 500, [at(number) for number in range(100, 200)]):
            fill(store, hashes)
            store.flush_all()
        size = estimate(store, {1: Share(PREFIX, 0, RING_SIZE)})[1]
        count = asyncio.run(count_rows(store, Lineage(store, PREFIX)))
    assert median_cut(count.samples()) == median_cut(samples_of_spans(size.spans)) == b""


def usage_of_one_second(keys: list[bytes], scanned: float = 0.0) -> Usage:
    usage = Usage(table_id=7, resource_id=7, is_write=False, slices=1, random=random.Random(1).random)
    for key in keys:
        usage.add(partition=1, key=key, attributes_json=b"", units=1.0)
    usage.add(partition=1, key=b"", attributes_json=None, units=scanned)
    return usage


@unit
@pytest.mark.parametrize(("scanned", "cut"), [(0.0, at(50)), (900.0, b"")])
def test_hot_key_range_is_detected_under_load_and_forgotten_when_idle(scanned: float, cut: bytes) -> None:
    hot = HotRanges()
    hot.add(usage_of_one_second([at(1)] * 79), units_min=80.0, locate=lambda _: 1, now_s=0.0)
    for now_s in range(1, 5):
        assert not hot.sustained(3)
        usage = usage_of_one_second([at(number) for number in range(100)], scanned)
        hot.add(usage, units_min=80.0, locate=lambda _: 1, now_s=now_s)
    assert hot.sustained(3) == [READS]
    assert median_cut(hot.ranges[READS].samples) == cut
    hot.evict_cold(5 + GAP_S_MAX)
    assert not hot.ranges


@unit
def test_peak_throughput_is_computed_from_the_capacity_history() -> None:
    writes = Flow(Capacity(is_write=True), range_units={256: {57: 10.0, 58: 90.0, 59: 90.0}, 512: {59: 500.0}})
    later = Flow(Capacity(is_write=True), range_units={256: {0: 90.0, 1: 30.0}})
    no_reads = Flow(Capacity(is_write=False))
    minutes = [Minute(0, no_reads, writes), Minute(60_000, no_reads, later)]
    assert highest_rate(minutes, WRITES, ends_s=[62], length_s=3) == 70
    assert highest_rate(minutes, WRITES, ends_s=[62, 61], length_s=3) == 90
    assert highest_rate(minutes, READS, ends_s=[62, 61], length_s=3) == 0
