"""The results of a comparison: medians over the rounds for each operation and peer, their ratios, and the table. Pure.

Invariants: throughput counts only 2xx responses. A ratio is between two medians in the table, and there is none if
either has an error rate above ERRORS_MAX.
"""

import statistics
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from benchmarks.load.generators import CpuMeter, Measurement
from benchmarks.load.requests import OPERATIONS, TITLE_WIDTH

COMPARED = ("put", "strong", "eventual")
# For the peers that have transactions over any two keys.
WITH_TRANSACTIONS = (*COMPARED, "transact-local", "transact", "transact-get")
TRIZONE = "trizone"
# A fraction of all responses. It is above zero so that one lost connection does not invalidate a result.
ERRORS_MAX = 0.01


@dataclass(frozen=True, slots=True)
class Sample:
    """The measurement of one operation on one peer in one round."""

    peer: str
    round: int
    measured: Measurement
    memory_bytes: int  # of all the peer's processes, after the run

    def to_json(self) -> dict[str, Any]:
        rate = self.measured.operations_per_s
        return {"peer": self.peer, "round": self.round, "memory_bytes": self.memory_bytes} | {
            **asdict(self.measured),
            "operations_per_s": rate,
        }


@dataclass(frozen=True, slots=True)
class Line:
    """The medians of one operation on one peer. CPU is the percentage of one core, summed over the peer's processes."""

    operation: str
    peer: str
    rounds: int
    operations_per_s: float
    slowest_per_s: float
    fastest_per_s: float
    p50_ms: float
    p99_ms: float
    cpu_percent: float
    others_percent: float
    memory_bytes: float
    answers: int
    errors: int

    @property
    def is_valid(self) -> bool:
        """Whether there were successful responses, and few enough errors."""
        return self.operations_per_s > 0 and self.errors <= ERRORS_MAX * (self.answers + self.errors)


def peer_cpu(measured: Measurement) -> float:
    """The percentage of one core, summed over the peer's processes."""
    excluded = (CpuMeter.LOAD, CpuMeter.OTHERS)
    return sum(percent or 0.0 for name, percent in measured.cpu_percent.items() if name not in excluded)


def line(samples: Sequence[Sample]) -> Line:
    """Combine the rounds of one operation on one peer. There must be at least one."""

    def median(value: Callable[[Sample], float]) -> float:
        return statistics.median(value(sample) for sample in samples)

    rates = [sample.measured.operations_per_s for sample in samples]
    return Line(
        operation=samples[0].measured.operation,
        peer=samples[0].peer,
        rounds=len(samples),
        operations_per_s=statistics.median(rates),
        slowest_per_s=min(rates),
        fastest_per_s=max(rates),
        p50_ms=median(lambda sample: sample.measured.p50_ms),
        p99_ms=median(lambda sample: sample.measured.p99_ms),
        cpu_percent=median(lambda sample: peer_cpu(sample.measured)),
        others_percent=median(lambda sample: sample.measured.cpu_percent.get(CpuMeter.OTHERS) or 0.0),
        memory_bytes=median(lambda sample: sample.memory_bytes),
        answers=sum(sample.measured.operations for sample in samples),
        errors=sum(sample.measured.errors for sample in samples),
    )


def lines(samples: Sequence[Sample]) -> list[Line]:
    """The lines grouped by operation, with the fastest peer first."""
    results = []
    for operation in dict.fromkeys(sample.measured.operation for sample in samples):
        peers = dict.fromkeys(sample.peer for sample in samples)
        by_peer = [
            [sample for sample in samples if (sample.peer, sample.measured.operation) == (peer, operation)]
            for peer in peers
        ]
        results += sorted((line(rounds) for rounds in by_peer if rounds), key=lambda result: -result.operations_per_s)
    return results


def find(results: Sequence[Line], operation: str, peer: str) -> Line | None:
    """The line of this operation and peer, or None if it was not measured."""
    return next((result for result in results if (result.operation, result.peer) == (operation, peer)), None)


def ratio(results: Sequence[Line], operation: str, peer: str) -> float | None:
    """Trizone's throughput divided by the peer's. None if either was not measured or is invalid."""
    ours, theirs = find(results, operation, TRIZONE), find(results, operation, peer)
    if ours is None or theirs is None or not ours.is_valid or not theirs.is_valid:
        return None
    return ours.operations_per_s / theirs.operations_per_s


def table(results: Sequence[Line], titles: Mapping[str, str], missing: Mapping[str, str]) -> list[str]:
    """The table as lines of text. `missing` has the reason for each peer that failed or could not be installed."""
    text = [
        f"{'operation':<{TITLE_WIDTH}}{'':<24}{'operations/s':>13}{'slowest':>9}{'fastest':>9}{'p50 ms':>8}"
        f"{'p99 ms':>8}{'CPU %':>7}{'MB':>7}{'others %':>10}{'errors':>8}{'Trizone is':>12}"
    ]
    for result in results:
        times = ratio(results, result.operation, result.peer)
        memory_mb = result.memory_bytes / 1e6
        shown = "" if result.peer == TRIZONE else "-" if times is None else f"{times:.2f} x"
        title = OPERATIONS[result.operation].title
        text.append(
            f"{title:<{TITLE_WIDTH}}{titles[result.peer]:<24}{result.operations_per_s:>13,.0f}"
            f"{result.slowest_per_s:>9,.0f}{result.fastest_per_s:>9,.0f}{result.p50_ms:>8.2f}{result.p99_ms:>8.2f}"
            f"{result.cpu_percent:>7.0f}{memory_mb:>7.0f}{result.others_percent:>10.0f}{result.errors:>8}{shown:>12}"
        )
    text += [f"{titles[peer]}: {reason}" for peer, reason in missing.items()]
    return text


def summary(results: Sequence[Line], peer: str) -> list[str]:
    """Trizone's rates and their ratios to `peer`, in two lines. Empty unless all were measured."""
    ours = [find(results, operation, TRIZONE) for operation in COMPARED]
    times = [ratio(results, operation, peer) for operation in COMPARED]
    if any(value is None for value in (*ours, *times)):
        return []
    rates = [f"{result.operations_per_s:,.0f}" for result in ours if result is not None]
    shown = [f"{factor:.1f}" for factor in times if factor is not None]
    names = ", ".join(OPERATIONS[operation].title for operation in COMPARED)
    return [
        f"{names}: {', '.join(rates[:-1])} and {rates[-1]} a second",
        f"the same, beside {peer}: {', '.join(shown[:-1])} and {shown[-1]} times as many",
    ]


def ratios(results: Sequence[Line]) -> dict[str, dict[str, float | None]]:
    """The ratios by peer and operation."""
    peers = [peer for peer in dict.fromkeys(result.peer for result in results) if peer != TRIZONE]
    return {
        peer: {result.operation: ratio(results, result.operation, peer) for result in results if result.peer == peer}
        for peer in peers
    }
