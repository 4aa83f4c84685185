"""The newest catalog that a node knows, from its own replica of the catalog's group or from other nodes.

Published by node.replica_manager. Invariant: the version never decreases while the process runs. A node's own replica
can be behind, or empty, while it joins or leaves the catalog's group, so the newer of the two copies counts.
"""

from __future__ import annotations

from node.machine.catalog import CatalogPartitionState
from wire import catalog_pb2


class KnownCatalog:
    __slots__ = ("_remote", "has_changed", "replicated")

    def __init__(self) -> None:
        # None: no replica of it is here.
        self.replicated: CatalogPartitionState | None = None
        self._remote: catalog_pb2.Catalog | None = None
        # Since the node last published it.
        self.has_changed = False

    def newest(self) -> catalog_pb2.Catalog | None:
        """None before the first."""
        if self.replicated is not None:
            own = self.replicated.catalog
            if own.version > (self._remote.version if self._remote is not None else 0):
                return own.catalog
        return self._remote

    @property
    def version(self) -> int:
        """That of the newest, 0 without one."""
        catalog = self.newest()
        return catalog.version if catalog is not None else 0

    def adopt(self, catalog: catalog_pb2.Catalog) -> bool:
        """Take a catalog from another node. Returns whether it is newer."""
        if catalog.version <= self.version:
            return False
        self._remote, self.has_changed = catalog, True
        return True

    def note_change(self) -> None:
        """The replica here has applied a change."""
        self.has_changed = True

    def drop_replica(self) -> None:
        """The replica here is being deleted. Its last state stays available."""
        self._remote, self.replicated = self.newest(), None
