"""A blocking client that gets the status of cache nodes, flushes their caches or reloads their parameters."""

from collections.abc import Mapping

from wire.channels import Channels, node_reply
from wire.dax_pb2 import DaxAdminRequest, DaxStatus
from wire.tls import Certificates
from wire.tls_roles import ROUTER


def cache_node_channels(addresses: Mapping[str, str], certificates: Certificates | None) -> Channels:
    return Channels(addresses, certificates, server_role=ROUTER)


def call_each_cache_node(
    channels: Channels, path: str, cluster_id: str, timeout_s: float
) -> dict[str, DaxStatus | str]:
    """Call DAX_STATUS, DAX_FLUSH or DAX_RELOAD on all nodes at once. Returns each node's status or failure reason."""
    calls = channels.start(path, DaxAdminRequest(cluster_id=cluster_id), DaxStatus, timeout_s)
    return {node_id: node_reply(call, node_id, cluster_id) for node_id, call in calls.items()}


def why_not_caching(status: DaxStatus) -> str:
    """Return the reason why the node is not caching, or "" if it is."""
    if status.is_caching:
        return ""
    if not status.leader_id:
        return "waiting for a leader"
    return "taking over as leader" if status.leader_id == status.node_id else f"waiting for leader {status.leader_id}"
