"""The result of a chaos run, which is saved as result.json and rendered as report.html. Pure.

The report uses no other data. Times that end in `_s` are seconds since the load began, and are negative during the
warm-up.
"""

import re
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Literal

from pydantic import TypeAdapter, computed_field

from testbed.reports.machine_load import MachineLoad
from testbed.reports.results import read_result
from testbed.reports.timeline import FaultSpan as FaultSpan
from testbed.reports.timeline import LeaderChange as LeaderChange
from topology.base.faults import fault_name

# The version of result.json. A file with another version is rejected instead of being misread.
FORMAT = 1
# The current names of faults that results of earlier versions have under another name.
_RENAMED = {
    "az": "isolate",
    "clock-skew": "clock",
    "hung-reads": "hang-reads",
    "slow-link": "delay",
    "slow-sync": "slow-disk",
    "sync-failure": "fail-sync",
    "write-failure": "full-disk",
}
# The name of the verdict, and the kind of the requests, of the user's application.
APPLICATION = "application"
# The name of the verdict that a run gets if some of its faults were not injected.
SCHEDULE = "schedule completed"
# Expectations that a slow machine can miss although nothing is wrong.
_TIMING = frozenset(
    (
        "write_gap_ms",
        "read_gap_ms",
        "eventual_gap_ms",
        "locked_ms",
        "converged",
        "elections",
        "failed_requests",
        "leads_again",
        "throttled_percent_after_split",
    )
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """The operations of one kind that ended within one time interval."""

    at_s: float  # the start of the interval
    width_s: float
    kind: str  # such as write, read (strongly consistent) or eventual
    ok: int
    failed: int  # refused, and definitely without effect
    unknown: int  # may have taken effect
    p50_ms: float  # latency of the successful operations, or 0 if there were none
    p99_ms: float
    max_ms: float
    not_sent: int = 0  # never reached a router
    throttled: int = 0  # included in `failed`


@dataclass(frozen=True, slots=True, kw_only=True)
class Move:
    """The move of one replica to another node. Partition 0 is the catalog."""

    partition: int
    source: str
    destination: str
    began_s: float
    ended_s: float
    outcome: Literal["completed", "cancelled", "unfinished"] = "unfinished"
    # Requests to any partition that were in flight during the move. The p99 covers only the successful ones.
    requests: int = 0
    failed_requests: int = 0
    p99_ms: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Split:
    """The split of a partition, whether manual or automatic."""

    parent: int
    child: int
    reason: str
    at_s: float
    # Throttled requests to any partition, within chaos.splits.AROUND_S of the split.
    throttled_before: int = 0
    throttled_after: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Staleness:
    """Statistics of the eventually consistent reads by the clients in one AZ."""

    az: str
    reads: int
    stale: int  # reads that missed a write acknowledged before they began
    went_back: int  # reads that returned an older value than the same client had read before
    missed_own_write: int = 0  # reads that returned an older value than the same client had written
    versions_max: int = 0  # the most acknowledged versions that a read was behind
    p50_ms: float  # for stale reads, the time since their value was overwritten
    p99_ms: float
    max_ms: float
    # Stale reads by age, as ascending (upper bound in ms, count) pairs. The last bound is -1, meaning infinity.
    histogram: tuple[tuple[float, int], ...]
    # Read counts by serving node. Empty if the requests had no trace header.
    served_by: dict[str, int]


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """The result of one correctness check."""

    name: str  # the property that was checked, such as "replicas agree"
    held: bool
    detail: str  # a summary of how much was checked
    # Short descriptions of the first few violations.
    violations: tuple[str, ...] = ()
    decided: bool = True  # False if the check was inconclusive, in which case `held` is False too


@dataclass(frozen=True, slots=True, kw_only=True)
class Expectation:
    name: str  # such as "write_gap_ms"
    wanted: str  # such as "p99 at most 1000 ms"
    measured: str  # such as "640 ms (50 faults)"
    held: bool

    @computed_field  # type: ignore[prop-decorator]
    @property
    def category(self) -> Literal["correctness", "timing", "effect"]:
        """The kind of expectation. An `effect` requires a minimum impact of a fault, so that the run tests enough.

        The category is derived instead of stored, so that it is also available for results from earlier versions.
        """
        if "at least" in self.wanted:
            return "effect"
        return "timing" if self.name in _TIMING else "correctness"


@dataclass(frozen=True, slots=True, kw_only=True)
class Gap:
    """The longest period without a successful request in one partition, during and shortly after one fault."""

    kind: str  # write, read or eventual
    partition: int  # as of the start of the run; it includes the partitions that were split from it
    fault: int  # index in RunResult.faults
    ms: float
    led_by_victim: bool  # whether a victim was the partition's leader
    began_s: float | None = None  # None in the results of earlier versions


@dataclass(frozen=True, slots=True, kw_only=True)
class FaultLock:
    """The longest transaction lock during one fault or shortly after it."""

    fault: int  # index in RunResult.faults
    seen: int
    max_ms: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Locks:
    """How long partitions locked items, from their vote to the end of the transaction."""

    seen: int  # a transaction counts once per partition
    p50_ms: float
    p99_ms: float
    max_ms: float
    recovered: int  # transactions that a leader finished because no router did
    open_at_end: int
    after_faults: tuple[FaultLock, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class RegionLag:
    """One measurement of how far the region `target` was behind the region `source`."""

    at_s: float
    source: str
    target: str
    behind_ms: float  # the age of the oldest acknowledged write that `target` lacked, or 0
    is_answered: bool  # if False, the lag is extrapolated from the last successful read


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    at_s: float
    kind: str  # fault, heal, process, leader, move, split, note, error
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Total:
    """Statistics of all operations of one kind."""

    kind: str
    ok: int
    failed: int
    unknown: int
    p50_ms: float
    p99_ms: float
    max_ms: float
    not_sent: int = 0


# What may have happened because a write was retried although it may have been applied.
RetryRisk = Literal["", "applied twice", "condition failed"]


@dataclass(frozen=True, slots=True, kw_only=True)
class FailedRequest:
    """One HTTP request of the application that did not succeed."""

    at_s: float
    ended_s: float
    operation: str
    tables: str
    outcome: Literal["refused", "unknown", "not sent"]
    error: str  # an error code, or the reason why there was no response
    faults: tuple[int, ...]  # indexes in RunResult.faults: the active faults, or else the one that had just healed
    # `application` means that it sent an identical request soon afterwards, which need not have been a retry.
    retried_by: Literal["", "sdk", "application"] = ""
    retried_at_s: float | None = None
    retry_error: str = ""
    risk: RetryRisk = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ApplicationRequests:
    """The application's requests as it saw them. Every retry counts as a request. The lists may be truncated."""

    count: int
    during_faults: int
    slowest_during_faults_ms: float
    failed: int
    failed_by_faults: int
    retried_by_sdk: int
    retried_by_application: int
    risky: int  # the failed requests that have a `risk`
    risky_by_sdk: int = 0  # those that were certainly retried, unlike the ones that an identical request followed
    risky_retries: tuple[FailedRequest, ...]
    other_failures: tuple[FailedRequest, ...]
    # Sentences about the requests that could not be recorded.
    unseen: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    against: str  # local or compose
    nodes: dict[str, str]  # the AZ of each node
    routers: dict[str, str]
    partitions: int
    machine: str  # such as "2 cores, Linux 6.1"
    version: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RunResult:
    format: int
    # None if the run had no application.
    application: ApplicationRequests | None = None
    scenario: str
    about: str
    seed: int
    command: str  # the command that repeats the run
    began_at: str  # ISO 8601, UTC
    seconds: float  # how long the load ran
    cluster: Cluster
    passed: bool  # whether correctness, timing and the application, if any, all passed
    verdicts: tuple[Verdict, ...]
    expectations: tuple[Expectation, ...]
    totals: tuple[Total, ...]
    # Error counts by label, such as "write 500 InternalServerError".
    errors: dict[str, int]
    faults: tuple[FaultSpan, ...]
    gaps: tuple[Gap, ...]
    samples: tuple[Sample, ...]
    leaders: tuple[LeaderChange, ...]
    staleness: tuple[Staleness, ...]
    events: tuple[Event, ...]
    # Paths relative to the result's directory. Empty if the files were not kept.
    history_file: str = ""
    logs: tuple[str, ...] = ()
    # Why the run was aborted, for example because the cluster did not start. Empty if it ran to the end.
    broke: str = ""
    traffic_file: str = ""  # the output of the application, or the report of the load
    # None if the scenario has no transactions.
    locks: Locks | None = None
    # Empty if there was only one region.
    region_lags: tuple[RegionLag, ...] = ()
    # None if the load never started.
    machine_load: MachineLoad | None = None
    moves: tuple[Move, ...] = ()
    # The AZ of each node that the scenario added. The initial nodes are in `cluster.nodes`.
    added_nodes: dict[str, str] = field(default_factory=dict)
    splits: tuple[Split, ...] = ()
    # Faults that polling revealed, and that none of `faults` explains.
    observed_faults: tuple[FaultSpan, ...] = ()
    # The Raft events of the partition with the longest gap, during that gap.
    gap_events: tuple[Event, ...] = ()

    @computed_field  # type: ignore[prop-decorator]
    @property
    def application_verdict(self) -> Literal["passed", "failed", "undecided"] | None:
        """Whether the application exited with status 0, or None if the run had no application."""
        own = next((verdict for verdict in self.verdicts if verdict.name == APPLICATION), None)
        if own is not None and own.decided:
            return "passed" if own.held else "failed"
        return "undecided" if own or self.application else None

    @property
    def cluster_verdicts(self) -> list[Verdict]:
        return [verdict for verdict in self.verdicts if verdict.name != APPLICATION]

    @computed_field  # type: ignore[prop-decorator]
    @property
    def correctness(self) -> Literal["passed", "failed", "undecided"]:
        """Whether the cluster behaved correctly, however slowly. Undecided if the run could not show that."""
        # Ignore the missed expectations of an aborted run, which ended before it could meet them.
        is_missed = self.missed("correctness") and not self.broke
        verdicts = self.cluster_verdicts
        if is_missed or any(one.decided and not one.held for one in verdicts):
            return "failed"
        is_complete = verdicts and all(one.decided for one in verdicts) and not self.broke
        return "passed" if is_complete and not self.missed("effect") else "undecided"

    @computed_field  # type: ignore[prop-decorator]
    @property
    def timing(self) -> Literal["passed", "missed", "undecided"]:
        """Whether the scenario's time limits were met. Undecided if the run ended early or injected no fault."""
        if self.broke or (not self.faults and any(verdict.name == SCHEDULE for verdict in self.verdicts)):
            return "undecided"
        return "missed" if self.missed("timing") else "passed"

    @property
    def node_zones(self) -> dict[str, str]:
        """The AZ of every node that was in the cluster at any time."""
        return self.cluster.nodes | self.added_nodes

    @property
    def longest_gap(self) -> Gap | None:
        return max(self.gaps, key=lambda gap: gap.ms, default=None)

    def missed(self, category: str) -> list[str]:
        return list(dict.fromkeys(one.name for one in self.expectations if one.category == category and not one.held))


_ADAPTER = TypeAdapter(RunResult)


def to_json(result: RunResult) -> bytes:
    return _ADAPTER.dump_json(result, indent=1)


def load(path: Path) -> RunResult:
    """Read a result.json file, and give its faults their current names. Raises ResultUnreadable or OSError."""
    result = read_result(path, _ADAPTER, "a chaos run", FORMAT)
    faults = tuple(replace(fault, name=_renamed(fault.name)) for fault in result.faults)
    events = tuple(
        replace(event, text=_renamed(event.text)) if event.kind in ("fault", "heal", "error") else event
        for event in result.events
    )
    return replace(result, faults=faults, events=events)


def _renamed(text: str) -> str:
    """Replace the first word of `text` if it is a former name of a fault."""
    return re.sub(r"^[\w-]+", lambda word: _RENAMED.get(fault_name(word[0]), word[0]), text)
