"""Transaction ids, and the rule that derives a transaction's outcome from the votes of its partitions.

Used by the coordinating router (router.transactions), and by leaders that resolve abandoned transactions
(node.leader.abandoned_transactions). Invariant: each partition votes once, in its log. A transaction commits if and
only if all its partitions voted yes, at the latest vote time plus one. Every caller therefore computes the same
outcome.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from wire import data_pb2

ID_BYTES: Final = 16
_TIME_BYTES: Final = 8
# How long a ClientRequestToken identifies the transaction that used it.
TOKEN_MS: Final = 10 * 60 * 1000


def new_id(start_time: int, random_bytes: bytes) -> bytes:
    """Return a transaction id. `start_time` is the latest hybrid time that the router has seen."""
    if len(random_bytes) != ID_BYTES - _TIME_BYTES:
        raise ValueError(f"the random part of a transaction id must be {ID_BYTES - _TIME_BYTES} bytes")
    return start_time.to_bytes(_TIME_BYTES, "big") + random_bytes


def start_time_of(transaction_id: bytes) -> int:
    """Return the hybrid time in a transaction id. All votes on the transaction are later than this time."""
    return int.from_bytes(transaction_id[:_TIME_BYTES], "big")


def commit_time(votes: Mapping[int, data_pb2.TransactionAnswer], partitions: Sequence[int]) -> int | None:
    """Return the hybrid commit time given the votes so far, 0 if the transaction is cancelled, or None if undecided."""
    latest = 0
    for response in votes.values():
        if response.vote == data_pb2.VOTE_NO:
            return 0
        if response.vote == data_pb2.VOTE_APPLIED:
            return response.time
        latest = max(latest, response.time)
    # The commit time is later than every entry that was in the logs when the items were locked.
    return latest + 1 if len(votes) == len(partitions) else None
