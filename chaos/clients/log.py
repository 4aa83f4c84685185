"""Everything the clients of one run saw, in memory: operations for the charts, calls for the checkers.

Written by the load's thread, read by the progress display beside it (counters only) and, when the load has ended, by
chaos.runner. Invariant: nothing is judged here.
"""

from __future__ import annotations

import enum
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from chaos.result import RegionLag
from testbed.histories.records import Call


class CallOutcome(enum.Enum):
    """How an operation ended for its client."""

    OK = "ok"  # it has happened (or was a condition that failed: that is an answer too)
    FAILED = "failed"  # it certainly has not happened
    UNKNOWN = "unknown"  # nobody knows


@dataclass(frozen=True, slots=True)
class Operation:
    """One request for the charts. Times in seconds since the load began."""

    kind: str  # write, read, eventual; transfer, total (chaos.workloads.transfers); hot
    # The one that had the key when the run began.
    partition: int
    # Of an open loop: when it was due, not when it could be sent.
    began_s: float
    ended_s: float
    outcome: CallOutcome
    router: str
    is_probe: bool
    # False: no router took a connection, or the client was too far behind to send it.
    was_sent: bool = True
    key: str = ""
    is_throttled: bool = False


@dataclass(slots=True)
class LiveCounters:
    """Counters for the progress display."""

    ended: int = 0
    errors: int = 0


@dataclass(slots=True)
class ClientLog:
    """What was seen so far."""

    operations: list[Operation] = field(default_factory=list)
    calls: list[Call] = field(default_factory=list)
    # As GetRecords gave them to the consumer.
    stream_records: list[dict[str, Any]] = field(default_factory=list)
    region_lags: list[RegionLag] = field(default_factory=list)
    # Keys that are banks, with their totals.
    totals: dict[str, int] = field(default_factory=dict)
    # "write 500 InternalServerError" -> count
    errors: Counter[str] = field(default_factory=Counter)
    # Answers that no fault explains.
    unexpected: list[str] = field(default_factory=list)
    live: LiveCounters = field(default_factory=LiveCounters)

    def add(self, operation: Operation) -> None:
        self.operations.append(operation)
        self.live.ended += 1
        if operation.outcome is not CallOutcome.OK:
            self.live.errors += 1
