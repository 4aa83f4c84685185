"""The newest catalog on a node, from its own replica of the catalog or from other nodes.

Invariant: the version never decreases while the process runs. The node's own replica can be stale or empty while it
joins or leaves the catalog's group, so the newer of the two copies is used.

After a restart, the own replica may hold changes that the majority has lost, such as the deletion of a table that is in
use again. It is therefore withheld until a leader has confirmed it, or until it is clear that there is no leader.
"""

from __future__ import annotations

from node.machine.catalog import CatalogPartitionState
from replication.raft.replica import RaftReplica
from wire import catalog_pb2

# A replica gives up waiting for a leader after this many election timeouts.
_WITHHELD_TIMEOUTS = 3


class KnownCatalog:
    __slots__ = ("_remote", "_started_at", "has_changed", "is_withheld", "replicated")

    def __init__(self, started_at: float) -> None:
        self._started_at = started_at
        self.is_withheld = True
        # None if this node has no replica of the catalog.
        self.replicated: CatalogPartitionState | None = None
        self._remote: catalog_pb2.Catalog | None = None
        # Whether the catalog has changed since the node last published it.
        self.has_changed = False

    def newest(self) -> catalog_pb2.Catalog | None:
        """Return the newer of the local and the remote copy, or None if there is no catalog yet."""
        if self.replicated is not None and not self.is_withheld:
            own = self.replicated.catalog
            if own.version > (self._remote.version if self._remote is not None else 0):
                return own.catalog
        return self._remote

    @property
    def version(self) -> int:
        catalog = self.newest()
        return catalog.version if catalog is not None else 0

    def adopt(self, catalog: catalog_pb2.Catalog) -> bool:
        """Keep a catalog from another node if it is newer than the known catalog. Return whether it was kept."""
        if catalog.version <= self.version:
            return False
        self._remote, self.has_changed = catalog, True
        return True

    def release(self, group: RaftReplica | None, now: float) -> None:
        """Start to use the own replica, which is `group`, if it no longer has to be withheld."""
        if group is not None and group.applied_index > 1 and not (group.is_confirmed or group.journal.has_lost_tail):
            waits_until = self._started_at + _WITHHELD_TIMEOUTS * group.parts.settings.election_timeout_max_s
            if now < waits_until or group.checks.disagreeing:
                return
        self.is_withheld = False
        self.has_changed |= self.version > 0

    def note_change(self) -> None:
        self.has_changed = True

    def drop_replica(self) -> None:
        """Detach the local replica, which is being deleted, and keep the newest catalog."""
        self._remote, self.replicated = self.newest(), None
