"""Splits on real hosts: the child starts, elects a leader and keeps its rows, whatever happens to the parent."""

import pytest
from moving_support import GROUP, MovingCluster, RecordingSession

from node.splitting.duties import start_splits, unrecorded
from node.storage.identity import claim
from node.storage.in_memory import MemoryStore
from replication.log.marks import read_mark
from replication.ports import Family
from topology.placement.moves import find
from wire import catalog_pb2, data_pb2, replication_pb2

pytestmark = pytest.mark.unit

CHILD = 3
SPLIT_HASH = b"m" + bytes(15)
LOW, HIGH = "apple", "zebra"
FIRST_NODES = ("n1", "n2", "n3")


def cluster_with_two_items():
    cluster = MovingCluster()
    cluster.transfer_leadership("n1")
    assert cluster.write(LOW, "low")
    assert cluster.write(HIGH, "high")
    return cluster


@pytest.fixture
def cluster():
    return cluster_with_two_items()


def start_split(cluster):
    plan = catalog_pb2.SplitPartition(partition=GROUP, first_hash=SPLIT_HASH, count_max=64)
    cluster.catalog.apply(catalog_pb2.CatalogCommand(split_partition=plan))
    start_splits(cluster.wait_leader(), cluster.catalog.catalog, cluster.clock.monotonic())


def record_split(cluster, node_id):
    for split in unrecorded(cluster.catalog.catalog, GROUP, cluster.host(node_id).replicas[GROUP].state.lineage):
        cluster.catalog.apply(catalog_pb2.CatalogCommand(set_split=split))


def leader_of(cluster, group_id, within_s=30.0):
    def leader():
        reachable = [node_id for node_id in cluster.machines if node_id not in cluster.isolated]
        hosts = map(cluster.host, filter(cluster.is_running, reachable))
        holders = [host for host in hosts if group_id in host.replicas]
        return next((host for host in holders if host.group(group_id).is_ready_leader), None)

    cluster.until(lambda: leader() is not None, f"partition {group_id} has a leader", within_s)
    return leader()


def child_leader(cluster, within_s=30.0):
    return leader_of(cluster, CHILD, within_s)


def wait_until_rebuilt(cluster, group_id, *node_ids):
    def is_rebuilt():
        return all(cluster.host(node_id).group(group_id).election.may_lead for node_id in node_ids)

    cluster.until(is_rebuilt, f"{node_ids} are rebuilt")


def write_until_logs_are_truncated(cluster, *node_ids):
    """Afterwards, these nodes can send their current entries only as a snapshot."""
    journals = [cluster.host(node_id).group(GROUP).journal for node_id in node_ids]
    last_index = max(journal.last_index for journal in journals)
    for number in range(200):
        assert cluster.write(f"a{number}", "filler")
        if all(journal.first_index > last_index + 1 for journal in journals):
            return
    pytest.fail("the logs were not truncated")


def send_operation(cluster, host, partition, kind, key, value=""):
    fake_router = RecordingSession(host)
    number = fake_router.submit(kind, key, value, partition)
    cluster.run(0.2)
    host.session_closed(fake_router)
    return fake_router.responses()[number]


def read_child(cluster):
    return send_operation(cluster, child_leader(cluster), CHILD, data_pb2.GET_STRONG, HIGH).item


def copies_of(cluster, node_id, value):
    return sum(stored == value for _, stored in cluster.machines[node_id].store.scan(Family.DATA, b"", b"\xff"))


def shares_rows(cluster, node_id):
    return cluster.host(node_id).replicas[CHILD].state.lineage.is_shared


def test_child_partition_serves_requests_immediately_after_a_split(cluster):
    start_split(cluster)
    assert child_leader(cluster, within_s=0.25) is cluster.host("n1")
    assert cluster.host("n1").group(CHILD).term == cluster.host("n1").group(GROUP).term
    assert (read_child(cluster), cluster.read(LOW)) == (b"high", "low")
    assert [copies_of(cluster, node_id, b"high") for node_id in FIRST_NODES] == [1, 1, 1]
    for kind in (data_pb2.GET_STRONG, data_pb2.GET_EVENTUAL, data_pb2.PUT, data_pb2.DELETE):
        result = send_operation(cluster, cluster.host("n1"), GROUP, kind, HIGH, "lost")
        assert result.status == data_pb2.MOVED
        children = data_pb2.Moved.FromString(result.item).children
        assert [(child.partition, child.first_hash) for child in children] == [(CHILD, SPLIT_HASH)]


def test_replication_delay_does_not_slow_leader_election_after_a_split(cluster):
    for node_id in FIRST_NODES:
        cluster.host(node_id).group(GROUP).follower.delayed_commits.set_delay(60.0)
    start_split(cluster)
    child_leader(cluster, within_s=0.25)


@pytest.mark.parametrize("steps", range(1, 12))
def test_a_power_loss_of_all_nodes_at_any_step_of_a_split_loses_no_items(cluster, steps):
    start_split(cluster)
    for _ in range(steps):
        cluster.step()
    for node_id in FIRST_NODES:
        cluster.crash(node_id)
    for node_id in FIRST_NODES:
        cluster.start(node_id)
    cluster.wait_leader()
    cluster.step()
    start_split(cluster)
    assert (read_child(cluster), cluster.read(LOW)) == (b"high", "low")


@pytest.mark.parametrize("was_rebuilt", [False, True])
def test_node_that_missed_a_split_catches_up_and_joins_the_child_raft_group(cluster, was_rebuilt):
    if was_rebuilt:
        lose_disk(cluster, "n3")
        wait_until_rebuilt(cluster, GROUP, "n3")
    cluster.isolate("n3")
    start_split(cluster)
    child_leader(cluster)
    write_until_logs_are_truncated(cluster, "n1", "n2")
    cluster.crash("n1", power_loss=False)
    cluster.heal("n3")
    assert read_child(cluster) == b"high"
    assert not shares_rows(cluster, "n3")
    assert copies_of(cluster, "n3", b"high") == 1


def test_installing_a_parent_snapshot_keeps_the_rows_of_the_child_partition(cluster):
    cluster.isolate("n3")
    last_index = cluster.host("n1").group(GROUP).journal.last_index
    start_split(cluster)
    cluster.until(lambda: cluster.host("n2").group(GROUP).journal.durable_index > last_index, "n2 has the entry")
    cluster.until(lambda: CHILD in cluster.host("n1").replicas, "n1 has split")
    cluster.crash("n2")
    cluster.heal("n3")
    cluster.transfer_leadership("n1")
    write_until_logs_are_truncated(cluster, "n1")
    cluster.start("n2")
    cluster.until(lambda: cluster.host("n2").replicas[GROUP].state.generation > 1, "n2 has installed a snapshot")
    assert shares_rows(cluster, "n2")


def test_node_keeps_the_rows_of_a_child_partition_when_the_parent_partition_moves(cluster):
    start_split(cluster)
    child_leader(cluster)
    record_split(cluster, "n1")
    for nodes, low_copies in ((("n1", "n2", "n4"), 0), (FIRST_NODES, 1)):
        cluster.move(*nodes)
        cluster.until(lambda nodes=nodes: cluster.is_on(*nodes), "the parent has moved")
        cluster.crash("n3", power_loss=False)
        cluster.start("n3")
        cluster.run(1.0)
        assert (copies_of(cluster, "n3", b"low"), copies_of(cluster, "n3", b"high")) == (low_copies, 1)
        assert send_operation(cluster, cluster.host("n3"), CHILD, data_pb2.GET_EVENTUAL, HIGH).item == b"high"
        # n4 received the parent's log, including the split, but was never a member of the child.
        assert CHILD not in cluster.host("n4").replicas
        assert copies_of(cluster, "n4", b"high") == 0


def test_parent_partition_moves_only_after_a_majority_has_the_child_data(cluster):
    post = cluster.post

    def post_all_but_the_child(sender, target, frame):
        """Simulate a snapshot of the child that takes longer than the parent's move."""
        if replication_pb2.PeerFrame.FromString(frame).messages[0].group != CHILD:
            post(sender, target, frame)

    cluster.post = post_all_but_the_child
    cluster.isolate("n2")
    write_until_logs_are_truncated(cluster, "n1", "n3")
    start_split(cluster)
    cluster.until(lambda: CHILD in cluster.host("n1").replicas, "n1 has split")
    cluster.crash("n3", power_loss=False)
    cluster.heal("n2")
    record_split(cluster, "n1")
    cluster.move("n1", "n2", "n4")
    cluster.run(3.0)
    cluster.start("n3")
    cluster.run(1.0)
    assert [copies_of(cluster, node_id, b"high") for node_id in FIRST_NODES] == [1, 0, 1]
    cluster.post = post
    cluster.until(lambda: cluster.is_on("n1", "n2", "n4"), "the parent has moved")


def test_replica_move_waits_for_a_proposed_split_to_commit(cluster):
    group = cluster.host("n1").group(GROUP)
    start_split(cluster)
    cluster.until(lambda: cluster.host("n1").replicas[GROUP].leadership.split.is_proposed, "the split is proposed")
    cluster.move("n1", "n2", "n4")
    cluster.until(lambda: group.membership.learners, "the move has started")
    assert CHILD in cluster.host("n1").replicas


def test_parent_partition_can_move_after_the_child_partition_has_moved(cluster):
    start_split(cluster)
    child_leader(cluster)
    record_split(cluster, "n1")
    move = catalog_pb2.MovePartition(partition=CHILD, target_replicas=("n1", "n2", "n4"), if_generation=1)
    cluster.catalog.apply(catalog_pb2.CatalogCommand(move_partition=move))
    cluster.until(lambda: not find(cluster.catalog.catalog, CHILD).target_replicas, "the child has moved")
    cluster.transfer_leadership("n3")
    assert CHILD not in cluster.host("n3").replicas
    cluster.move("n1", "n2", "n4")
    cluster.until(lambda: cluster.is_on("n1", "n2", "n4"), "the parent has moved")


def test_lagging_node_deletes_its_copy_of_a_child_partition_that_has_moved_away(cluster):
    cluster.isolate("n3")
    start_split(cluster)
    child_leader(cluster)
    record_split(cluster, "n1")
    move = catalog_pb2.MovePartition(partition=CHILD, target_replicas=("n1", "n2", "n4"), if_generation=1)
    cluster.catalog.apply(catalog_pb2.CatalogCommand(move_partition=move))
    cluster.until(lambda: not find(cluster.catalog.catalog, CHILD).target_replicas, "the child has moved")
    late = cluster.host("n3")
    late.take_remote_catalog(cluster.catalog.catalog)
    cluster.run(0.1)
    cluster.heal("n3")
    cluster.until(lambda: late.replicas[GROUP].state.lineage.splits == 1, "n3 has split")
    cluster.until(lambda: CHILD not in late.replicas, "n3 has deleted the child", within_s=5.0)
    assert (copies_of(cluster, "n3", b"low"), copies_of(cluster, "n3", b"high")) == (1, 0)


def lose_disk(cluster, node_id):
    cluster.crash(node_id)
    store = cluster.machines[node_id].store = MemoryStore()
    claim(store, node_id=node_id, cluster_id="c-1", partitions={GROUP: FIRST_NODES}, rebuild_nonce=7)
    cluster.start(node_id)


def test_replica_of_a_child_partition_cannot_lead_right_after_disk_loss(cluster):
    start_split(cluster)
    child_leader(cluster)
    lose_disk(cluster, "n3")
    host = cluster.host("n3")
    cluster.until(lambda: CHILD in host.replicas, "n3 has the child again")
    assert not host.group(CHILD).election.may_lead
    wait_until_rebuilt(cluster, CHILD, "n3")
    assert copies_of(cluster, "n3", b"high") == 1


def test_partition_split_does_not_make_a_rebuilt_node_rebuild_again(cluster):
    for node_id in ("n2", "n3"):
        lose_disk(cluster, node_id)
        wait_until_rebuilt(cluster, GROUP, node_id)
        cluster.run(0.5)
    start_split(cluster)
    child_leader(cluster, within_s=0.25)
    assert [read_mark(cluster.machines[node_id].store, CHILD) for node_id in FIRST_NODES] == [None] * 3
