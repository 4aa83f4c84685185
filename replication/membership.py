"""The members of a group, and the changes that are allowed (Raft dissertation, Ongaro 2014, sections 4.1 to 4.3).

A membership is a log entry, and takes effect as soon as it is in a log, committed or not (docs/decisions/0013).

Invariant: consecutive memberships differ by at most one voter, and any two of their quorums overlap.
"""

import enum
from collections.abc import Iterable
from dataclasses import dataclass, replace
from itertools import combinations

from runtime.plurals import listed
from topology.base.quorum import is_quorum
from wire import replication_pb2

# A leader commits only on a follower's acknowledgement, so it needs at least one other voter.
VOTERS_MIN = 2
# The sets of peers whose agreement is enough for one replica (`Membership.quorums_with`).
Quorums = list[tuple[str, ...]]


class ChangeKind(enum.Enum):
    ADD_LEARNER = "add learner"
    PROMOTE = "promote"
    REMOVE = "remove"


@dataclass(frozen=True, slots=True)
class MembershipChange:
    kind: ChangeKind
    node_id: str
    # In a promotion: the voter with which the new voter shares a vote, until one of them is removed.
    replaces: str = ""


class Refusal(enum.StrEnum):
    """The reason why a change was refused. Nothing was appended."""

    NOT_LEADER = "this replica is not the leader, or has not yet committed an entry in its term"
    CHANGE_PENDING = "the previous membership change is not committed"
    IS_MEMBER = "the node is already a member"
    NOT_LEARNER = "the node is not a learner"
    NOT_MEMBER = "the node is not a member"
    NOT_VOTER = "the node that it replaces is not a voter"
    PAIR_PENDING = "the old or the new voter of the move in progress must be removed first"
    IS_LEADER = "the node is the leader; transfer the leadership first"
    BEHIND = "the node has not caught up, is being rebuilt or is unreachable"
    TOO_FEW = f"a group needs at least {VOTERS_MIN} voters"
    NO_MAJORITY = "too few of the remaining voters are reachable and intact"


@dataclass(frozen=True, slots=True)
class Membership:
    """A group's members, as sorted node ids. `index` is the defining log entry's index, or 0 at founding."""

    voters: tuple[str, ...] = ()
    learners: tuple[str, ...] = ()
    index: int = 0
    # In a joint membership: the old and the new voter of a move, in that order. Both are in `voters`.
    pair: tuple[str, ...] = ()

    @property
    def members(self) -> tuple[str, ...]:
        return tuple(sorted(self.voters + self.learners))

    def describe(self) -> str:
        pair = f" ({listed(self.pair)} share one vote)" if self.pair else ""
        voters = f"{listed(self.voters)} vote{pair}" if self.voters else "no voters are known"
        return voters + "".join(f", and {one} is a learner" for one in self.learners)

    def is_quorum(self, nodes: Iterable[str]) -> bool:
        return is_quorum(nodes, self.voters, self.pair)

    def quorums_with(self, node_id: str) -> Quorums:
        """Return every minimal set of other voters that forms a quorum together with `node_id`."""
        others = [voter for voter in self.voters if voter != node_id]
        found: Quorums = []
        for size in range(len(others) + 1):
            for peers in combinations(others, size):
                if self.is_quorum((node_id, *peers)) and not any(set(smaller).issubset(peers) for smaller in found):
                    found.append(peers)
        return found

    def after(self, change: MembershipChange) -> Membership | Refusal:
        """Return the membership that results from `change`, with index 0, or the reason why it is not allowed."""
        node_id = change.node_id
        voters, learners = set(self.voters), set(self.learners)
        pair: tuple[str, ...] = ()
        if self.pair and not (change.kind is ChangeKind.REMOVE and node_id in self.pair):
            return Refusal.PAIR_PENDING
        if change.kind is ChangeKind.ADD_LEARNER:
            if node_id in voters or node_id in learners:
                return Refusal.IS_MEMBER
            learners.add(node_id)
        elif change.kind is ChangeKind.PROMOTE:
            if node_id not in learners:
                return Refusal.NOT_LEARNER
            if change.replaces:
                if change.replaces not in voters:
                    return Refusal.NOT_VOTER
                pair = (change.replaces, node_id)
            learners.remove(node_id)
            voters.add(node_id)
        else:
            if node_id not in voters and node_id not in learners:
                return Refusal.NOT_MEMBER
            if node_id in voters and len(voters) <= VOTERS_MIN:
                return Refusal.TOO_FEW
            voters.discard(node_id)
            learners.discard(node_id)
        return Membership(tuple(sorted(voters)), tuple(sorted(learners)), pair=pair)

    def may_follow(self, old: Membership) -> bool:
        """Whether any two quorums of `old` and this membership overlap. A new replica's `old` has no voters."""
        changed = set(self.voters) ^ set(old.voters)
        is_one_step = len(changed) <= 1 and set(self.pair) <= set(self.voters)
        return not old.voters or (is_one_step and (not old.pair or changed <= set(old.pair)))

    def at(self, index: int) -> Membership:
        return replace(self, index=index)


def first_membership(voters: Iterable[str]) -> Membership:
    """The initial membership of a group. `voters` is empty for a replica that will get its members from a leader."""
    return Membership(tuple(sorted(voters)))


def to_wire(membership: Membership) -> replication_pb2.Membership:
    return replication_pb2.Membership(
        voters=membership.voters, learners=membership.learners, index=membership.index, pair=membership.pair
    )


def from_wire(source: replication_pb2.Membership) -> Membership:
    return Membership(tuple(source.voters), tuple(source.learners), source.index, tuple(source.pair))


def to_entry(membership: Membership) -> bytes:
    """Encode a membership as the body of a log entry. The index is omitted, because it is the entry's index."""
    return to_wire(membership.at(0)).SerializeToString(deterministic=True)


def from_entry(body: bytes, index: int) -> Membership:
    """Decode the body of the membership entry at `index`. Raises google.protobuf.message.DecodeError."""
    return from_wire(replication_pb2.Membership.FromString(body)).at(index)
