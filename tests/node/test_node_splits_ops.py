"""The effect of a split on metrics, memory limits, TTL sweeps and `trizone inspect`."""

import asyncio
from dataclasses import replace

import pytest
from changing_catalog import records_of
from moving_support import GROUP, TABLE_ID, MovingCluster

from cli.inspection.agreement import compare
from cli.inspection.entries import actions_of
from cli.inspection.names import Names
from cli.inspection.reading import SalvageReader
from cli.inspection.replicas import partitions_in, read_log, read_replica
from cli.inspection.rows import read_rows
from dynamo.records import encode_record
from node.background.expiry import ExpirySweeper
from node.base.disk_space import DiskSpace
from node.indexing.partition_map import BATCH_BYTES_MAX, LINK_FEED_BYTES_MAX, CatalogCluster
from node.machine.entries import LOG_ENTRY_VERSION
from node.splitting.duties import start_splits, unrecorded
from node.storage import keyspace
from replication.group import ReplicationSettings
from replication.ports import Family
from topology.base.ring import initial_boundaries
from topology.settings.cluster import MIB
from wire import catalog_pb2, log_pb2

pytestmark = pytest.mark.unit

CHILD = 3
SPLIT_HASH = b"m" + bytes(15)
LOW, HIGH = b"a" * 20, b"z" * 20
FIRST_NODES = ("n1", "n2", "n3")


@pytest.fixture
def cluster():
    cluster = MovingCluster(replication=ReplicationSettings())
    cluster.transfer_leadership("n1")
    entry = log_pb2.LogEntry(version=LOG_ENTRY_VERSION)
    for key, name in ((LOW, "low"), (HIGH, "high")):
        entry.mutations.add(table_id=TABLE_ID, key=key, item=encode_record({"name": {"S": name}}))
    cluster.host("n1").replicas[GROUP].propose_own(entry)
    cluster.host("n1").wake(GROUP)
    cluster.run(0.5)
    return cluster


def split(cluster):
    """Split the partition without recording the child in the catalog."""
    plan = catalog_pb2.SplitPartition(partition=GROUP, first_hash=SPLIT_HASH, count_max=64)
    cluster.catalog.apply(catalog_pb2.CatalogCommand(split_partition=plan))
    start_splits(cluster.host("n1"), cluster.catalog.catalog, cluster.clock.monotonic())
    cluster.run(0.5)


def view(cluster, node_id):
    return SalvageReader(cluster.machines[node_id].store, (), pytest.fail)


def names_in(cluster, node_id, partition):
    return [row.item["name"]["S"] for row in read_rows(view(cluster, node_id), partition, TABLE_ID)]


def pauses(cluster):
    """The number of pauses that all nodes have measured, and their sum."""
    metrics = [cluster.host(node_id).metrics.split_pause_seconds for node_id in FIRST_NODES]
    samples = [sample for histogram in metrics for sample in histogram.collect()[0].samples]
    return tuple(sum(sample.value for sample in samples if sample.name.endswith(end)) for end in ("_count", "_sum"))


def test_split_downtime_metric_is_not_recorded_again_after_a_leader_change(cluster):
    split(cluster)
    count, seconds = pauses(cluster)
    assert count == 1
    assert 0 < seconds < 0.5
    cluster.host("n1").start_transfer(CHILD, "n2")
    cluster.until(lambda: cluster.host("n2").replicas[CHILD].leadership is not None, "n2 leads the child")
    assert pauses(cluster) == (count, seconds)


def test_raft_memory_budget_is_divided_evenly_among_all_partitions_after_a_split(cluster):
    host = cluster.host("n1")
    limited = replace(host.settings, logs_bytes=12 * MIB, windows_bytes=6 * MIB)
    host.replicas._parts = replace(host.replicas._parts, settings=limited)
    split(cluster)
    settings = [group.parts.settings for group in host.replicas.groups.values()]
    sizes = [(limits.log_bytes_kept, limits.append_window_bytes) for limits in settings]
    assert sizes == [(4 * MIB, 2 * MIB)] * 3


def test_gsi_update_batches_stay_within_size_limits_with_many_partitions():
    catalog = catalog_pb2.Catalog(version=1)
    for number, first_hash in enumerate(initial_boundaries(64), start=1):
        catalog.partitions.add(id=number, first_hash=first_hash, replicas=FIRST_NODES, parent=int(number > 1))
    cluster = CatalogCluster(
        lambda: records_of(catalog),
        {1: FIRST_NODES},
        leader_of=lambda _: None,
        send=lambda *_: None,
        space=DiskSpace("n1", lambda: 0.0),
    )
    assert cluster.feed_bytes_max == BATCH_BYTES_MAX
    assert cluster.is_known
    assert cluster.feed_bytes_max * 64 * 32 <= LINK_FEED_BYTES_MAX


def test_ttl_sweep_lists_new_child_partitions_for_a_second_pass(cluster):
    split(cluster)
    sweeper = ExpirySweeper(cluster.host("n1"), cluster.clock, interval_s=60.0)
    reply = asyncio.run(sweeper.sweep(0.0))
    assert (CHILD in reply.swept, reply.children) == (False, [CHILD])
    assert asyncio.run(sweeper.sweep(0.0, only=[CHILD])).swept == [CHILD]


def test_inspection_shows_the_split_and_the_items_of_each_half(cluster):
    split(cluster)
    assert [names_in(cluster, "n2", partition) for partition in (GROUP, CHILD)] == [["low"], ["high"]]
    *_, last = read_log(view(cluster, "n2"), GROUP)
    (action,) = actions_of(last.command, last.index, Names(catalog_pb2.Catalog()))[1]
    assert action.text == f"split at hash {SPLIT_HASH.hex()} into new partition {CHILD}"


def test_inspect_attributes_a_mismatched_row_to_the_right_partition(cluster):
    split(cluster)
    store = cluster.machines["n2"].store
    store.put(Family.DATA, keyspace.prefix(GROUP, 1) + keyspace.item_key(TABLE_ID, HIGH), b"altered")
    store.write_batch()
    parent, child = (compare(view(cluster, "n1"), view(cluster, "n2"), partition) for partition in (GROUP, CHILD))
    assert parent.agrees
    assert [difference.key for difference in child.differences] == [keyspace.item_key(TABLE_ID, HIGH)]


def test_inspect_does_not_report_a_replica_that_lags_behind_a_split_as_diverged(cluster):
    cluster.isolate("n3")
    split(cluster)
    assert compare(view(cluster, "n1"), view(cluster, "n3"), GROUP).agrees


def test_inspect_shows_a_child_partition_after_its_parent_moves_to_another_node(cluster):
    split(cluster)
    (command,) = unrecorded(cluster.catalog.catalog, GROUP, cluster.host("n1").replicas[GROUP].state.lineage)
    cluster.catalog.apply(catalog_pb2.CatalogCommand(set_split=command))
    cluster.move("n1", "n2", "n4")
    cluster.until(lambda: cluster.is_on("n1", "n2", "n4"), "the parent has moved")
    cluster.run(0.5)
    assert partitions_in(view(cluster, "n3")) == [GROUP, 2, CHILD]
    assert read_replica(view(cluster, "n3"), GROUP).is_gone
    assert [names_in(cluster, "n3", partition) for partition in (GROUP, CHILD)] == [[], ["high"]]
    assert compare(view(cluster, "n1"), view(cluster, "n4"), GROUP).agrees
