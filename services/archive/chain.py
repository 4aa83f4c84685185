"""Which objects of a recording count, and which times they can bring back. Pure. Times are hybrid times.

Invariant: the table at a time T is a base that is valid by T, and on top of it the versions behind that base up to T.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import groupby, takewhile
from typing import Any, Final

from services.archive.runs import Run
from topology.settings.cluster import DAY_MS

FOREVER: Final = 2**64 - 1
# So many runs of one level make one of the next.
MERGED_RUNS: Final = 16
# Few changes get a new base only after so many intervals.
QUIET_INTERVALS: Final = 7
# Beyond so many there is one a day, whatever the settings say: a chain has to fit into one item.
FREQUENT_BASES_MAX: Final = 100


def end_of_ms(time_ms: int) -> int:
    """The last hybrid time of a millisecond."""
    return time_ms << 16 | 0xFFFF


@dataclass(slots=True)
class Base:
    """All items of the table. Those of one that was read while clients wrote are not of one moment."""

    run: Run = field(default_factory=Run)
    # It has every change up to the first time, and none behind the second.
    complete_time: int = 0
    valid_time: int = 0

    @staticmethod
    def from_json(plain: dict[str, Any]) -> Base:
        """The reverse of dataclasses.asdict."""
        return Base(**plain | {"run": Run(**plain["run"])})


@dataclass(slots=True)
class Chain:
    """Bases and runs of changes, each oldest first."""

    # What the names of all its objects begin with.
    root: str
    bases: list[Base] = field(default_factory=list)
    changes: list[Run] = field(default_factory=list)
    # Every change up to here is in a run.
    closed_time: int = 0

    @staticmethod
    def from_json(plain: dict[str, Any]) -> Chain:
        """The reverse of dataclasses.asdict."""
        bases, changes = map(Base.from_json, plain["bases"]), [Run(**run) for run in plain["changes"]]
        return Chain(plain["root"], list(bases), changes, plain["closed_time"])

    @property
    def runs(self) -> list[Run]:
        """Of bases and of changes."""
        return [base.run for base in self.bases] + self.changes

    @property
    def stored_bytes(self) -> int:
        return sum(run.stored_bytes for run in self.runs)

    def _runs_after(self, base: Base) -> list[Run]:
        return [run for run in self.changes if run.newest_time > base.complete_time]

    def _last_restorable_time(self, base: Base) -> int:
        """The last time that can be made of a base."""
        if base.run.damage:
            return -1
        return min((run.oldest_time - 1 for run in self._runs_after(base) if run.damage), default=FOREVER)

    def covering(self, first: int, last: int) -> Chain | None:
        """One base and the runs that bring back all times from `first` to `last`; None: there are none."""
        for base in reversed(self.bases):
            if base.valid_time <= first and last <= self._last_restorable_time(base):
                return Chain(
                    self.root, [base], [run for run in self._runs_after(base) if run.oldest_time <= last], last
                )
        return None

    @property
    def current_base(self) -> Base | None:
        """The base for now and all later times; None: the table has to be copied."""
        return next((base for base in reversed(self.bases) if self._last_restorable_time(base) == FOREVER), None)

    def missing(self) -> list[tuple[int, int]]:
        """First and last time of each span that damage has taken."""
        spans, gap_start = [], self.bases[0].valid_time if self.bases else FOREVER
        for first, last in sorted((base.valid_time, self._last_restorable_time(base)) for base in self.bases):
            if first <= last:
                if gap_start < first:
                    spans.append((gap_start, first - 1))
                gap_start = max(gap_start, last + 1)
        return [*spans, (gap_start, FOREVER)] if gap_start < FOREVER else spans

    def recent(self) -> list[Run]:
        """The runs behind the newest base. Only these are merged, so that older ones can expire with their base."""
        since = self.bases[-1].complete_time if self.bases else 0
        return list(takewhile(lambda run: run.newest_time > since and not run.damage, reversed(self.changes)))[::-1]

    def next_merge(self) -> list[Run]:
        """Neighbours that are to become one run; none: there are few enough."""
        for _, of_level in groupby(self.recent(), key=lambda run: run.level):
            if len(runs := list(of_level)) >= MERGED_RUNS:
                return runs[:MERGED_RUNS]
        return []

    def replace(self, runs: list[Run], merged: Run) -> None:
        """Put one run in the place of the neighbours that it was made of."""
        first = self.changes.index(runs[0])
        merged.level = 1 + max(run.level for run in runs)
        self.changes[first : first + len(runs)] = [merged]

    def needs_new_base(self, now_ms: int, interval_ms: int) -> bool:
        """Whether a new base is worth its bytes: it shortens restores, and lets what is older expire."""
        base, changed_bytes = self.bases[-1], sum(run.stored_bytes for run in self.recent())
        if len(self.bases) >= FREQUENT_BASES_MAX:
            interval_ms = max(interval_ms, DAY_MS)
        intervals = 1 if 4 * changed_bytes > base.run.stored_bytes else QUIET_INTERVALS
        return changed_bytes > 0 and now_ms - (base.valid_time >> 16) >= intervals * interval_ms

    def successor(self, earliest: int) -> Base | None:
        """The base that makes older ones unnecessary for all times from `earliest` on; None: nothing can expire."""
        intact = [base for base in self.bases[1:] if base.valid_time <= earliest and not base.run.damage]
        return intact[-1] if intact else None

    def expire(self, earliest: int) -> bool:
        """Forget what no time from `earliest` on needs; whether there was any."""
        if (base := self.successor(earliest)) is None:
            return False
        del self.bases[: self.bases.index(base)]
        self.changes[:] = self._runs_after(base)
        return True
