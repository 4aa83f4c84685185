"""Risky patterns in a run without faults. Pure. A rule belongs here only if it is rarely wrong on real suites."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from ..callers import Use
from ..request_log import Request
from .findings import Finding, Problem, Verdict
from .runs import Run, attributes_in, identities, reads_one_item

# A filter is wasteful if it reads at least FILTER_ITEMS_MIN items and returns at most FILTER_SHARE_MAX of them.
FILTER_ITEMS_MIN: Final = 20
FILTER_SHARE_MAX: Final = 0.25
# The number of similar requests from one line in one call that is called a storm
STORM_REQUESTS_MIN: Final = 20


def results_without_faults(run: Run) -> Iterator[Finding]:
    """Yield advice, and the one kind of finding that needs no fault: a Limit that hides items from a filter."""
    similar: dict[object, list[Request]] = defaultdict(list)
    for at, request in enumerate(run.requests):
        if request.outcome != "ok" or not run.is_application(request):
            continue
        origin = run.origin(request)
        if request.is_write and Use.NOT_AWAITED in run.uses(request):
            symptom = f"{origin.call_name} did not wait for it" if origin.call else ""
            yield Finding(Problem.NOT_AWAITED, Problem.NOT_AWAITED.value, request, Verdict.ADVICE, symptom)
        if origin.call:
            similar[origin.call, request.caller, request.shape].append(request)
        if problem := _problem_of_write(run, at) if request.is_write else _problem_of_read(run, request):
            verdict = _verdict_on_limit(run, request) if problem is Problem.LIMIT_BEFORE_FILTER else Verdict.ADVICE
            if verdict is not None:
                yield Finding(problem, problem.value, request, verdict)
    for requests in similar.values():
        yield from _advice_on_similar(run, requests)


def _verdict_on_limit(run: Run, read: Request) -> Verdict | None:
    """Evaluate a read with a Limit and a filter. Returns None if a probe has to decide."""
    if run.origin(read).uses is None:
        return Verdict.ADVICE
    # Code that has got what it wanted may well ask for the next page when it needs one.
    is_short = read.items_returned < (read.limit or 0) and (not read.items_returned or run.wants_all_items(read))
    if read.operation == "Scan":
        return Verdict.FINDING if is_short else None
    # A Query that has filled its page may only ask whether the newest item matches.
    return Verdict.FINDING if is_short and read.last_key else Verdict.ADVICE


def _advice_on_similar(run: Run, requests: list[Request]) -> Iterator[Finding]:
    """`requests` come from one line in one call."""
    first, count = requests[0], sum(request.start_key is None and len(request.keys) < 2 for request in requests)
    if count >= STORM_REQUESTS_MIN and not run.origin(first).is_setup:
        yield Finding(Problem.STORM, Problem.STORM.value, first, Verdict.ADVICE, f"{count:,} requests in one call")
    returned, uses = sum(request.items_returned for request in requests), run.uses(first)
    has_stopped = Use.ALL_ITEMS not in uses and Use.SOME_ITEMS in uses
    if first.operation == "Scan" and (has_stopped or (returned == 1 and attributes_in(first, "filter", " *="))):
        yield Finding(Problem.SCAN_FOR_ONE_ITEM, Problem.SCAN_FOR_ONE_ITEM.value, first, Verdict.ADVICE)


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
    if read.limit is not None and _may_have_more(read) and (run.origin(read).uses is None or run.ignores_rest(read)):
        if has_filter:
            return Problem.LIMIT_BEFORE_FILTER
        if Use.CUT_LAST_ITEM in run.uses(read):
            return Problem.PAGE_BY_LENGTH
    if read.expired:
        return Problem.EXPIRED
    is_wasteful = read.items_read >= max(FILTER_ITEMS_MIN, read.items_returned / FILTER_SHARE_MAX)
    return Problem.WASTEFUL_FILTER if is_wasteful and has_filter else None


def _may_have_more(read: Request) -> bool:
    # A Query that reaches its Limit has a LastEvaluatedKey, unless it fixes the whole primary key.
    is_open = read.operation == "Scan" or bool(read.last_key) or 0 < read.items_read < (read.limit or 0)
    return is_open and not reads_one_item(read)
