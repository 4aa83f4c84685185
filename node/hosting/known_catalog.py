"""The newest catalog on a node, from its own replica of the catalog or from other nodes.

Invariant: the version never decreases while the process runs. The node's own replica can be stale or empty while it
joins or leaves the catalog's group, so the newer of the two copies is used.
"""

from __future__ import annotations

from node.machine.catalog import CatalogPartitionState
from wire import catalog_pb2


class KnownCatalog:
    __slots__ = ("_remote", "has_changed", "replicated")

    def __init__(self) -> None:
        # None if this node has no replica of the catalog.
        self.replicated: CatalogPartitionState | None = None
        self._remote: catalog_pb2.Catalog | None = None
        # Whether the catalog has changed since the node last published it.
        self.has_changed = False

    def newest(self) -> catalog_pb2.Catalog | None:
        """Return the newer of the local and the remote copy, or None if there is no catalog yet."""
        if self.replicated is not None:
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

    def note_change(self) -> None:
        self.has_changed = True

    def drop_replica(self) -> None:
        """Detach the local replica, which is being deleted, and keep the newest catalog."""
        self._remote, self.replicated = self.newest(), None
