"""Counts the transactions of a router: how they end, and since when the open ones wait.

Wraps what server.core hands to the operations, so that router.transactions itself counts nothing. Invariant: written on
the event loop, read by scrapes in their own thread.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from itertools import count

from router.transactions.outcome import Ending, TransactionOutcome
from wire import data_pb2

Ended = Callable[[TransactionOutcome], None]


class TransactionCounts:
    """Those of one kind: writes or reads."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        # By router.transactions.outcome.Ending, in small letters.
        self.endings: Counter[str] = Counter()
        # Transactions that ended because an item was locked by another one.
        self.conflicts = 0
        self._now_s = now_s
        self._numbers = count()
        self._began_s: dict[int, float] = {}

    def watched(self, ended: Ended) -> Ended:
        """Call this instead of `ended`; the transaction begins now."""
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
        """How many have not ended."""
        return len(self._began_s)

    @property
    def oldest_ms(self) -> float:
        """For how long the oldest of them has been open."""
        # Copied in one step: another thread changes it.
        began_s = list(self._began_s.values())
        return (self._now_s() - began_s[0]) * 1000 if began_s else 0.0
