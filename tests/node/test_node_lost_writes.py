"""Recovery from disks that lost synced writes, combined with moves, splits and point-in-time recovery."""

from unittest.mock import Mock

import pytest
from moving_support import GROUP, TABLE_ID, MovingCluster, RecordingSession
from test_node_splits import (
    CHILD,
    FIRST_NODES,
    HIGH,
    LOW,
    child_leader,
    cluster_with_two_items,
    leader_of,
    read_child,
    record_split,
    send_operation,
    start_split,
    wait_until_rebuilt,
    write_until_logs_are_truncated,
)

from node.machine.entries import STREAM_ENTRY_VERSION
from node.splitting.duties import start_splits
from node.storage import keyspace
from node.storage.identity import claim
from node.storage.in_memory import MemoryStore
from replication.log.group_records import stored_groups
from replication.log.journal import GroupJournal
from replication.membership import first_membership
from replication.ports import Family
from replication.raft.quorum_loss import INDEXES_SKIPPED
from topology.catalog.state_machine import CatalogState
from topology.placement.splits import child_at, middle_of
from wire import catalog_pb2, data_pb2, log_pb2

pytestmark = pytest.mark.simulation

MOVED = ("n1", "n2", "n4")
RECORDING = 9


@pytest.fixture
def cluster():
    return cluster_with_two_items()


def claimed(node_id, store, **nonce):
    claim(store, node_id=node_id, cluster_id="c-1", partitions={GROUP: FIRST_NODES}, **nonce)
    return store


def disks_with_lost_tail(cluster, *node_ids):
    """Return copies of the disks as they are now, each marked as having lost its log tail."""
    cluster.run(0.5)
    return disks_marked_now(cluster, *node_ids)


def lost_disk(node_id):
    return {node_id: claimed(node_id, MemoryStore(), rebuild_nonce=78)}


def copy_of_catalog(cluster):
    catalog = CatalogState()
    catalog.restore(cluster.catalog.snapshot())
    return catalog


def restart_with(cluster, disks):
    for node_id, store in disks.items():
        cluster.crash(node_id)
        cluster.machines[node_id].store = store
    for node_id in disks:
        cluster.start(node_id)
    cluster.until(lambda: cluster.leader() is None, "no earlier leader is left")


def move(cluster):
    cluster.move(*MOVED)
    cluster.until(lambda: cluster.is_on(*MOVED), "the partition has moved")


def repeat_split(cluster):
    def has_split():
        leader = cluster.wait_leader()
        start_splits(leader, cluster.catalog.catalog, cluster.clock.monotonic())
        return leader.replicas[GROUP].state.lineage.splits > 0

    cluster.until(has_split, "the parent has split again")


@pytest.mark.fast
def test_moved_partition_recovers_after_all_three_replicas_lose_data(cluster):
    move(cluster)
    restart_with(cluster, disks_with_lost_tail(cluster, "n1", "n2") | lost_disk("n4"))
    assert cluster.read(LOW) == "low"


@pytest.mark.fast
@pytest.mark.parametrize("is_tail_lost_too", [True, False])
def test_acknowledged_write_survives_when_a_moved_replica_reverts_to_an_old_disk(cluster, is_tail_lost_too):
    before = disks_with_lost_tail(cluster, "n4")
    move(cluster)
    restart_with(cluster, before | (disks_with_lost_tail(cluster, "n1") if is_tail_lost_too else {}) | lost_disk("n2"))
    assert cluster.read(LOW) == "low"


def test_partition_recovers_after_all_records_of_a_replica_move_are_lost(cluster):
    catalog = copy_of_catalog(cluster)
    move(cluster)
    disks = disks_with_lost_tail(cluster, "n1", "n2", "n3") | lost_disk("n4")
    cluster.catalog = catalog
    restart_with(cluster, disks)
    assert cluster.read(LOW) == "low"
    cluster.until(lambda: cluster.is_on(*FIRST_NODES), "the replicas match the catalog")


@pytest.mark.parametrize("catalog_has_move", [True, False])
def test_write_is_recovered_if_its_last_copy_is_on_a_newly_added_replica(cluster, catalog_has_move):
    before, catalog = disks_with_lost_tail(cluster, *FIRST_NODES), copy_of_catalog(cluster)
    move(cluster)
    assert cluster.write(LOW, "newer")
    after = disks_with_lost_tail(cluster, "n4")
    if not catalog_has_move:
        cluster.catalog = catalog
    restart_with(cluster, before | after)
    assert cluster.read(LOW) == "newer"


def test_election_waits_for_the_new_replica_if_disks_lose_a_membership_change(cluster):
    before = disks_with_lost_tail(cluster, "n1", "n2", "n4")
    move(cluster)
    cluster.crash("n3")
    restart_with(cluster, before)
    cluster.crash("n4")
    cluster.run(4.0)
    assert cluster.leader() is None
    cluster.start("n4")
    assert cluster.read(LOW) == "low"
    cluster.until(lambda: cluster.catalog_record().generation > INDEXES_SKIPPED, "the catalog has the new members")


def test_recovery_elects_no_leader_while_a_removed_node_has_newer_membership(cluster):
    before, catalog = disks_with_lost_tail(cluster, "n1", "n2", "n4"), copy_of_catalog(cluster)
    move(cluster)
    cluster.catalog = catalog
    restart_with(cluster, before | disks_with_lost_tail(cluster, "n3"))
    cluster.run(5.0)
    assert cluster.leader() is None
    restart_with(cluster, lost_disk("n3"))
    assert cluster.read(LOW) == "low"


def test_recovery_uses_the_newest_log_even_from_a_half_rebuilt_replica(cluster):
    before = disks_with_lost_tail(cluster, "n1", "n2")
    assert cluster.write(LOW, "newer")
    cluster.crash("n2")
    cluster.crash("n3")
    cluster.machines["n3"].store = lost_disk("n3")["n3"]
    cluster.start("n3")
    last_index = cluster.host("n1").group(GROUP).journal.last_index
    cluster.until(lambda: cluster.host("n3").group(GROUP).journal.durable_index == last_index, "n3 has the log")
    restart_with(cluster, before | disks_with_lost_tail(cluster, "n3"))
    assert cluster.read(LOW) == "newer"


def test_raft_group_recovers_from_disk_damage_during_a_voter_removal(cluster):
    """n2 and n4 are a majority of the three voters in n1's log, but not of the four in their own."""
    cluster.move(*MOVED)
    propose_and_isolate(cluster, lambda membership: membership.voters == MOVED)
    assert len(cluster.host("n2").group(GROUP).membership.voters) == 4
    restart_with(cluster, disks_marked_now(cluster, "n1", "n3"))
    cluster.heal("n1")
    assert cluster.read(LOW) == "low"


def test_write_lost_from_two_disks_is_recovered_from_a_lagging_replica(cluster):
    before = disks_with_lost_tail(cluster, "n1", "n4")
    assert cluster.write(LOW, "newer")
    cluster.run(0.2)
    cluster.crash("n2", power_loss=False)
    cluster.move(*MOVED)
    cluster.until(lambda: "n3" not in cluster.holders(), "n3 has left")
    restart_with(cluster, before)
    cluster.start("n2")
    assert cluster.read(LOW) == "newer"


def test_partition_survives_leader_disk_loss_during_a_replica_move(cluster):
    """n1 counts n4 as a voter and needs its vote, which n4 would refuse if it had the new leader's first entry."""
    cluster.move(*MOVED)
    groups = {node_id: cluster.host(node_id).group(GROUP) for node_id in FIRST_NODES}
    cluster.until(lambda: len(groups["n1"].membership.voters) == 4, "n1 has proposed the promotion of n4")
    cluster.isolate("n1")
    cluster.until(lambda: groups["n2"].is_leader or groups["n3"].is_leader, "another voter leads")
    leader, follower = ("n2", "n3") if groups["n2"].is_leader else ("n3", "n2")
    cluster.isolate(follower)
    cluster.run(0.3)
    restart_with(cluster, lost_disk(leader))
    cluster.heal("n1")
    cluster.heal(follower)
    assert cluster.read(LOW) == "low"


def disks_marked_now(cluster, *node_ids):
    """Return copies of the disks that are marked as having a lost tail, although they keep all synced writes."""
    copies = {node_id: claimed(node_id, cluster.machines[node_id].store.crash()) for node_id in node_ids}
    return {node_id: claimed(node_id, store, cut_nonce=77) for node_id, store in copies.items()}


def propose_and_isolate(cluster, is_proposed):
    """Leave the leader n1 as the only node with a membership entry."""
    leader = cluster.host("n1").group(GROUP)
    cluster.until(lambda: is_proposed(leader.membership), "n1 has proposed the change")
    cluster.isolate("n1")
    cluster.until(lambda: leader.journal.durable_index >= leader.membership.index, "n1 has stored the change")


@pytest.mark.parametrize("seed", [2, 3])
def test_damaged_log_on_one_node_loses_no_data_during_a_replica_move(seed):
    cluster = MovingCluster(seed)
    cluster.transfer_leadership("n1")
    assert cluster.write(LOW, "low")
    cluster.move(*MOVED)
    propose_and_isolate(cluster, lambda membership: membership.learners)
    cluster.crash("n2", power_loss=False)
    restart_with(cluster, disks_marked_now(cluster, "n1"))
    cluster.heal("n1")
    cluster.run(8.0)
    cluster.start("n2")
    assert cluster.read(LOW) == "low"
    assert not cluster.leader().group(GROUP).journal.missing_since_ms


def test_recovery_from_disk_rollback_succeeds_despite_a_replica_with_a_stale_log(cluster):
    cluster.transfer_leadership("n2")
    cluster.move(*MOVED)
    cluster.until(lambda: len(cluster.host("n2").group(GROUP).membership.voters) == 4, "n4 is promoted")
    for machine in cluster.machines.values():
        machine.daemon.drive = lambda: None
    cluster.run(0.3)
    cluster.isolate("n2")
    fake_router = RecordingSession(cluster.host("n2"))
    for _ in range(8):
        fake_router.submit(data_pb2.PUT, HIGH, "never committed")
        cluster.step()
    cluster.until(lambda: cluster.leader() not in (None, cluster.host("n2")), "another voter leads")
    cluster.transfer_leadership("n1")
    del cluster.machines["n1"].daemon.drive
    propose_and_isolate(cluster, lambda membership: membership.voters == MOVED)
    restart_with(cluster, disks_marked_now(cluster, "n1", "n3"))
    cluster.heal("n1")
    cluster.heal("n2")
    assert cluster.read(LOW) == "low"


def test_membership_version_keeps_increasing_after_recovery_from_data_loss(cluster):
    first, second = disks_with_lost_tail(cluster, *FIRST_NODES), disks_with_lost_tail(cluster, *FIRST_NODES, "n4")
    restart_with(cluster, first)
    assert cluster.read(LOW) == "low"
    move(cluster)
    lost_generation = cluster.catalog_record().generation
    restart_with(cluster, second)
    assert cluster.read(LOW) == "low"
    assert cluster.leader().group(GROUP).membership.index > lost_generation > INDEXES_SKIPPED


@pytest.mark.fast
def test_majority_of_an_outdated_membership_cannot_elect_a_leader(cluster):
    """n2 and the removed n4 are a majority of the catalog's voters, and both lack a committed write."""
    move(cluster)
    cluster.transfer_leadership("n1")
    cluster.move(*FIRST_NODES)
    cluster.until(lambda: cluster.host("n2").group(GROUP).membership.voters == FIRST_NODES, "n4 is removed")
    cluster._report = lambda host: None  # the change is never reported to the catalog
    cluster.isolate("n2")
    cluster.isolate("n4")
    assert cluster.write(LOW, "acknowledged")
    cluster.isolate("n1")
    cluster.isolate("n3")
    group = cluster.host("n2").group(GROUP)
    group.recovery.known_membership, group.recovery._knows_of_lost_tail = (
        first_membership(MOVED).at(INDEXES_SKIPPED),
        True,
    )
    cluster.isolated -= {"n2", "n4"}
    # n2 campaigns only while it believes that it reaches a member.
    for node_id, peer in (("n2", "n4"), ("n4", "n2"), ("n2", "n3")):
        cluster.host(node_id).peer_connected(peer)
    term = group.term
    cluster.run(4.0)
    assert group.term > term
    assert not group.is_leader


def test_no_leader_is_elected_if_two_disks_are_wiped_after_a_replica_move(cluster):
    move(cluster)
    restart_with(cluster, disks_with_lost_tail(cluster, "n1") | lost_disk("n2") | lost_disk("n4"))
    cluster.run(5.0)
    assert GROUP in cluster.host("n4").replicas, "the log survey has opened the replica"
    assert cluster.leader() is None


def expect_wait_for_n4(cluster, damaged, catalog):
    """n4 is down with an acknowledged write, n2's log is damaged, and n1 is stale. No current catalog is available."""
    assert cluster.write(LOW, "acknowledged")
    cluster.run(0.3)
    cluster.crash("n4", power_loss=False)
    current, cluster.catalog = cluster.catalog, catalog
    restart_with(cluster, damaged)
    cluster.start("n1")
    cluster.run(6.0)
    assert cluster.leader() is None
    cluster.catalog = current
    cluster.start("n4")
    assert cluster.read(LOW) == "acknowledged"


def test_removed_and_wiped_node_cannot_help_elect_a_stale_leader(cluster):
    cluster.transfer_leadership("n2")
    damaged, catalog = disks_with_lost_tail(cluster, "n2"), copy_of_catalog(cluster)
    cluster.crash("n1", power_loss=False)
    cluster.move(*MOVED)
    cluster.until(lambda: "n3" not in cluster.holders(), "n3 has left")
    cluster.crash("n3")
    cluster.machines["n3"].store = lost_disk("n3")["n3"]
    cluster.start("n3")
    cluster.until(lambda: "n3" not in cluster.holders(), "n3 has left again")
    cluster.run(0.5)
    expect_wait_for_n4(cluster, damaged | {"n3": cluster.machines["n3"].store.crash()}, catalog)


def test_recovery_from_data_loss_waits_for_a_replacement_node():
    cluster = MovingCluster()
    cluster.transfer_leadership("n2")
    assert cluster.write(LOW, "low")
    cluster.crash("n3")
    lost = catalog_pb2.ChangeNode(node_id="n3", change=catalog_pb2.MARK_NODE_LOST)
    cluster.catalog.apply(catalog_pb2.CatalogCommand(change_node=lost))
    cluster.run(2.0)
    cluster.move(*MOVED)
    stale = cluster.host("n1").group(GROUP)
    cluster.until(lambda: len(stale.membership.voters) == 4, "the voters have changed")
    cluster.until(lambda: stale.journal.durable_index >= stale.membership.index, "n1 has stored the change")
    cluster.step()
    damaged = {"n2": claimed("n2", claimed("n2", cluster.machines["n2"].store.crash()), cut_nonce=77)}
    catalog = copy_of_catalog(cluster)
    cluster.crash("n1", power_loss=False)
    cluster.until(lambda: not cluster.catalog_record().target_replicas, "the partition has moved")
    expect_wait_for_n4(cluster, damaged, catalog)


@pytest.mark.parametrize("is_tail_lost_too", [True, False])
def test_child_partition_recovers_when_two_of_three_logs_lose_the_split(cluster, is_tail_lost_too):
    before = disks_with_lost_tail(cluster, "n2", "n3")
    start_split(cluster)
    assert read_child(cluster) == b"high"
    record_split(cluster, "n1")
    restart_with(cluster, before | (disks_with_lost_tail(cluster, "n1") if is_tail_lost_too else {}))
    assert (cluster.read(LOW), read_child(cluster)) == ("low", b"high")
    wait_until_rebuilt(cluster, CHILD, *FIRST_NODES)


def test_child_partition_is_recovered_from_its_parent_if_all_disks_lose_the_split(cluster):
    before = disks_with_lost_tail(cluster, *FIRST_NODES)
    start_split(cluster)
    assert read_child(cluster) == b"high"
    record_split(cluster, "n1")
    move(cluster)
    restart_with(cluster, before)
    assert (cluster.read(LOW), read_child(cluster)) == ("low", b"high")
    assert child_leader(cluster).group(CHILD).journal.missing_since_ms
    assert send_operation(cluster, cluster.wait_leader(), GROUP, data_pb2.GET_STRONG, HIGH).status == data_pb2.MOVED


def test_child_recovered_from_its_parent_is_stored_in_one_batch_with_the_parents_snapshot(cluster, monkeypatch):
    before = disks_with_lost_tail(cluster, *FIRST_NODES)
    start_split(cluster)
    assert read_child(cluster) == b"high"
    record_split(cluster, "n1")
    move(cluster)
    disk, write_batch, seen = before["n1"], MemoryStore.write_batch, set()

    def note_what_a_crash_would_keep(store):
        is_written = write_batch(store)
        if store is disk:
            applied = keyspace.decode_applied(disk.get(Family.META, keyspace.applied_key(GROUP)))
            journal = GroupJournal(disk, Mock(), GROUP, (), Mock())
            is_installed = applied.applied_index > INDEXES_SKIPPED, journal.first_index > INDEXES_SKIPPED
            seen.add((CHILD in stored_groups(disk), *is_installed))
        return is_written

    monkeypatch.setattr(MemoryStore, "write_batch", note_what_a_crash_would_keep)
    restart_with(cluster, before)
    assert read_child(cluster) == b"high"
    assert seen == {(False, False, False), (True, True, True)}


def test_child_recovered_from_its_parent_prefers_the_log_with_the_later_term(cluster):
    cluster.isolate("n1")
    fake_router = RecordingSession(cluster.host("n1"))
    for _ in range(6):
        fake_router.submit(data_pb2.PUT, HIGH, "never committed")
        cluster.step()
    assert leader_of(cluster, GROUP) is not cluster.host("n1")
    assert cluster.write(HIGH, "committed")
    before = disks_with_lost_tail(cluster, *FIRST_NODES)
    cluster.isolated.clear()
    for _ in range(8):
        assert cluster.write(LOW, "low")
    start_split(cluster)
    record_split(cluster, child_leader(cluster).settings.node_id)
    move(cluster)
    restart_with(cluster, before)
    assert read_child(cluster) == b"committed"


def test_damaged_log_recovery_does_not_apply_an_uncommitted_split(cluster):
    cluster.isolate("n1")
    fake_router = RecordingSession(cluster.host("n1"))
    for _ in range(6):
        fake_router.submit(data_pb2.PUT, HIGH, "never committed")
        cluster.step()
    start_split(cluster)
    cluster.run(0.05)
    cluster.crash("n1", power_loss=False)
    cluster.isolated.clear()
    stale = {"n1": claimed("n1", claimed("n1", cluster.machines["n1"].store), cut_nonce=77)}
    start_split(cluster)
    leader = child_leader(cluster).settings.node_id
    record_split(cluster, leader)
    write_until_logs_are_truncated(cluster, leader)
    plan = catalog_pb2.SplitPartition(partition=GROUP, first_hash=b"f" + bytes(15), count_max=64)
    cluster.catalog.apply(catalog_pb2.CatalogCommand(split_partition=plan))
    start_splits(cluster.wait_leader(), cluster.catalog.catalog, cluster.clock.monotonic())
    restart_with(cluster, stale | disks_with_lost_tail(cluster, "n2", "n3"))
    parent = cluster.host("n1").group(GROUP)
    cluster.until(lambda: parent.applied_index > INDEXES_SKIPPED, "n1 has installed the snapshot of the recovery")
    child = cluster.host("n1").replicas.get(CHILD)
    assert child is None or not child.state.lineage.is_shared
    assert read_child(cluster) == b"high"


def test_child_partition_returns_to_its_assigned_nodes_after_disk_rollback(cluster):
    before = disks_with_lost_tail(cluster, *cluster.machines)
    start_split(cluster)
    child_leader(cluster)
    record_split(cluster, "n1")
    move(cluster)
    restart_with(cluster, before)
    cluster.until(lambda: cluster.is_on(*MOVED), "the parent has recovered")
    repeat_split(cluster)
    assert read_child(cluster) == b"high"
    cluster.until(lambda: child_leader(cluster).group(CHILD).membership.members == FIRST_NODES, "the child has moved")


def test_partition_id_is_not_reused_after_split_metadata_is_lost(cluster):
    other_group, key = 2, "é"
    response = send_operation(cluster, leader_of(cluster, other_group), other_group, data_pb2.PUT, key, "other")
    assert response.status == data_pb2.OK
    catalog = copy_of_catalog(cluster)
    start_split(cluster)
    assert read_child(cluster) == b"high"
    catalog.skip_forgotten()
    cluster.catalog = catalog

    middle = middle_of(catalog.catalog, other_group)
    plan = catalog_pb2.SplitPartition(partition=other_group, first_hash=middle, count_max=64)
    catalog.apply(catalog_pb2.CatalogCommand(split_partition=plan))
    start_splits(leader_of(cluster, other_group), catalog.catalog, cluster.clock.monotonic())
    other_child = child_at(catalog.catalog, other_group, middle)
    response = send_operation(cluster, leader_of(cluster, other_child), other_child, data_pb2.GET_STRONG, key)
    assert response.item == b"other"
    assert read_child(cluster) == b"high"


def test_pitr_change_records_survive_disk_rollback_and_a_leader_restart(cluster):
    view = {"for_archive": True, "defers_rows": True}
    command = {"stream_id": RECORDING, "open": {"table_id": TABLE_ID, "view": view}}
    leader = cluster.wait_leader()
    leader.replicas[GROUP].propose_own(log_pb2.LogEntry(version=STREAM_ENTRY_VERSION, stream_commands=[command]))
    leader.wake(GROUP)
    cluster.run(0.2)
    assert cluster.write("recorded", "value")
    restart_with(cluster, disks_with_lost_tail(cluster, *FIRST_NODES))
    winner = cluster.wait_leader().settings.node_id

    def rows():
        return list(cluster.host(winner).replicas[GROUP].state.history.streams[RECORDING].rows_from(0))

    before = rows()
    assert before
    cluster.crash(winner, power_loss=False)
    cluster.start(winner)
    assert rows() == before
