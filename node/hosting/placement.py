"""Decides which replicas this node opens and deletes, according to its newest catalog. Pure.

Invariants: a node with intact data opens a replica only if the catalog or an applied split places it here, so a delayed
message leaves nothing behind. A replica is deleted only after a membership without it was committed that is at least as
recent as its own. No other replica can then depend on it, regardless of which entries any of them has lost.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet

from replication.membership import Membership, first_membership
from replication.messages import Kind
from topology.placement.moves import is_assigned_to
from wire import catalog_pb2

# The messages that a leader sends to the members of its group.
_OPENING = frozenset((Kind.APPEND, Kind.HEARTBEAT, Kind.SNAPSHOT_CHUNK))
_OPENING_OR_ELECTING = _OPENING | {Kind.PRE_VOTE_REQUEST, Kind.VOTE_REQUEST}
# For each group on this node, the children of the splits that it has applied, with their initial voters.
Children = Mapping[int, Mapping[int, Sequence[str]]]


class Placement:
    def __init__(self, node_id: str, placed: Mapping[int, tuple[str, ...]]) -> None:
        """`placed` holds each group's initial replicas, as derived from the settings."""
        self._node_id = node_id
        self._placed = placed
        # From the newest catalog: the groups that list this node, and the membership of every group.
        self._named: frozenset[int] = frozenset()
        self.memberships: dict[int, Membership] = {}
        self._parents: dict[int, int] = {}

    def take(self, catalog: catalog_pb2.Catalog) -> None:
        """Base all further decisions on `catalog`."""
        self._named = frozenset(one.id for one in catalog.partitions if is_assigned_to(one, self._node_id))
        self.memberships = {
            one.id: first_membership(one.replicas).at(one.generation) for one in catalog.partitions if one.replicas
        }
        self._parents = {one.id: one.parent for one in catalog.partitions if one.parent}

    def at_start(self, stored: AbstractSet[int], retired: AbstractSet[int]) -> dict[int, tuple[str, ...]]:
        """Return the groups to open at startup, in order, each with its initial voters.

        A group that was initially placed here and never left gets the voters of that placement. Any other stored group
        gets none, and uses its stored membership or its leader's. The initial placement would bring back old voters.
        """
        first = {
            group_id: replicas
            for group_id, replicas in self._placed.items()
            if self._node_id in replicas and group_id not in retired
        }
        return dict(sorted((first | dict.fromkeys(stored, ())).items()))

    def may_open(self, group_id: int, kind: Kind, children: Children, *, is_marked: bool = False) -> bool:
        """Whether a message of this kind, for a group that has no replica here, should open an empty replica.

        A node that has lost data (`is_marked`) may be a voter without knowing it, and recovery from quorum loss needs
        every voter. It therefore trusts the sender over the catalog, which may be unavailable or may have lost a move.
        """
        is_needed = is_marked and kind in _OPENING_OR_ELECTING
        if group_id in self._placed:
            return is_needed or (kind in _OPENING and group_id in self._named)
        # A child may need the vote of a node that skipped its parent's split, before it has ever had a leader.
        if kind not in _OPENING_OR_ELECTING:
            return False
        if group_id not in self.memberships:
            return any(self._node_id in applied.get(group_id, ()) for applied in children.values())
        return (is_needed or group_id in self._named) and not self._awaits_split(group_id, children)

    def _awaits_split(self, group_id: int, children: Children) -> bool:
        """Whether a local ancestor has yet to apply the split that will create this group from its own rows."""
        while (parent := self._parents.get(group_id)) is not None:
            if parent in children:
                return group_id not in children[parent]
            group_id = parent
        return False

    def unplaced(self, held: Iterable[int]) -> list[int]:
        """Return the groups in `held` that are in the catalog but do not list this node."""
        return sorted(group_id for group_id in held if group_id in self.memberships and group_id not in self._named)

    def may_delete(
        self, group_id: int, membership: Membership, *, is_dismissed: bool, is_marked: bool = False, applied: int = 0
    ) -> bool:
        """Whether an unplaced replica may be deleted. `membership` is the last in its log, `applied` its applied index.

        It is not enough that its own log does not list it as a voter: it may have lost the entry that made it one, and
        a replica that has that entry might be unable to win an election without it. Either a leader must dismiss it, or
        the catalog must have a membership that is at least as recent as its own. A replica that has lost data always
        waits for a leader, because recovery from quorum loss may need it.
        """
        generation = self.memberships[group_id].index
        # If it is still a member after applying up to the catalog's generation, the group has lost that change.
        is_contradicted = self._node_id in membership.members and applied >= generation
        return is_dismissed or (generation >= membership.index and not is_marked and not is_contradicted)
