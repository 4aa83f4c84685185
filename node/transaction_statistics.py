"""What people want to know of the transactions that a node's partitions took part in, since its process began.

Filled by node.leader.transactions and node.leader.recovery, read by node.service and node.metrics. Invariant: bounded,
whatever clients do.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable
from typing import Final

from wire import data_pb2

# Items whose conflicts are counted, the latest; and transactions that ended.
CONTENDED_MAX: Final = 1000
ENDED_MAX: Final = 100


class EndedTransaction:
    """One that a partition here took part in with others."""

    __slots__ = ("locked_ms", "partition", "table_ids", "time", "transaction_id")

    def __init__(self, transaction_id: bytes, partition: int, time: int, locked_ms: int, table_ids: set[int]) -> None:
        self.transaction_id = transaction_id
        self.partition = partition
        # The hybrid time of all its effects; 0: it was cancelled.
        self.time = time
        # How long its items were locked here.
        self.locked_ms = locked_ms
        self.table_ids = table_ids


class TransactionStatistics:
    def __init__(self, wall_ms: Callable[[], int]) -> None:
        self._wall_ms = wall_ms
        # By data_pb2.Vote: each answer of a partition here that went into its log.
        self.votes: dict[int, int] = dict.fromkeys(data_pb2.Vote.values(), 0)
        # Votes and what became of them, by partition and not by transaction.
        self.committed = 0
        self.cancelled = 0
        # Those that a leader here finished because no router did.
        self.recovered = 0
        self.conflicts = 0
        # Table id and item key -> how often somebody met a lock there.
        self.contended: OrderedDict[tuple[int, bytes], int] = OrderedDict()
        # With the wall time of each end.
        self.ended: deque[tuple[int, EndedTransaction]] = deque(maxlen=ENDED_MAX)

    def note_conflict(self, table_id: int, key: bytes) -> None:
        """Somebody met an item that an open transaction holds."""
        self.conflicts += 1
        contended, place = self.contended, (table_id, key)
        contended[place] = contended.pop(place, 0) + 1
        if len(contended) > CONTENDED_MAX:
            contended.popitem(last=False)

    def note_end(self, ended: EndedTransaction) -> None:
        """The items of a transaction are free again here."""
        if ended.time:
            self.committed += 1
        else:
            self.cancelled += 1
        self.ended.append((self._wall_ms(), ended))
