"""What one load saw: the values that are saved as result.json and result.csv and drawn as report.html. Pure.

Filled by testbed.load.totals and testbed.load.runner, read by testbed.load.report and testbed.load.compare. Invariant:
everything a reader needs is in here.
"""

from __future__ import annotations

import csv
import io
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import NamedTuple

from pydantic import TypeAdapter

from testbed.reports.machine_load import MachineLoad
from testbed.reports.results import ResultUnreadable, read_result

# Version of result.json. A file of another one is refused instead of being misread.
FORMAT = 1
# The kind that stands for all kinds together.
ALL = "all"
# The kind of the operations that were due in an open loop and never started. Also the beginning of the error of an
# operation that reached no endpoint.
NOT_SENT = "not sent"
NO_CLIENT = "no client was free until the end"


@dataclass(frozen=True, slots=True, kw_only=True)
class KindTotal:
    """One kind of operation over the whole run. Latencies are of those that were answered as asked."""

    kind: str
    done: int
    per_s: float
    mean_ms: float
    p50_ms: float
    p90_ms: float
    p99_ms: float
    p999_ms: float
    max_ms: float
    # All unsuccessful operations, by DynamoDB's code or by what the connection said.
    errors: dict[str, int]
    # The same operations in two groups: throttled ones by reason, and the others by code. Older results lack both.
    throttled: dict[str, int] = field(default_factory=dict)
    other_errors: dict[str, int] | None = None
    # Throttled attempts that the SDK retried, by reason.
    retried: dict[str, int] = field(default_factory=dict)
    unprocessed_items: int = 0
    # The whole histogram: HDR format V2 in base64, in microseconds.
    histogram: str = ""

    @property
    def failed(self) -> int:
        """All errors."""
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
        """Those of throttled operations and of retried attempts."""
        return list(self.throttled | self.retried)

    @property
    def not_sent(self) -> int:
        """Those of the errors that the endpoint has never seen."""
        return sum(count for code, count in self.errors.items() if code.startswith((NOT_SENT, NO_CLIENT)))


@dataclass(frozen=True, slots=True, kw_only=True)
class Second:
    """One kind of operation in one second; those of the warm-up are negative."""

    second: int
    kind: str
    done: int
    failed: int
    p50_ms: float
    p99_ms: float
    max_ms: float
    # Those of the failed operations that were throttled, and the throttled attempts that the SDK retried.
    throttled: int = 0
    retried: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Verification:
    """What was found when everything was read back."""

    items: int
    acknowledged: int  # writes that had to be there
    unknown: int  # writes without an answer, which may be there
    missing_items: int
    missing_updates: int
    wrong: int  # items with values that nobody wrote, or more updates than there were
    unread: int  # items that could not be read
    seconds: float
    examples: tuple[str, ...] = ()

    @property
    def held(self) -> bool:
        """Is everything there, and nothing else?"""
        return not (self.is_violated or self.unread)

    @property
    def is_violated(self) -> bool:
        """Whether something is known to be missing or wrong. Items that could not be read show neither."""
        return bool(self.missing_items or self.missing_updates or self.wrong)


@dataclass(frozen=True, slots=True, kw_only=True)
class Contention:
    """Transactions of one kind while a certain share of the items was hot."""

    kind: str
    hot_items: float
    seconds: int
    done: int
    cancelled: int  # for a conflict with another one
    failed: int  # for any other reason
    p50_ms: float
    p99_ms: float
    throttled: int = 0  # included in `failed`

    @property
    def cancelled_share(self) -> float:
        """Of all that were answered."""
        completed = self.done + self.cancelled
        return self.cancelled / completed if completed else 0.0


class Throttling(NamedTuple):
    """How often one kind of operation was throttled for one reason."""

    operations: int
    retried_attempts: int
    kind: str
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadResult:
    format: int = FORMAT
    workload: str
    about: str
    command: str  # runs it again
    began_at: str  # ISO 8601, UTC
    seconds: float  # measured, without the warm-up
    warmup_s: float
    interrupted: bool
    via: str
    endpoints: tuple[str, ...]
    machine: str
    version: str
    workers: int
    clients: int
    rate: float | None  # asked for; None: a closed loop
    seed: int
    records: int
    distribution: str
    totals: tuple[KindTotal, ...]  # the last one is of all kinds together
    series: tuple[Second, ...]
    # The first message that came with each error.
    messages: dict[str, str]
    verification: Verification | None = None
    # By kind, then by the share of hot items; empty: the workload has no steps of it.
    contention: tuple[Contention, ...] = ()
    # Of the machine that ran the clients.
    machine_load: MachineLoad | None = None
    table: str = ""
    # Shows which limit the table reached. Empty if the table was deleted or is not in a cluster that the user runs.
    keys_command: str = ""

    @property
    def all(self) -> KindTotal:
        """All kinds together."""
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


_ADAPTER = TypeAdapter(LoadResult)


def to_json(result: LoadResult) -> bytes:
    """The whole result as a JSON document."""
    return _ADAPTER.dump_json(result, indent=1)


def to_csv(result: LoadResult) -> str:
    """A line for each second and kind of operation."""
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    names = [column.name for column in fields(Second)]
    writer.writerow(names)
    writer.writerows([getattr(one, name) for name in names] for one in result.series)
    return text.getvalue()


def load(path: Path) -> LoadResult:
    """The result saved in `path`. Raises ResultUnreadable, or OSError."""
    result = read_result(path, _ADAPTER, "a load test", FORMAT)
    if not result.totals:
        raise ResultUnreadable(f"{path} has no totals, which are required in result format {FORMAT}")
    return result
