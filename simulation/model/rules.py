"""The decision rules of the model. Each one calls the production code, and most cache their results.

Where that code expects a running node, it gets a stub with only the attributes that it reads.
"""

import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import cache
from types import SimpleNamespace as Stub
from typing import Any, NamedTuple

from node.background import move_steps
from node.background.replica_mover import ReplicaDaemon
from node.hosting.child_replicas import ChildBirths
from node.hosting.placement import Placement
from node.leader.leadership import MoveProgress
from replication.log.group_records import stored_groups
from replication.log.journal import GroupJournal
from replication.membership import Membership, MembershipChange, first_membership
from replication.messages import Kind, Message
from replication.raft.log_survey import LogCondition, VoterReport, successor
from replication.raft.progress import Progress
from replication.raft.read_barrier import lease_end
from simulation.model.disk import GROUP_IDS, Disk
from simulation.model.state import CHILD, FOUNDERS, PARENT, ZONES, Catalog, Log, Replica, first_log
from wire import catalog_pb2, log_pb2

_PARENT_ID, _CHILD_ID = GROUP_IDS


class Candidacy(NamedTuple):
    """The requests that a replica without a leader sends when it campaigns."""

    membership: Membership
    pre_votes: tuple[str, ...]  # the nodes that get an ordinary pre-vote request
    surveyed: tuple[str, ...]  # the nodes that get a log survey request


@cache
def known_membership(catalog: Catalog, group: int = PARENT) -> Membership:
    return first_membership(catalog.replicas).at(catalog.generation) if group == PARENT else Membership()


@cache
def _real_catalog(catalog: Catalog) -> catalog_pb2.Catalog:
    real = catalog_pb2.Catalog()
    real.nodes.extend(catalog_pb2.Node(id=node, az=zone[0]) for zone in ZONES for node in zone)
    target = catalog.wanted if catalog.wanted != catalog.replicas else ()
    real.partitions.add(id=_PARENT_ID, replicas=catalog.replicas, target_replicas=target, generation=catalog.generation)
    if catalog.child_replicas:
        real.partitions.add(id=_CHILD_ID, parent=_PARENT_ID, replicas=catalog.child_replicas, generation=1)
    return real


@cache
def _placement(node: str, catalog: Catalog) -> Placement:
    placement = Placement(node, {_PARENT_ID: FOUNDERS})
    placement.take(_real_catalog(catalog))
    return placement


def _response(node: str, replica: Replica, known: Membership, request: Message) -> Message | None:
    disk = Disk([(PARENT, replica)], known)
    disk.start(node, known).receive("candidate", request)
    return disk.sent[0][1] if disk.sent else None


def _request(kind: Kind, replica: Replica, log: Log, *, is_survey: bool = False) -> Message:
    return Message(kind, max(replica.term, log.term) + 1, index=log.index, log_term=log.term, is_survey=is_survey)


@cache
def candidacy(node: str, replica: Replica, known: Membership, knows_of_lost_tail: bool) -> Candidacy:
    assert replica.log is not None
    disk = Disk([(PARENT, replica)], known)
    real = disk.start(node, known)
    if knows_of_lost_tail:
        real.receive("candidate", _request(Kind.PRE_VOTE_REQUEST, replica, replica.log, is_survey=True))
    real.tick()
    asked = [(peer, message.is_survey) for peer, message in disk.sent if message.kind is Kind.PRE_VOTE_REQUEST]
    surveyed = tuple(peer for peer, flag in asked if flag) if real.journal.covers_previous_replica else ()
    return Candidacy(real.membership, tuple(peer for peer, flag in asked if not flag), surveyed)


@cache
def votes_for(node: str, replica: Replica, log: Log, request: Kind) -> bool:
    response = _response(node, replica, Membership(), _request(request, replica, log))
    return response is not None and response.kind is Kind.VOTE_GRANTED


@cache
def survey_report(node: str, replica: Replica, log: Log, known: Membership) -> VoterReport | None:
    response = _response(node, replica, known, _request(Kind.PRE_VOTE_REQUEST, replica, log, is_survey=True))
    if response is None:
        return None
    return VoterReport(response.term, (response.log_term, response.index), LogCondition(response.log_condition))


@cache
def may_open(node: str, group: int, kind: Kind, catalog: Catalog, parent: Replica, is_marked: bool) -> bool:
    children = {_PARENT_ID: {_CHILD_ID: catalog.child_replicas} if parent.has_split else {}} if parent.log else {}
    return _placement(node, catalog).may_open(GROUP_IDS[group], kind, children, is_marked=is_marked)


@cache
def may_delete(node: str, log: Log, catalog: Catalog, is_dismissed: bool, is_marked: bool, applied: int) -> bool:
    placement = _placement(node, catalog)
    return bool(placement.unplaced([_PARENT_ID])) and placement.may_delete(
        _PARENT_ID, log.membership, is_dismissed=is_dismissed, is_marked=is_marked, applied=applied
    )


@cache
def reported_generation(log: Log, catalog: Catalog) -> int:
    """Return the generation with which a leader reports its committed voters to the catalog, or 0 if it does not."""
    real = _real_catalog(catalog)
    report = move_steps.settled(log.membership, real.partitions[0], real, is_committed=True)
    return report.generation if report else 0


@cache
def may_promote(learner: Log, leader: Log) -> bool:
    index = learner.index if leader.contains(learner) else 0
    progress = Progress("learner", index + 1, 0.0)
    progress.accepted(index)
    return progress.may_be_promoted(leader.membership.index, first_index=0, last_index=index)


def _split_record(entry: Log) -> log_pb2.Split:
    return log_pb2.Split(child=_CHILD_ID, index=entry.index, term=entry.term, voters=entry.membership.voters)


@cache
def next_step(
    node: str, parent: Replica, child: Replica, catalog: Catalog, ready: tuple[str, ...], has_child_committed: bool
) -> move_steps.Step | None:
    """Return the step that the parent's leader takes next to move the parent. `ready` followers are nearly caught
    up. `has_child_committed` is what the other voters would respond.
    """
    assert parent.log is not None
    entry, real = parent.log.split_entry, _real_catalog(catalog)
    split = entry and _split_record(entry)
    group: Any = Stub(group_id=_PARENT_ID, membership=parent.log.membership, term=parent.term)
    group.members = Stub(other_voters=())
    group.is_nearly_caught_up, group.is_peer_rebuilding = ready.__contains__, lambda _: False
    replica = Stub(
        group=group,
        leadership=Stub(split=Stub(is_proposed=not parent.has_split, wanted=split)),
        state=Stub(lineage=Stub(record=Stub(children=[split] if parent.has_split else []))),
    )
    groups = (
        {_CHILD_ID: Stub(commit_index=child.commit.index if child.commit else 0, leader_id=None)} if child.log else {}
    )
    replicas = type("Replicas", (dict,), {"groups": groups})({_PARENT_ID: replica})
    manager = Stub(surviving_children=Stub(has_committed=lambda *_: has_child_committed))
    taken: list[move_steps.Step] = []
    daemon: Any = Stub(
        _host=Stub(replicas=replicas, catalog=real, settings=Stub(node_id=node), manager=manager),
        _change=lambda _group, change: taken.append(change),
        _transfer=lambda _move, _group, transfer, _now: taken.append(transfer),
    )
    ReplicaDaemon._step(daemon, MoveProgress(), group, real.partitions[0], 0.0)
    step = taken[0] if taken else None
    if not catalog.is_upgraded and isinstance(step, MembershipChange):
        # Older releases gave a new voter a vote of its own, and their stored logs may end in such a move.
        return MembershipChange(step.kind, step.node_id)
    return step


@cache
def child_after_split(node: str, parent: Replica, child: Replica, entry: Log, snapshot: Log | None) -> Replica:
    """Return the state of the child's replica on `node` after the parent's replica there has applied a split.

    The parent applies the Split `entry` from its log, or installs `snapshot`, which includes the split.
    """
    assert parent.log is not None
    disk, split = Disk([(PARENT, parent), (CHILD, child)], Membership()), _split_record(entry)
    journal = disk.logs[_PARENT_ID]
    group = Stub(journal=journal, term=parent.term, applied_index=min(journal.last_index, entry.index - 1))
    parts: Any = Stub(store=disk.store, settings=Stub(node_id=node))
    replicas: Any = Stub(groups={_PARENT_ID: group})
    births = ChildBirths(parts, replicas, parts)

    def apply_through(index: int, _term: int) -> None:
        if parent.log is not None and parent.log.contains(entry):
            group.applied_index = index
            births.begin(_PARENT_ID, split)

    group.apply_through = apply_through
    if snapshot is None:
        births.begin(_PARENT_ID, split)
    elif births.catch_up(_PARENT_ID, split, snapshot.index):
        split.index = group.applied_index
        births.begin(_PARENT_ID, split)
    disk.store.write_batch()
    if child.log is None and _CHILD_ID in stored_groups(disk.store):
        created = GroupJournal(disk.store, disk, _CHILD_ID, (), lambda _: None)
        child = Replica(first_log(created.last_term, created.last_index, entry.membership.voters), split.term)
    return child._replace(mark=disk.condition(_CHILD_ID))


def has_lease(leader: str, membership: Membership, promised: list[str]) -> bool:
    echoes = {voter: 0.0 if voter in promised else -math.inf for voter in membership.voters}
    return lease_end(echoes, membership.quorums_with(leader), promised_s=1.0) > 0


@dataclass(frozen=True, slots=True)
class Rules:
    """The rules that tests replace with broken ones."""

    is_quorum: Callable[[Membership, Iterable[str]], bool] = Membership.is_quorum
    candidacy: Callable[[str, Replica, Membership, bool], Candidacy] = candidacy
    votes_for: Callable[[str, Replica, Log, Kind], bool] = votes_for
    successor: Callable[[dict[str, VoterReport], Membership, tuple[int, int]], str | None] = successor
    child_after_split: Callable[[str, Replica, Replica, Log, Log | None], Replica] = child_after_split
    has_lease: Callable[[str, Membership, list[str]], bool] = has_lease
