"""The in-memory log of a run's requests: operations for the charts, and calls for the checkers.

Only the clients' thread writes to it. While the load runs, the progress display reads it concurrently.
"""

import enum
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from chaos.result import RegionLag
from testbed.histories.records import Call


class CallOutcome(enum.Enum):
    """The outcome of a request, as far as its client can tell."""

    OK = "ok"  # executed, which includes a failed condition
    FAILED = "failed"  # definitely had no effect
    UNKNOWN = "unknown"  # may or may not have taken effect


@dataclass(frozen=True, slots=True)
class Operation:
    """One request, as the charts show it. Times are seconds since the load began."""

    kind: str  # write, read, eventual; transfer, total (testbed.workloads.transfers); hot
    # The partition that owned the key when the run began.
    partition: int
    # For an open-loop request, this is the scheduled send time, even if the request was sent later.
    began_s: float
    ended_s: float
    outcome: CallOutcome
    router: str
    is_probe: bool
    # False if no router accepted a connection, or if the client had too many requests in flight.
    was_sent: bool = True
    key: str = ""
    is_throttled: bool = False
    # A request that conflicted with a transaction. Its outcome is OK, but it counts as neither a success nor a failure.
    is_cancelled: bool = False


@dataclass(slots=True)
class ClientLog:
    operations: list[Operation] = field(default_factory=list)
    calls: list[Call] = field(default_factory=list)
    # The records that GetRecords returned to the stream consumer.
    stream_records: list[dict[str, Any]] = field(default_factory=list)
    region_lags: list[RegionLag] = field(default_factory=list)
    # The expected total of each bank, by key.
    totals: dict[str, int] = field(default_factory=dict)
    # Error counts by label, such as "write 500 InternalServerError".
    errors: Counter[str] = field(default_factory=Counter)
    # Responses that no fault can explain.
    unexpected: list[str] = field(default_factory=list)
    # The error codes that the scenario's request faults cause.
    injected_errors: frozenset[str] = frozenset()

    def add(self, operation: Operation) -> None:
        self.operations.append(operation)
