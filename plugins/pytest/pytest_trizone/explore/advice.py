"""Risky patterns in a run without faults. Pure. A rule belongs here only if it is rarely wrong on real suites."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ..request_log import Request
from .findings import Finding, Problem, Verdict
from .runs import Run, identities

# A filter is wasteful if it reads at least FILTER_ITEMS_MIN items and returns at most FILTER_SHARE_MAX of them.
FILTER_ITEMS_MIN: Final = 20
FILTER_SHARE_MAX: Final = 0.25


def advice_for(run: Run) -> Iterator[Finding]:
    for at, request in enumerate(run.requests):
        if request.outcome == "ok" and run.is_application(request) and (problem := _problem_of(run, at)):
            yield Finding(problem, problem.value, request, Verdict.ADVICE)


def _problem_of(run: Run, at: int) -> Problem | None:
    request = run.requests[at]
    if request.operation in ("PutItem", "UpdateItem") and "condition" not in request.expressions:
        if request.increments:
            return Problem.UNGUARDED_INCREMENT
        earlier = next(iter(run.rest_of_call(at, -1)), None)
        if earlier is not None and _is_read_of(earlier, request):
            return Problem.LOST_UPDATE
    if request.expired:
        return Problem.EXPIRED
    is_wasteful = request.items_read >= max(FILTER_ITEMS_MIN, request.items_returned / FILTER_SHARE_MAX)
    return Problem.WASTEFUL_FILTER if is_wasteful and "filter" in request.expressions else None


def _is_read_of(read: Request, write: Request) -> bool:
    return read.operation == "GetItem" and identities(read.keys) == identities(write.keys)
