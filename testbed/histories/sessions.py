"""Measures eventually consistent reads: their staleness, and whether they went backwards or missed the client's writes.

Invariant: only what the history proves is counted. A version is known once its write, or a call that saw it, has
returned. One version is newer than another if its write was invoked after the other was known. Concurrent calls never
count as stale.
"""

import bisect
import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from testbed.histories import chains
from testbed.histories.records import Action, Call, by_key, elements_of
from testbed.histories.staleness import ReadStaleness, SessionReport, summarize, summarize_by_az

# Limits the cost of counting newer versions. A read that is further behind is reported with this number.
VERSIONS_COUNTED_MAX = 10_000


class Versions(Protocol):
    """Orders the versions of one key by giving each version a number, its *mark*.

    Each read has a *limit*. The versions whose mark exceeds the limit are newer than the version that the read saw.
    """

    def phantom(self, read: Call) -> str:
        """If no write can have produced the value that `read` saw, return the reason. Otherwise return ""."""

    def limit(self, read: Call) -> float:
        """Return the limit of `read`: a version with a higher mark is newer than the version that `read` saw."""

    def mark(self, call: Call) -> float | None:
        """Return the mark (the position in version order) of the version that a call read or wrote, or None if
        unknown.
        """

    def behind(self, limit: float, at: float) -> tuple[int, float]:
        """Return the number of versions above `limit` that were known before `at`, and when the first became known."""


def report_sessions(calls: Iterable[Call]) -> SessionReport:
    """Measure the eventually consistent reads of a history against the writes of all clients."""
    rows: list[tuple[tuple[str, str], ReadStaleness]] = []
    phantoms: list[str] = []
    unjudged = 0
    for own in by_key(calls).values():
        reads = [call for call in own if call.is_eventual and not call.is_open]
        if not reads:
            continue
        versions = _versions(own)
        if versions is None:
            unjudged += len(reads)
            continue
        phantoms += [f"{why}: {read.describe()}" for read in reads if (why := versions.phantom(read))]
        sound = [read for read in reads if not versions.phantom(read)]
        rows += _measure_reads(sound, own, versions)
    return SessionReport(
        total=summarize([seen for _, seen in rows]),
        by_router_az=summarize_by_az(((router_az, ""), seen) for (router_az, _), seen in rows),
        by_az=summarize_by_az(rows),
        phantoms=tuple(phantoms),
        unjudged=unjudged,
    )


def _versions(calls: Sequence[Call]) -> Versions | None:
    written = {call.action for call in calls} - {Action.READ}
    if written in ({Action.ADD}, {Action.APPEND}):
        return _CountedVersions.of(calls)
    return _RegisterVersions.of(calls) if chains.is_unique_register(calls) else None


def _measure_reads(
    reads: Sequence[Call], calls: Sequence[Call], versions: Versions
) -> list[tuple[tuple[str, str], ReadStaleness]]:
    seen_before = _ClientMarks.of((read for read in reads), versions)
    own_writes = _ClientMarks.of(
        (call for call in calls if call.action is not Action.READ and not call.is_open and not call.failed), versions
    )
    rows = []
    for read in reads:
        limit = versions.limit(read)
        newer, since = versions.behind(limit, read.invoked_at)
        rows.append(
            (
                (read.router_az, read.served_az),
                ReadStaleness(
                    newer,
                    (read.invoked_at - since) * 1000 if newer else 0.0,
                    seen_before.highest(read.client, read.invoked_at) > limit,
                    own_writes.highest(read.client, read.invoked_at) > limit,
                ),
            )
        )
    return rows


@dataclass(slots=True)
class _ClientMarks:
    """For each client, when each of its calls returned, and the newest version's mark that it had seen by then."""

    times: dict[str, list[float]] = field(default_factory=dict)
    marks: dict[str, list[float]] = field(default_factory=dict)

    @classmethod
    def of(cls, calls: Iterable[Call], versions: Versions) -> _ClientMarks:
        marks = cls()
        for call in sorted(calls, key=lambda call: call.returned_at):
            mark = versions.mark(call)
            if mark is None:
                continue
            highest = marks.marks.setdefault(call.client, [])
            marks.times.setdefault(call.client, []).append(call.returned_at)
            highest.append(max(mark, highest[-1]) if highest else mark)
        return marks

    def highest(self, client: str, before: float) -> float:
        """Return the highest mark of the client's calls that returned before `before`, or -inf if there is none."""
        position = bisect.bisect_left(self.times.get(client, ()), before) if client else 0
        return self.marks[client][position - 1] if position else -math.inf


@dataclass(slots=True)
class _RegisterVersions:
    """The versions of a register with unique values. A version's mark is the invocation time of its write."""

    invoked_at: dict[str, float]
    known_at: dict[str, float]
    # (invocation time, return time) of each deletion
    deletions: list[tuple[float, float]]
    # (time when known, invocation time) of each version, sorted
    order: list[tuple[float, float]]

    @classmethod
    def of(cls, calls: Sequence[Call]) -> _RegisterVersions:
        invoked_at: dict[str, float] = {}
        known_at: dict[str, float] = {}
        deletions = []
        for call in calls:
            if call.failed or call.action is Action.READ:
                pass
            elif call.action is Action.DELETE:
                deletions.append((call.invoked_at, call.returned_at))
            elif call.value is not None:
                invoked_at[call.value] = call.invoked_at
                known_at[call.value] = min(call.returned_at, known_at.get(call.value, math.inf))
            shown = call.observed if call.observed is not None else None if call.failed else call.expected
            if shown is not None:
                known_at[shown] = min(call.returned_at, known_at.get(shown, math.inf))
        order = [(known, invoked_at[value]) for value, known in known_at.items() if value in invoked_at]
        order += [(returned, invoked) for invoked, returned in deletions]
        return cls(invoked_at, known_at, deletions, sorted(one for one in order if one[0] < math.inf))

    def phantom(self, read: Call) -> str:
        if read.observed is None or self.invoked_at.get(read.observed, math.inf) <= read.returned_at:
            return ""
        return "written later" if read.observed in self.invoked_at else "never written"

    def limit(self, read: Call) -> float:
        """Return the earliest time at which a completed call showed the value that `read` saw.

        If the read found no item, return the latest end of any deletion that began before the read returned.
        """
        if read.observed is not None:
            return self.known_at[read.observed]
        return max((returned for invoked, returned in self.deletions if invoked <= read.returned_at), default=-math.inf)

    def mark(self, call: Call) -> float | None:
        if call.action is Action.READ:
            return None if call.observed is None else self.invoked_at[call.observed]
        return call.invoked_at

    def behind(self, limit: float, at: float) -> tuple[int, float]:
        newer, since = 0, at
        for position in range(bisect.bisect_left(self.order, (at,)) - 1, -1, -1):
            known, invoked = self.order[position]
            if known <= limit or newer == VERSIONS_COUNTED_MAX:
                break
            if invoked > limit:
                newer, since = newer + 1, known
        return newer, since


@dataclass(slots=True)
class _CountedVersions:
    """The versions of a counter or an append-only list. A version's mark is the count or the list's length."""

    is_list: bool
    # Each time at which a new highest count became known, and that count.
    times: list[float]
    numbers: list[float]
    attempts: list[float]
    elements: dict[str, float]

    @classmethod
    def of(cls, calls: Sequence[Call]) -> _CountedVersions:
        is_list = any(call.action is Action.APPEND for call in calls)
        changes = [call for call in calls if call.action is not Action.READ and not call.failed]
        elements = {call.value or "": call.invoked_at for call in changes}
        found = cls(is_list, [], [], sorted(call.invoked_at for call in changes), elements)
        acknowledged = 0
        for call in sorted((call for call in calls if not call.is_open), key=lambda call: call.returned_at):
            acknowledged += call.action is not Action.READ and not call.failed
            number = max(acknowledged, found.mark(call) or 0)
            if not found.numbers or number > found.numbers[-1]:
                found.times.append(call.returned_at)
                found.numbers.append(number)
        return found

    def phantom(self, read: Call) -> str:
        if self.is_list:
            phantoms = [
                element
                for element in elements_of(read.observed)
                if self.elements.get(element, math.inf) > read.returned_at
            ]
            return f"{phantoms[0]!r} was not appended" if phantoms else ""
        tried = bisect.bisect_right(self.attempts, read.returned_at)
        return f"only {tried} additions had been attempted" if int(read.observed or "0") > tried else ""

    def limit(self, read: Call) -> float:
        return self.mark(read) or 0

    def mark(self, call: Call) -> float | None:
        if call.observed is None:
            return 0 if call.action is Action.READ else None
        return len(elements_of(call.observed)) if self.is_list else int(call.observed)

    def behind(self, limit: float, at: float) -> tuple[int, float]:
        position = bisect.bisect_left(self.times, at)
        if not position or self.numbers[position - 1] <= limit:
            return 0, at
        return int(self.numbers[position - 1] - limit), self.times[bisect.bisect_right(self.numbers, limit)]
