"""Queries the status of a cluster's cache nodes.

Invariant: within the timeout, each node yields a status or the reason why it did not respond.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from dax.control.nodes import call_cache_nodes
from local.clients.status_probe import PROBE_TIMEOUT_S
from topology.settings.dax import CacheNodeSettings
from wire import dax_admin
from wire.dax_pb2 import DaxStatus
from wire.services import DAX_STATUS
from wire.tls import Certificates


@dataclass(frozen=True, slots=True)
class CacheNodeResponse:
    node_id: str
    status: DaxStatus | None
    reason: str = ""

    @property
    def problem(self) -> str:
        """Why the node is not caching; empty if it is."""
        return self.reason if self.status is None else dax_admin.why_not_caching(self.status)


def query_cache_nodes(
    nodes: Sequence[CacheNodeSettings], cluster_id: str, certificates: Certificates | None
) -> list[CacheNodeResponse]:
    """Query all the cache nodes concurrently. The result is in the order of `nodes`."""
    replies = call_cache_nodes(nodes, DAX_STATUS, cluster_id, certificates, PROBE_TIMEOUT_S)
    return [
        CacheNodeResponse(name, None, reply) if isinstance(reply, str) else CacheNodeResponse(name, reply)
        for name, reply in replies.items()
    ]
