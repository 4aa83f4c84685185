"""Aggregates and formats the report on eventually consistent reads, overall and by AZ.

Invariant: every figure is a lower bound that the history proves. Writes that may have been concurrent with a read do
not make it stale.
"""

import bisect
import itertools
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from testbed.histories.percentiles import percentile

# The upper bounds of the histogram's buckets, in milliseconds. A final bucket holds all larger values.
BUCKETS_MS = (1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10000)
PHANTOMS_SHOWN_MAX = 20


@dataclass(frozen=True, slots=True)
class ReadStaleness:
    """The proven staleness of one eventually consistent read.

    `versions` counts the versions newer than the returned one that were known when the read began. The first of these
    versions had been known for `stale_ms` milliseconds.
    """

    versions: int
    stale_ms: float
    went_back: bool
    missed_own_write: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadStatistics:
    """Statistics for a group of eventually consistent reads. An AZ is "" if it was not recorded or not grouped by.

    The `stale_ms` figures cover only stale reads, and measure the time from the acknowledgement of a newer value to the
    read's invocation. `histogram` has one count for each bound in BUCKETS_MS and one for larger values.
    `versions_behind` holds pairs of (number of newer versions, number of reads).
    """

    router_az: str
    served_az: str
    reads: int
    stale: int
    went_back: int
    missed_own_write: int
    stale_ms_p50: float
    stale_ms_p99: float
    stale_ms_max: float
    histogram: tuple[int, ...]
    versions_behind: tuple[tuple[int, int], ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionReport:
    """Statistics for all eventually consistent reads: in total, by router AZ, and by router AZ and serving AZ.

    `phantoms` describes reads of values that had not been written, which are violations. `unjudged` counts the reads of
    keys whose versions have no order, such as sets, banks and keys with repeated values.
    """

    total: ReadStatistics
    by_router_az: tuple[ReadStatistics, ...]
    by_az: tuple[ReadStatistics, ...]
    phantoms: tuple[str, ...]
    unjudged: int

    @property
    def is_sound(self) -> bool:
        """Whether every eventually consistent read returned a value that had been written."""
        return not self.phantoms


def summarize(seen: Sequence[ReadStaleness], router_az: str = "", served_az: str = "") -> ReadStatistics:
    ages = sorted(one.stale_ms for one in seen if one.versions)
    counts = Counter(bisect.bisect_left(BUCKETS_MS, age) for age in ages)
    versions = Counter(one.versions for one in seen if one.versions)
    return ReadStatistics(
        router_az=router_az,
        served_az=served_az,
        reads=len(seen),
        stale=len(ages),
        went_back=sum(one.went_back for one in seen),
        missed_own_write=sum(one.missed_own_write for one in seen),
        stale_ms_p50=percentile(ages, 0.5),
        stale_ms_p99=percentile(ages, 0.99),
        stale_ms_max=ages[-1] if ages else 0.0,
        histogram=tuple(counts[bucket] for bucket in range(len(BUCKETS_MS) + 1)),
        versions_behind=tuple(sorted(versions.items())),
    )


def bucket_names() -> list[str]:
    bounds = [0, *BUCKETS_MS]
    named = [f"{low}-{high} ms" for low, high in itertools.pairwise(bounds)]
    return [*named, f"> {bounds[-1]} ms"]


def to_text(report: SessionReport) -> str:
    lines = [_line("all", report.total)] if report.total.reads else ["no eventually consistent reads"]
    if report.total.stale:
        most = max(report.total.histogram)
        for name, count in zip(bucket_names(), report.total.histogram, strict=True):
            if count:
                lines.append(f"  stale for {name:>13} {count:>8} {'#' * max(1, round(40 * count / most))}")
        most_behind = report.total.versions_behind[:12]
        lines.append("  versions behind: " + ", ".join(f"{behind}: {count}" for behind, count in most_behind))
    for row in report.by_az:
        lines.append(_line(f"router in {row.router_az or '?'}, served from {row.served_az or '?'}", row))
    if report.unjudged:
        lines.append(f"{report.unjudged} reads of keys whose versions have no order (not checked)")
    lines += [f"PHANTOM: {phantom}" for phantom in report.phantoms[:PHANTOMS_SHOWN_MAX]]
    return "\n".join(lines)


def _line(name: str, row: ReadStatistics) -> str:
    stale = f"{row.stale} stale ({100 * row.stale / row.reads:.2f} %)"
    text = f"{name}: {row.reads} reads, {stale}, went back {row.went_back}, missed own write {row.missed_own_write}"
    if row.stale:
        text += f"; stale by p50 {row.stale_ms_p50:.1f}, p99 {row.stale_ms_p99:.1f}, max {row.stale_ms_max:.1f} ms"
    return text


def summarize_by_az(rows: Iterable[tuple[tuple[str, str], ReadStaleness]]) -> tuple[ReadStatistics, ...]:
    """Return the statistics for each pair of (router AZ, serving AZ)."""
    groups: dict[tuple[str, str], list[ReadStaleness]] = {}
    for pair, seen in rows:
        groups.setdefault(pair, []).append(seen)
    return tuple(summarize(seen, *pair) for pair, seen in sorted(groups.items()))
