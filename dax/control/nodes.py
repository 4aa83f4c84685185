"""Calls to all cache nodes of a cluster, for routers and commands. They block, each for a bounded time."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import closing
from typing import Final

from runtime.listening import reachable_host
from topology.addresses import join_address
from topology.dax_settings import DaxSettings
from wire.dax_admin import ask_cache_nodes, cache_node_channels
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


class CacheNodes:
    """Thread-safe. It keeps no connections, because calls are rare."""

    def __init__(self, settings: DaxSettings, cluster_id: str, certificates: Certificates | None) -> None:
        self._addresses = {node.id: join_address(reachable_host(node.host), node.peer_port) for node in settings.nodes}
        self._cluster_id = cluster_id
        self._certificates = certificates

    def status(self) -> Replies:
        return self._call(DAX_STATUS, self._addresses, STATUS_TIMEOUT_S)

    def reload(self) -> Replies:
        """Make every node read its TTLs now. A node that misses this call still reads them every second."""
        return self._call(DAX_RELOAD, self._addresses, RELOAD_TIMEOUT_S)

    def flush(self) -> None:
        """Empty both caches on all nodes. Raises FlushFailed."""
        replies = self.status()
        running = [reply for reply in replies.values() if isinstance(reply, DaxStatus)]
        if not running:
            raise FlushFailed(no_response_text(replies))
        # Any node passes the request to the leader, unless it is cut off from it.
        best = max(running, key=lambda one: (one.is_caching, one.node_id == one.leader_id)).node_id
        if isinstance(reply := self._call(DAX_FLUSH, [best], FLUSH_TIMEOUT_S)[best], str):
            raise FlushFailed(f"cache node {best} did not confirm the flush: {reply}")

    def _call(self, path: str, node_ids: Iterable[str], timeout_s: float) -> Replies:
        addresses = {node_id: self._addresses[node_id] for node_id in node_ids}
        with closing(cache_node_channels(addresses, self._certificates)) as channels:
            return ask_cache_nodes(channels, path, self._cluster_id, timeout_s)


def no_response_text(replies: Replies) -> str:
    """For replies without any status."""
    return f"no cache node is responding ({'; '.join(f'{node_id}: {why}' for node_id, why in replies.items())})"
