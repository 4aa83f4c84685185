"""Calls to all cache nodes of a cluster, for routers and commands. They block, each for a bounded time."""

from collections.abc import Iterable, Mapping
from contextlib import closing
from typing import Final

from runtime.listening import reachable_host
from topology.base.addresses import join_address
from topology.settings.dax import CacheNodeSettings, DaxSettings
from wire.dax_admin import cache_node_channels, call_each_cache_node
from wire.dax_pb2 import DaxStatus
from wire.services import DAX_FLUSH, DAX_RELOAD, DAX_STATUS
from wire.tls import Certificates

STATUS_TIMEOUT_S: Final = 2.0
# A reload reads the table of jobs, which may have to elect a leader first.
RELOAD_TIMEOUT_S: Final = 5.0
# Longer than a cache node waits for a leader, so that its own error arrives.
FLUSH_TIMEOUT_S: Final = 15.0

# By node id: its status, or why there is none.
Replies = Mapping[str, DaxStatus | str]


class FlushFailed(Exception):
    """No cache node has confirmed the flush."""


def call_cache_nodes(
    nodes: Iterable[CacheNodeSettings], path: str, cluster_id: str, certificates: Certificates | None, timeout_s: float
) -> Replies:
    """Make one call on all of these nodes at once. The replies are in the order of `nodes`."""
    addresses = {node.id: join_address(reachable_host(node.host), node.peer_port) for node in nodes}
    with closing(cache_node_channels(addresses, certificates)) as channels:
        return call_each_cache_node(channels, path, cluster_id, timeout_s)


class CacheNodes:
    """A thread-safe client for all cache nodes. It keeps no connections, because calls are rare."""

    def __init__(self, settings: DaxSettings, cluster_id: str, certificates: Certificates | None) -> None:
        self._settings = settings
        self._cluster_id = cluster_id
        self._certificates = certificates

    def status(self) -> Replies:
        return self._call(DAX_STATUS, self._settings.nodes, STATUS_TIMEOUT_S)

    def reload(self) -> Replies:
        """Make every node read its TTLs now. A node that misses this call still reads them every second."""
        return self._call(DAX_RELOAD, self._settings.nodes, RELOAD_TIMEOUT_S)

    def flush(self) -> None:
        """Empty both caches on all nodes. Raises FlushFailed."""
        replies = self.status()
        running = [reply for reply in replies.values() if isinstance(reply, DaxStatus)]
        if not running:
            raise FlushFailed(no_response_text(replies))
        # Any node forwards the flush to the leader, so choose one that is likely to be connected to the leader.
        best = max(running, key=lambda one: (one.is_caching, one.node_id == one.leader_id)).node_id
        if isinstance(reply := self._call(DAX_FLUSH, [self._settings.node(best)], FLUSH_TIMEOUT_S)[best], str):
            raise FlushFailed(f"cache node {best} did not confirm the flush: {reply}")

    def _call(self, path: str, nodes: Iterable[CacheNodeSettings], timeout_s: float) -> Replies:
        return call_cache_nodes(nodes, path, self._cluster_id, self._certificates, timeout_s)


def no_response_text(replies: Replies) -> str:
    """Return the error message for the case that no node responded."""
    return f"no cache node is responding ({'; '.join(f'{node_id}: {why}' for node_id, why in replies.items())})"
