"""Opens and closes a node's replicas, and passes each new catalog on to replicas and routers.

Invariant: a new replica is given the state that the others already have: the connected peers and the routers'
settings.
"""

from collections.abc import Callable

from node.hosting.child_replicas import ChildBirths
from node.hosting.missed_splits import MissedSplits
from node.hosting.replica import Replica
from node.hosting.replica_registry import NodeParts, Replicas
from node.hosting.routers import Routers
from node.hosting.surviving_children import SurvivingChildren
from node.hosting.syncs import Syncs
from node.storage.identity import raise_format, stored_level
from replication.batching.appends import SharedAppends
from replication.raft.replica import RaftReplica
from topology.placement.splits import child_hashes


class ReplicaManager:
    def __init__(
        self, parts: NodeParts, replicas: Replicas, routers: Routers, syncs: Syncs, shared_appends: SharedAppends
    ) -> None:
        self._store = parts.store
        self._settings = parts.settings
        self.catalog = parts.catalog
        self._directory = parts.directory
        self._replicas = replicas
        self._routers = routers
        self._syncs = syncs
        self._shared_appends = shared_appends
        # The cluster level, which determines the messages and formats that may be used (wire.levels).
        self.level = stored_level(parts.store)
        # The peers whose streams are up, in the order in which they connected.
        self.connected_peers: dict[str, None] = {}
        self._child_hashes: dict[int, list[bytes]] = {}
        self.on_catalog_changed: Callable[[], None] = lambda: None
        self.births = ChildBirths(parts, replicas, self.open)
        self.missed_splits = MissedSplits(parts, replicas, self.open)
        self.surviving_children = SurvivingChildren(parts, replicas)

    def open(self, group_id: int, first_voters: tuple[str, ...]) -> RaftReplica:
        replica = self._replicas.open(group_id, first_voters)
        group, replica.state.births = replica.group, self.births
        replica.child_hashes = self._child_hashes.get(group_id, [])
        self._routers.update_replicas((group,))
        group.share_appends(self._shared_appends.add)
        for peer in self.connected_peers:
            group.peer_connected(peer)
        return group

    def close(self, group_id: int) -> Replica:
        """Delete a replica from this node. The batch must be written before anything is read from the store."""
        replica = self._replicas.delete(group_id)
        self._syncs.forget(group_id)
        self._routers.replica_deleted(replica)
        return replica

    def replace(self, group_id: int) -> None:
        """Replace a replica that has a rebuild mark with the empty one that a start with --rebuild would open."""
        self.close(group_id).state.write_batch_now()
        founders = self._settings.partitions.get(group_id, ())
        self.open(group_id, founders if self._settings.node_id in founders else ())

    def publish_catalog(self) -> bool:
        """Pass a changed catalog to the replicas and routers.

        Returns True if the change requires something to be stored or deleted, so that the caller must schedule a turn.
        """
        self.catalog.has_changed = False
        catalog, needs_turn = self.catalog.newest(), False
        if catalog is not None:
            if catalog.level > self.level:
                self.level, needs_turn = catalog.level, True
                raise_format(self._store, self.level)
            self._child_hashes = child_hashes(catalog)
            for group_id, replica in self._replicas.items():
                replica.child_hashes = self._child_hashes.get(group_id, [])
            self._routers.publish_catalog()
            needs_turn = self._replicas.take_catalog(catalog) or needs_turn
            needs_turn = self._directory.take(catalog) or needs_turn or bool(self._replicas.unplaced)
        self.on_catalog_changed()
        return needs_turn
