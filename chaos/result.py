"""What one chaos run saw: the values that are saved as result.json and drawn as report.html. Pure.

Filled by chaos.runner, read by chaos.report. Invariant: everything a reader needs is in here; the report asks nobody
else.

Times `_s` are seconds since the load began; faults and samples before it have negative times.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from pydantic import TypeAdapter, computed_field

from testbed.reports.machine_load import MachineLoad
from testbed.reports.results import read_result

# Version of result.json. A file of another one is refused instead of being misread.
FORMAT = 1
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
class FaultSpan:
    """One fault, from its injection to its end."""

    name: str  # kill, pause, partition, ...
    victim: str  # what it hit, in words: "n2 (az-b)", "az-a | az-b, az-c"
    began_s: float
    ended_s: float
    detail: str = ""
    victims: tuple[str, ...] = ()  # the processes that were hit, by name
    label: str = ""  # what the scenario calls it


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """Operations of one kind that ended within one slice of time."""

    at_s: float  # where the slice begins
    width_s: float
    kind: str  # write, read (strong), eventual
    ok: int
    failed: int  # refused: certainly without effect
    unknown: int  # may have happened
    p50_ms: float  # of those that were ok; 0 without any
    p99_ms: float
    max_ms: float
    not_sent: int = 0  # never reached a router
    throttled: int = 0  # included in `failed`


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaderChange:
    """Who leads a partition from this moment on; "" for nobody. Partition 0 is the catalog."""

    at_s: float
    partition: int
    leader: str
    term: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Move:
    """The move of one replica to another node. Partition 0 is the catalog."""

    partition: int
    source: str
    destination: str
    began_s: float
    ended_s: float
    outcome: Literal["completed", "cancelled", "unfinished"] = "unfinished"
    # Of the requests to any partition that were in flight during the move. The p99 is that of the successful ones.
    requests: int = 0
    failed_requests: int = 0
    p99_ms: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Split:
    """The split of a partition, by command or by the cluster itself."""

    parent: int
    child: int
    reason: str
    at_s: float
    # Of the requests to any partition, within chaos.splits.AROUND_S.
    throttled_before: int = 0
    throttled_after: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Staleness:
    """Eventual reads as one AZ's clients saw them."""

    az: str
    reads: int
    stale: int  # returned a value although a newer one had been acknowledged before the read began
    went_back: int  # returned an older value than the same client had read before
    missed_own_write: int = 0  # returned an older value than the same client had written before
    versions_max: int = 0  # how many newer versions had been acknowledged, at most
    p50_ms: float  # how long ago the value had been replaced, of stale reads
    p99_ms: float
    max_ms: float
    # Counts of stale reads by age: (upper bound in ms, count), ascending; the last bound is infinite (-1).
    histogram: tuple[tuple[float, int], ...]
    # Reads by the node that served them; empty without the trace header.
    served_by: dict[str, int]


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """What one checker said."""

    name: str  # registers are linearizable, no set element is lost, ...
    held: bool
    detail: str  # how much was checked, in words
    # The first few violations, each a short text.
    violations: tuple[str, ...] = ()
    decided: bool = True  # False: the checker gave up; such a verdict does not hold


@dataclass(frozen=True, slots=True, kw_only=True)
class Expectation:
    """One expectation of the scenario, and what was measured."""

    name: str  # write_gap_ms
    wanted: str  # "p99 at most 1000 ms"
    measured: str  # "p99 640 ms over 50 faults"
    held: bool

    @computed_field  # type: ignore[prop-decorator]
    @property
    def category(self) -> Literal["correctness", "timing", "effect"]:
        """An effect is a lower bound on what a fault did: a run that misses it has tested too little.

        Derived instead of stored, so that results of earlier versions have it too.
        """
        if "at least" in self.wanted:
            return "effect"
        return "timing" if self.name in _TIMING else "correctness"


@dataclass(frozen=True, slots=True, kw_only=True)
class Gap:
    """The longest time without a success in one partition after one fault was injected."""

    kind: str  # write, read, eventual
    partition: int  # as of the start of the run; it includes the partitions that were split from it
    fault: int  # position in RunResult.faults
    ms: float
    led_by_victim: bool  # the fault hit the partition's leader


@dataclass(frozen=True, slots=True, kw_only=True)
class FaultLock:
    """The longest time for which a partition locked items for one transaction during a fault or soon after."""

    fault: int  # position in RunResult.faults
    seen: int
    max_ms: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Locks:
    """How long partitions locked items for transactions, from their vote to the end."""

    seen: int  # a transaction counts in each of its partitions
    p50_ms: float
    p99_ms: float
    max_ms: float
    recovered: int  # transactions that leaders ended because no router did
    open_at_end: int
    after_faults: tuple[FaultLock, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class RegionLag:
    """One look of a client in the region `target` at what was written in `source`."""

    at_s: float
    source: str
    target: str
    behind_ms: float  # the age of the oldest acknowledged write that it did not show; 0: it showed all
    is_answered: bool  # False: counted from what it showed last


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """Something worth a line beside the charts."""

    at_s: float
    kind: str  # fault, heal, process, leader, move, split, note, error
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Total:
    """All operations of one kind."""

    kind: str
    ok: int
    failed: int
    unknown: int
    p50_ms: float
    p99_ms: float
    max_ms: float
    not_sent: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """What was hurt."""

    against: str  # local, compose
    nodes: dict[str, str]  # name -> AZ
    routers: dict[str, str]
    partitions: int
    machine: str  # "2 cores, Linux 6.1"
    version: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RunResult:
    """One run of one scenario."""

    format: int
    scenario: str
    about: str
    seed: int
    command: str  # runs it again
    began_at: str  # ISO 8601, UTC
    seconds: float  # how long the load ran
    cluster: Cluster
    passed: bool  # both correctness and timing
    verdicts: tuple[Verdict, ...]
    expectations: tuple[Expectation, ...]
    totals: tuple[Total, ...]
    # Failed and unknown requests by what the client was told: "write 500 InternalServerError" -> count.
    errors: dict[str, int]
    faults: tuple[FaultSpan, ...]
    gaps: tuple[Gap, ...]
    samples: tuple[Sample, ...]
    leaders: tuple[LeaderChange, ...]
    staleness: tuple[Staleness, ...]
    events: tuple[Event, ...]
    # Relative to the result's folder; empty: not kept.
    history_file: str = ""
    logs: tuple[str, ...] = ()
    # A failure of the run itself (the cluster did not start, a fault could not be injected), in words.
    broke: str = ""
    # None: there were no transactions.
    locks: Locks | None = None
    # Empty: there was one region.
    region_lags: tuple[RegionLag, ...] = ()
    # None: the load never started.
    machine_load: MachineLoad | None = None
    moves: tuple[Move, ...] = ()
    # The nodes that the scenario added, with their AZs. `cluster.nodes` has those that the run started with.
    added_nodes: dict[str, str] = field(default_factory=dict)
    splits: tuple[Split, ...] = ()

    @computed_field  # type: ignore[prop-decorator]
    @property
    def correctness(self) -> Literal["passed", "failed", "undecided"]:
        """Whether the cluster behaved correctly, however slowly. Undecided if the run could not show that."""
        # A run that broke off misses expectations merely because it never got that far.
        is_missed = self.missed("correctness") and not self.broke
        if is_missed or any(one.decided and not one.held for one in self.verdicts):
            return "failed"
        is_complete = self.verdicts and all(one.decided for one in self.verdicts) and not self.broke
        return "passed" if is_complete and not self.missed("effect") else "undecided"

    @computed_field  # type: ignore[prop-decorator]
    @property
    def timing(self) -> Literal["passed", "missed", "undecided"]:
        """Whether the scenario's time limits were met. Undecided if the run ended early."""
        if self.broke:
            return "undecided"
        return "missed" if self.missed("timing") else "passed"

    @property
    def node_zones(self) -> dict[str, str]:
        """The AZ of every node that was in the cluster at any time."""
        return self.cluster.nodes | self.added_nodes

    def missed(self, category: str) -> list[str]:
        """The names of the expectations of one category that did not hold."""
        return list(dict.fromkeys(one.name for one in self.expectations if one.category == category and not one.held))


_ADAPTER = TypeAdapter(RunResult)


def to_json(result: RunResult) -> bytes:
    """The whole result as a JSON document."""
    return _ADAPTER.dump_json(result, indent=1)


def load(path: Path) -> RunResult:
    """The result saved in `path`. Raises ResultUnreadable, or OSError."""
    return read_result(path, _ADAPTER, "a chaos run", FORMAT)
