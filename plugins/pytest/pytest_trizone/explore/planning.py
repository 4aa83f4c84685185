"""Plans the reruns: which faults could change a request's result, and in which tests to try each fault. Pure."""

from __future__ import annotations

import json
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from ..callers import Call, place_of
from ..request_log import Request
from .runs import DELIVERY, TRANSACTIONS, Run, identities

STALE: Final = ("stale-read", "index-lag")
# SDKs absorb a single throttle, error or delay, so those are not tried.
KINDS: Final = ("lost-response", "unprocessed", "short-page", *STALE, "reorder", "conflict", "duplicate")
# The experiments with a repeated call. A rerun of the kind REPEAT does them all.
EXPERIMENTS: Final = ("race", "crash", "failed-write")
REPEAT: Final = "repeat"
# The kind of the finding that needs no fault
LIMIT_BEFORE_FILTER: Final = "limit-before-filter"
TESTS_PER_COMBINATION_MAX: Final = 3
# A line with many callers gets further tests, so that each caller has one.
CALLERS_PER_COMBINATION_MAX: Final = 10
# The number of writes of one call at which each experiment is done
POSITIONS_MAX: Final = 5
# A rerun may take TIME_LIMIT_FACTOR times as long as the test, plus TIME_LIMIT_MARGIN_S.
TIME_LIMIT_FACTOR: Final = 5
TIME_LIMIT_MARGIN_S: Final = 15.0
# The margin for each run of a repeated call
CALL_MARGIN_S: Final = 3.0
# A rerun that repeats a call makes it about this many times at most.
REPEATS_PER_RERUN: Final = 30
_CATCHES: Final = r"\b(except|suppress|finally|return_exceptions|catch|allSettled)\b"
_MINOR: Final = "minor"
_CHANGES_TABLES: Final = ("CreateTable", "UpdateTable", "DeleteTable")


@dataclass(frozen=True, slots=True)
class Injection:
    """One fault at one request of a test. Its text is the argument of --trizone-replay.

    For an experiment, `operation` and `position` are the members of the Call that is repeated.
    """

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
        if (
            match is None
            or match[1] not in (*KINDS, *EXPERIMENTS, LIMIT_BEFORE_FILTER)
            or (match[4] and match[1] not in STALE)
        ):
            raise ValueError(f"expected the token of a finding, such as lost-response:UpdateItem:1, not {text!r}")
        return cls(match[1], match[2], int(match[3]), int(match[4] or 1))

    def for_result(self, kind: str) -> Injection:
        """Return the injection that replays only the result of this kind."""
        return replace(self, kind=kind if kind in EXPERIMENTS else "failed-write") if self.kind == REPEAT else self

    @property
    def repeats_call(self) -> bool:
        return self.kind in (REPEAT, *EXPERIMENTS)

    @property
    def rule(self) -> dict[str, Any]:
        rule = {"kind": self.kind, "operation": self.operation, "skip": self.position - 1}
        return rule | {"skip_writes": self.missed_write - 1} if self.kind in STALE else rule


@dataclass(frozen=True, slots=True)
class Trial:
    """A planned rerun with one fault. `request` is the targeted request, as recorded in the run without faults."""

    injection: Injection
    request: Request
    # Trials with the same combination are alike, so only a few of them are run.
    combination: tuple[str, ...]
    # What else sets this trial apart from them: for a fault, the lines from the request to the test.
    variant: tuple[str, ...]
    # As in Origin
    path: tuple[str, ...]
    # Whether the call that sends the request also writes.
    call_writes: bool
    test: str = ""
    duration_s: float = 0.0


def time_limits_s(injection: Injection | None, duration_s: float) -> tuple[float, float]:
    """Return how long a rerun and each of its repeated calls may take, for a test that has taken `duration_s`."""
    factor = REPEATS_PER_RERUN if injection and injection.repeats_call else TIME_LIMIT_FACTOR
    return factor * duration_s + TIME_LIMIT_MARGIN_S, TIME_LIMIT_FACTOR * duration_s + CALL_MARGIN_S


def trials_in(run: Run) -> Iterator[Trial]:
    """Yield a trial for the application's first request with each combination of fault, request shape and call path."""
    positions, writes, seen = Counter[tuple[str, str]](), _Writes(), set()
    for at, request in enumerate(run.requests):
        for kind in request.faults:
            positions[kind, request.operation] += 1
            origin = run.origin(request)
            way = kind, request.shape, origin.lines
            if way in seen or not run.is_application(request) or not _could_matter(kind, request):
                continue
            if missed_write := writes.latest_for(request) if kind in STALE else 1:
                seen.add(way)
                injection = Injection(kind, request.operation, positions[kind, request.operation], missed_write)
                # The table is no part of the combination, because many suites use random names.
                combination = kind, request.caller, request.shape
                call_writes = request.is_write or run.call_writes(at)
                trial = Trial(injection, request, combination, origin.lines, origin.path, call_writes)
                if _is_minor(kind, run, request, call_writes=call_writes):
                    # Any one caller of a read may crash on a missing item.
                    trial = replace(trial, combination=(*combination, _MINOR), path=trial.path if kind in STALE else ())
                yield trial
        if request.is_write:
            # Data that the test itself writes represents old data, which a stale read would not miss.
            writes.add(request, is_old=not run.is_application(request))


def _is_minor(kind: str, run: Run, request: Request, *, call_writes: bool) -> bool:
    """Whether a fault rarely leads to a finding, so that one test shows as much as several."""
    if kind == "conflict":
        return not run.may_mistake_conflict(request)
    if kind == "lost-response":
        # The SDK gives a transaction a token, which makes its retry harmless.
        return request.operation in TRANSACTIONS or not (request.increments or "condition" in request.expressions)
    return kind in STALE and not call_writes


def repeats_in(run: Run) -> Iterator[Trial]:
    """Yield a trial for each call into the application that is worth repeating."""
    # A stream function would also run for the writes that restore the items.
    if not run.allows_repeats or any(request.operation == DELIVERY for request in run.requests):
        return
    calls: dict[Call, list[Request]] = defaultdict(list)
    guarded: set[Call] = set()
    for at, request in enumerate(run.requests):
        if call := run.origin(request).call:
            calls[call].append(request)
            if len(calls[call]) == 1 and at and _is_guard(run, run.requests[at - 1], request):
                guarded.add(call)
    for call, requests in calls.items():
        is_repeatable = call not in guarded and not any(one.operation in _CHANGES_TABLES for one in requests)
        if is_repeatable and any(repeat_positions(replace(run, requests=requests))):
            writes = [request for request in requests if request.is_write]
            lines = sorted({line for write in writes for line in run.origin(write).lines})
            variant = tuple(dict.fromkeys(f"{one.caller} {one.shape} {one.outcome}" for one in requests))
            yield Trial(Injection(REPEAT, *call), writes[0], (REPEAT, *lines), variant, (), call_writes=True)


def _is_guard(run: Run, earlier: Request, first: Request) -> bool:
    """Whether a library has written on behalf of a call before its `first` request, as an idempotency decorator does.

    Only the project's own function would be repeated, without that protection.
    """
    line_of_test = (run.origin(first).step or ("",))[0].rpartition(" at ")[0]
    return earlier.is_write and not run.is_application(earlier) and earlier.caller == line_of_test


def repeat_positions(call: Run) -> Iterator[tuple[str, int]]:
    """Yield each experiment with the position of a write at which to do it. `call` has the requests of one call."""
    writes = [at for at, request in enumerate(call.requests) if request.is_write and request.outcome == "ok"]
    candidates = {
        "race": [at for at in writes if at > 0],
        "crash": writes[1:],
        "failed-write": [at for at in writes if call.mentions(call.requests[at], _CATCHES)],
    }
    for kind, positions in candidates.items():
        # The first write of a loop stands for the others.
        firsts = {(call.requests[at].shape, call.origin(call.requests[at]).lines): at for at in reversed(positions)}
        yield from ((kind, at) for at in sorted(firsts.values())[:POSITIONS_MAX])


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

    def add(self, write: Request, *, is_old: bool) -> None:
        self._count += 1
        if write.outcome == "ok":
            values = [(one["table"], json.dumps(value)) for one in write.keys for value in one["key"].values()]
            self._latest |= dict.fromkeys(
                [*identities(write.keys), *values, *write.tables], 0 if is_old else self._count
            )

    def latest_for(self, read: Request) -> int:
        """Return the number of the application's latest write that the read could return, or 0 if there is none."""
        subjects: list[object] = [*identities(read.keys)] or [*read.tables]
        if read.operation == "Query" and not read.index and isinstance(read.values, Mapping) and read.values:
            subjects = [(table, json.dumps(value)) for table in read.tables for value in read.values.values()]
        return max((self._latest.get(subject, 0) for subject in subjects), default=0)


class Plan:
    """Collects the trials of a suite's passing tests."""

    def __init__(self) -> None:
        # The best trials by combination, then by variant.
        self._trials: dict[tuple[str, ...], dict[tuple[str, ...], list[Trial]]] = {}
        self._transactional_tables: set[str] = set()

    def add(self, run: Run, test: str = "", duration_s: float = 0.0) -> None:
        for request in run.requests:
            if request.operation in TRANSACTIONS:
                self._transactional_tables.update(request.tables)
        for trial in (*repeats_in(run), *trials_in(run)):
            similar = self._trials.setdefault(trial.combination, {}).setdefault(trial.variant, [])
            similar.append(replace(trial, test=test, duration_s=duration_s))
            similar.sort(key=_preference)
            # A repeated call is not judged by its test, so another test of the same variant would show the same.
            del similar[1 if trial.injection.kind == REPEAT else TESTS_PER_COMBINATION_MAX :]

    def rounds(self) -> list[list[Trial]]:
        """Group the trials into rounds, each with at most one trial per `Trial.combination`.

        A run that has time for only a few rounds then still covers many combinations.
        """
        chosen = [
            _choose(ways, 1 if _MINOR in key else TESTS_PER_COMBINATION_MAX) for key, ways in self._trials.items()
        ]
        return [
            [trials[number] for trials in chosen if number < len(trials) and self._can_happen(trials[number])]
            for number in range(max([TESTS_PER_COMBINATION_MAX, *map(len, chosen)]))
        ]

    def _can_happen(self, trial: Trial) -> bool:
        """Whether the fault is realistic. A conflict requires that some write transaction uses the table."""
        return trial.injection.kind != "conflict" or not self._transactional_tables.isdisjoint(trial.request.tables)


def _preference(trial: Trial) -> tuple[bool, int]:
    """Sort key that puts the trials of calls that write first, and among equals those of faster tests.

    Durations are rounded coarsely, so that the plan rarely depends on timing.
    """
    return not trial.call_writes, int(trial.duration_s).bit_length()


def _choose(ways: Mapping[tuple[str, ...], list[Trial]], tests_max: int) -> list[Trial]:
    """Choose among the trials of one combination, which `ways` holds by variant.

    One function can send requests for many callers, so each caller gets a trial. Then every variant gets one before
    any gets a second, except in tests that are much slower than the first.
    """
    ranked = [(rank, trial) for similar in ways.values() for rank, trial in enumerate(similar)]
    trials = [trial for _, trial in sorted(ranked, key=lambda one: (one[0], _preference(one[1])))]
    by_caller: dict[str, Trial] = {}
    for trial in trials:
        if len(trial.path) > 1 and len(by_caller) < CALLERS_PER_COMBINATION_MAX:
            by_caller.setdefault(place_of(trial.path[1]), trial)
    slowness_max = _preference(trials[0])[1] + 1
    others = [one for one in trials if one not in by_caller.values() and _preference(one)[1] <= slowness_max]
    return [*by_caller.values(), *others[: max(0, tests_max - len(by_caller))]]
