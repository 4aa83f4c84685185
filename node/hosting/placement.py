"""Decides which replicas this node opens and deletes, according to its newest catalog. Pure.

Invariants:
- A node with intact data opens a replica only if the catalog or an applied split places the replica here. So a delayed
  message cannot create an orphaned replica.
- A replica is deleted only after its group has committed a membership without it. That membership must be at least as
  recent as the last one in the replica's own log. No peer can then depend on the replica, even if the peer loses
  entries.
"""

from collections.abc import Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet

from replication.membership import Membership, first_membership
from replication.messages import Kind
from topology.placement.moves import is_assigned_to
from wire import catalog_pb2

# The messages that a leader sends to the members of its group.
_OPENING = frozenset((Kind.APPEND, Kind.HEARTBEAT, Kind.SNAPSHOT_CHUNK))
OPENING_OR_ELECTING = _OPENING | {Kind.PRE_VOTE_REQUEST, Kind.VOTE_REQUEST}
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
        self._named = frozenset(one.id for one in catalog.partitions if is_assigned_to(one, self._node_id))
        self.memberships = {
            one.id: first_membership(one.replicas).at(one.generation) for one in catalog.partitions if one.replicas
        }
        self._parents = {one.id: one.parent for one in catalog.partitions if one.parent}

    def at_start(self, stored: AbstractSet[int], retired: AbstractSet[int]) -> dict[int, tuple[str, ...]]:
        """Return the groups to open at startup, in order, each with its initial voters.

        The `stored` groups have a membership record on disk. They get no initial voters, because the initial placement
        may be outdated: they use the stored membership or their leader's. Any other group that was initially placed on
        this node gets the voters of that placement, unless its replica was deleted (`retired`).
        """
        first = {
            group_id: replicas
            for group_id, replicas in self._placed.items()
            if self._node_id in replicas and group_id not in retired
        }
        return dict(sorted((first | dict.fromkeys(stored, ())).items()))

    def may_open(self, group_id: int, kind: Kind, children: Children, *, is_marked: bool = False) -> bool:
        """Whether a message of this kind, for a group that has no replica here, should open an empty replica.

        `is_marked` means that this node has lost data. It may then be a voter without knowing it, and recovery from
        quorum loss needs every voter. A marked node therefore trusts the sender rather than the catalog, because the
        catalog may be unavailable or may have lost the record of a move.
        """
        is_needed = is_marked and kind in OPENING_OR_ELECTING
        if group_id in self._placed:
            return is_needed or (kind in _OPENING and group_id in self._named)
        # A child's first election may need the vote of a node that never applied the parent's Split entry.
        if kind not in OPENING_OR_ELECTING:
            return False
        if group_id not in self.memberships:
            return any(self._node_id in applied.get(group_id, ()) for applied in children.values())
        return (is_needed or group_id in self._named) and self._unsplit_ancestor(group_id, children) is None

    def awaited_ancestor(self, group_id: int, children: Children) -> int | None:
        """Return the partition whose split is all that keeps this node from opening a replica of the group, if any."""
        return self._unsplit_ancestor(group_id, children) if group_id in self._named else None

    def _unsplit_ancestor(self, group_id: int, children: Children) -> int | None:
        """Return the ancestor partition on this node that has yet to apply the split that leads to this group."""
        while (parent := self._parents.get(group_id)) is not None:
            if parent in children:
                return None if group_id in children[parent] else parent
            group_id = parent
        return None

    def unplaced(self, held: Iterable[int]) -> list[int]:
        """Return the groups in `held` that the catalog places only on other nodes."""
        return sorted(group_id for group_id in held if group_id in self.memberships and group_id not in self._named)

    def may_delete(
        self, group_id: int, membership: Membership, *, is_dismissed: bool, is_marked: bool = False, applied: int = 0
    ) -> bool:
        """Whether this node may delete a replica that the catalog no longer places on it.

        `membership` is the last membership in the replica's log, and `applied` is the replica's applied index.

        The replica's own log is not proof enough: the replica may have lost the entry that made it a voter, and a peer
        that has that entry might need its vote. Either a leader must dismiss the replica, or the catalog's membership
        must be at least as recent as `membership`. A replica that has lost data (`is_marked`) always waits for a
        dismissal, because recovery from quorum loss may need it.
        """
        generation = self.memberships[group_id].index
        # If this node is still a member after applying up to the catalog's generation, the group has lost the removal.
        is_contradicted = self._node_id in membership.members and applied >= generation
        return is_dismissed or (generation >= membership.index and not is_marked and not is_contradicted)
