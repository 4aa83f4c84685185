"""The steps by which a leader moves its replicas to the catalog's placement, and which replicas a node keeps."""

from dataclasses import replace
from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.background.lifecycle import ReportBook
from node.background.move_steps import (
    Step,
    TransferLeadership,
    Wait,
    missing_from_catalog,
    next_step,
    partition_of,
    preferred_leader,
    replica_commands,
    settled,
)
from node.hosting.placement import Placement
from replication.membership import ChangeKind, Membership, MembershipChange
from replication.messages import Kind
from wire import catalog_pb2, data_pb2

pytestmark = pytest.mark.unit

ALL = ("n1", "n2", "n3", "n4", "n5")
# The order of the zones differs from that of the node ids, and n7 is in a fourth zone.
ZONES = {"n1": "a", "n2": "b", "n3": "c", "n4": "c", "n5": "a", "n6": "b", "n7": "d"}


def placed(
    replicas: str = "123", target: str = "", *, generation: int = 1, preferred: str = "n1", number: int = 1
) -> catalog_pb2.Partition:
    return catalog_pb2.Partition(
        id=number,
        replicas=nodes(replicas),
        target_replicas=nodes(target),
        generation=generation,
        preferred_leader=preferred,
    )


def nodes(digits: str) -> tuple[str, ...]:
    """For example, "124" stands for n1, n2 and n4."""
    return tuple(f"n{digit}" for digit in digits)


def members(voters: str, learners: str = "", index: int = 10) -> Membership:
    return Membership(nodes(voters), nodes(learners), index)


def add(node: str) -> MembershipChange:
    return MembershipChange(ChangeKind.ADD_LEARNER, node)


def promote(node: str, replaces: str = "") -> MembershipChange:
    return MembershipChange(ChangeKind.PROMOTE, node, replaces)


def transfer_to(digits: str) -> TransferLeadership:
    return TransferLeadership(nodes(digits))


def remove(node: str) -> MembershipChange:
    return MembershipChange(ChangeKind.REMOVE, node)


@pytest.mark.parametrize(
    ("membership", "partition", "leader", "behind", "expected"),
    [
        pytest.param(members("123"), placed(), "n1", "", None, id="nothing to do"),
        pytest.param(members("123"), placed(target="124"), "n1", "", add("n4"), id="new node joins as a learner"),
        pytest.param(members("123", "4"), placed(target="124"), "n1", "4", Wait("n4"), id="learner is behind"),
        pytest.param(
            members("123", "4"), placed(target="124"), "n1", "", promote("n4", "n3"), id="learner is promoted"
        ),
        pytest.param(members("1234"), placed(target="124"), "n1", "", remove("n3"), id="old voter is removed"),
        pytest.param(members("124"), placed(target="124"), "n1", "", None, id="move is complete"),
        pytest.param(
            members("1234"), placed(target="124", preferred="n2"), "n3", "", transfer_to("214"), id="leader must leave"
        ),
        pytest.param(members("1234"), placed(target="124"), "n3", "12", transfer_to("4"), id="one successor is ready"),
        pytest.param(members("1234"), placed(target="124"), "n3", "124", transfer_to(""), id="no successor is ready"),
        pytest.param(members("123"), placed(target="145"), "n1", "", add("n4"), id="first of two is added"),
        pytest.param(
            members("1234"), placed(target="145"), "n1", "", remove("n2"), id="removal precedes the next addition"
        ),
        pytest.param(members("1234"), placed(target="145"), "n1", "3", remove("n3"), id="lagging voter leaves first"),
        pytest.param(members("1234"), placed(target="145"), "n2", "", remove("n3"), id="leader leaves last"),
        pytest.param(members("134"), placed(target="145"), "n3", "", add("n5"), id="leader stays during an addition"),
        pytest.param(members("123", "4"), placed(), "n1", "", remove("n4"), id="learner of a cancelled move"),
        pytest.param(members("1234"), placed(), "n1", "", remove("n4"), id="fourth voter of a cancelled move"),
        pytest.param(members("124"), placed(), "n1", "", add("n3"), id="move cancelled too late is undone"),
        pytest.param(
            members("123", "45"), placed(target="124"), "n1", "", remove("n5"), id="unwanted learner leaves first"
        ),
    ],
)
def test_each_step_of_a_replica_move_leads_toward_the_target_placement(
    membership: Membership, partition: catalog_pb2.Partition, leader: str, behind: str, expected: Step | None
) -> None:
    assert next_step(membership, partition, leader, lambda node: node not in nodes(behind)) == expected


@pytest.mark.parametrize(
    ("membership", "behind", "rebuilding", "expected"),
    [
        pytest.param(members("123"), "3", "", add("n4"), id="the successor is added first"),
        pytest.param(members("123", "4"), "34", "", Wait("n4"), id="the lost voter stays during the copy"),
        pytest.param(members("123", "4"), "3", "", promote("n4", "n3"), id="the two share a vote after the copy"),
        pytest.param(members("12", "4"), "3", "", promote("n4"), id="a group of two voters gains a third"),
        pytest.param(members("123", "4"), "34", "4", remove("n3"), id="a rebuild cannot wait for the lost voter"),
        pytest.param(members("123", "4"), "", "", promote("n4", "n3"), id="an ordinary move if the voter returns"),
    ],
)
def test_lost_voter_stays_until_its_replacement_can_vote_or_needs_a_rebuild(
    membership: Membership, behind: str, rebuilding: str, expected: Step
) -> None:
    def is_caught_up(node: str) -> bool:
        return node not in nodes(behind)

    step = next_step(
        membership, placed(target="124"), "n1", is_caught_up, lost=("n3",), is_rebuilding=nodes(rebuilding).__contains__
    )
    assert step == expected


@pytest.mark.parametrize("lost", ["", "n1", "n3"])
def test_replicas_span_three_azs_even_if_a_move_changes_destination(lost):
    targets = [target for target in ("123", "124", "456", "127", "137", "467", "356") if lost not in nodes(target)]
    for first, second, changes_at in product(targets, targets, range(10)):
        membership, leader = members("123"), "n2"
        for number in range(30):
            partition = placed(target=first if number < changes_at else second)
            step = next_step(membership, partition, leader, lambda node: node != lost, (lost,), zones=ZONES)
            if isinstance(step, TransferLeadership):
                leader = step.targets[0]
            elif step is not None:
                membership = membership.after(step)
                for left_out in membership.pair or ("",):
                    zones = [ZONES[node] for node in membership.voters if node != left_out]
                    assert len(set(zones)) == len(zones) == 3, membership
        assert membership.at(0) == Membership(nodes(second))


def test_replica_move_removes_the_extra_voter_from_the_az_with_two_voters():
    step = next_step(members("1234"), placed(target="456"), "n1", lambda _: True, zones=ZONES)
    assert step == remove("n3")


def test_replica_move_starts_with_the_az_that_has_no_voting_replica():
    def step(membership):
        return next_step(membership, placed(target="456"), "n1", lambda _: True, zones=ZONES)

    assert step(members("134")) == add("n6")
    assert step(members("134", "6")) == promote("n6", "n3")


def test_rollback_of_a_replica_move_reports_the_current_voters_to_the_catalog():
    def reported(membership, partition):
        catalog = catalog_pb2.Catalog(nodes=[{"id": node, "az": az} for node, az in ZONES.items()])
        return settled(membership, partition, catalog, is_committed=True)

    undoing = members("124", "3", index=40)
    report = reported(undoing, placed())
    assert (tuple(report.replicas), report.generation) == (nodes("124"), 39)
    assert reported(undoing, placed("124", "123", generation=39)) is None
    assert reported(replace(undoing, voters=nodes("12")), placed()) is None
    assert reported(members("123", "4", index=40), placed(target="124")) is None, "the learner of an ordinary move"


TRIOS = st.sets(st.sampled_from(ALL), min_size=3, max_size=3).map(lambda chosen: tuple(sorted(chosen)))


@given(replicas=TRIOS, target=TRIOS, learners=st.sets(st.sampled_from(ALL)), extra=st.sampled_from(("", *ALL)))
def test_replica_move_completes_from_any_raft_membership(
    replicas: tuple[str, ...], target: tuple[str, ...], learners: set[str], extra: str
) -> None:
    voters = tuple(sorted({*replicas, extra} - {""}))
    membership = Membership(voters, tuple(sorted(learners - set(voters))), 10)
    partition = catalog_pb2.Partition(id=1, replicas=replicas, target_replicas=target, preferred_leader=replicas[0])
    leader = voters[0]
    for _ in range(40):
        step = next_step(membership, partition, leader, lambda _: True)
        if step is None:
            break
        if isinstance(step, TransferLeadership):
            leader = step.targets[0]
            continue
        assert isinstance(step, MembershipChange)
        assert step.node_id != leader, "no leader removes itself"
        changed = membership.after(step)
        assert isinstance(changed, Membership)
        assert 3 <= len(changed.voters) <= 4
        membership = changed.at(membership.index + 1)
    assert (membership.voters, membership.learners) == (target, ())


@pytest.mark.parametrize(
    ("membership", "partition", "is_committed", "is_reported"),
    [
        pytest.param(members("124", index=40), placed(target="124"), True, True, id="at the target"),
        pytest.param(members("124", index=40), placed(target="124"), False, False, id="not committed"),
        pytest.param(members("1234", index=40), placed(target="124"), True, False, id="four voters"),
        pytest.param(members("124", "3", index=40), placed(target="124"), True, False, id="with a learner"),
        pytest.param(members("123", index=40), placed(), True, True, id="moved back at a later index"),
        pytest.param(members("123", index=0), placed(), True, False, id="the initial members"),
        pytest.param(members("124", index=40), placed("124", generation=40), True, False, id="already recorded"),
    ],
)
def test_replica_move_is_recorded_as_done_only_after_it_commits(
    membership: Membership, partition: catalog_pb2.Partition, is_committed: bool, is_reported: bool
) -> None:
    recorded = settled(membership, partition, None, is_committed=is_committed)
    assert (recorded is not None) is is_reported
    if recorded is not None:
        assert tuple(recorded.replicas) == membership.voters
        assert (recorded.partition, recorded.generation) == (1, 40)


def test_catalog_records_the_newest_replica_set_that_nodes_report() -> None:
    book = ReportBook()
    for generation, replicas in ((40, "124"), (60, "145"), (50, "134")):
        report = data_pb2.NodeReport(node_id="n1")
        report.settled.add(partition=1, replicas=nodes(replicas), generation=generation)
        book.take(report, 0.0)
    catalog = catalog_pb2.Catalog(partitions=[placed(number=0), placed(), placed(number=2)])
    (command,) = replica_commands(catalog, book.settled)
    recorded = command.set_replicas
    assert (recorded.partition, tuple(recorded.replicas), recorded.generation) == (1, nodes("145"), 60)
    catalog.partitions[1].CopyFrom(placed("145", generation=60))
    assert replica_commands(catalog, book.settled) == []


def test_finished_replica_move_is_reported_until_the_catalog_records_it() -> None:
    known, child = members("124", index=40), placed(number=5)
    child.parent = 1
    assert missing_from_catalog(known, placed()) == data_pb2.SettledReplicas(
        partition=1, replicas=nodes("124"), generation=40
    )
    assert missing_from_catalog(known, placed("124", generation=40)) is None
    assert missing_from_catalog(known, child) is None


def test_membership_report_naming_an_unknown_node_does_not_block_later_reports() -> None:
    book = ReportBook()
    catalog = catalog_pb2.Catalog(
        partitions=[placed()], nodes=[catalog_pb2.Node(id=node_id) for node_id in nodes("1234")]
    )
    for generation, replicas in ((60, "125"), (40, "124")):
        report = data_pb2.NodeReport(node_id="n1")
        report.settled.add(partition=1, replicas=nodes(replicas), generation=generation)
        book.take(report, 0.0)
        book.drop_unknown_replicas(catalog)
    assert [command.set_replicas.generation for command in replica_commands(catalog, book.settled)] == [40]


def test_a_leaving_or_non_voting_node_is_not_the_preferred_leader() -> None:
    assert preferred_leader(placed(preferred="n1"), members("123")) == "n1"
    assert preferred_leader(placed(target="234", preferred="n1"), members("123")) == ""
    assert preferred_leader(placed("124", preferred="n4"), members("123", "4")) == ""


def test_partition_lookup_returns_none_for_a_partition_without_replicas() -> None:
    catalog = catalog_pb2.Catalog(partitions=[placed(number=0), placed(number=1)])
    catalog.partitions.add(id=2)
    found = [partition_of(catalog, group_id) for group_id in (0, 1, 2, 3)]
    assert found == [catalog.partitions[0], catalog.partitions[1], None, None]
    assert partition_of(None, 1) is None


# ---------------------------------------------------------------------------------------------- which groups are held
INITIAL_PLACEMENT = {0: nodes("123"), 1: nodes("123"), 2: nodes("145"), 3: nodes("123")}


def placement_of(*partitions: catalog_pb2.Partition, node: str = "n3") -> Placement:
    placement = Placement(node, INITIAL_PLACEMENT)
    placement.take(catalog_pb2.Catalog(version=1, partitions=partitions))
    return placement


def test_node_starts_its_replicas_on_boot_except_removed_replicas() -> None:
    assert Placement("n3", INITIAL_PLACEMENT).at_start(stored=set(), retired=set()) == {
        0: nodes("123"),
        1: nodes("123"),
        3: nodes("123"),
    }
    started = Placement("n3", INITIAL_PLACEMENT).at_start(stored={0, 2}, retired={1})
    assert list(started) == [0, 2, 3]
    assert started[2] == (), "its members come from the store or from a leader"


def test_restarted_replica_does_not_revert_to_the_initial_raft_membership() -> None:
    assert Placement("n3", INITIAL_PLACEMENT).at_start(stored={1}, retired=set())[1] == ()


@pytest.mark.parametrize("kind", list(Kind))
def test_node_creates_a_new_replica_only_on_contact_from_the_leader(kind: Kind) -> None:
    is_from_leader = kind in (Kind.APPEND, Kind.HEARTBEAT, Kind.SNAPSHOT_CHUNK)
    assert not Placement("n4", INITIAL_PLACEMENT).may_open(1, kind, {}), "no catalog is known"
    for partition, is_placed in ((placed(), False), (placed(target="124"), True), (placed("124"), True)):
        assert placement_of(partition, node="n4").may_open(1, kind, {}) is (is_placed and is_from_leader)


@pytest.mark.parametrize("group_id", [0, 1])
def test_node_recreates_a_lost_replica_on_contact_from_a_leader_or_candidate(group_id: int) -> None:
    opening = [kind for kind in Kind if Placement("n4", INITIAL_PLACEMENT).may_open(group_id, kind, {}, is_marked=True)]
    assert set(opening) == {Kind.APPEND, Kind.HEARTBEAT, Kind.SNAPSHOT_CHUNK, Kind.PRE_VOTE_REQUEST, Kind.VOTE_REQUEST}


def test_replica_that_lost_data_is_deleted_only_after_the_leader_agrees() -> None:
    placement = placement_of(placed("124", generation=1))
    assert not placement.may_delete(1, Membership(), is_dismissed=False, is_marked=True)
    assert placement.may_delete(1, Membership(), is_dismissed=True, is_marked=True)


@pytest.mark.parametrize(
    ("partition", "membership", "is_deleted"),
    [
        pytest.param(placed("124", generation=40), members("124", index=40), True, id="log has the removal"),
        pytest.param(placed("124", generation=40), members("1234", index=30), True, id="log lacks the removal"),
        pytest.param(placed("124", generation=40), members("123", index=50), False, id="log is newer than the catalog"),
        pytest.param(placed("124", generation=40), members("123", index=0), True, id="log has no membership change"),
        pytest.param(placed("124", generation=1), members("124", "3", index=50), False, id="may have been promoted"),
        pytest.param(placed("124", generation=1), Membership(), True, id="opened by a late message"),
        pytest.param(placed("124", "123", generation=40), members("124", index=40), False, id="replica is moving back"),
        pytest.param(placed("123", "124", generation=1), members("1234", index=50), False, id="move is in progress"),
        pytest.param(placed("123", generation=60), members("124", index=50), False, id="catalog lists the replica"),
    ],
)
def test_node_deletes_a_replica_only_after_the_catalog_confirms_its_removal(
    partition: catalog_pb2.Partition, membership: Membership, is_deleted: bool
) -> None:
    placement = placement_of(partition)
    unplaced = placement.unplaced([0, 1, 2])
    assert unplaced in ([], [1]), "the catalog does not list the other partitions"
    assert any(placement.may_delete(group_id, membership, is_dismissed=False) for group_id in unplaced) is is_deleted


def test_node_deletes_its_replica_once_the_leader_confirms_removal_from_the_raft_group() -> None:
    placement = placement_of(placed("124", generation=40))
    assert not placement.may_delete(1, members("124", index=60), is_dismissed=False), "its removal may be undone"
    assert placement.may_delete(1, members("124", index=60), is_dismissed=True)


def test_node_deletes_no_replicas_before_it_has_loaded_the_catalog() -> None:
    assert Placement("n4", INITIAL_PLACEMENT).unplaced([0, 1, 2]) == []
