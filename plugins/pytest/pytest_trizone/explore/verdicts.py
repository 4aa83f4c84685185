"""Evaluates a run with an injected fault, to find bugs in the application. Pure."""

from __future__ import annotations

import re
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from ..request_log import Request
from .findings import Finding, Problem, Verdict
from .planning import STALE
from .runs import Failure, Run, identities

_FAILED_CONDITIONS: Final = frozenset(
    ("ConditionalCheckFailedException", "DuplicateItemException", "ConditionalCheckFailed", "DuplicateItem")
)
# If a failure matches its fault's pattern, the application propagated the error instead of misinterpreting it.
_SIGNS: Final = {
    "lost-response": re.compile(r"InternalServerError|Internal server error"),
    "conflict": re.compile(r"Transaction(Conflict|Cancel| cancel| is ongoing)"),
    "unprocessed": re.compile(r"unprocessed", re.IGNORECASE),
}
_RETURNS_UNPROCESSED: Final = re.compile(r"^ *return\b(.*[(\[{,]\n)*.*unprocessed", re.IGNORECASE | re.MULTILINE)
_SERVER_ERROR: Final = re.compile(r"\b50[0-4]\b|INTERNAL_SERVER_ERROR|SERVICE_UNAVAILABLE")


def judge(run: Run, *, call_wrote: bool = False) -> Finding | None:
    """Evaluate a run with an injected fault. Returns None if the application handled it, or if nothing was injected.

    The fault may have hit one request, or all requests of one shape. `call_wrote` is whether, in the run without
    faults, the application call that sent the affected request also sent a write.
    """
    if not run.injections:
        return None
    logged, at, failure = next(logged_findings(run), None), run.injections[0], run.failure
    if failure is None:
        return logged
    hit = run.requests[at]
    # Wrapping a server error in another error is fine, but turning a conflict into, say, "sold out" is a bug.
    text = failure.detail + (failure.cause if hit.fault == "lost-response" else "")
    is_passed_on = hit.fault in _SIGNS and bool(_SIGNS[hit.fault].search(text)) and not failure.is_crash
    if hit.fault == "conflict" and not _is_mistaken(run, hit, failure):
        is_passed_on = True
    if logged is not None and logged.problem is Problem.FAILED_OWN_CONDITION and _is_callers_condition(run, hit, text):
        is_passed_on, logged = True, None
    # An application that raises an error for unprocessed entries has not lost them silently.
    if is_passed_on and (logged is None or hit.fault == "unprocessed"):
        return Finding(Problem.FAILED, hit.fault, hit, Verdict.NOT_HANDLED, failure.summary)
    if logged is not None:
        return Finding(logged.problem, hit.fault, logged.request, symptom=failure.summary)
    is_harmless = hit.fault in (*STALE, "reorder") and not (call_wrote or failure.is_crash or run.call_writes(at))
    if hit.fault == "unprocessed":
        is_harmless = _returns_unprocessed(run, hit)
    if hit.fault == "short-page":
        # The application has given the test a token for the next page, which the test has not expected.
        is_harmless = _is_last_page(hit, _start_keys(run)) and run.paging(hit) == "passes on"
    verdict = Verdict.ASSUMED if is_harmless else Verdict.FINDING
    return Finding(Problem.FAILED, hit.fault, hit, verdict, failure.summary)


def is_proven(finding: Finding) -> bool:
    """Whether the request log alone shows a finding, so that a flaky test cannot have caused it."""
    is_logged = finding.problem in (Problem.APPLIED_TWICE, Problem.NOT_RESENT, Problem.NOT_CONTINUED)
    return is_logged and bool(finding.request.fault)


def _is_callers_condition(run: Run, write: Request, failure: str) -> bool:
    """Whether the test has given its own condition to a general function, and has got the SDK's error back."""
    sources = run.sources(write)
    is_general = len(sources) == 1 and sources[0] and not re.search(r"exist|ConditionExpression|condition=", sources[0])
    return bool(is_general) and "ConditionalCheckFailed" in failure


def _is_mistaken(run: Run, conflict: Request, failure: Failure) -> bool:
    """Whether code seems to take every cancelled transaction for a failed condition. It must not end in an error."""
    is_error = failure.is_crash or _SERVER_ERROR.search(failure.summary)
    return run.may_mistake_conflict(conflict) and not (is_error and any(run.sources(conflict)))


def logged_findings(run: Run) -> Iterator[Finding]:
    """Yield the bugs that the request log shows, whether or not the test failed."""
    uses: dict[str, list[int]] = defaultdict(list)
    for at, request in enumerate(run.requests):
        for item in identities(request.keys):
            uses[item].append(at)
    continued = _start_keys(run)
    for at in run.injections:
        hit = run.requests[at]
        if not run.is_application(hit):
            continue
        if hit.fault == "lost-response" and (problem := _problem_of_retry(run, at)):
            yield Finding(problem, hit.fault, hit)
        elif hit.fault == "unprocessed":
            is_resent = all(_is_resent(run, at, uses[item]) for item in identities(hit.unprocessed))
            if not is_resent and not _returns_unprocessed(run, hit):
                yield Finding(Problem.NOT_RESENT, hit.fault, hit)
        elif hit.fault == "short-page" and _is_last_page(hit, continued):
            # A loop may stop once it has enough items, but not because a page is empty.
            if (paging := run.paging(hit)) == "ignores" or (paging == "loops" and not hit.items_returned):
                yield Finding(Problem.NOT_CONTINUED, hit.fault, hit)
        elif hit.fault == "duplicate" and (write := _repeated_write(run, at)):
            yield Finding(Problem.APPLIED_TWICE, hit.fault, write)
        elif hit.fault == "duplicate" and hit.outcome != "ok":
            yield Finding(Problem.REFUSED_DUPLICATE, hit.fault, hit)


def _is_resent(run: Run, at: int, uses: list[int]) -> bool:
    """Whether the application sent an entry of the batch at `at` again. `uses` are the requests with that item.

    The test's clean-up does not count, and neither does another call that merely happens to use the same item.
    """
    batch, step = run.requests[at], run.origin(run.requests[at]).step
    for later in uses[bisect_right(uses, at) :]:
        request = run.requests[later]
        if not run.is_application(request):
            if request.is_write:
                return False
        elif request.is_write == batch.is_write:
            if step is not None:
                # A buffer of writes may be flushed by a later call.
                is_retry = run.origin(request).step == step or (batch.is_write and request.operation == batch.operation)
            else:
                # A request of test code ends a call, unless it comes from a test that runs in parallel.
                is_exact = request.caller == batch.caller and identities(request.keys) <= identities(batch.unprocessed)
                is_retry = is_exact or all(run.is_application(run.requests[other]) for other in range(at, later))
            if is_retry:
                return True
    return False


def _returns_unprocessed(run: Run, batch: Request) -> bool:
    """Whether the function that the test has called gives it the unprocessed entries, as a client library does."""
    return run.origin(batch).step is not None and any(map(_RETURNS_UNPROCESSED.search, run.sources(batch)[-1:]))


def _start_keys(run: Run) -> set[str]:
    return identities({"key": request.start_key} for request in run.requests)


def _is_last_page(page: Request, start_keys: set[str]) -> bool:
    """Whether `page` has a LastEvaluatedKey from which the application never continued reading."""
    return bool(page.last_key) and start_keys.isdisjoint(identities([{"key": page.last_key}]))


def _problem_of_retry(run: Run, at: int) -> Problem | None:
    lost = run.requests[at]
    for later in range(at + 1, len(run.requests)):
        retry = run.requests[later]
        if retry.invocation_id == lost.invocation_id if lost.invocation_id else retry.digest == lost.digest:
            if retry.changed:
                # Any write changes its item again if another request has replaced or deleted it in the meantime.
                between = (one for one in run.requests[at + 1 : later] if one.is_write and one.outcome == "ok")
                is_disturbed = any(identities(one.keys) & identities(lost.keys) for one in between)
                return None if is_disturbed and not lost.increments else Problem.APPLIED_TWICE
            if _FAILED_CONDITIONS.isdisjoint((retry.outcome, *retry.reasons)):
                return None
            if lost.increments and any(_increments_again(one, lost) for one in run.rest_of_call(later)):
                return Problem.APPLIED_TWICE
            # The application may recognize its own write, or ignore the condition on purpose. Only the test can tell.
            return None if run.failure is None else Problem.FAILED_OWN_CONDITION
    return None


def _increments_again(request: Request, write: Request) -> bool:
    is_same_item = not identities(request.keys).isdisjoint(identities(write.keys))
    return request.increments and request.outcome == "ok" and is_same_item


def _repeated_write(run: Run, at: int) -> Request | None:
    """Return the first write before position `at` that repeats an earlier write and changed its item again, or None.

    `at` is the position of a duplicate stream delivery in the request log.
    """
    earlier = set()
    for request in run.requests[:at]:
        # A new timestamp does no harm, but a second increment does, even if its request has another token.
        signature = request.shape if request.increments else request.digest
        if request.changed and signature in earlier:
            return request
        earlier.add(signature)
    return None
