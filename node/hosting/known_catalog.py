"""The newest catalog on a node, from its own replica of the catalog or from other nodes.

Invariant: the version never decreases while the process runs. The node's own replica can be stale or empty while it
joins or leaves the catalog's group, so the node follows whichever source is newer.

After a restart, the own replica may hold changes that the majority has lost, such as the deletion of a table that is in
use again. It is therefore withheld until a leader has confirmed it, or until it is clear that there is no leader.
"""

from node.machine.catalog import CatalogPartitionState
from replication.raft.replica import RaftReplica
from topology.catalog.records import CatalogRecords, ChangesDoNotFit
from wire import catalog_pb2

# A replica gives up waiting for a leader after this many election timeouts.
_WITHHELD_TIMEOUTS = 3


class KnownCatalog:
    __slots__ = ("_records", "_started_at", "has_changed", "is_withheld", "replicated", "wants_whole")

    def __init__(self, started_at: float) -> None:
        self._started_at = started_at
        self.is_withheld = True
        # None if this node has no replica of the catalog.
        self.replicated: CatalogPartitionState | None = None
        self._records = CatalogRecords()
        # Whether the last changes from another node did not fit, so that the next report must ask for everything.
        self.wants_whole = False
        # Whether the catalog has changed since the node last published it.
        self.has_changed = False

    @property
    def records(self) -> CatalogRecords:
        """The newest catalog with its tables and streams. Read-only."""
        self._follow_replica()
        return self._records

    def newest(self) -> catalog_pb2.Catalog | None:
        """Return the newest catalog without its tables and streams, or None if there is no catalog yet."""
        head = self.records.head
        return head if head.version else None

    def whole(self) -> catalog_pb2.Catalog | None:
        return self._records.whole() if self.version else None

    @property
    def version(self) -> int:
        return self.records.version

    def _follow_replica(self) -> None:
        if self.replicated is not None and not self.is_withheld:
            own, version = self.replicated.catalog.records, self._records.version
            if own.version > version and not self._load(own.update_for(version)):
                self._load(own.whole())

    def _load(self, update: catalog_pb2.Catalog) -> bool:
        try:
            self._records.load(update)
        except ChangesDoNotFit:
            return False
        self._records.end_update()
        return True

    def adopt(self, update: catalog_pb2.Catalog) -> bool:
        """Keep a catalog or its changes from another node, if newer than the known catalog. Return whether so."""
        is_newer = update.version > self.version
        self.wants_whole = is_newer and not self._load(update)
        is_adopted = is_newer and not self.wants_whole
        self.has_changed |= is_adopted
        return is_adopted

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
        self._follow_replica()
        self.replicated = None
