"""The counters of a router, updated on the event loop as plain integers. router.metrics exports them.

Invariant: counting costs the hot path a few additions, never a label lookup or a lock.
"""

from bisect import bisect_left
from collections.abc import Callable, Sequence
from typing import Final

LATENCY_BOUNDS_S: Final[tuple[float, ...]] = (
    0.0005, 0.001, 0.002, 0.003, 0.005, 0.0075, 0.01, 0.015, 0.02, 0.03, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0,
)  # fmt: skip
BATCH_BOUNDS: Final = (1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024)


class Histogram:
    """A sum and non-cumulative bucket counts. Each bucket includes its upper bound."""

    __slots__ = ("_bounds", "counts", "total")

    def __init__(self, bounds: Sequence[float]) -> None:
        self._bounds = tuple(bounds)
        self.counts = [0] * (len(bounds) + 1)
        self.total = 0.0

    def observe(self, value: float) -> None:
        self.counts[bisect_left(self._bounds, value)] += 1
        self.total += value

    def buckets(self) -> list[tuple[str, float]]:
        """Return (upper bound, cumulative count) pairs, as Prometheus expects."""
        result: list[tuple[str, float]] = []
        running = 0
        for bound, count in zip((*map(str, self._bounds), "+Inf"), list(self.counts), strict=True):
            running += count
            result.append((bound, running))
        return result


class RequestNotes:
    """Details that operations record about a request for the request log."""

    __slots__ = ("hint", "items_read", "stored", "units")

    def __init__(self) -> None:
        # The capacity that was charged, for the table and its indexes together.
        self.units = 0.0
        # Items that a Query or Scan read, before its filter was applied.
        self.items_read = 0
        # The JSON of the first item that has failed a condition, or b"" if that item does not exist.
        self.stored: bytes | None = None
        # Where the first table is that the request looked for in the wrong region.
        self.hint = ""


class Subject:
    """The tables and dimensions of one request, for CloudWatch's request metrics. Filled in by the operation."""

    __slots__ = ("dimension", "notes", "region", "returned", "table_ids")

    def __init__(self) -> None:
        self.table_ids: tuple[int, ...] = ()
        # A dimension besides the table and the operation, in the form " Name=Value".
        self.dimension = ""
        # (metric name, amount) pairs for the data that a read returned.
        self.returned: tuple[tuple[str, int], ...] = ()
        # Set only when the request fails.
        self.region = ""
        # None unless the request is logged.
        self.notes: RequestNotes | None = None


class StreamCounts:
    __slots__ = ("connected", "connects", "frames_received", "frames_sent", "received_batches", "sent_batches")

    def __init__(self) -> None:
        self.connected = 0
        self.connects = 0
        self.frames_sent = 0
        self.frames_received = 0
        self.sent_batches = Histogram(BATCH_BOUNDS)
        self.received_batches = Histogram(BATCH_BOUNDS)


class Counts:
    """The counters of this process. The `metric` argument of `observe` is an index into `operations`.

    Each private link has its own instance, which also adds its requests to the router-wide instance `total`.
    """

    def __init__(self, operations: Sequence[str], total: Counts | None = None) -> None:
        self._total = total
        self.operations = tuple(operations)
        self.latency = [Histogram(LATENCY_BOUNDS_S) for _ in operations]
        self.errors: dict[tuple[int, str], int] = {}
        self.in_flight = 0
        self.connections = 0
        self.connections_refused = 0
        self.sdk_sessions = 0
        self.retries = 0
        self.repeats = 0
        # Requests that the HTTP layer rejected, by status code.
        self.http_refusals: dict[int, int] = {}
        # Requests without a valid signature, by error code.
        self.authentication_failures: dict[str, int] = {}
        self.rate_limited = 0
        self.late_results = 0
        self.streams: dict[str, StreamCounts] = {}
        # Called for every request, normally as router.capacity.meter.Meter.count_request.
        self.on_request: Callable[[str, Subject, str, float], None] | None = None

    def observe(self, metric: int, error_code: str, elapsed_s: float, subject: Subject | None = None) -> None:
        """Count a completed request. `error_code` is empty on success."""
        self.latency[metric].observe(elapsed_s)
        if error_code:
            key = (metric, error_code)
            self.errors[key] = self.errors.get(key, 0) + 1
        if self._total is not None:
            self._total.observe(metric, error_code, elapsed_s, subject)
        elif self.on_request is not None and subject is not None:
            self.on_request(self.operations[metric], subject, error_code, elapsed_s)

    def count_authentication_failure(self, error_code: str) -> None:
        self.authentication_failures[error_code] = self.authentication_failures.get(error_code, 0) + 1
        if self._total is not None:
            self._total.count_authentication_failure(error_code)

    def outcomes(self) -> list[tuple[str, str, int]]:
        """Return (operation, error code, number of requests) tuples. May be called from another thread."""
        errors = list(self.errors.items())
        result = [(self.operations[key[0]], key[1], number) for key, number in errors]
        for metric, histogram in enumerate(self.latency):
            if total := sum(histogram.counts):
                failed = sum([number for key, number in errors if key[0] == metric])
                result.append((self.operations[metric], "", max(0, total - failed)))
        return result

    def refuse(self, status: int) -> None:
        """Count a request that the HTTP layer rejected before it reached an operation."""
        self.http_refusals[status] = self.http_refusals.get(status, 0) + 1

    def stream(self, node_id: str) -> StreamCounts:
        return self.streams.setdefault(node_id, StreamCounts())
