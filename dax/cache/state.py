"""The state that a cache node keeps across changes between leading and following."""

import asyncio

from dax.cache.doubts import Doubts
from dax.cache.lru import Caches
from dax.cache.session import Session
from runtime.clock import Clock
from topology.settings.dax import DaxSettings


class NodeState:
    """Modified only by the node's current role, Leader or Replica."""

    def __init__(self, settings: DaxSettings, node_id: str, cluster_id: str, clock: Clock) -> None:
        self.node_id = node_id
        self.cluster_id = cluster_id
        self.clock = clock
        self.peers = tuple(node.id for node in settings.nodes if node.id != node_id)
        self.caches = Caches(settings.item_cache_bytes, settings.query_cache_bytes)
        self.caches.set_ttls(settings.item_ttl_ms, settings.query_ttl_ms)
        self.doubts = Doubts()
        # The name of the membership under which the caches were filled. Empty on the leader.
        self.member = ""
        self.session: Session | None = None
        self.leader_id = ""
        self.epoch = 0
        # The nodes that clients should use.
        self.live_nodes: tuple[str, ...] = (node_id,)
        # Whether the node is about to stop, and wants clients to move to other nodes.
        self.is_draining = False
        # Set, and cleared at once, whenever the lease is extended.
        self.lease_extended = asyncio.Event()

    def attach(self, session: Session, leader_id: str, epoch: int) -> None:
        self.session, self.leader_id, self.epoch = session, leader_id, epoch

    def detach(self) -> None:
        """Close the session with the leader. Any lease stays valid."""
        if self.session is not None:
            self.session.close()
        self.live_nodes = tuple(sorted({*self.live_nodes} - {self.leader_id} | {self.node_id}))
        self.session, self.leader_id = None, ""

    def extend_lease(self, until_s: float) -> None:
        if until_s > max(self.caches.lease_until_s, self.clock.monotonic()):
            self.caches.lease_until_s = until_s
            self.lease_extended.set()
            self.lease_extended.clear()

    def leave_membership(self) -> None:
        """Drop the membership, the lease and the cached entries, because this node may now miss invalidations."""
        self.member = ""
        self.caches.lease_until_s = 0.0
        self.caches.clear()
