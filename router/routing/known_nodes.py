"""The nodes that a router connects to: at first the founding nodes, then those of the newest catalog. Pure.

Invariant: the list only moves to higher catalog versions, so a node that was offline for a long time cannot bring back
nodes that have been removed since.
"""

from collections.abc import Mapping

from wire import catalog_pb2


class KnownNodes:
    """The current node list. `addresses` maps node ids to addresses, and is replaced instead of modified."""

    def __init__(self, founders: Mapping[str, str]) -> None:
        """`founders` holds the addresses in the settings, which take precedence over those in the catalog."""
        self.founders = founders
        self.addresses = founders
        self._version = 0

    def update(self, catalog: catalog_pb2.Catalog) -> bool:
        """Use the nodes of `catalog` if it is newer. Returns whether any id or address changed."""
        if catalog.version <= self._version or not catalog.nodes:
            return False
        before, self._version = self.addresses, catalog.version
        self.addresses = {node.id: self.founders.get(node.id, node.address) for node in catalog.nodes}
        return self.addresses != before

    def record(self) -> catalog_pb2.Catalog:
        """Return the list as a catalog, to be saved and passed to `update` after a restart."""
        nodes = [catalog_pb2.Node(id=node_id, address=address) for node_id, address in self.addresses.items()]
        return catalog_pb2.Catalog(version=self._version, nodes=nodes)
