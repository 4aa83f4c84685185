"""Plans the reruns: which faults could change a request's result, and in which tests to try each fault. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from ..callers import Call, Origin, Use, path_of, place_of
from ..request_log import Request
from .dataflow import Writes, puts_back
from .injections import EMPTY_PAGE, KINDS, REPEAT, STALE, Injection
from .rivals import Change, Rivals
from .runs import DELIVERY, TRANSACTIONS, Run, reads_one_item

TESTS_PER_COMBINATION_MAX: Final = 3
# A line with many callers gets further tests, so that each caller has one.
CALLERS_PER_COMBINATION_MAX: Final = 10
# A rerun may take TIME_LIMIT_FACTOR times as long as the test, plus TIME_LIMIT_MARGIN_S.
TIME_LIMIT_FACTOR: Final = 5
TIME_LIMIT_MARGIN_S: Final = 15.0
# The margin for each run of a repeated call
CALL_MARGIN_S: Final = 3.0
# A rerun that repeats a call makes it about this many times at most.
REPEATS_PER_RERUN: Final = 30
_MINOR: Final = "minor"
_CHANGES_TABLES: Final = ("CreateTable", "UpdateTable", "DeleteTable")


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
    # Whether the call that sends the request also writes, and its writes after that request
    call_writes: bool
    later_writes: Sequence[Request] = ()
    # For a stale read: those of them that put its item back
    puts_back: Sequence[Request] = ()
    # The origins of those writes
    origins: Mapping[str, Origin] = field(default_factory=dict)
    test: str = ""
    duration_s: float = 0.0

    @property
    def repeated_function(self) -> str | None:
        """`path::function`, if the trial does all experiments with a call."""
        return self.combination[1] if self.injection.kind == REPEAT else None


def time_limits_s(injection: Injection | None, duration_s: float) -> tuple[float, float]:
    """Return how long a rerun and each of its repeated calls may take, for a test that has taken `duration_s`."""
    factor = REPEATS_PER_RERUN if injection and injection.repeats_call else TIME_LIMIT_FACTOR
    return factor * duration_s + TIME_LIMIT_MARGIN_S, TIME_LIMIT_FACTOR * duration_s + CALL_MARGIN_S


def trials_in(run: Run) -> Iterator[Trial]:
    """Yield a trial for the application's first request with each combination of fault, request shape and call path."""
    positions, writes, seen = Counter[tuple[str, str]](), Writes(run), set()
    similar = Counter((run.origin(request).step, request.caller, request.shape) for request in run.requests)
    for at, request in enumerate(run.requests):
        origin = run.origin(request)
        probes = [EMPTY_PAGE] if origin.uses is not None and request.outcome == "ok" else []
        paging = _way_to_try_pages(run, request, is_alone=similar[origin.step, request.caller, request.shape] == 1)
        for kind in (*request.faults, *probes):
            position = positions[kind, request.operation] = positions[kind, request.operation] + 1
            if not run.is_application(request) or not _could_matter(kind, request, paging):
                continue
            for case, missed_write in enumerate(writes.to_miss(request) if kind in STALE else [1]):
                if (way := (kind, request.shape, str(case), *origin.lines)) not in seen:
                    seen.add(way)
                    yield _trial(run, at, Injection(kind, request.operation, position, missed_write), way)
        writes.add(request)


def _trial(run: Run, at: int, injection: Injection, variant: tuple[str, ...]) -> Trial:
    request, later_writes = run.requests[at], run.writes_of_call(at)
    call_writes = request.is_write or bool(later_writes or run.writes_of_call(at, -1))
    # The table is no part of the combination, because many suites use random names.
    combination, path = [injection.kind, request.caller, request.shape], run.origin(request).path
    if _is_minor(injection.kind, run, request, call_writes=call_writes):
        # A helper that writes for many callers treats such a fault in the same way for all of them.
        similar = request.operation if request.is_write and request.caller else request.shape
        combination, path = [injection.kind, request.caller, similar, _MINOR], ()
    origins = {write.invocation_id: run.origin(write) for write in later_writes}
    puts = puts_back(run, at) if injection.kind in STALE else []
    return Trial(injection, request, tuple(combination), variant, path, call_writes, later_writes, puts, origins)


def _is_minor(kind: str, run: Run, request: Request, *, call_writes: bool) -> bool:
    """Whether a fault rarely leads to a finding, so that one test shows as much as several."""
    if kind == "conflict":
        return request.operation not in TRANSACTIONS or "condition" not in request.expressions
    if kind == "lost-response":
        # The SDK gives a transaction a token, which makes its retry harmless.
        return request.operation in TRANSACTIONS or not (request.increments or "condition" in request.expressions)
    if kind == "short-page":
        return run.origin(request).is_paginated
    return kind in STALE and not call_writes


def _could_matter(kind: str, request: Request, paging: str | None) -> bool:
    if request.outcome != "ok":
        return False
    if kind in ("short-page", EMPTY_PAGE):
        return kind == paging
    return kind in KINDS and (kind != "reorder" or request.items_returned > 1)


def _way_to_try_pages(run: Run, read: Request, *, is_alone: bool) -> str | None:
    """`is_alone` is false if the call sends further reads like this one."""
    is_paged = "short-page" in read.faults or read.operation == "Scan"
    if not is_paged or read.start_key is not None or reads_one_item(read):
        return None
    if run.origin(read).uses is None:
        # Nothing shows whether the code wants just one item, or just as many as its Limit.
        return "short-page" if read.limit is None and read.items_read > 1 else None
    if not run.ignores_rest(read):
        return "short-page" if read.items_read else None
    has_filter, uses = "filter" in read.expressions, run.uses(read)
    # Code that has got what it wanted need not look at the token. A page with fewer items shows whether it would.
    if read.limit is not None and not (has_filter and read.operation == "Scan"):
        return "short-page" if read.items_returned == read.limit else None
    if read.limit is None and read.items_returned and run.wants_all_items(read):
        # Parallel reads have no fixed order, so a short page might be aimed at one that has no items.
        return "short-page" if is_alone else EMPTY_PAGE
    is_search = read.operation == "Scan" and Use.SOME_ITEMS in uses and read.items_read > 0
    if uses and (is_search or (has_filter and (read.operation == "Scan" or read.items_returned))):
        return EMPTY_PAGE
    # The call's result or the test may yet show that more than the first item matters.
    return "short-page" if uses and read.items_returned and Use.FIRST_ITEM not in uses else None


def calls_in(run: Run) -> Iterator[tuple[Call, list[Request], str]]:
    """Yield each call that writes, with its requests, and with the reason if it cannot be repeated."""
    calls: dict[Call, list[Request]] = defaultdict(list)
    guarded: set[Call] = set()
    for at, request in enumerate(run.requests):
        if call := run.origin(request).call:
            calls[call].append(request)
            if len(calls[call]) == 1 and at and _is_guard(run, run.requests[at - 1], request):
                guarded.add(call)
    # A stream function would also run for the writes that restore the items.
    has_function = any(request.operation == DELIVERY for request in run.requests)
    for call, requests in calls.items():
        obstacles = {
            "their tests do not allow it": not run.allows_repeats,
            "their tests have a stream function": has_function,
            "a library writes on their behalf": call in guarded,
            "a mock takes part in them": not all(map(run.is_application, requests)),
            "they change tables": any(request.operation in _CHANGES_TABLES for request in requests),
        }
        if any(request.is_write and request.outcome == "ok" for request in requests):
            yield call, requests, next((reason for reason, applies in obstacles.items() if applies), "")


def _writer_of(run: Run, call: Call, requests: list[Request]) -> str:
    """Return `path::function` of the function that the test has called, or what identifies an HTTP route."""
    if (origin := run.origin(requests[0])).http_request:
        # The path may hold an id, and the outermost function may be middleware that all routes share.
        places = {place_of(line) for request in requests if request.is_write for line in run.origin(request).path}
        return " ".join([call.function, *sorted(places)])
    return f"{path_of(origin.lines[-1])}::{call.function}"


def _repeat_of(run: Run, call: Call, requests: list[Request]) -> Trial:
    writes = [request for request in requests if request.is_write]
    lines = sorted({line for write in writes for line in run.origin(write).lines})
    variant = tuple(dict.fromkeys(f"{request.caller} {request.shape} {request.outcome}" for request in requests))
    combination = REPEAT, _writer_of(run, call, requests), *lines, *[_MINOR] * (len(requests) == 1)
    return Trial(Injection(REPEAT, *call), writes[0], combination, variant, (), call_writes=True)


def _race_of(change: Change, other: Change) -> Trial:
    injection, origin = Injection("race", *change.call, rival=other.as_rival_of(change)), change.origin
    variant = other.write.caller, other.write.shape
    return Trial(injection, change.write, ("race", *origin.lines), variant, origin.path, call_writes=True)


def _is_guard(run: Run, earlier: Request, first: Request) -> bool:
    """Whether a library has written on behalf of a call before its `first` request, as an idempotency decorator does.

    Only the project's own function would be repeated, without that protection.
    """
    line_of_test = (run.origin(first).step or ("",))[0].rpartition(" at ")[0]
    return earlier.is_write and not run.is_application(earlier) and earlier.caller == line_of_test != ""


class Plan:
    """Collects the trials of a suite's passing tests."""

    def __init__(self) -> None:
        # The best trials by combination, then by variant.
        self._trials: dict[tuple[str, ...], dict[tuple[str, ...], list[Trial]]] = {}
        self._transactional_tables: set[str] = set()
        self._rivals = Rivals()
        self._durations_s: dict[str, float] = {}
        # The functions through which tests make calls that write, each with the reason why it is never repeated
        self.writers: dict[str, str] = {}

    def add(self, run: Run, test: str = "", duration_s: float = 0.0) -> None:
        for request in run.requests:
            if request.operation in TRANSACTIONS:
                self._transactional_tables.update(request.tables)
        calls = []
        for call, requests, obstacle in calls_in(run):
            writer = _writer_of(run, call, requests)
            self.writers[writer] = self.writers.get(writer, obstacle) and obstacle
            if not obstacle:
                calls.append((call, requests))
        self._durations_s[test] = duration_s
        self._rivals.add(test, run, calls)
        for trial in (*(_repeat_of(run, *call) for call in calls), *trials_in(run)):
            self._keep(trial, test)

    def _keep(self, trial: Trial, test: str) -> None:
        similar = self._trials.setdefault(trial.combination, {}).setdefault(trial.variant, [])
        similar.append(replace(trial, test=test, duration_s=self._durations_s[test]))
        similar.sort(key=_preference)
        # A repeated call is not judged by its test, so another test of the same variant would show the same.
        del similar[1 if trial.injection.repeats_call else TESTS_PER_COMBINATION_MAX :]

    def rounds(self) -> list[list[Trial]]:
        """Group the trials into rounds, each with at most one trial per `Trial.combination`.

        A run that has time for only a few rounds then still covers many combinations.
        """
        for change, other in self._rivals.pairs():
            self._keep(_race_of(change, other), change.test)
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
    """Sort key that puts calls that write and pages with several items first, and then the faster tests.

    Durations are rounded coarsely, so that the plan rarely depends on timing.
    """
    is_telling = trial.request.items_read > 1 if trial.injection.family == "short-page" else trial.call_writes
    return not is_telling, int(trial.duration_s).bit_length()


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
