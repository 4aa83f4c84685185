"""Checks that every committed entry is synced on a majority when it commits, and stays on a majority afterwards.

Until the child of a split commits its own first entry, the rows that it inherited are checked like a committed entry. A
voter whose disk was lost or rolled back still counts towards the majority for the entries that it had.
simulation.safety.checks calls these methods, which raise Violation.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from replication.membership import Membership, first_membership
from replication.raft.quorum_loss import INDEXES_SKIPPED
from replication.raft.replica import RaftReplica
from simulation.base.world import World
from simulation.safety.quorums import has_majorities
from wire import log_pb2

# The term and the index of an entry. A log that ends at or after a committed entry contains it.
Position = tuple[int, int]
_NOTHING = (0, 0)


@dataclass(slots=True)
class Commit:
    """The newest committed entry of a group."""

    position: Position
    membership: Membership
    # The parent whose Split entry this is. Set only while the group has not committed an entry of its own.
    parent: int | None = None
    # The voters that had the entry when their disks failed.
    excused: set[str] = field(default_factory=set)

    @property
    def voters(self) -> tuple[str, ...]:
        return self.membership.voters


def log_ends(groups: Mapping[int, RaftReplica]) -> dict[int, Position]:
    return {group_id: (group.journal.last_term, group.journal.last_index) for group_id, group in groups.items()}


class Majorities:
    def __init__(self, world: World) -> None:
        self._world = world
        self.newest: dict[int, Commit] = {}
        # By (node, group): the highest log position that was ever synced.
        self._synced: dict[tuple[str, int], Position] = {}
        # By (node, group): the last log position and the applied index after the latest turn.
        self._ends: dict[tuple[str, int], Position] = {}
        self._applied: dict[tuple[str, int], int] = {}

    def synced(self, node_id: str, ends: Mapping[int, Position]) -> None:
        for group_id, end in ends.items():
            if end > self._synced.get((node_id, group_id), _NOTHING):
                self._synced[node_id, group_id] = end

    def split(self, parent: int, index: int, split: log_pb2.Split) -> None:
        """Record a Split entry when the first replica applies it."""
        commit = Commit((split.term, index), first_membership(split.voters), parent)
        if split.child not in self.newest:
            self._begin(split.child, commit, parent)
            copies = self._synced_on(parent, commit.position, commit.voters)
            # The winner of a recovery also applies entries that were never committed. The other voters have never had
            # the child of such a Split, and create it from their older state (docs/decisions/0042).
            if not has_majorities(copies, commit.membership):
                commit.excused.update(set(commit.voters).difference(copies))

    def changed(self, node_id: str, group: RaftReplica, commit_before: int) -> None:
        """Record a change of a replica's log, commit index or applied index, and check any new commit."""
        key, journal = (node_id, group.group_id), group.journal
        self._ends[key], self._applied[key] = (journal.last_term, journal.last_index), group.applied_index
        # The winner of a recovery skips indexes without committing them.
        is_commit = group.is_leader and 0 < group.commit_index - commit_before < INDEXES_SKIPPED
        if is_commit and journal.term_at(group.commit_index) == group.term:
            self._check_commit(node_id, group, max(commit_before, journal.first_index))

    def _check_commit(self, node_id: str, group: RaftReplica, commit_before: int) -> None:
        group_id, position = group.group_id, (group.term, group.commit_index)
        for membership in reversed(group.journal.memberships_since(commit_before)):
            if has_majorities(copies := self._synced_on(group_id, position, membership.voters), membership):
                if group_id not in self.newest or position > self.newest[group_id].position:
                    self._begin(group_id, Commit(position, membership), group_id)
                    self._check_children(group)
                return
        raise self._world.violation(
            f"group {group_id}: {node_id} commits entry {group.commit_index}, which is synced only on {copies}"
        )

    def _check_children(self, parent: RaftReplica) -> None:
        """Check that a parent's membership does not change until its child has committed an entry (decision 0042)."""
        members = set(parent.journal.membership_at(parent.commit_index).members)
        for child, commit in self.newest.items():
            if commit.parent == parent.group_id and members != set(commit.voters):
                raise self._world.violation(
                    f"group {parent.group_id} changes its members before its child {child} has committed an entry"
                )

    def forget_splits(self) -> None:
        """Stop tracking the child groups that have not committed an entry yet. Disk failures may have undone their
        splits.
        """
        self.newest = {group_id: commit for group_id, commit in self.newest.items() if commit.parent is None}

    def _synced_on(self, group_id: int, position: Position, voters: Iterable[str]) -> list[str]:
        return [voter for voter in voters if self._synced.get((voter, group_id), _NOTHING) >= position]

    def _begin(self, group_id: int, commit: Commit, log_id: int) -> None:
        # An acknowledgement may arrive after its sender's disk has failed.
        copies = self._synced_on(log_id, commit.position, commit.voters)
        commit.excused = {voter for voter in copies if self._ends.get((voter, log_id), _NOTHING) < commit.position}
        self.newest[group_id] = commit

    def _has(self, node_id: str, group_id: int, commit: Commit) -> bool:
        if node_id in commit.excused or self._ends.get((node_id, group_id), _NOTHING) >= commit.position:
            return True
        if commit.parent is None:
            return False
        parent = node_id, commit.parent
        return self._ends.get(parent, _NOTHING) >= commit.position and self._applied[parent] < commit.position[1]

    def check_copies(self, node_id: str, held: Mapping[int, RaftReplica]) -> None:
        """Check that a majority still has each group's newest commit, after a node has changed or deleted a replica."""
        for group_id in self.newest:
            if group_id not in held:
                self._ends.pop((node_id, group_id), None)
        for group_id, commit in self.newest.items():
            if node_id in commit.voters and not self._has(node_id, group_id, commit):
                copies = [voter for voter in commit.voters if self._has(voter, group_id, commit)]
                if not has_majorities(copies, commit.membership):
                    what = f"entry {commit.position[1]} is" if commit.parent is None else "the child's rows are"
                    raise self._world.violation(f"group {group_id}: {what} left only on {copies} of {commit.voters}")

    def disk_failed(self, node_id: str) -> None:
        for group_id, commit in self.newest.items():
            if self._has(node_id, group_id, commit):
                commit.excused.add(node_id)
        self._ends = {key: end for key, end in self._ends.items() if key[0] != node_id}

    def recovered(self, node_id: str, group: RaftReplica, *, may_lose: bool) -> bool:
        """Check the node that has won a recovery. Returns whether it has every committed entry.

        It may lack committed entries only if `may_lose` is set and no other voter has a newer log.
        """
        group_id = group.group_id
        commit, end = self.newest.pop(group_id, None), self._ends.get((node_id, group_id), _NOTHING)
        if commit is not None and end < commit.position:
            better = [one for one in group.membership.voters if self._ends.get((one, group_id), _NOTHING) > end]
            if better or not may_lose:
                raise self._world.violation(
                    f"group {group_id} recovers on {node_id} from entry {end[1]}, without committed entry "
                    f"{commit.position[1]}, although {' and '.join(better) or 'another disk'} has more"
                )
        return commit is None or end >= commit.position
