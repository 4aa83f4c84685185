"""Risky patterns in a run without faults. Pure. A rule belongs here only if it is rarely wrong on real suites."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from ..request_log import Request
from .findings import Finding, Problem, Verdict
from .runs import Run, identities

# A filter is wasteful if it reads at least FILTER_ITEMS_MIN items and returns at most FILTER_SHARE_MAX of them.
FILTER_ITEMS_MIN: Final = 20
FILTER_SHARE_MAX: Final = 0.25
_LIMIT_PLUS_ONE: Final = r"(?i)\blimit\b.*\+ *1\b"


def results_without_faults(run: Run) -> Iterator[Finding]:
    """Yield advice, and the one kind of finding that needs no fault: a Limit that hides items from a filter."""
    for at, request in enumerate(run.requests):
        if request.outcome == "ok" and run.is_application(request):
            problem = _problem_of_write(run, at) if request.is_write else _problem_of_read(run, request)
            if problem is None:
                continue
            # A Query that has filled its page may only ask whether the newest item matches.
            is_short = request.last_key and request.items_returned < (request.limit or 0)
            is_wrong = problem is Problem.LIMIT_BEFORE_FILTER and (request.operation == "Scan" or is_short)
            # Without its source, the code may well ask for the next page when it needs one.
            verdict = Verdict.FINDING if is_wrong and any(run.sources(request)) else Verdict.ADVICE
            yield Finding(problem, problem.value, request, verdict)


def _problem_of_write(run: Run, at: int) -> Problem | None:
    write = run.requests[at]
    if write.operation not in ("PutItem", "UpdateItem", "TransactWriteItems") or "condition" in write.expressions:
        return None
    if write.increments:
        # The SDK gives a transaction a token, which makes its retry harmless.
        return None if write.operation == "TransactWriteItems" else Problem.UNGUARDED_INCREMENT
    items = identities(write.keys)
    same_item = (earlier for earlier in run.rest_of_call(at, -1) if items & identities(earlier.keys))
    latest = next(same_item, None)
    return Problem.LOST_UPDATE if latest is not None and not latest.is_write else None


def _problem_of_read(run: Run, read: Request) -> Problem | None:
    has_filter = "filter" in read.expressions
    if read.limit is not None and _may_have_more(read) and run.paging(read) == "ignores":
        if has_filter:
            return Problem.LIMIT_BEFORE_FILTER
        if run.mentions(read, _LIMIT_PLUS_ONE):
            return Problem.PAGE_BY_LENGTH
    if read.expired:
        return Problem.EXPIRED
    is_wasteful = read.items_read >= max(FILTER_ITEMS_MIN, read.items_returned / FILTER_SHARE_MAX)
    return Problem.WASTEFUL_FILTER if is_wasteful and has_filter else None


def _may_have_more(read: Request) -> bool:
    """Whether a read can cover several items, which a Query that fixes the whole primary key does not."""
    if not isinstance(read.last_key, dict):
        # Any other Query that reaches its Limit has a LastEvaluatedKey.
        return read.operation == "Scan" or 0 < read.items_read < (read.limit or 0)
    return not read.last_key.keys() <= set(
        re.findall(r"([^\s(]+) *(?:=|EQ\b)", read.expressions.get("key_condition", ""))
    )
