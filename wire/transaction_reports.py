"""Asks nodes what transactions their partitions take part in.

Called by `trizone transactions` and by the console. Invariant: an answer or the reason why there is none, always within
the given time; all are asked at once, so that a dead node delays the others no longer than that.
"""

from __future__ import annotations

import grpc

from wire import data_pb2 as pb
from wire.channels import Channels, node_reply
from wire.services import ADMIN_TRANSACTIONS

_REASONS = {grpc.StatusCode.UNIMPLEMENTED: "runs a version that does not support transactions"}


def fetch_transactions(channels: Channels, cluster_id: str, timeout_s: float) -> dict[str, pb.TransactionsReply | str]:
    """By node its answer, or why there is none."""
    calls = channels.start(ADMIN_TRANSACTIONS, pb.TransactionsRequest(), pb.TransactionsReply, timeout_s)
    return {node_id: node_reply(call, node_id, cluster_id, _REASONS) for node_id, call in calls.items()}
