"""The outcome of one seed, which a worker process sends to the parent process as one line of JSON.

Pickle is not used (invariant 4). Every integer field of a `Report` is included automatically.
"""

import hashlib
from collections import Counter
from dataclasses import dataclass, field, fields
from typing import Any

import orjson

from simulation.report import Report


@dataclass(frozen=True, slots=True, kw_only=True)
class SeedOutcome:
    seed: int
    # Empty if no check failed.
    violation: str = ""
    digest: str = ""
    virtual_s: float = 0.0
    # The report's counters, by name.
    counts: dict[str, int] = field(default_factory=dict)
    faults: dict[str, int] = field(default_factory=dict)
    situations: list[str] = field(default_factory=list)

    @property
    def is_good(self) -> bool:
        """Whether no check failed and no history was left undecided."""
        return not self.violation and not self.counts.get("undecided")

    def line(self) -> bytes:
        """Encode the outcome as one line of JSON, including the newline."""
        return orjson.dumps({name: getattr(self, name) for name in self.__slots__}) + b"\n"


def outcome_of(report: Report) -> SeedOutcome:
    numbers = {item.name: getattr(report, item.name) for item in fields(report) if item.name != "seed"}
    return SeedOutcome(
        seed=report.seed,
        violation=report.violation,
        digest=report.digest,
        virtual_s=report.virtual_s,
        counts={name: value for name, value in numbers.items() if type(value) is int} | report.of_kind,
        faults=report.faults,
        situations=sorted(report.situations),
    )


def parse_outcome(line: bytes) -> SeedOutcome:
    """Decode a line written by `SeedOutcome.line`. Raises ValueError if it is not valid JSON."""
    members: dict[str, Any] = orjson.loads(line)
    return SeedOutcome(**members)


def describe(outcome: SeedOutcome) -> str:
    status = "VIOLATION" if outcome.violation else "ok" if outcome.is_good else "UNDECIDED"
    counts = ", ".join(f"{count} {name}" for name, count in outcome.counts.items())
    faults = " ".join(f"{name}={count}" for name, count in outcome.faults.items())
    head = f"seed {outcome.seed}: {status}; {outcome.virtual_s:.1f} s virtual, {counts}"
    return f"{head}; {faults or 'no faults'}; digest {outcome.digest}"


class Totals:
    def __init__(self) -> None:
        self.seeds = 0
        self.violations = 0
        self.good = 0
        # A digest of the digests of all runs, in order.
        self.digest = ""
        self.virtual_s = 0.0
        self.counts: dict[str, int] = {}
        self.faults: dict[str, int] = {}
        # The number of seeds in which each rare situation occurred.
        self.situations = Counter[str]()

    def add(self, outcome: SeedOutcome) -> None:
        self.seeds += 1
        self.digest = hashlib.blake2b((self.digest + outcome.digest).encode(), digest_size=16).hexdigest()
        self.violations += bool(outcome.violation)
        self.good += outcome.is_good
        self.situations.update(outcome.situations)
        self.virtual_s += outcome.virtual_s
        for totals, counts in ((self.counts, outcome.counts), (self.faults, outcome.faults)):
            for name, count in counts.items():
                totals[name] = totals.get(name, 0) + count

    def __str__(self) -> str:
        counts = ", ".join(f"{count} {name}" for name, count in self.counts.items())
        faults = " ".join(f"{name}={count}" for name, count in sorted(self.faults.items()))
        return f"{self.virtual_s:.0f} s virtual, {counts}; faults: {faults or 'none'}"
