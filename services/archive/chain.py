"""Tracks which objects make up a recording, and which times they can restore. Pure. Times are hybrid times.

A recording consists of bases, which are full copies of the table, and of runs of changes. Invariant: the table at time
T equals a base whose `valid_time` is at most T, plus the later changes up to T.
"""

from dataclasses import dataclass, field
from itertools import groupby, takewhile
from typing import Any, Final

from services.archive.runs import Run
from topology.settings.cluster import DAY_MS

FOREVER: Final = 2**64 - 1
# The number of runs of one level that are merged into one run of the next level.
MERGED_RUNS: Final = 16
# A table with few changes gets a new base only after this many base intervals.
QUIET_INTERVALS: Final = 7
# Beyond this many bases, at most one is added per day regardless of the settings: a chain must fit into one item.
FREQUENT_BASES_MAX: Final = 100


def end_of_ms(time_ms: int) -> int:
    return time_ms << 16 | 0xFFFF


@dataclass(slots=True)
class Base:
    """A full copy of a table's items. If clients wrote during the copy, it does not reflect a single point in time."""

    run: Run = field(default_factory=Run)
    # The base includes every change up to `complete_time`, and no change after `valid_time`.
    complete_time: int = 0
    valid_time: int = 0

    @staticmethod
    def from_json(plain: dict[str, Any]) -> Base:
        return Base(**{**plain, "run": Run(**plain["run"])})


@dataclass(slots=True)
class Chain:
    """The bases and the runs of changes of one recording, each list oldest first."""

    # The common prefix of the chain's object names.
    root: str
    bases: list[Base] = field(default_factory=list)
    changes: list[Run] = field(default_factory=list)
    # Every change up to this time is stored in a run.
    closed_time: int = 0
    # The first and last millisecond of each span in which hybrid time was ahead of the wall clock.
    ahead: list[list[int]] = field(default_factory=list)

    @staticmethod
    def from_json(plain: dict[str, Any]) -> Chain:
        bases, changes = map(Base.from_json, plain["bases"]), [Run(**run) for run in plain["changes"]]
        return Chain(plain["root"], list(bases), changes, plain["closed_time"], plain.get("ahead", []))

    @property
    def runs(self) -> list[Run]:
        return [base.run for base in self.bases] + self.changes

    @property
    def stored_bytes(self) -> int:
        return sum(run.stored_bytes for run in self.runs)

    @property
    def closed_ms(self) -> int:
        """The last millisecond whose changes are all stored."""
        return max(0, ((self.closed_time + 1) >> 16) - 1)

    @property
    def is_closed(self) -> bool:
        """Whether a restore to `closed_ms` includes everything that is stored."""
        times = [base.valid_time for base in self.bases] + [run.newest_time for run in self.changes]
        return max(times, default=0) >> 16 <= self.closed_ms

    def _runs_after(self, base: Base) -> list[Run]:
        return [run for run in self.changes if run.newest_time > base.complete_time]

    def _last_restorable_time(self, base: Base) -> int:
        """Return the last time that `base` can restore before reaching a damaged run, or -1 if `base` is damaged."""
        if base.run.damage:
            return -1
        return min((run.oldest_time - 1 for run in self._runs_after(base) if run.damage), default=FOREVER)

    def covering(self, first: int, last: int) -> Chain | None:
        """Return a chain with one base that restores all times from `first` to `last`, or None if there is none."""
        for base in reversed(self.bases):
            if base.valid_time <= first and last <= self._last_restorable_time(base):
                return Chain(
                    self.root, [base], [run for run in self._runs_after(base) if run.oldest_time <= last], last
                )
        return None

    @property
    def current_base(self) -> Base | None:
        """The newest base that can restore the current time, or None if the table must be copied again."""
        return next((base for base in reversed(self.bases) if self._last_restorable_time(base) == FOREVER), None)

    def missing(self) -> list[tuple[int, int]]:
        """Return the first and last time of each span that cannot be restored because of damage."""
        spans, gap_start = [], self.bases[0].valid_time if self.bases else FOREVER
        for first, last in sorted((base.valid_time, self._last_restorable_time(base)) for base in self.bases):
            if first <= last:
                if gap_start < first:
                    spans.append((gap_start, first - 1))
                gap_start = max(gap_start, last + 1)
        return [*spans, (gap_start, FOREVER)] if gap_start < FOREVER else spans

    def recent(self) -> list[Run]:
        """Return the runs of changes after the newest base, which are the only runs that may be merged.

        Older runs stay separate, so that they can expire together with their base.
        """
        since = self.bases[-1].complete_time if self.bases else 0
        return list(takewhile(lambda run: run.newest_time > since and not run.damage, reversed(self.changes)))[::-1]

    def next_merge(self) -> list[Run]:
        """Return the adjacent runs to merge next, or an empty list if no merge is due."""
        for _, of_level in groupby(self.recent(), key=lambda run: run.level):
            if len(runs := list(of_level)) >= MERGED_RUNS:
                return runs[:MERGED_RUNS]
        return []

    def replace(self, runs: list[Run], merged: Run) -> None:
        """Replace adjacent runs with the run that was merged from them."""
        first = self.changes.index(runs[0])
        merged.level = 1 + max(run.level for run in runs)
        self.changes[first : first + len(runs)] = [merged]

    def needs_new_base(self, now_ms: int, interval_ms: int) -> bool:
        """Whether a new base is worth its storage cost. A new base speeds up restores and lets older objects expire."""
        base, changed_bytes = self.bases[-1], sum(run.stored_bytes for run in self.recent())
        if len(self.bases) >= FREQUENT_BASES_MAX:
            interval_ms = max(interval_ms, DAY_MS)
        intervals = 1 if 4 * changed_bytes > base.run.stored_bytes else QUIET_INTERVALS
        return changed_bytes > 0 and now_ms - (base.valid_time >> 16) >= intervals * interval_ms

    def successor(self, earliest: int) -> Base | None:
        """Return the newest intact base that can restore the time `earliest`, or None if it would replace no older
        base.
        """
        intact = [base for base in self.bases[1:] if base.valid_time <= earliest and not base.run.damage]
        return intact[-1] if intact else None

    def expire(self, earliest: int) -> bool:
        """Drop the bases and runs that are needed only to restore to a time before `earliest`. Return whether any
        were.
        """
        if (base := self.successor(earliest)) is None:
            return False
        del self.bases[: self.bases.index(base)]
        self.changes[:] = self._runs_after(base)
        return True
