"""What becomes of a transaction, by the votes of its partitions. Pure.

Used by routers, which carry transactions through, and by leaders, which finish those that a router has left
(router.transactions, node.leader.recovery). Invariant: a partition votes once, in its log. A transaction is committed
exactly when all its partitions voted yes, at the largest time of their votes plus one; so everybody who asks finds the
same.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from wire import data_pb2

ID_BYTES: Final = 16
_TIME_BYTES: Final = 8
# How long a token stands for the transaction that it was used for.
TOKEN_MS: Final = 10 * 60 * 1000


def new_id(start_time: int, random_bytes: bytes) -> bytes:
    """The id of a transaction that begins when its router has heard of the hybrid time `start_time`."""
    if len(random_bytes) != ID_BYTES - _TIME_BYTES:
        raise ValueError(f"the random part of a transaction id must be {ID_BYTES - _TIME_BYTES} bytes")
    return start_time.to_bytes(_TIME_BYTES, "big") + random_bytes


def start_time_of(transaction_id: bytes) -> int:
    """The hybrid time in an id: no partition voted on the transaction at or before it."""
    return int.from_bytes(transaction_id[:_TIME_BYTES], "big")


def commit_time(votes: Mapping[int, data_pb2.TransactionAnswer], partitions: Sequence[int]) -> int | None:
    """The hybrid time of a transaction by the votes so far; 0: it is cancelled, None: not decided yet."""
    latest = 0
    for response in votes.values():
        if response.vote == data_pb2.VOTE_NO:
            return 0
        if response.vote == data_pb2.VOTE_APPLIED:
            return response.time
        latest = max(latest, response.time)
    # Later than everything that was in the logs when the items were locked.
    return latest + 1 if len(votes) == len(partitions) else None
