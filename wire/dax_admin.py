"""Asks cache nodes for their status, and tells them to flush their caches or to reload their parameters. It blocks."""

from __future__ import annotations

from collections.abc import Mapping

from wire.channels import Channels, node_reply
from wire.dax_pb2 import DaxAdminRequest, DaxStatus
from wire.tls import Certificates
from wire.tls_roles import ROUTER


def cache_node_channels(addresses: Mapping[str, str], certificates: Certificates | None) -> Channels:
    """Channels to the peer addresses of cache nodes, by node id."""
    return Channels(addresses, certificates, server_role=ROUTER)


def ask_cache_nodes(channels: Channels, path: str, cluster_id: str, timeout_s: float) -> dict[str, DaxStatus | str]:
    """Call DAX_STATUS, DAX_FLUSH or DAX_RELOAD on all nodes at once. Returns each status, or why there is none."""
    calls = channels.start(path, DaxAdminRequest(cluster_id=cluster_id), DaxStatus, timeout_s)
    return {node_id: node_reply(call, node_id, cluster_id) for node_id, call in calls.items()}


def why_not_caching(status: DaxStatus) -> str:
    """Empty if the node is caching."""
    if status.is_caching:
        return ""
    if not status.leader_id:
        return "waiting for a leader"
    return "taking over as leader" if status.leader_id == status.node_id else f"waiting for leader {status.leader_id}"
