"""Queries all nodes concurrently for the Raft state and the recent events of their replicas."""

from collections.abc import Callable

from wire import data_pb2 as pb
from wire.channels import Channels, node_reply
from wire.services import ADMIN_RAFT


def fetch_raft(
    channels: Channels, cluster_id: str, timeout_s: float, request_for: Callable[[str], pb.RaftRequest]
) -> dict[str, pb.RaftReply | str]:
    """Return each node's reply or the reason for its failure, keyed by node id."""
    calls = {node: one.start(ADMIN_RAFT, request_for(node), pb.RaftReply, timeout_s) for node, one in channels.items()}
    return {node: node_reply(call, node, cluster_id) for node, call in calls.items()}
