"""Elections, leadership transfers, snapshots and splits while a fault lasts. A majority is always healthy."""

import math
from collections.abc import Callable
from itertools import pairwise
from typing import Any

import pytest
from scripted_cluster import ScriptedCluster, StartCluster, kill

from node.background import move_steps
from node.machine.entries import SPLIT_ENTRY_START
from replication.group import ReplicationSettings
from replication.log.marks import mark_rebuilding
from replication.log.records import REGULAR
from replication.membership import MembershipChange
from replication.raft.replica import RaftReplica
from simulation.base.world import Violation
from simulation.faults.injector import Faults
from simulation.liveness.majority import TermBudget, check_service, is_move_hit_twice
from simulation.scripted.quiet import QuietCluster
from topology.base.ring import HASH_BYTES
from topology.placement.moves import find
from topology.settings.cluster import MembershipSettings
from wire import catalog_pb2, data_pb2, log_pb2, services

pytestmark = pytest.mark.simulation

PARENT, CHILD = 1, 2
WRITE_INTERVAL_S = 0.1
# Longer than the interval plus the latency of a write, and shorter than the pause of a failed transfer.
NO_OUTAGE_S = 0.3


@pytest.fixture
def start(start_cluster: StartCluster) -> StartCluster:
    def start(**knobs: Any) -> ScriptedCluster:
        cluster = start_cluster(**knobs)
        cluster.create_table("Notes")
        return cluster

    return start


def group_on(cluster: ScriptedCluster, node: str, partition: int) -> RaftReplica:
    return cluster.machines[node].process.host.group(partition)


def delay(cluster: ScriptedCluster | QuietCluster, node: str, extra_s: float) -> None:
    for peer in cluster.machines.keys() - {node}:
        cluster.network.slow(node, peer, math.inf, extra_s)
        cluster.network.slow(peer, node, math.inf, extra_s)


def move(cluster: ScriptedCluster, partition: int, *target: str) -> None:
    request = data_pb2.MoveRequest(partition=partition, target_replicas=target)
    call = Faults(cluster).operator.call(cluster.leaders()[0], services.ADMIN_MOVE, request, data_pb2.MoveReply)
    assert cluster.complete(call).accepted


def longest_outage_s(cluster: ScriptedCluster, partition: int, seconds: float) -> float:
    """Put an item at a fixed rate for `seconds`, and return the longest time between two acknowledgements."""
    key, times = cluster.key_in(partition), [cluster.world.now]

    async def put() -> None:
        if (await cluster.clients.send("r2", "PutItem", {"TableName": "Notes", "Item": key}, 5.0)).is_ok:
            times.append(cluster.world.now)

    while cluster.world.now < times[0] + seconds:
        cluster.spawn(put())
        cluster.run_for(WRITE_INTERVAL_S)
    return max(later - earlier for earlier, later in pairwise([*times, cluster.world.now]))


# ---------------------------------------------------------------------------------------------- elections
@pytest.mark.fast
@pytest.mark.parametrize("group_id", [1, 2])
def test_two_voters_on_a_slow_link_elect_a_leader_in_one_term(group_id: int) -> None:
    for seed in range(6):
        cluster = QuietCluster(seed=seed, groups=(group_id,))
        leader, slow = cluster.leader(group_id).node_id, cluster.follower(group_id).node_id
        groups = [cluster.process(node).host.group(group_id) for node in cluster.machines if node != leader]
        delay(cluster, slow, extra_s=0.2)
        term = groups[0].term
        kill(cluster, leader)
        cluster.run(2.0)
        assert [group.term for group in groups if group.is_ready_leader] == [term + 1], f"seed {seed}"


# ---------------------------------------------------------------------------------------------- an AZ fails in a move
def replicas_after_moves(cluster: ScriptedCluster, partition: int) -> tuple[str, ...]:
    """Wait until the catalog lists no move and agrees with the group, and return the replicas."""

    def agreed() -> tuple[str, ...]:
        record, leader = cluster.newest_catalog().partitions[partition], cluster.leaders().get(partition)
        membership = leader and group_on(cluster, leader, partition).membership
        is_agreed = membership and membership.voters == membership.members == tuple(sorted(record.replicas))
        is_agreed = is_agreed and record.generation == membership.index
        return membership.voters if is_agreed and not record.target_replicas else ()

    cluster.poll_until(agreed)
    return agreed()


def move_the_catalog_until(cluster: ScriptedCluster, condition: Callable[[RaftReplica], object]) -> None:
    """Move the catalog's replica from n1 to n4, until the condition holds on some replica."""
    groups = [group_on(cluster, node, 0) for node in ("n1", "n2", "n3")]
    move(cluster, 0, "n4", "n2", "n3")
    cluster.run_until(lambda: any(map(condition, groups)))


MOVE_STEPS = {
    "learner": lambda group: group.membership.learners,
    "promotion-appended": lambda group: group.membership.pair,
    "promotion-committed": lambda group: group.membership.pair and group.members.is_committed,
    "removal-appended": lambda group: "n1" not in group.membership.voters,
}


@pytest.mark.parametrize("zone", [("n1", "n4"), ("n2", "n5"), ("n3",)], ids="+".join)
@pytest.mark.parametrize("step", MOVE_STEPS)
def test_replica_moves_complete_while_an_az_stays_down(start, step, zone):
    cluster = start(machines=5, partitions=1)
    move_the_catalog_until(cluster, MOVE_STEPS[step])
    for node in zone:
        kill(cluster, node)
    cluster.run_for(1.0)
    assert set(cluster.leaders()) == {0, 1}

    replicas = set(replicas_after_moves(cluster, 0))
    assert "n4" in replicas or "n4" in zone
    target = replicas ^ ({"n2", "n5"} if "n4" in zone else {"n1", "n4"})
    move(cluster, 0, *target)
    assert set(replicas_after_moves(cluster, 0)) == target


@pytest.mark.parametrize("changes", [1, 2, 3])
def test_lost_replica_is_replaced_while_its_entire_az_stays_down(start, changes):
    cluster = start(machines=5, partitions=1, membership=MembershipSettings(replace_after_ms=2000))
    kill(cluster, "n1")
    group, seen = group_on(cluster, "n2", 0), set()
    cluster.run_until(lambda: seen.add(group.membership) or len(seen) > changes)
    kill(cluster, "n4")
    target = set(replicas_after_moves(cluster, 0)) ^ {"n2", "n5"}
    move(cluster, 0, *target)
    assert set(replicas_after_moves(cluster, 0)) == target


def test_replica_move_completes_despite_cancellation_if_the_source_az_is_down(start):
    cluster = start(machines=5, partitions=1)
    move_the_catalog_until(cluster, MOVE_STEPS["removal-appended"])
    kill(cluster, "n1")
    kill(cluster, "n4")
    cancel = catalog_pb2.MovePartition(partition=0, target_replicas=("n1", "n2", "n3"), if_generation=1)
    propose(cluster, move_partition=cancel)
    cluster.poll_until(lambda: group_on(cluster, "n2", 0).membership.learners == ("n1",))
    assert replicas_after_moves(cluster, 0) == ("n2", "n3", "n4")


def propose(cluster: ScriptedCluster, **command: Any) -> None:
    host = cluster.machines[cluster.leaders()[0]].process.host
    host.replicas[0].propose_own(log_pb2.LogEntry(catalog_commands=[catalog_pb2.CatalogCommand(**command)]))
    host.wake(0)


@pytest.mark.fast
def test_move_that_an_older_release_left_with_four_plain_voters_is_finished(start, monkeypatch):
    cluster = start(machines=4, partitions=1)
    group = group_on(cluster, "n2", 0)
    with monkeypatch.context() as older:
        older.setattr(move_steps, "MembershipChange", lambda kind, node, _replaces="": MembershipChange(kind, node))
        move_the_catalog_until(cluster, lambda replica: len(replica.membership.voters) == 4)
        cluster.run_until(lambda: len(group.membership.voters) == 4)
    assert group.membership.pair == ()
    assert replicas_after_moves(cluster, 0) == ("n2", "n3", "n4")
    move(cluster, 0, "n1", "n2", "n3")
    cluster.run_until(lambda: group.membership.pair == ("n4", "n1"))


# ---------------------------------------------------------------------------------------------- leadership transfers
def move_the_leader(cluster: ScriptedCluster) -> tuple[int, str, str]:
    """Start a move within a zone, and wait for four voters. Returns the partition, its leader and the new voter."""
    partner = {"n1": "n4", "n4": "n1", "n2": "n5", "n5": "n2"}
    partition, old = next((group, node) for group, node in cluster.leaders().items() if group and node in partner)
    move(cluster, partition, *[partner[old] if node == old else node for node in cluster.placement[partition]])
    group = group_on(cluster, old, partition)
    cluster.run_until(lambda: len(group.membership.voters) == 4 and group.members.is_committed)
    return partition, old, partner[old]


@pytest.mark.parametrize(
    "directions", [pytest.param((1,), marks=pytest.mark.fast), (-1,), (1, -1)], ids=["outgoing", "incoming", "both"]
)
def test_leader_being_moved_steps_down_only_once_a_successor_can_be_elected(
    start: StartCluster, directions: tuple[int, ...]
) -> None:
    cluster = start(machines=5, partitions=3)
    partition, old, new = move_the_leader(cluster)
    dead, other = sorted(set(cluster.placement[partition]) - {old})
    kill(cluster, dead)
    for direction in directions:
        cluster.network.silence(*(new, other)[::direction])
    term = group_on(cluster, old, partition).term

    assert longest_outage_s(cluster, partition, seconds=5.0) < NO_OUTAGE_S
    assert group_on(cluster, old, partition).term == term

    cluster.network.heal_all()
    cluster.poll_until(lambda: cluster.leaders().get(partition) in (new, other))


def test_leadership_transfer_picks_another_voter_if_the_first_target_cannot_win(start: StartCluster) -> None:
    cluster = start(machines=5, partitions=3)
    partition, old, new = move_the_leader(cluster)
    preferred = find(cluster.newest_catalog(), partition).preferred_leader
    staying = sorted({*cluster.placement[partition], new} - {old})
    first = preferred if preferred in staying else staying[0]
    for peer in set(staying) - {first}:
        cluster.cut(first, peer)
    term = group_on(cluster, old, partition).term
    cluster.poll_until(lambda: cluster.leaders().get(partition, old) != old)
    assert group_on(cluster, cluster.leaders()[partition], partition).term == term + 1


@pytest.mark.fast
def test_leader_that_shuts_down_transfers_leadership_to_a_responsive_follower(start: StartCluster) -> None:
    cluster = start(machines=3, partitions=1)
    leader = cluster.leaders()[PARENT]
    silent, other = sorted(cluster.machines.keys() - {leader})
    for peer in (leader, other):
        cluster.network.silence(silent, peer)
    process = cluster.machines[leader].process
    process.restart_gracefully()
    cluster.run_for(0.02)
    assert group_on(cluster, silent, PARENT).term <= group_on(cluster, other, PARENT).term
    assert group_on(cluster, other, PARENT).is_leader


def transfer_to_a_slow_follower(cluster: ScriptedCluster, extra_s: float) -> RaftReplica:
    """Start a transfer to a follower whose vote requests will be `extra_s` late, and return that follower."""
    old = cluster.leaders()[PARENT]
    target = min(set(cluster.placement[PARENT]) - {old})
    cluster.machines[old].process.host.start_transfer(PARENT, target)
    cluster.run_until(lambda: group_on(cluster, old, PARENT).leader.has_offered_transfer)
    for peer in cluster.machines.keys() - {target}:
        cluster.network.slow(target, peer, 0.02, extra_s)
    return group_on(cluster, target, PARENT)


@pytest.mark.fast
def test_leadership_transfer_succeeds_during_a_replica_move(start: StartCluster) -> None:
    cluster = start(machines=4, partitions=1)
    move(cluster, PARENT, *({"n1": "n4", "n4": "n1"}.get(node, node) for node in cluster.placement[PARENT]))
    group = group_on(cluster, cluster.leaders()[PARENT], PARENT)
    cluster.run_until(lambda: group.membership.learners and group.members.is_committed)
    term, target = group.term, transfer_to_a_slow_follower(cluster, extra_s=0.2)
    cluster.run_for(0.25)
    assert (target.is_leader, target.term) == (True, term + 1)


def test_leadership_transfer_to_a_slow_follower_succeeds_with_only_a_brief_write_pause(start: StartCluster) -> None:
    slow = ReplicationSettings(election_timeout_min_s=1.5, election_timeout_max_s=3.0)
    cluster = start(machines=3, partitions=1, replication=slow)
    term, target = group_on(cluster, "n1", PARENT).term, transfer_to_a_slow_follower(cluster, extra_s=0.8)
    assert longest_outage_s(cluster, PARENT, seconds=1.5) < 1.0
    assert (target.is_leader, target.term) == (True, term + 1)


def test_leadership_does_not_return_to_a_slow_preferred_node(start: StartCluster) -> None:
    cluster = start(machines=3, partitions=1)
    preferred = cluster.leaders()[PARENT]
    host = cluster.machines[preferred].process.host
    host.start_transfer(PARENT, None)
    cluster.run_until(lambda: not host.group(PARENT).is_leader)
    cluster.run_for(0.5)
    delay(cluster, preferred, extra_s=0.2)
    term = host.group(PARENT).term
    assert longest_outage_s(cluster, PARENT, seconds=8.0) < 2.0
    assert (cluster.leaders()[PARENT] == preferred, host.group(PARENT).term) == (False, term)


def test_leadership_returns_to_a_node_that_recovers_while_the_cluster_is_idle(start: StartCluster) -> None:
    cluster = start(machines=3, partitions=1)
    preferred = cluster.leaders()[PARENT]
    cluster.machines[preferred].slow_down_syncs(seconds=4.0, delay_s=0.1)
    longest_outage_s(cluster, PARENT, seconds=4.0)
    assert cluster.leaders()[PARENT] != preferred
    cluster.run_for(12.0)
    assert cluster.leaders()[PARENT] == preferred


def test_restarted_node_gets_the_catalog_over_slow_links(start: StartCluster) -> None:
    cluster = start(machines=4, partitions=1)
    (node,) = (name for name, machine in cluster.machines.items() if 0 not in machine.process.host.replicas)
    delay(cluster, node, extra_s=2.0)
    cluster.machines[node].crash(power_loss=False, restart_after_s=0.1)
    cluster.run_for(15.0)
    assert cluster.machines[node].process.host.catalog is not None


def test_restarted_node_does_not_wait_long_for_a_silent_replica_of_the_catalog(start: StartCluster) -> None:
    cluster = start(machines=4, partitions=1)
    (node,) = (name for name, machine in cluster.machines.items() if 0 not in machine.process.host.replicas)
    silent = next(name for name in cluster.machines if name not in (node, cluster.leaders()[0]))
    for peer in cluster.machines.keys() - {node}:
        cluster.network.cut(peer, node, math.inf if peer == silent else 3.0)
    cluster.machines[node].crash(power_loss=False, restart_after_s=0.1)
    cluster.run_for(5.5)
    assert cluster.machines[node].process.host.catalog is not None


# ---------------------------------------------------------------------------------------------- snapshots
def start_with_lagging_follower(start: StartCluster) -> tuple[ScriptedCluster, str, str, str]:
    """Returns the cluster, the leader, a follower that has just restarted and needs a snapshot, and the third node."""
    replication = ReplicationSettings(log_entries_kept=2, snapshot_chunk_bytes=100, snapshot_window_chunks=1)
    cluster = start(machines=3, partitions=1, replication=replication)
    leader = cluster.leaders()[PARENT]
    behind, other = sorted(cluster.machines.keys() - {leader})
    kill(cluster, behind)
    longest_outage_s(cluster, PARENT, seconds=2.0)
    cluster.machines[behind].is_kept_down = False
    return cluster, leader, behind, other


@pytest.mark.parametrize("is_last", [False, True], ids=["first chunk", "last chunk"])
def test_snapshot_transfer_continues_after_a_lost_acknowledgement(start: StartCluster, is_last: bool) -> None:
    cluster, leader, behind, other = start_with_lagging_follower(start)
    cluster.machines[behind].start()
    snapshot = group_on(cluster, behind, PARENT).follower.snapshot
    cluster.run_until(lambda: snapshot.is_active)
    if is_last:
        cluster.run_until(lambda: not snapshot.is_active)
    cluster.network.silence(behind, leader)
    cluster.run_for(0.05)
    cluster.network.reset(behind, leader)
    cluster.network.heal_all()
    cluster.run_until(lambda: not cluster.network.is_connected(behind, leader))
    kill(cluster, other)
    assert longest_outage_s(cluster, PARENT, seconds=1.5) < 1.0


def test_snapshot_transfer_restarts_as_soon_as_the_follower_has_disk_space(start: StartCluster) -> None:
    cluster, leader, behind, _ = start_with_lagging_follower(start)
    machine = cluster.machines[behind]
    machine.free_bytes = 0
    machine.start()
    group = group_on(cluster, behind, PARENT)
    cluster.run_until(lambda: group.follower.has_dropped_chunk)
    machine.free_bytes = machine.disk_bytes
    cluster.run_for(2.0)
    assert group.applied_index == group_on(cluster, leader, PARENT).applied_index


# ---------------------------------------------------------------------------------------------- splits
def begin_split(cluster: ScriptedCluster, parent: int) -> None:
    Faults(cluster).operator.split(parent, bytes([64 * parent]) * HASH_BYTES)


def wait_for_partition(cluster: ScriptedCluster, partition: int) -> None:
    cluster.poll_until(lambda: find(cluster.newest_catalog(), partition) is not None)


def miss_split(start: StartCluster, *, has_entry: bool = False) -> ScriptedCluster:
    """Split the parent while its leader n3 cannot reach n5. With `has_entry`, n5 gets the entry but not its commit."""
    cluster = start(machines=5, partitions=1)
    assert (cluster.leaders()[PARENT], cluster.placement[PARENT]) == ("n3", ("n4", "n5", "n3"))
    entries = group_on(cluster, "n5", PARENT).journal.entries
    begin_split(cluster, PARENT)
    if has_entry:
        cluster.run_until(lambda: entries[-1].command.startswith(REGULAR + SPLIT_ENTRY_START))
    cluster.cut("n3", "n5")
    wait_for_partition(cluster, CHILD)
    return cluster


def make_child_need_n5(cluster: ScriptedCluster) -> None:
    """Move the child from n4 to n1, and cut n1 off from n3, which keeps leading the parent with n4."""
    move(cluster, CHILD, "n1", "n5", "n3")
    cluster.poll_until(lambda: group_on(cluster, "n3", CHILD).membership.voters == ("n1", "n3", "n5"))
    cluster.run_for(0.5)
    assert CHILD not in cluster.machines["n5"].process.host.replicas
    cluster.cut("n1", "n3")


def assert_child_serves(cluster: ScriptedCluster) -> None:
    cluster.run_for(3.0)
    assert cluster.leaders()[PARENT] == "n3"
    assert cluster.leaders().get(CHILD) in ("n1", "n5")
    assert group_on(cluster, cluster.leaders()[CHILD], CHILD).is_ready_leader


@pytest.mark.parametrize("has_entry", [False, True])
def test_voter_that_missed_a_split_still_serves_the_child_partition(start: StartCluster, has_entry: bool) -> None:
    cluster = miss_split(start, has_entry=has_entry)
    make_child_need_n5(cluster)
    assert_child_serves(cluster)

    cluster.network.heal_all()
    cluster.settle()
    assert not cluster.leftover_data()


def test_parent_moves_although_its_leader_is_cut_off_from_the_leader_of_its_new_child(start: StartCluster) -> None:
    cluster = start(machines=4, partitions=1)
    leader = cluster.leaders()[PARENT]
    (behind,) = {"n2", "n3"} - {leader}
    cluster.cut(leader, behind)
    begin_split(cluster, PARENT)
    wait_for_partition(cluster, CHILD)
    # A move of the child would show the parent's leader that the child has committed.
    move(cluster, CHILD, "n4", "n2", "n3")
    propose(cluster, set_preferred_leaders={"leaders": {PARENT: behind, CHILD: leader}})
    cluster.machines[leader].process.host.start_transfer(PARENT, "n4")
    cluster.poll_until(lambda: cluster.leaders().get(PARENT) == behind)
    move(cluster, PARENT, "n1", "n2", "n3")
    cluster.run_for(5.0)
    assert group_on(cluster, behind, CHILD).leader_id is None
    assert find(cluster.newest_catalog(), CHILD).generation == 1
    assert group_on(cluster, behind, PARENT).membership.voters == ("n1", "n2", "n3")


def test_replica_that_missed_two_splits_catches_up_on_the_newest_partition(start: StartCluster) -> None:
    cluster, grandchild = start(machines=3, partitions=1), CHILD + 1
    leader = cluster.leaders()[PARENT]
    behind, other = sorted(cluster.machines.keys() - {leader})
    cluster.cut(leader, behind)
    for parent in (PARENT, CHILD):
        begin_split(cluster, parent)
        wait_for_partition(cluster, parent + 1)
    cluster.machines[cluster.leaders()[grandchild]].process.host.start_transfer(grandchild, other)
    cluster.run_for(1.5)
    assert group_on(cluster, behind, grandchild).applied_index == group_on(cluster, other, grandchild).applied_index
    assert not cluster.machines[behind].process.host.replicas[PARENT].state.lineage.splits

    cluster.network.heal_all()
    cluster.settle()
    assert not cluster.leftover_data()


@pytest.mark.parametrize("has_entry", [False, True])
def test_lagging_replica_splits_locally_if_its_log_contains_the_split(start: StartCluster, has_entry: bool) -> None:
    """An empty replica would make the voter drop its rows, which may be one of only two copies."""
    cluster = miss_split(start, has_entry=has_entry)
    replicas = cluster.machines["n5"].process.host.replicas
    assert CHILD not in replicas
    cluster.machines["n3"].process.host.start_transfer(CHILD, "n4")
    cluster.run_for(1.0)
    assert replicas[CHILD].state.lineage.is_shared == has_entry


def test_replica_wiped_before_a_split_still_joins_the_child_partition(start: StartCluster) -> None:
    cluster = miss_split(start)
    # A node that loses its disk marks every group that may ever exist, and only the existing ones are rebuilt.
    store = cluster.machines["n5"].store
    mark_rebuilding(store, [CHILD], nonce=7)
    store.write_batch()
    make_child_need_n5(cluster)
    assert_child_serves(cluster)


def test_node_that_loses_its_disk_after_a_split_rebuilds_the_child_partition(start: StartCluster) -> None:
    cluster = miss_split(start)
    make_child_need_n5(cluster)
    cluster.machines["n5"].lose_disk(restart_after_s=0.1)
    cluster.run_for(4.0)
    assert group_on(cluster, "n5", CHILD).journal.is_rebuilding


def test_node_with_a_damaged_raft_log_does_not_start_a_child_partition(start: StartCluster) -> None:
    cluster = miss_split(start)
    make_child_need_n5(cluster)
    machine = cluster.machines["n5"]
    machine.continue_with(machine.cut_store(cluster.world.now), restart_after_s=0.1, is_replaced=False)
    cluster.run_for(4.0)
    assert group_on(cluster, "n5", PARENT).journal.has_lost_tail
    assert CHILD not in machine.process.host.replicas


# ---------------------------------------------------------------------------------------------- the check itself
@pytest.mark.fast
def test_the_liveness_check_waits_for_a_restart_in_progress(start: StartCluster) -> None:
    """Otherwise a node could exit after the faults have ended, and leave two of three replicas down."""
    cluster = start(machines=3, partitions=1)
    machine, crashes_when_probed = cluster.machines["n1"], []
    machine.process.restart_gracefully()
    check_service(cluster, [], lambda _bound_s: crashes_when_probed.append(machine.crashes), steady_s=0.0)
    assert crashes_when_probed == [1]


@pytest.mark.fast
def test_liveness_check_fails_if_a_raft_group_holds_too_many_elections(start: StartCluster) -> None:
    cluster = start(machines=3, partitions=1)

    def serve_and_transfer(_bound_s: float) -> None:
        cluster.machines[cluster.leaders()[PARENT]].process.host.start_transfer(PARENT, None)
        cluster.run_for(0.1)

    with pytest.raises(Violation, match="group 1 went from term"):
        check_service(cluster, [], serve_and_transfer, steady_s=1.0)


def test_liveness_check_fails_if_leadership_keeps_changing(start: StartCluster) -> None:
    cluster, leaders = start(machines=3, partitions=1), []

    def prefer_the_next_node(_bound_s: float) -> None:
        leaders.append({"n1": "n2", "n2": "n3", "n3": "n1"}[cluster.leaders()[PARENT]])
        propose(cluster, set_preferred_leaders={"leaders": {PARENT: leaders[-1]}})
        cluster.poll_until(lambda: cluster.leaders().get(PARENT) == leaders[-1])

    with pytest.raises(Violation, match="group 1 went from term"):
        check_service(cluster, [], prefer_the_next_node, steady_s=60.0)
    # The first transfer comes before the count starts, three placements allow four terms, and the next is too many.
    assert len(leaders) == 1 + 4 + 1


@pytest.mark.fast
@pytest.mark.parametrize(
    ("steps", "new_terms_max"),
    [
        pytest.param(["abc>abd", "abc>abd", "abd>"], 4, id="finished"),
        pytest.param(["abc>abd", "abc>"], 5, id="cancelled"),
        pytest.param(["abc>abd", "abc>ebc", "abc>abd"], 7, id="two cancelled"),
        pytest.param(["abc>abd", "abc>"] * 10, 5, id="flapping"),
    ],
)
def test_liveness_check_allows_two_terms_for_each_distinct_cancelled_move(steps, new_terms_max):
    budget = TermBudget()
    for replicas, target in (step.split(">") for step in steps):
        budget.observe(catalog_pb2.Partition(preferred_leader="b", replicas=[*replicas], target_replicas=[*target]))
    assert budget.new_terms_max() == new_terms_max


@pytest.mark.parametrize(("is_slow", "is_cut"), [(True, True), (True, False), (False, True)])
def test_liveness_check_allows_a_longer_pause_in_a_move_only_with_two_faults(start, is_slow, is_cut):
    cluster, bounds = start(machines=5, partitions=3), []
    partition, old, new = move_the_leader(cluster)
    if is_slow:
        cluster.machines[new].slow_down_syncs(math.inf, 1.0)
    if is_cut:
        cluster.network.cut("n3", old, math.inf)
    check_service(cluster, [cluster.machines[old], cluster.machines[new]], bounds.append, steady_s=0.1)
    assert bounds[1] == pytest.approx(4.0 if is_slow and is_cut else 1.7)
    cluster.request("PutItem", TableName="Notes", Item=cluster.key_in(partition))


def test_a_move_is_hit_twice_only_by_a_slow_disk_and_a_cut_link_to_another_zone(start):
    cluster = start(machines=5, partitions=3)
    _, old, new = move_the_leader(cluster)
    cluster.network.cut(new, old, math.inf)
    cluster.machines[new].slow_down_syncs(math.inf, 1.0)
    assert not is_move_hit_twice(cluster)
    cluster.network.cut("n3", old, math.inf)
    assert is_move_hit_twice(cluster)
    cluster.machines[new].slow_down_syncs(0.0, 1.0)
    assert not is_move_hit_twice(cluster)
