"""The catalog plans and records splits, and a router's map can be ahead of it."""

import pytest

from node.machine.lineage import Lineage
from node.splitting.duties import next_split, split_commands
from node.storage.in_memory import MemoryStore
from router.routing.catalog_copy import CatalogCopy
from router.routing.partition_map import PartitionMap
from topology.base.ring import PARTITIONS_MAX
from topology.catalog.state_machine import CatalogState
from topology.placement import splits
from wire import catalog_pb2 as pb
from wire import data_pb2
from wire.levels import REUSED_PARTITION_IDS_LEVEL, SKIPPED_PARTITION_IDS_LEVEL

pytestmark = pytest.mark.unit

NODES = ("n1", "n2", "n3")


def at(first_byte):
    return bytes([first_byte]) + bytes(15)


@pytest.fixture
def state():
    catalog = pb.Catalog(cluster_id="c", nodes=[pb.Node(id=node_id, az=f"az-{node_id}") for node_id in NODES])
    for number, first_hash in enumerate([at(0), at(0), at(128)]):
        catalog.partitions.add(id=number, first_hash=first_hash, replicas=NODES, preferred_leader="n2", generation=1)
    catalog_state = CatalogState()
    catalog_state.apply(pb.CatalogCommand(bootstrap=pb.Bootstrap(catalog=catalog)))
    return catalog_state


def plan(state, partition, first_hash, count_max=64):
    command = pb.SplitPartition(partition=partition, first_hash=first_hash, count_max=count_max)
    return state.apply(pb.CatalogCommand(split_partition=command))


def record(state, parent, child, first_hash):
    command = pb.SetSplit(parent=parent, child=child, first_hash=first_hash, replicas=NODES)
    return state.apply(pb.CatalogCommand(set_split=command))


def test_planned_split_does_not_change_the_hash_ring_until_it_completes(state):
    assert splits.middle_of(state.catalog, 2) == at(192)
    for partition, first_hash in ((2, at(192)), (1, at(64))):
        plan(state, partition, first_hash)
    assert splits.ring_of(state.catalog).ids == (1, 2)
    record(state, parent=1, child=4, first_hash=at(64))
    record(state, parent=2, child=3, first_hash=at(192))
    version = state.version
    assert plan(state, 1, at(64)).outcome == pb.CATALOG_OK
    assert record(state, parent=1, child=4, first_hash=at(64)).outcome == pb.CATALOG_OK
    assert (state.version, splits.has_plans(state.catalog)) == (version, False)
    assert (splits.ring_of(state.catalog).ids, splits.founding_ring(state.catalog).ids) == ((1, 4, 2, 3), (1, 2))


@pytest.mark.parametrize(
    ("partition", "first_hash", "count_max", "reason"),
    [
        (0, at(1), 64, "holds the catalog"),
        (9, at(1), 64, "no partition 9"),
        (2, at(127), 64, "outside the range"),
        (2, b"\xff", 64, "outside the range"),
        (2, at(128), 64, "left empty"),
        (1, at(2), 64, "already being split"),
        (2, at(129), 3, "already has 3 partitions"),
    ],
)
def test_an_impossible_split_is_refused_with_its_reason(state, partition, first_hash, count_max, reason):
    plan(state, 1, at(64))
    version = state.version
    result = plan(state, partition, first_hash, count_max)
    assert (result.outcome, state.version) == (pb.CATALOG_SPLIT_REFUSED, version)
    assert reason in result.reason


def recover(state, level=SKIPPED_PARTITION_IDS_LEVEL):
    state.apply(pb.CatalogCommand(set_level=pb.SetLevel(level=level)))
    state.skip_forgotten()


def test_partition_ids_are_not_reused_after_repeated_catalog_recoveries(state):
    assert state.catalog.level < SKIPPED_PARTITION_IDS_LEVEL, "the snapshot also predates the upgrade"
    before = state.snapshot()
    recover(state)
    plan(state, 1, at(32))
    forgotten = state.catalog
    state.restore(before)
    state.skip_forgotten(forgotten)
    plan(state, 1, at(32))
    assert state.catalog.partitions[1].split.child > forgotten.partitions[1].split.child > 0


def test_unused_partition_ids_do_not_count_toward_the_partition_limit(state):
    recover(state)
    assert plan(state, 1, at(32), count_max=3).outcome == pb.CATALOG_OK
    first = splits.child_at(state.catalog, 1, at(32))
    assert first == 3 + splits.FORGOTTEN_SPLITS_MAX
    assert "already has 3 partitions" in plan(state, 2, at(192), count_max=3).reason
    # A split that the catalog had lost replaces the plan, which the leader may still carry out.
    record(state, parent=1, child=3, first_hash=at(64))
    plan(state, 2, at(192))
    record(state, parent=1, child=first, first_hash=at(32))
    record(state, parent=2, child=splits.child_at(state.catalog, 2, at(192)), first_hash=at(192))
    assert splits.ring_of(state.catalog).ids == (1, first, 3, 2, first + 1)


def test_catalog_recreated_after_data_loss_does_not_reuse_partition_ids(state):
    founding, fresh_state = state.catalog, CatalogState()
    founding.level = SKIPPED_PARTITION_IDS_LEVEL
    fresh_state.skip_forgotten()
    fresh_state.apply(pb.CatalogCommand(bootstrap=pb.Bootstrap(catalog=founding)))
    plan(fresh_state, 1, at(64))
    assert splits.child_at(fresh_state.catalog, 1, at(64)) == 3 + splits.FORGOTTEN_SPLITS_MAX


def test_catalog_recovery_does_not_skip_partition_ids_in_a_mixed_version_cluster(state):
    recover(state, SKIPPED_PARTITION_IDS_LEVEL - 1)
    plan(state, 1, at(64))
    assert splits.child_at(state.catalog, 1, at(64)) == 3
    # Older programs count a reused id once, and every replica of the catalog must have the same result.
    record(state, parent=2, child=3, first_hash=at(192))
    assert plan(state, 2, at(160), count_max=4).outcome == pb.CATALOG_OK


def test_exhausted_partition_ids_refuse_splits_until_the_level_allows_reuse(state):
    for _ in range(PARTITIONS_MAX // splits.FORGOTTEN_SPLITS_MAX):
        recover(state, REUSED_PARTITION_IDS_LEVEL - 1)
    command = pb.CatalogCommand(split_partition=pb.SplitPartition(partition=1, first_hash=at(64), count_max=64))
    assert "no partition id is left" in splits.refusal(state.catalog, command)
    state.apply(pb.CatalogCommand(set_level=pb.SetLevel(level=REUSED_PARTITION_IDS_LEVEL)))
    assert splits.refusal(state.catalog, command) == ""


def test_cluster_can_split_after_a_thousand_catalog_recoveries(state):
    for _ in range(1000):
        recover(state, REUSED_PARTITION_IDS_LEVEL)
    assert plan(state, 1, at(64)).outcome == pb.CATALOG_OK
    assert 2 < splits.child_at(state.catalog, 1, at(64)) <= PARTITIONS_MAX


def test_cluster_can_split_between_all_catalog_recoveries(state):
    for first_byte in range(127, 0, -1):
        recover(state, REUSED_PARTITION_IDS_LEVEL)
        assert plan(state, 1, at(first_byte), count_max=PARTITIONS_MAX).outcome == pb.CATALOG_OK
        record(state, parent=1, child=splits.child_at(state.catalog, 1, at(first_byte)), first_hash=at(first_byte))
    ids = splits.ring_of(state.catalog).ids
    assert len(ids) == 2 + 127
    assert max(ids) <= PARTITIONS_MAX


def catalog_with_ids(used, last_partition_id):
    partitions = [pb.Partition(id=number, first_hash=number.to_bytes(16)) for number in used]
    partitions.insert(0, pb.Partition(id=1, first_hash=at(0)))
    return pb.Catalog(level=REUSED_PARTITION_IDS_LEVEL, partitions=partitions, last_partition_id=last_partition_id)


def planned_id(catalog):
    parent = splits.ring_of(catalog).ids[-1]
    command = pb.SplitPartition(partition=parent, first_hash=at(64), count_max=PARTITIONS_MAX)
    splits.apply(catalog, pb.CatalogCommand(split_partition=command))
    return splits.child_at(catalog, parent, at(64))


@pytest.mark.parametrize(
    ("used", "last", "newest_last", "expected"),
    [
        pytest.param(range(2, 100), PARTITIONS_MAX, 0, 132, id="used ids do not count as skipped"),
        pytest.param((), PARTITIONS_MAX - 30, PARTITIONS_MAX + 10, 43, id="only the newest copy has wrapped"),
        pytest.param(range(34, PARTITIONS_MAX + 1), PARTITIONS_MAX, 0, 33, id="the skip stops short of a full cycle"),
    ],
)
def test_catalog_recovery_skips_free_ids_after_they_wrap(used, last, newest_last, expected):
    catalog = catalog_with_ids(used, last)
    splits.skip_forgotten_ids(catalog, catalog_with_ids(used, newest_last))
    assert planned_id(catalog) == expected


def test_catalog_recovers_when_every_partition_id_is_in_use():
    catalog = catalog_with_ids(range(2, PARTITIONS_MAX + 1), last_partition_id=PARTITIONS_MAX)
    splits.skip_forgotten_ids(catalog)
    with pytest.raises(splits.Refused, match="already has 1024 partitions"):
        planned_id(catalog)


# Oldest first. Each child has a lower id than the previous one.
WRAPPED_SPLITS = (
    pb.SetSplit(parent=1, child=9, first_hash=at(64), replicas=NODES),
    pb.SetSplit(parent=9, child=7, first_hash=at(96), replicas=NODES),
    pb.SetSplit(parent=1, child=5, first_hash=at(32), replicas=NODES),
)


@pytest.fixture
def wrapped_catalog(state):
    for split in WRAPPED_SPLITS:
        state.apply(pb.CatalogCommand(set_split=split))
    return state.catalog


def test_partition_map_lists_parents_first_when_children_have_lower_ids(wrapped_catalog):
    partition_map = PartitionMap(wrapped_catalog)
    assert list(partition_map.splits) == [1, 5, 9, 7, 2]
    assert list(partition_map.parents) == [5, 9, 7]


def test_partition_repeats_its_oldest_lost_split_first_when_ids_have_wrapped(wrapped_catalog):
    split = next_split(wrapped_catalog, wrapped_catalog.partitions[1], Lineage(MemoryStore(), prefix=b""))
    assert split.child == 9


def test_catalog_records_all_lost_splits_when_ids_have_wrapped(state):
    for command in list(split_commands(state.catalog, [data_pb2.NodeReport(splits=WRAPPED_SPLITS[::-1])])):
        assert state.apply(command).outcome == pb.CATALOG_OK
    assert splits.ring_of(state.catalog).ids == (1, 5, 9, 7, 2)


def test_router_remembers_a_partition_split_that_the_catalog_does_not_show_yet(state):
    copy = CatalogCopy()
    copy.replace(state.catalog)
    moved = data_pb2.Moved(children=[data_pb2.ChildRange(partition=3, first_hash=at(64))])
    assert (copy.learn_split(1, moved), copy.learn_split(1, moved)) == (True, False)
    for step in (lambda: plan(state, 1, at(64)), lambda: record(state, parent=1, child=3, first_hash=at(64))):
        step()
        assert copy.replace(state.catalog)
        assert (copy.partition_map.locate(at(65)), copy.partition_map.splits) == (3, {1: 1, 2: 0, 3: 0})
