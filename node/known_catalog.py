"""The newest catalog that a node knows: from its own replica of the catalog's group, or as others told it.

Published by node.replica_manager. Invariant: a node with a replica of the catalog ignores copies from other nodes.
"""

from __future__ import annotations

from node.machine.catalog import CatalogPartitionState
from wire import catalog_pb2


class KnownCatalog:
    __slots__ = ("_heard", "has_changed", "replicated")

    def __init__(self) -> None:
        # None: no replica of it is here.
        self.replicated: CatalogPartitionState | None = None
        self._heard: catalog_pb2.Catalog | None = None
        # Since the node last told of it.
        self.has_changed = False

    def newest(self) -> catalog_pb2.Catalog | None:
        """None before the first."""
        if self.replicated is not None:
            catalog = self.replicated.catalog.catalog
            return catalog if catalog.version else None
        return self._heard

    @property
    def version(self) -> int:
        """That of the newest, 0 without one."""
        catalog = self.newest()
        return catalog.version if catalog is not None else 0

    def hear(self, catalog: catalog_pb2.Catalog) -> bool:
        """Another node told of a catalog; whether that was news."""
        if self.replicated is None and catalog.version > self.version:
            self._heard = catalog
            self.has_changed = True
            return True
        return False

    def note_change(self) -> None:
        """The replica here has applied a change."""
        self.has_changed = True
