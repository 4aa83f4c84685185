"""Asks nodes what transactions their partitions take part in.

Called by `trizone transactions` and by the console. Law: an answer or the reason why there is none, always within the
given time; all are asked at once, so that a dead node delays the others no longer than that.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import grpc

from wire import data_pb2 as pb
from wire.services import ADMIN_TRANSACTIONS

# For people: why a node says nothing.
_REASONS = {
    grpc.StatusCode.UNIMPLEMENTED: "runs a version that does not support transactions",
    grpc.StatusCode.UNAVAILABLE: "no connection",
    grpc.StatusCode.DEADLINE_EXCEEDED: "timed out",
}


def ask_transactions(
    channels: Mapping[str, grpc.Channel], cluster_id: str, timeout_s: float
) -> dict[str, pb.TransactionsReply | str]:
    """By node its answer, or why there is none."""
    waiting = {}
    for node_id, channel in channels.items():
        call: Any = channel.unary_unary(
            ADMIN_TRANSACTIONS,
            request_serializer=pb.TransactionsRequest.SerializeToString,
            response_deserializer=pb.TransactionsReply.FromString,
        )
        waiting[node_id] = call.future(pb.TransactionsRequest(), timeout=timeout_s)
    return {node_id: _answer(node_id, cluster_id, future) for node_id, future in waiting.items()}


def _answer(node_id: str, cluster_id: str, future: Any) -> pb.TransactionsReply | str:
    try:
        reply: pb.TransactionsReply = future.result()
    except grpc.RpcError:
        reason: str = _REASONS.get(future.code()) or future.details() or future.code().name.lower()
        return reason
    except grpc.FutureCancelledError:
        return "the call was cancelled"
    if (reply.node_id, reply.cluster_id) != (node_id, cluster_id):
        return f"its address is in use by node {reply.node_id} of cluster {reply.cluster_id}"
    return reply
