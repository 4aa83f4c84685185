"""The result of a load test, which is saved as result.json and result.csv and rendered as report.html.

Invariant: the result is self-contained, so reports and comparisons need no other input.
"""

import csv
import io
from collections.abc import Mapping
from dataclasses import dataclass, field, fields, replace
from pathlib import Path
from typing import NamedTuple

from pydantic import TypeAdapter

from testbed.reports.machine_load import MachineLoad
from testbed.reports.results import ResultUnreadable, read_result
from testbed.reports.timeline import FaultSpan, LeaderChange, Timeline

# The version of result.json. Files with another version are rejected instead of being misread.
FORMAT = 1
# The pseudo-kind for the total over all kinds of operation.
ALL = "all"
# The pseudo-kind for operations that were due in an open loop but never started. It is also the prefix of the error
# code of an operation that reached no endpoint.
NOT_SENT = "not sent"
NO_CLIENT = "no client was free until the end"


def count_not_sent(errors: Mapping[str, int]) -> int:
    return sum(count for code, count in errors.items() if code.startswith((NOT_SENT, NO_CLIENT)))


def latency_text(ms: float, digits: int = 2) -> str:
    """Format a latency. Results store 0 if no operation succeeded, and a measured latency is never 0."""
    return f"{ms:.{digits}f}" if ms else "–"


@dataclass(frozen=True, slots=True, kw_only=True)
class KindTotal:
    """The totals of one kind of operation over the whole run. The latencies cover only successful operations."""

    kind: str
    done: int
    per_s: float
    mean_ms: float
    p50_ms: float
    p90_ms: float
    p99_ms: float
    p999_ms: float
    max_ms: float
    # All unsuccessful operations, by DynamoDB error code or connection error.
    errors: dict[str, int]
    # `errors` split in two: throttled operations by reason, and other failures by code. Older results lack both fields.
    throttled: dict[str, int] = field(default_factory=dict)
    other_errors: dict[str, int] | None = None
    # Throttled attempts that the SDK retried, by reason.
    retried: dict[str, int] = field(default_factory=dict)
    unprocessed_items: int = 0
    # The full latency histogram in microseconds, in HDR format V2 and base64.
    histogram: str = ""

    @property
    def failed(self) -> int:
        """The number of unsuccessful operations, including throttled and unsent ones."""
        return sum(self.errors.values())

    @property
    def unthrottled_errors(self) -> dict[str, int]:
        """The unsuccessful operations that were not throttled."""
        return self.errors if self.other_errors is None else self.other_errors

    @property
    def throttled_count(self) -> int:
        return sum(self.throttled.values())

    @property
    def retried_count(self) -> int:
        return sum(self.retried.values())

    @property
    def error_count(self) -> int:
        """Operations that were sent and failed for a reason other than throttling."""
        return self.failed - self.throttled_count - self.not_sent

    @property
    def throttling_reasons(self) -> list[str]:
        """The distinct reasons for which operations or retried attempts were throttled."""
        return list(self.throttled | self.retried)

    @property
    def not_sent(self) -> int:
        """The number of failed operations that never reached an endpoint."""
        return count_not_sent(self.errors)


@dataclass(frozen=True, slots=True, kw_only=True)
class Second:
    """The statistics of one kind of operation in one second. `second` is negative during the warm-up."""

    second: int
    kind: str
    done: int
    failed: int
    p50_ms: float
    p99_ms: float
    max_ms: float
    # The number of failed operations that were throttled, and of throttled attempts that the SDK retried.
    throttled: int = 0
    retried: int = 0
    # The number of failed operations that reached no endpoint, and of failed writes that may have taken effect.
    not_sent: int = 0
    unknown: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Verification:
    """The result of reading all items back after the run."""

    items: int
    acknowledged: int  # writes that must have been applied
    unknown: int  # writes with an unknown outcome, which may have been applied
    missing_items: int
    missing_updates: int
    wrong: int  # items with values that were never written, or with too many updates
    unread: int  # items that could not be read
    seconds: float
    examples: tuple[str, ...] = ()

    @property
    def held(self) -> bool:
        """Whether all items could be read, and none is missing or wrong."""
        return not (self.is_violated or self.unread)

    @property
    def is_violated(self) -> bool:
        """Whether something is known to be missing or wrong. Unreadable items do not count as a violation."""
        return bool(self.missing_items or self.missing_updates or self.wrong)


@dataclass(frozen=True, slots=True, kw_only=True)
class Contention:
    """The statistics of one kind of transaction while the fraction `hot_items` of the items was hot."""

    kind: str
    hot_items: float
    seconds: int
    done: int
    cancelled: int  # cancelled by a conflict with another transaction
    failed: int  # failed for any other reason
    p50_ms: float
    p99_ms: float
    throttled: int = 0  # included in `failed`

    @property
    def cancelled_share(self) -> float:
        """Cancelled transactions as a fraction of those that succeeded or were cancelled."""
        completed = self.done + self.cancelled
        return self.cancelled / completed if completed else 0.0


class Throttling(NamedTuple):
    """How often one kind of operation was throttled for one reason."""

    operations: int
    retried_attempts: int
    kind: str
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """The cluster at the start of the run. `compiled` and `levels` cover the nodes that responded."""

    nodes: dict[str, str]  # the AZ of each node
    routers: dict[str, str]
    partitions: int
    durability: str
    compiled: dict[str, bool]
    levels: tuple[int, ...]  # the protocol levels of their programs; nodes report no release number


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadResult:
    format: int = FORMAT
    workload: str
    about: str
    command: str  # the command line that repeats the run
    began_at: str  # ISO 8601, UTC
    seconds: float  # the measured duration, excluding the warm-up
    warmup_s: float
    interrupted: bool
    via: str
    endpoints: tuple[str, ...]
    machine: str
    version: str
    workers: int
    clients: int
    rate: float | None  # the target rate, or None for a closed loop
    seed: int
    records: int
    distribution: str
    totals: tuple[KindTotal, ...]  # the last element is the total over all kinds
    series: tuple[Second, ...]
    # The first message received for each error code or throttling reason.
    messages: dict[str, str]
    verification: Verification | None = None
    # Sorted by kind and then by step. Empty if the workload has no `hot_items_steps`.
    contention: tuple[Contention, ...] = ()
    # The load on the machine that ran the clients.
    machine_load: MachineLoad | None = None
    table: str = ""
    # The command that shows which limit the table reached. Empty if the table was deleted or is not in a cluster that
    # the user runs.
    keys_command: str = ""
    # None if the cluster was not watched, in which case `unwatched_reason` says why.
    cluster: Cluster | None = None
    unwatched_reason: str | None = "this result was saved by an earlier version"
    faults: tuple[FaultSpan, ...] = ()
    leaders: tuple[LeaderChange, ...] = ()

    @property
    def timeline(self) -> Timeline:
        span_s = min([0, *(row.second for row in self.series)]), max(self.seconds, 1.0)
        return Timeline(span_s, self.faults, self.leaders, self.cluster.nodes if self.cluster else {})

    def seconds_of(self, kind: str, first: int = 0) -> list[Second]:
        """Return a row for every complete second from `first` on. `series` omits those in which nothing ended."""
        known = {row.second: row for row in self.series if row.kind == kind}
        idle = Second(second=0, kind=kind, done=0, failed=0, p50_ms=0, p99_ms=0, max_ms=0)
        return [known.get(second) or replace(idle, second=second) for second in range(first, int(self.seconds))]

    @property
    def all(self) -> KindTotal:
        return self.totals[-1]

    @property
    def throttling(self) -> list[Throttling]:
        """One row for each kind of operation and reason, the most frequent first."""
        rows = [
            Throttling(one.throttled.get(reason, 0), one.retried.get(reason, 0), one.kind, reason)
            for one in self.totals[:-1]
            for reason in one.throttling_reasons
        ]
        return sorted(rows, reverse=True)


def error_rows(totals: tuple[KindTotal, ...]) -> list[tuple[int, str, str]]:
    """Return the count, kind of operation and code of each error other than throttling, the most frequent first."""
    rows = [(count, total.kind, code) for total in totals for code, count in total.unthrottled_errors.items()]
    return sorted((row for row in rows if row[1] != ALL), reverse=True)


_ADAPTER = TypeAdapter(LoadResult)


def to_json(result: LoadResult) -> bytes:
    return _ADAPTER.dump_json(result, indent=1)


def to_csv(result: LoadResult) -> str:
    """Format the series as CSV, with one row for each second and kind of operation."""
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    names = [column.name for column in fields(Second)]
    writer.writerow(names)
    writer.writerows([getattr(one, name) for name in names] for one in result.series)
    return text.getvalue()


def load(path: Path) -> LoadResult:
    """Read a result.json file. Raises ResultUnreadable or OSError."""
    result = read_result(path, _ADAPTER, "a load test", FORMAT)
    if not result.totals:
        raise ResultUnreadable(f"{path} has no totals, which are required in result format {FORMAT}")
    return result
