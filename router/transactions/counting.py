"""Metrics for a router's transactions: their outcomes, and the age of the open ones.

server.core wraps the outcome callbacks, so the transaction code itself counts nothing. The counters are written on the
event loop, and read by metrics scrapes on another thread.
"""

from collections import Counter
from collections.abc import Callable
from itertools import count

from router.transactions.outcome import Ending, TransactionOutcome
from wire import data_pb2

Ended = Callable[[TransactionOutcome], None]


class TransactionCounts:
    """The metrics for either the read transactions or the write transactions of a router."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        # Keyed by the lowercase name of the `Ending`.
        self.endings: Counter[str] = Counter()
        # Transactions that ended because an item was locked by another one.
        self.conflicts = 0
        self._now_s = now_s
        self._numbers = count()
        self._began_s: dict[int, float] = {}

    def watched(self, ended: Ended) -> Ended:
        """Count a transaction as starting now, and return a callback to use in place of `ended`."""
        number = next(self._numbers)
        self._began_s[number] = self._now_s()

        def note_end(outcome: TransactionOutcome) -> None:
            del self._began_s[number]
            if outcome.ending is Ending.COMMITTED:
                self.endings["committed"] += 1
            else:
                self.endings[outcome.ending.name.lower()] += 1
                self.conflicts += any(one.status == data_pb2.TRANSACTION_CONFLICT for one in outcome.results.values())
            ended(outcome)

        return note_end

    @property
    def open(self) -> int:
        return len(self._began_s)

    @property
    def oldest_ms(self) -> float:
        """The age of the oldest open transaction, or 0 if there is none."""
        # Copy in one step, because the event loop's thread modifies the dictionary.
        began_s = list(self._began_s.values())
        return (self._now_s() - began_s[0]) * 1000 if began_s else 0.0
