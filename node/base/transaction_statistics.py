"""Statistics on the transactions in which a node's partitions have taken part since the process started.

Invariant: memory use is bounded regardless of the workload.
"""

from collections import OrderedDict, deque
from collections.abc import Callable
from typing import Final

from wire import data_pb2

# How many of the most recently contended items, and of the most recently finished transactions, are kept.
CONTENDED_MAX: Final = 1000
ENDED_MAX: Final = 100


class EndedTransaction:
    """A finished multi-partition transaction, as seen by one participating partition."""

    __slots__ = ("locked_ms", "partition", "table_ids", "time", "transaction_id")

    def __init__(self, transaction_id: bytes, partition: int, time: int, locked_ms: int, table_ids: set[int]) -> None:
        self.transaction_id = transaction_id
        self.partition = partition
        # The hybrid commit time, or 0 if the transaction was cancelled.
        self.time = time
        # How long its items were locked in this partition.
        self.locked_ms = locked_ms
        self.table_ids = table_ids


class TransactionStatistics:
    def __init__(self, wall_ms: Callable[[], int]) -> None:
        self._wall_ms = wall_ms
        # The number of votes that this node's partitions have logged, by data_pb2.Vote.
        self.votes: dict[int, int] = dict.fromkeys(data_pb2.Vote.values(), 0)
        # Outcomes, counted once per participating partition rather than once per transaction.
        self.committed = 0
        self.cancelled = 0
        # Transactions that a leader on this node finished because their router did not.
        self.recovered = 0
        self.conflicts = 0
        # The number of lock conflicts by (table id, item key).
        self.contended: OrderedDict[tuple[int, bytes], int] = OrderedDict()
        # Each entry is paired with the wall time in milliseconds at which the transaction ended.
        self.ended: deque[tuple[int, EndedTransaction]] = deque(maxlen=ENDED_MAX)

    def note_conflict(self, table_id: int, key: bytes) -> None:
        self.conflicts += 1
        contended, place = self.contended, (table_id, key)
        contended[place] = contended.pop(place, 0) + 1
        if len(contended) > CONTENDED_MAX:
            contended.popitem(last=False)

    def note_end(self, ended: EndedTransaction) -> None:
        """Record that a transaction has finished and released its locks in one partition."""
        if ended.time:
            self.committed += 1
        else:
            self.cancelled += 1
        self.ended.append((self._wall_ms(), ended))
