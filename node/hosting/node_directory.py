"""This node's list of the other nodes in the cluster and their addresses.

Invariant: the list is stored whenever it changes, because all founding nodes may be gone when this node restarts.

    META `peers`    a Catalog with only its version, nodes and former nodes
    META `seen`     the ids of the founding nodes that have ever connected, separated by spaces
"""

from collections.abc import Callable, Mapping
from typing import Final

from replication.ports import Family, Store, StoreReader
from wire import catalog_pb2

# These keys must not start with the same letter as any key in replication.log.records.
_KEY: Final = b"peers"
_MET_KEY: Final = b"seen"
# How many addresses to keep for nodes that connected but are not in this node's catalog.
UNLISTED_MAX: Final = 16


def stored_nodes(store: StoreReader) -> catalog_pb2.Catalog:
    """Return the stored list of nodes. It is empty if the nodes have never differed from those in the settings."""
    return catalog_pb2.Catalog.FromString(store.get(Family.META, _KEY) or b"")


def store_nodes(store: Store, catalog: catalog_pb2.Catalog) -> None:
    record = catalog_pb2.Catalog(version=catalog.version, nodes=catalog.nodes, former_nodes=catalog.former_nodes)
    store.put(Family.META, _KEY, record.SerializeToString())


def _host_of(address: str) -> str:
    return address.rpartition(":")[0]


class NodeDirectory:
    """The addresses of a node's peers. `peers` and `other_clocks` are updated in place, so references stay valid."""

    def __init__(self, node_id: str, address: str, founders: Mapping[str, str], store: Store) -> None:
        """`founders` holds the addresses in the settings, which take precedence over those in the catalog."""
        self._node_id = node_id
        self._address = address
        self._founders = founders
        self._store = store
        self._version = 0
        # All nodes, this one included, with the addresses that the catalog has for them.
        self._listed = dict(founders)
        # Addresses that nodes announced when they connected, where they differ from the catalog's.
        self._announced: dict[str, str] = {}
        self._former: frozenset[str] = frozenset()
        self.peers: dict[str, str] = {}
        # The peers on other hosts.
        self.other_clocks: set[str] = set()
        # The founding nodes that have ever connected. Each had a store, so none may start empty
        # (node.membership.founding).
        self.founders_met = set((store.get(Family.META, _MET_KEY) or b"").decode().split())
        self.on_changed: Callable[[], None] = lambda: None
        self._adopt(stored_nodes(store))

    @property
    def is_removed(self) -> bool:
        return self._node_id in self._former

    @property
    def unlisted(self) -> dict[str, str]:
        """The addresses of nodes that connected but are missing from this node's (outdated) catalog."""
        return {node_id: address for node_id, address in self._announced.items() if node_id not in self._listed}

    def take(self, catalog: catalog_pb2.Catalog) -> bool:
        """Adopt the nodes of a newer catalog. Return whether they changed and were added to the write batch."""
        if catalog.version <= self._version or not catalog.nodes:
            return False
        if self._addresses_in(catalog) == self._listed and self._former == frozenset(catalog.former_nodes):
            return False
        store_nodes(self._store, catalog)
        self._adopt(catalog)
        return True

    def note_address(self, node_id: str, address: str) -> None:
        """Record the address that a node announced. The node may be new, or may have restarted at another address."""
        if node_id in self._founders and node_id not in self.founders_met:
            self.founders_met.add(node_id)
            self._store.put(Family.META, _MET_KEY, " ".join(sorted(self.founders_met)).encode())
        if node_id == self._node_id or node_id in self._former or node_id in self._founders:
            return
        if address != self._announced.get(node_id, self._listed.get(node_id)):
            self._announced[node_id] = address
            for oldest in list(self.unlisted)[:-UNLISTED_MAX]:
                del self._announced[oldest]
            self._refresh()

    def _addresses_in(self, catalog: catalog_pb2.Catalog) -> dict[str, str]:
        return {node.id: self._founders.get(node.id, node.address) for node in catalog.nodes}

    def _adopt(self, catalog: catalog_pb2.Catalog) -> None:
        before = self._listed
        self._version, self._former = catalog.version, frozenset(catalog.former_nodes)
        self._listed = self._addresses_in(catalog) or before
        self._announced = {
            node_id: address
            for node_id, address in self._announced.items()
            if node_id in before and before[node_id] == self._listed.get(node_id)
        }
        self._refresh()

    def _refresh(self) -> None:
        self.peers.clear()
        for node_id, address in self._listed.items():
            if node_id != self._node_id:
                self.peers[node_id] = self._announced.get(node_id, address)
        self.other_clocks.clear()
        own = _host_of(self._address)
        self.other_clocks.update(node_id for node_id, address in self.peers.items() if _host_of(address) != own)
        self.on_changed()
