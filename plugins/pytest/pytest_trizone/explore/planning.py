"""Plans the reruns: which faults could change a request's result, and in which tests to try each fault. Pure."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from ..request_log import Request
from .runs import Run, identities

STALE: Final = ("stale-read", "index-lag")
# SDKs absorb a single throttle, error or delay, so those are not tried.
KINDS: Final = ("lost-response", "unprocessed", "short-page", *STALE, "reorder", "conflict", "duplicate")
TESTS_PER_COMBINATION_MAX: Final = 3
_TRANSACTIONS: Final = ("TransactWriteItems", "ExecuteTransaction")


@dataclass(frozen=True, slots=True)
class Injection:
    """One fault at one request of a test. Its text is the argument of --trizone-replay."""

    kind: str
    operation: str
    # The 1-based position among the requests with this operation to which the fault can apply.
    position: int
    # For a stale read: the 1-based position, among all writes, of the first write that the read misses.
    missed_write: int = 1

    def __str__(self) -> str:
        return f"{self.kind}:{self.operation}:{self.position}" + (f":{self.missed_write}" if self.kind in STALE else "")

    @classmethod
    def parse(cls, text: str) -> Injection:
        """Parse the argument of --trizone-replay. Raises ValueError."""
        match = re.fullmatch(r"([a-z-]+):(\w+):([1-9][0-9]*)(?::([1-9][0-9]*))?", text)
        if match is None or match[1] not in KINDS or (match[4] and match[1] not in STALE):
            raise ValueError(f"expected the token of a finding, such as lost-response:UpdateItem:1, not {text!r}")
        return cls(match[1], match[2], int(match[3]), int(match[4] or 1))

    @property
    def rule(self) -> dict[str, Any]:
        rule = {"kind": self.kind, "operation": self.operation, "skip": self.position - 1}
        return rule | {"skip_writes": self.missed_write - 1} if self.kind in STALE else rule


@dataclass(frozen=True, slots=True)
class Trial:
    """A planned rerun with one fault. `request` is the targeted request, as recorded in the run without faults."""

    injection: Injection
    request: Request
    # The call path from the test to the request, innermost first.
    lines: tuple[str, ...]
    # Whether the call that sends the request also writes.
    call_writes: bool
    test: str = ""
    duration_s: float = 0.0

    @property
    def combination(self) -> tuple[str, ...]:
        """The fault, calling line and request shape. The table is omitted, because many suites use random names."""
        return self.injection.kind, self.request.caller, self.request.shape


def trials_in(run: Run) -> Iterator[Trial]:
    """Yield a trial for the application's first request with each combination of fault, request shape and call path."""
    positions, writes, seen = Counter[tuple[str, str]](), _Writes(), set()
    for at, request in enumerate(run.requests):
        for kind in request.faults:
            positions[kind, request.operation] += 1
            lines = run.origin(request).lines
            way = kind, request.shape, lines
            if way in seen or not run.is_application(request) or not _could_matter(kind, request):
                continue
            if missed_write := writes.latest_for(request) if kind in STALE else 1:
                seen.add(way)
                injection = Injection(kind, request.operation, positions[kind, request.operation], missed_write)
                yield Trial(injection, request, lines, request.is_write or run.call_writes(at))
        if request.is_write:
            # Data that the test itself writes represents old data, which a stale read would not miss.
            writes.add(request, is_relevant=request.outcome == "ok" and run.is_application(request))


def _could_matter(kind: str, request: Request) -> bool:
    if kind not in KINDS or request.outcome != "ok":
        return False
    if kind == "short-page":
        # A caller that sets a Limit expects to get only a part, and one that continues a read can handle pages.
        return request.limit is None and request.start_key is None and request.items_read > 1
    return kind != "reorder" or request.items_returned > 1


class _Writes:
    """Finds the write that a stale read should miss."""

    def __init__(self) -> None:
        self._count = 0
        # The number of the latest write, by item, by key attribute value and by table.
        self._latest: dict[object, int] = {}

    def add(self, write: Request, *, is_relevant: bool) -> None:
        self._count += 1
        if is_relevant:
            values = [(one["table"], json.dumps(value)) for one in write.keys for value in one["key"].values()]
            self._latest |= dict.fromkeys([*identities(write.keys), *values, *write.tables], self._count)

    def latest_for(self, read: Request) -> int:
        """Return the number of the application's latest write that the read could return, or 0 if there is none."""
        subjects: list[object] = [*identities(read.keys)] or [*read.tables]
        if read.operation == "Query" and not read.index and isinstance(read.values, Mapping) and read.values:
            subjects = [(table, json.dumps(value)) for table in read.tables for value in read.values.values()]
        return max((self._latest.get(subject, 0) for subject in subjects), default=0)


class Plan:
    """Collects the trials of a suite's passing tests."""

    def __init__(self) -> None:
        # The best trials by combination, then by call path.
        self._trials: dict[tuple[str, ...], dict[tuple[str, ...], list[Trial]]] = {}
        self._transactional_tables: set[str] = set()

    def add(self, run: Run, test: str = "", duration_s: float = 0.0) -> None:
        for request in run.requests:
            if request.operation in _TRANSACTIONS:
                self._transactional_tables.update(request.tables)
        for trial in trials_in(run):
            similar = self._trials.setdefault(trial.combination, {}).setdefault(trial.lines, [])
            similar.append(replace(trial, test=test, duration_s=duration_s))
            similar.sort(key=_preference)
            del similar[TESTS_PER_COMBINATION_MAX:]

    def rounds(self) -> list[list[Trial]]:
        """Group the trials into rounds, each with at most one trial per `Trial.combination`.

        A run that has time for only a few rounds then still covers many combinations.
        """
        chosen = [_choose(ways) for ways in self._trials.values()]
        return [
            [trials[number] for trials in chosen if number < len(trials) and self._can_happen(trials[number])]
            for number in range(TESTS_PER_COMBINATION_MAX)
        ]

    def _can_happen(self, trial: Trial) -> bool:
        """Whether the fault is realistic. A conflict requires that some write transaction uses the table."""
        return trial.injection.kind != "conflict" or not self._transactional_tables.isdisjoint(trial.request.tables)


def _preference(trial: Trial) -> tuple[bool, int]:
    """Sort key that puts the trials of calls that write first, and among equals those of faster tests.

    Durations are rounded coarsely, so that the plan rarely depends on timing.
    """
    return not trial.call_writes, int(trial.duration_s).bit_length()


def _choose(ways: Mapping[tuple[str, ...], list[Trial]]) -> list[Trial]:
    """Order trials so that every call path gets one trial before any path gets a second.

    `ways` holds the trials by call path. Paths matter because one function can send requests for many callers.
    """
    ranked = [(rank, trial) for similar in ways.values() for rank, trial in enumerate(similar)]
    return [trial for _, trial in sorted(ranked, key=lambda one: (one[0], _preference(one[1])))]
