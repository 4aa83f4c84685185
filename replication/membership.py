"""The members of a group, and the changes that are allowed (Raft dissertation, Ongaro 2014, sections 4.1 to 4.2.1).

A membership is a log entry, and takes effect as soon as it is in a log, committed or not (docs/decisions/0013).

Invariant: consecutive memberships differ by at most one voter, so that any two of their majorities overlap.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from dataclasses import dataclass, replace

from wire import replication_pb2

# A leader commits only on a follower's acknowledgement, so it needs at least one other voter.
VOTERS_MIN = 2


class ChangeKind(enum.Enum):
    ADD_LEARNER = "add learner"
    PROMOTE = "promote"
    REMOVE = "remove"


@dataclass(frozen=True, slots=True)
class MembershipChange:
    kind: ChangeKind
    node_id: str


class Refusal(enum.StrEnum):
    """The reason why a change was refused. Nothing was appended."""

    NOT_LEADER = "this replica is not the leader, or has not yet committed an entry in its term"
    CHANGE_PENDING = "the previous membership change is not committed"
    IS_MEMBER = "the node is already a member"
    NOT_LEARNER = "the node is not a learner"
    NOT_MEMBER = "the node is not a member"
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

    @property
    def members(self) -> tuple[str, ...]:
        return tuple(sorted(self.voters + self.learners))

    @property
    def majority(self) -> int:
        return len(self.voters) // 2 + 1

    def after(self, change: MembershipChange) -> Membership | Refusal:
        """Return the membership that results from `change`, with index 0, or the reason why it is not allowed."""
        node_id = change.node_id
        voters, learners = set(self.voters), set(self.learners)
        if change.kind is ChangeKind.ADD_LEARNER:
            if node_id in voters or node_id in learners:
                return Refusal.IS_MEMBER
            learners.add(node_id)
        elif change.kind is ChangeKind.PROMOTE:
            if node_id not in learners:
                return Refusal.NOT_LEARNER
            learners.remove(node_id)
            voters.add(node_id)
        else:
            if node_id not in voters and node_id not in learners:
                return Refusal.NOT_MEMBER
            if node_id in voters and len(voters) <= VOTERS_MIN:
                return Refusal.TOO_FEW
            voters.discard(node_id)
            learners.discard(node_id)
        return Membership(tuple(sorted(voters)), tuple(sorted(learners)))

    def at(self, index: int) -> Membership:
        return replace(self, index=index)


def first_membership(voters: Iterable[str]) -> Membership:
    """The initial membership of a group. `voters` is empty for a replica that will get its members from a leader."""
    return Membership(tuple(sorted(voters)))


def to_wire(membership: Membership) -> replication_pb2.Membership:
    return replication_pb2.Membership(voters=membership.voters, learners=membership.learners, index=membership.index)


def from_wire(source: replication_pb2.Membership) -> Membership:
    return Membership(tuple(source.voters), tuple(source.learners), source.index)


def to_entry(membership: Membership) -> bytes:
    """Encode a membership as the body of a log entry. The index is omitted, because it is the entry's index."""
    return to_wire(membership.at(0)).SerializeToString(deterministic=True)


def from_entry(body: bytes, index: int) -> Membership:
    """Decode the body of the membership entry at `index`. Raises google.protobuf.message.DecodeError."""
    return from_wire(replication_pb2.Membership.FromString(body)).at(index)
