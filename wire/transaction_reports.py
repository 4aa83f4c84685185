"""Queries nodes for the transactions that their partitions take part in, for `trizone transactions` and the console.

Invariant: all nodes are queried concurrently, so a dead node delays the result by at most the timeout.
"""

from wire import data_pb2 as pb
from wire.channels import Channels, node_reply
from wire.services import ADMIN_TRANSACTIONS


def fetch_transactions(channels: Channels, cluster_id: str, timeout_s: float) -> dict[str, pb.TransactionsReply | str]:
    """Return each node's reply or the reason for its failure, keyed by node id."""
    calls = channels.start(ADMIN_TRANSACTIONS, pb.TransactionsRequest(), pb.TransactionsReply, timeout_s)
    return {node_id: node_reply(call, node_id, cluster_id) for node_id, call in calls.items()}
