"""Classifies the application's HTTP requests, finds its retries, and relates its failures to the faults. Pure.

An attempt is one HTTP request. A call is an attempt and its retries.
"""

import re
import sys
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise, zip_longest
from typing import Literal

import orjson

from chaos.clients.log import CallOutcome, Operation
from chaos.clients.session import CANCELLED, CONDITION_FAILED, CONFLICT, IN_PROGRESS
from chaos.metrics import AFTERMATH_S
from chaos.result import APPLICATION, ApplicationRequests, FailedRequest, FaultSpan, RetryRisk
from chaos.traffic.repeats import is_cumulative
from dynamo.errors import DynamoError
from dynamo.partiql import Select
from dynamo.throttling import THROTTLING_CODES
from router.http.codings import decompress, request_codings
from runtime.compression import TooLarge
from runtime.json_type import Json
from services.interception.parts import as_list, as_object, as_text, parts_of

BODY_BYTES_MAX = 16 << 20
NAME_CHARACTERS_MAX = 255
LISTED_MAX = 200
# An identical request counts as a retry by the application only this soon after the failure.
RETRY_WINDOW_S = 30.0
# The errors of attempts without a response.
NO_ROUTER = "no router accepted the connection"
CONNECTION_LOST = "the connection to the router was lost"
ABANDONED = "the application stopped waiting"
PARTIAL_BATCH = "part of the batch was not processed"
_READS = ("Get", "BatchGet", "TransactGet", "Query", "Scan", "Search", "Describe", "List")


@dataclass(slots=True)
class Message:
    """An HTTP request or response. Header names are in lower case."""

    began_s: float
    headers: dict[bytes, bytes] = field(default_factory=dict)
    body: bytearray = field(default_factory=bytearray)
    status: int = 0
    is_complete: bool = False

    def header(self, name: bytes) -> str:
        return self.headers.get(name, b"").decode("latin-1")[:NAME_CHARACTERS_MAX]

    def document(self) -> Json:
        """Return the body's JSON object, or an empty one if it has none."""
        try:
            codings = request_codings(self.headers.get(b"content-encoding", b""))
            return as_object(orjson.loads(decompress(bytes(self.body), codings, BODY_BYTES_MAX)))
        except DynamoError, TooLarge, orjson.JSONDecodeError:
            return {}


@dataclass(frozen=True, slots=True, kw_only=True)
class Attempt:
    began_s: float
    ended_s: float
    operation: str
    tables: str
    outcome: CallOutcome
    # Empty after a success. A failed condition has the outcome OK, as it has for the scenario's clients.
    error: str
    was_sent: bool
    # Whether the error is one that a correct request can get, unlike a ValidationException.
    is_transient: bool
    invocation_id: str
    # Whether the SDK marked this as the first attempt of a call.
    is_first: bool
    # Equal for requests that differ only in their ClientRequestToken.
    fingerprint: int
    token: str
    is_cumulative: bool
    is_read: bool

    @property
    def may_have_applied(self) -> bool:
        return not self.is_read and (not self.error or self.outcome is CallOutcome.UNKNOWN)

    def as_operation(self) -> Operation:
        times, is_throttled = (self.began_s, self.ended_s), self.error in THROTTLING_CODES
        return Operation(APPLICATION, 0, *times, self.outcome, "", False, self.was_sent, is_throttled=is_throttled)


def attempt_of(request: Message, response: Message | str, ended_s: float, *, was_sent: bool = True) -> Attempt:
    """Describe a finished request. If it got no response, `response` is the reason."""
    operation, document = request.header(b"x-amz-target").rpartition(".")[2], request.document()
    token, parts = as_text(document.pop("ClientRequestToken", "")), parts_of(operation, document)
    if isinstance(response, str):
        outcome, error = CallOutcome.UNKNOWN if was_sent else CallOutcome.FAILED, response
    else:
        outcome, error = _classify(operation, response)
    is_read = operation.startswith(_READS) or (bool(parts) and all(isinstance(one.statement, Select) for one in parts))
    is_rejected = isinstance(response, Message) and 300 <= response.status < 500
    try:
        content = orjson.dumps(document, option=orjson.OPT_SORT_KEYS)
    except orjson.JSONEncodeError:  # nested too deeply
        content = bytes(request.body)
    return Attempt(
        began_s=request.began_s,
        ended_s=ended_s,
        operation=sys.intern(operation),
        tables=sys.intern(", ".join(sorted({part.table for part in parts} - {""}))[:NAME_CHARACTERS_MAX]),
        outcome=CallOutcome.FAILED if is_read and outcome is CallOutcome.UNKNOWN else outcome,
        error=error,
        was_sent=was_sent,
        is_transient=not is_rejected or error in (*THROTTLING_CODES, CONFLICT, CANCELLED, IN_PROGRESS),
        invocation_id=request.header(b"amz-sdk-invocation-id"),
        is_first=re.search(r"\battempt=1\b", request.header(b"amz-sdk-request")) is not None,
        fingerprint=hash((operation, content)),
        token=token[:NAME_CHARACTERS_MAX],
        is_cumulative=is_cumulative(operation, parts),
        is_read=is_read,
    )


def _classify(operation: str, response: Message) -> tuple[CallOutcome, str]:
    if response.status < 300:
        is_partial = operation.startswith("Batch") and _is_partial(response.document())
        return (CallOutcome.UNKNOWN, PARTIAL_BATCH) if is_partial else (CallOutcome.OK, "")
    document = response.document()
    code = as_text(document.get("__type")).rpartition("#")[2] or f"HTTP status {response.status}"
    reasons = {as_text(as_object(reason).get("Code")) for reason in as_list(document.get("CancellationReasons"))}
    if code in (CONDITION_FAILED, "DuplicateItemException") or "ConditionalCheckFailed" in reasons:
        return CallOutcome.OK, code
    return CallOutcome.UNKNOWN if code in ("InternalServerError", IN_PROGRESS) else CallOutcome.FAILED, code


def _is_partial(batch: Json) -> bool:
    codes = {as_object(as_object(one).get("Error")).get("Code") for one in as_list(batch.get("Responses"))}
    has_errors = bool(codes - {None, "ConditionalCheckFailed", "DuplicateItem"})
    return has_errors or bool(batch.get("UnprocessedItems") or batch.get("UnprocessedKeys"))


def calls_of(attempts: Sequence[Attempt]) -> list[list[Attempt]]:
    """Group the attempts into calls: first by the SDK's invocation id, then by identical requests after a failure."""
    invocations: list[list[Attempt]] = []
    by_id: dict[str, list[Attempt]] = {}
    for attempt in sorted(attempts, key=lambda attempt: attempt.began_s):
        if attempt.invocation_id and not attempt.is_first and (earlier := by_id.get(attempt.invocation_id)):
            if earlier[-1].outcome is CallOutcome.OK:
                # The response was passed on just as the application gave up.
                outcome = CallOutcome.UNKNOWN if earlier[-1].may_have_applied else CallOutcome.FAILED
                earlier[-1] = replace(earlier[-1], outcome=outcome, error=ABANDONED, is_transient=True)
            earlier.append(attempt)
        else:
            by_id[attempt.invocation_id] = [attempt]
            invocations.append(by_id[attempt.invocation_id])
    calls = []
    failed: dict[int, list[list[Attempt]]] = defaultdict(list)
    for invocation in invocations:
        began_s, fingerprint = invocation[0].began_s, invocation[-1].fingerprint
        waiting = failed.get(fingerprint, [])
        waiting[:] = [call for call in waiting if began_s - call[-1].ended_s <= RETRY_WINDOW_S]
        if call := next((call for call in waiting if call[-1].ended_s <= began_s), None):
            waiting.remove(call)
            call += invocation
        else:
            calls.append(call := invocation)
        if call[-1].outcome is not CallOutcome.OK:
            failed[fingerprint].append(call)
    return calls


def summarize(calls: Sequence[Sequence[Attempt]], faults: Sequence[FaultSpan]) -> ApplicationRequests:
    """List the failed attempts with their retries and faults. All times must be on the run's clock."""
    failures, caused = [], 0
    for call in calls:
        executed = [place for place, one in enumerate(call) if one.outcome is not CallOutcome.FAILED]
        risks = {first: _risk(call[first], call[second]) for first, second in pairwise(executed)}
        for place, (attempt, retry) in enumerate(zip_longest(call, call[1:])):
            if attempt.outcome is not CallOutcome.OK:
                active = _faults_of(attempt, faults)
                failures.append(_failure(attempt, retry, active, risks.get(place, "")))
                caused += any(attempt.is_transient or faults[number].name == "request" for number in active)
    failures.sort(key=lambda failure: failure.at_s)
    # The SDK's retries and "applied twice" sort first, so that they are the last to be left out.
    risky = sorted((one for one in failures if one.risk), key=lambda one: (one.retried_by != "sdk", one.risk))
    during = [
        attempt.ended_s - attempt.began_s
        for call in calls
        for attempt in call
        if any(fault.began_s <= attempt.ended_s and attempt.began_s <= fault.ended_s for fault in faults)
    ]
    return ApplicationRequests(
        count=sum(map(len, calls)),
        during_faults=len(during),
        slowest_during_faults_ms=round(max(during, default=0.0) * 1000, 1),
        failed=len(failures),
        failed_by_faults=caused,
        retried_by_sdk=sum(failure.retried_by == "sdk" for failure in failures),
        retried_by_application=sum(failure.retried_by == "application" for failure in failures),
        risky=len(risky),
        risky_by_sdk=sum(failure.retried_by == "sdk" for failure in risky),
        risky_retries=tuple(risky[:LISTED_MAX]),
        other_failures=tuple([failure for failure in failures if not failure.risk][:LISTED_MAX]),
    )


def _faults_of(attempt: Attempt, faults: Sequence[FaultSpan]) -> tuple[int, ...]:
    """Return the faults that were active during an attempt or, if there were none, the one that had just healed."""
    begun = {number: fault.ended_s for number, fault in enumerate(faults) if fault.began_s <= attempt.ended_s}
    since_s = max(attempt.began_s - AFTERMATH_S, min(attempt.began_s, max(begun.values(), default=0.0)))
    return tuple(number for number, ended_s in begun.items() if ended_s >= since_s)


def _risk(first: Attempt, retry: Attempt) -> RetryRisk:
    """`retry` is the next attempt of the call that was not refused."""
    if not first.may_have_applied or (first.token and retry.token == first.token):
        return ""
    if not retry.may_have_applied:
        return "condition failed"
    return "applied twice" if retry.is_cumulative else ""


def _failure(attempt: Attempt, retry: Attempt | None, faults: tuple[int, ...], risk: RetryRisk) -> FailedRequest:
    failure = FailedRequest(
        at_s=round(attempt.began_s, 3),
        ended_s=round(attempt.ended_s, 3),
        operation=attempt.operation,
        tables=attempt.tables,
        outcome="unknown" if attempt.may_have_applied else "refused" if attempt.was_sent else "not sent",
        error=attempt.error,
        faults=faults,
        risk=risk,
    )
    if retry is None:
        return failure
    by_sdk = attempt.invocation_id and retry.invocation_id == attempt.invocation_id and not retry.is_first
    retried_by: Literal["sdk", "application"] = "sdk" if by_sdk else "application"
    return replace(failure, retried_by=retried_by, retried_at_s=round(retry.began_s, 3), retry_error=retry.error)
