"""Which groups this node is to hold, by the newest catalog it knows. Pure.

Asked by node.replicas at startup, when a message arrives for a group that is not here, and when the catalog changes.

Invariants: an intact node opens a replica only where the catalog wants one, so a delayed message leaves nothing behind.
A replica is deleted only after a membership without it was committed, later than the last one that it knows. No other
replica can then depend on it, whatever entries it or others have lost.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet

from replication.membership import Membership, first_membership
from replication.messages import Kind
from topology.placement.moves import names
from wire import catalog_pb2

# What a leader sends to a replica that it believes in.
_OPENING = frozenset((Kind.APPEND, Kind.HEARTBEAT, Kind.SNAPSHOT_CHUNK))
_OPENING_OR_ELECTING = _OPENING | {Kind.PRE_VOTE_REQUEST, Kind.VOTE_REQUEST}
# For each group on this node, the children that it has applied, with their first voters.
Children = Mapping[int, Mapping[int, Sequence[str]]]


class Placement:
    """One node's part in every partition."""

    def __init__(self, node_id: str, placed: Mapping[int, tuple[str, ...]]) -> None:
        """`placed`: the replicas of each group as the settings place them."""
        self._node_id = node_id
        self._placed = placed
        # According to the newest catalog: the groups that name this node, and the membership of every group.
        self._named: frozenset[int] = frozenset()
        self.memberships: dict[int, Membership] = {}
        self._parents: dict[int, int] = {}

    def take(self, catalog: catalog_pb2.Catalog) -> None:
        """Believe `catalog` from now on."""
        self._named = frozenset(one.id for one in catalog.partitions if names(one, self._node_id))
        self.memberships = {
            one.id: first_membership(one.replicas).at(one.generation) for one in catalog.partitions if one.replicas
        }
        self._parents = {one.id: one.parent for one in catalog.partitions if one.parent}

    def at_start(self, stored: AbstractSet[int], retired: AbstractSet[int]) -> dict[int, tuple[str, ...]]:
        """The groups to open when the process begins, in order, with the voters that each begins with.

        What was placed here and never left begins with the voters of the placement. What the disk holds has its own; so
        has a group that left and is opened again later: its leader tells, the placement would bring old voters back.
        """
        first = {
            group_id: replicas
            for group_id, replicas in self._placed.items()
            if self._node_id in replicas and group_id not in retired
        }
        return dict(sorted((first | dict.fromkeys(stored, ())).items()))

    def may_open(self, group_id: int, kind: Kind, children: Children, *, is_marked: bool = False) -> bool:
        """Whether such a message to a group that is not here opens an empty replica.

        A node that has lost data (`is_marked`) may be a voter without knowing it, and a recovery needs every voter. It
        believes the sender instead of the catalog, which may be unavailable or may have forgotten a move.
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
        """Whether an ancestor on this node still has the group's rows, so that no copy of them may be needed."""
        while (parent := self._parents.get(group_id)) is not None:
            if parent in children:
                return group_id not in children[parent]
            group_id = parent
        return False

    def unplaced(self, held: Iterable[int]) -> list[int]:
        """Those of the groups held here that the catalog knows and does not name this node for."""
        return sorted(group_id for group_id in held if group_id in self.memberships and group_id not in self._named)

    def may_delete(
        self, group_id: int, membership: Membership, *, is_dismissed: bool, is_marked: bool = False, applied: int = 0
    ) -> bool:
        """Whether an unplaced replica may be deleted. Its log ends with `membership`; `applied` is its applied index.

        It is not enough that its own log does not list it as a voter: it may have lost the entry that made it one, and
        a replica that has that entry can win no election without it. Either a leader dismisses it, or the catalog has
        a membership that is at least as recent as its own. A replica that has lost data always waits for a leader,
        because a recovery may need it.
        """
        generation = self.memberships[group_id].index
        # A member that has applied the log past the catalog's entry shows that the group has forgotten that entry.
        is_contradicted = self._node_id in membership.members and applied >= generation
        return is_dismissed or (generation >= membership.index and not is_marked and not is_contradicted)
