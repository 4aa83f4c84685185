"""A stalled move does not block other moves, and a slow move is not treated as stalled."""

from collections.abc import Callable, Collection
from dataclasses import replace

import pytest
from changing_catalog import ChangingCatalog
from moving_support import GROUP, SHORT_LOG, MovingCluster

from node.membership import stalls
from node.membership.duties import MembershipDuties
from node.membership.planner import Planner
from node.storage.replica_sizes import NO_DISK
from replication.group import ReplicationSettings
from topology.placement import balance, splits
from topology.status import node_progress
from wire import catalog_pb2 as pb
from wire import data_pb2
from wire.levels import LEVEL

pytestmark = pytest.mark.unit

STALL_S = 10
NEVER_S = 1e9


class Leader:
    """The catalog's leader. Moves complete at once, except for those in `stuck`."""

    def __init__(self, cluster: ChangingCatalog, stuck: Collection[int] = (1,)) -> None:
        self.cluster, self.stuck = cluster, stuck
        self.leaderless: Collection[int] = ()
        self.silent: Collection[str] = ()
        self.planner, self.now = Planner(NEVER_S, leaders_az="", stall_s=STALL_S), 0

    def run(self, seconds: int, reported: Callable[[int], dict] = lambda _: {}) -> None:
        """Plan once a second. `reported` gives the progress of the stuck moves at a time."""
        cluster = self.cluster
        for _ in range(seconds):
            self.now += 1
            alive = {node.id for node in cluster.catalog.nodes if not node.lost and node.id not in self.silent}
            reports = [data_pb2.NodeReport(node_id=node_id, free_bytes=1 << 40) for node_id in sorted(alive)]
            for group in cluster.catalog.partitions:
                if group.id not in self.leaderless:
                    reports[0].led.add(partition=group.id, **(reported(self.now) if group.id in self.stuck else {}))
            for command in self.planner.commands(cluster.catalog, reports, alive, self.now):
                assert cluster.state.apply(command).outcome == pb.CATALOG_OK
            for partition in cluster.moving().keys() - set(self.stuck):
                cluster.complete(partition)

    @property
    def stalled(self) -> list[int]:
        return [partition.id for partition in self.cluster.catalog.partitions if partition.is_move_stalled]


def repairing(successors: int = 1) -> Leader:
    """n3 is lost, and partition 1 has just started to move to n4."""
    leader = Leader(cluster := ChangingCatalog())
    cluster.change("n3", pb.MARK_NODE_LOST)
    cluster.add("c")
    leader.run(2)
    assert cluster.moving() == {1: "n4"}
    for _ in range(successors - 1):
        cluster.add("c")
    return leader


@pytest.mark.parametrize("leaderless", [(1,), ()], ids=["without a quorum", "with a leader that waits"])
def test_a_stalled_repair_does_not_block_other_repairs_and_completes_later(leaderless: tuple[int, ...]) -> None:
    leader = repairing()
    cluster, leader.leaderless = leader.cluster, leaderless
    leader.run(STALL_S)
    assert (leader.stalled, cluster.loads()["n4"]) == ([], 0)
    leader.run(10)
    assert (leader.stalled, cluster.loads()["n4"], cluster.state_of("n4")) == ([1], 5, "joining")
    assert [move.phase for move in node_progress.moves_in_progress(cluster.catalog, ())] == ["stalled"]
    leader.leaderless = ()
    leader.run(2, lambda now: {"copied_bytes": now})
    assert (leader.stalled, balance.receivers(cluster.catalog)) == ([], {"n4"})
    leader.stuck = ()
    leader.run(2)
    assert (cluster.loads()["n4"], cluster.state_of("n4")) == (6, "active")


@pytest.mark.parametrize(
    ("silent", "leaderless", "is_cancelled"),
    [
        pytest.param(("n3", "n4"), (), True, id="the AZ is down"),
        pytest.param(("n4",), (), False, id="only the destination is down"),
        pytest.param(("n3", "n4"), range(1, 7), False, id="the partition has no leader"),
    ],
)
def test_a_stalled_move_into_a_failed_az_is_cancelled_and_planned_again_later(silent, leaderless, is_cancelled):
    leader = Leader(cluster := ChangingCatalog(), stuck=range(7))
    cluster.add("c")
    leader.run(1)
    leader.silent, leader.leaderless = silent, leaderless
    leader.run(STALL_S - 1)
    assert cluster.moving()
    leader.run(5)
    assert bool(cluster.moving()) != is_cancelled
    leader.silent = leader.leaderless = leader.stuck = ()
    leader.run(10)
    assert (cluster.loads()["n4"], cluster.state_of("n4")) == (3, "active")


def test_stalled_replica_move_is_still_reported_after_a_split() -> None:
    leader = repairing()
    leader.run(STALL_S + 2)
    plan = pb.SplitPartition(partition=1, first_hash=splits.middle_of(leader.cluster.catalog, 1), count_max=64)
    leader.cluster.state.apply(pb.CatalogCommand(split_partition=plan))
    leader.run(2, lambda _: {"membership_index": 7})
    assert leader.stalled == [1]
    leader.run(2, lambda _: {"membership_index": 8, "has_new_voter": True})
    assert leader.stalled == []


def test_leaderless_partition_does_not_delay_rebalancing_onto_a_joining_node() -> None:
    leader = Leader(cluster := ChangingCatalog("abcc"), stuck=())
    held = [partition.id for partition in cluster.catalog.partitions[1:] if "n3" in partition.replicas]
    leader.leaderless = held[:1]
    cluster.change("n3", pb.MARK_NODE_LOST)
    cluster.add("a")
    leader.run(STALL_S)
    assert (cluster.loads()["n3"], cluster.moving()) == (1, {})
    assert (cluster.loads()["n5"], cluster.state_of("n5")) == (3, "active")
    leader.leaderless = ()
    leader.run(1)
    assert cluster.loads()["n3"] == 0


@pytest.mark.parametrize(
    ("reported", "is_stalled"),
    [
        pytest.param(lambda now: {"copied_bytes": now // (STALL_S - 1)}, False, id="a slow copy"),
        pytest.param(lambda now: {"copied_bytes": now % 40}, False, id="a copy that starts over twice"),
        pytest.param(lambda now: {"entries_behind": 1000 - now + 5 * (now % 2)}, False, id="a learner that catches up"),
        pytest.param(lambda now: {"membership_index": now // (STALL_S - 1)}, False, id="changing members"),
        pytest.param(lambda now: {"copied_bytes": now % 4}, True, id="a copy that always starts over"),
        pytest.param(lambda now: {"entries_behind": now}, True, id="a learner that falls behind"),
        pytest.param(lambda now: {"entries_behind": now % 3}, True, id="a learner that is never promoted"),
    ],
)
def test_replica_move_counts_as_stalled_only_without_net_progress(
    reported: Callable[[int], dict], is_stalled: bool
) -> None:
    leader = repairing()
    leader.run(100, reported)
    assert leader.cluster.moving() == {1: "n4"}
    assert leader.cluster.loads()["n4"] == (5 if is_stalled else 0)


def test_pause_in_a_rate_limited_snapshot_transfer_does_not_count_as_a_stall() -> None:
    settings = ReplicationSettings(snapshot_chunk_bytes=3 << 20, learner_bytes_per_s=16 << 10)
    assert stalls.stall_timeout_s(settings) > stalls.STALL_S + 192


def test_stalled_replica_move_tries_every_other_target_before_backing_off() -> None:
    leader, seen = repairing(successors=3), ["n4"]
    for _ in range(5 * STALL_S):
        leader.run(1)
        seen += {leader.cluster.moving()[1]} - {seen[-1]}
    assert (sorted(seen), leader.stalled) == (["n4", "n5", "n6"], [1])
    leader.run(int(stalls.RETRY_S) - STALL_S)
    assert leader.cluster.moving()[1] != seen[-1]


@pytest.mark.parametrize(("leaderless", "reported"), [((1,), {}), ((), {"has_new_voter": True})])
def test_stalled_move_keeps_its_destination_if_the_new_replica_may_be_a_voter(
    leaderless: tuple[int, ...], reported: dict
) -> None:
    leader = repairing(successors=2)
    leader.leaderless = leaderless
    for _ in range(3 * STALL_S):
        leader.run(1, lambda _: reported)
        assert leader.cluster.moving()[1] == "n4"
    assert leader.stalled == [1]


def test_stalled_manual_replica_move_is_not_redirected_to_another_node() -> None:
    leader = Leader(cluster := ChangingCatalog())
    for node_id in ("n4", "n5"):
        cluster.add("c")
        cluster.change(node_id, pb.ACTIVATE_NODE)
    cluster.move(1, "n1", "n2", "n4")
    cluster.add("a")
    leader.run(3 * STALL_S)
    assert (cluster.moving(), leader.stalled, cluster.state_of("n6")) == ({1: "n4"}, [1], "active")
    late_mark = pb.MovePartition(partition=1, target_replicas=("n1", "n2", "n4"), is_stalled=True)
    cluster.move(1, "n1", "n2", "n3")
    cluster.state.apply(pb.CatalogCommand(move_partition=late_mark))
    assert (cluster.moving(), leader.stalled) == ({}, [])


def test_replica_move_is_still_reported_as_stalled_after_the_catalog_leader_changes() -> None:
    leader = repairing()
    leader.run(2 * STALL_S, lambda _: {"copied_bytes": 7})
    leader.planner = Planner(NEVER_S, leaders_az="", stall_s=STALL_S)
    leader.run(3, lambda _: {"copied_bytes": 7})
    assert leader.stalled == [1]
    leader.run(1, lambda _: {"copied_bytes": 8})
    assert leader.stalled == []


class WatchedCluster(MovingCluster):
    """Real hosts whose reports go to a planner with a stall timeout of one second."""

    def __init__(self, replication: ReplicationSettings = SHORT_LOG) -> None:
        super().__init__(replication=replication)
        self.catalog.apply(pb.CatalogCommand(set_level=pb.SetLevel(level=LEVEL)))
        self._planner, self._steps = Planner(NEVER_S, leaders_az="", stall_s=1.0), 0
        self.has_stalled = False
        self.transfer_leadership("n1")
        assert all(self.write(f"k{number}", "v" * 40) for number in range(40))

    def step(self) -> None:
        super().step()
        self._steps += 1
        if self._steps % 10:
            return
        reports = [data_pb2.NodeReport(node_id=node_id) for node_id in self.machines if node_id not in self.isolated]
        for report in reports:
            MembershipDuties(self.host(report.node_id), NO_DISK, lambda: None).add_to(report)
        for command in self._planner.commands(
            self.catalog.catalog, reports, set(self.machines), self.clock.monotonic()
        ):
            self.catalog.apply(command)
        self.has_stalled |= self.catalog_record().is_move_stalled


@pytest.mark.slow
def test_slow_replica_move_is_not_marked_stalled_while_it_makes_progress() -> None:
    cluster = WatchedCluster(replace(SHORT_LOG, learner_bytes_per_s=1000))
    began_at = cluster.clock.monotonic()
    cluster.move("n1", "n2", "n4")
    cluster.until(lambda: cluster.is_on("n1", "n2", "n4"), "the move is complete")
    assert cluster.clock.monotonic() - began_at > 2
    assert not cluster.has_stalled


@pytest.mark.slow
def test_replica_move_stalled_by_quorum_loss_does_not_block_other_moves() -> None:
    cluster = WatchedCluster()
    cluster.move("n1", "n2", "n4")
    cluster.until(lambda: "n4" in cluster.host("n1").group(GROUP).membership.voters, "n4 is promoted")
    cluster.isolate("n2")
    cluster.isolate("n3")
    cluster.until(lambda: cluster.has_stalled, "the move has stalled")
    assert balance.receivers(cluster.catalog.catalog) == set()
    cluster.heal("n2")
    cluster.heal("n3")
    cluster.until(lambda: cluster.is_on("n1", "n2", "n4"), "the move is complete")
    assert (cluster.catalog_record().is_move_stalled, cluster.read("k39")) == (False, "v" * 40)


@pytest.mark.slow
def test_replica_move_is_undone_if_cancelled_just_as_it_completes() -> None:
    cluster = WatchedCluster()
    cluster.move("n1", "n2", "n4")
    group = cluster.host("n1").group(GROUP)
    cluster.until(lambda: group.membership.voters == ("n1", "n2", "n4"), "n3 is removed")
    assert cluster.catalog_record().target_replicas
    cluster.move("n1", "n2", "n3")
    cluster.until(lambda: cluster.is_on("n1", "n2", "n3"), "the move is undone")
    assert cluster.read("k39") == "v" * 40
