"""Compares two load results, and determines which differences exceed the noise. No I/O.

Invariant: a difference counts as real only if it exceeds the variation between the seconds within each run. Runs that
are too short to estimate that variation are reported as such.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, fields
from itertools import pairwise
from statistics import fmean, variance

from load.result import NOT_SENT, LoadResult, Second

# The minimum number of one-second samples for estimating the noise.
SECONDS_MIN = 8
# Means that differ by this many standard errors do so by chance only once in several hundred comparisons.
STANDARD_ERRORS_MIN = 3.0
# The settings that must match for a difference to be attributable to the endpoint alone.
SETTINGS = (
    "workload",
    "via",
    "machine",
    "workers",
    "clients",
    "rate",
    "records",
    "distribution",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Difference:
    """One metric of one kind of operation, in both runs."""

    kind: str
    figure: str
    first: float
    second: float
    ratio: float | None  # second / first, or None if first is 0
    is_real: bool | None  # None if the runs are too short to decide


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """The differences between two runs. `unlike` lists the settings and conditions that did not match."""

    differences: tuple[Difference, ...]
    unlike: tuple[str, ...]


def _rate(one: Second) -> float:
    return float(one.done)


def _p50(one: Second) -> float:
    return math.log(one.p50_ms)


def _p99(one: Second) -> float:
    return math.log(one.p99_ms)


# Maps each metric to its field in KindTotal and a function that samples it from one second. Latencies are sampled as
# logarithms, because their noise is multiplicative.
FIGURES: dict[str, tuple[str, Callable[[Second], float]]] = {
    "per s": ("per_s", _rate),
    "p50 ms": ("p50_ms", _p50),
    "p99 ms": ("p99_ms", _p99),
}


def compare(first: LoadResult, second: LoadResult) -> Comparison:
    """Compare the throughput of each kind of operation that both runs sent, and its latency if it succeeded in both."""
    totals = {one.kind: one for one in second.totals}
    found = []
    for total in first.totals:
        other = totals.get(total.kind)
        if other is None or total.kind == NOT_SENT:
            continue
        for figure, (name, of_second) in FIGURES.items():
            if of_second is not _rate and not (total.done and other.done):
                continue
            before, after = getattr(total, name), getattr(other, name)
            samples = [_samples(run, total.kind, of_second) for run in (first, second)]
            found.append(
                Difference(
                    kind=total.kind,
                    figure=figure,
                    first=before,
                    second=after,
                    ratio=round(after / before, 3) if before else None,
                    is_real=differ(*samples),
                )
            )
    unlike = [
        f"{name}: {getattr(first, name)} and {getattr(second, name)}"
        for name in (field.name for field in fields(LoadResult))
        if name in SETTINGS and getattr(first, name) != getattr(second, name)
    ]
    overloaded = [run.machine_load is not None and run.machine_load.overloaded for run in (first, second)]
    if overloaded[0] != overloaded[1] and first.machine_load and second.machine_load:
        unlike.append(f"the machine was overloaded only in the {'first' if overloaded[0] else 'second'} run")
    return Comparison(differences=tuple(found), unlike=tuple(unlike))


def _samples(run: LoadResult, kind: str, of_second: Callable[[Second], float]) -> list[float]:
    """Sample a metric from each measured second. A second without a success has a rate of 0, but no latency."""
    return [of_second(row) for row in run.seconds_of(kind) if row.done or of_second is _rate]


def differ(first: Sequence[float], second: Sequence[float]) -> bool | None:
    """Whether the means of two series differ by more than their noise, or None if either series is too short."""
    if min(len(first), len(second)) < SECONDS_MIN:
        return None
    error = math.sqrt(squared_error(first) + squared_error(second))
    return abs(fmean(first) - fmean(second)) > STANDARD_ERRORS_MIN * error


def squared_error(series: Sequence[float]) -> float:
    """Return the squared standard error of a series' mean, corrected for autocorrelation.

    Adjacent seconds are correlated, for example by a compaction or a noisy neighbor, so the series holds less
    information than its length suggests.
    """
    spread = variance(series)
    if not spread:
        return 0.0
    mean = fmean(series)
    autocorrelation = sum((one - mean) * (other - mean) for one, other in pairwise(series)) / (len(series) - 1) / spread
    autocorrelation = min(max(autocorrelation, 0.0), 0.9)
    return spread / len(series) * (1 + autocorrelation) / (1 - autocorrelation)
