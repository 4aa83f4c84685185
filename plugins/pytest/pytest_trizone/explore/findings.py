"""The results that exploration reports, and their messages. Pure."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from typing import Final

from ..callers import path_of
from ..request_log import Request


class Verdict(Enum):
    """The category of a result. Only a FINDING fails the run."""

    FINDING = "finding"
    ACCEPTED = "accepted"
    NOT_HANDLED = "not-handled"
    ASSUMED = "test-assumption"
    FLAKY = "flaky"
    ADVICE = "advice"


class Problem(Enum):
    FAILED = "failed"
    APPLIED_TWICE = "applied-twice"
    FAILED_OWN_CONDITION = "failed-own-condition"
    NOT_RESENT = "not-resent"
    NOT_CONTINUED = "not-continued"
    REFUSED_DUPLICATE = "refused-duplicate"
    LOST_UPDATE = "lost-update"
    UNGUARDED_INCREMENT = "unguarded-increment"
    EXPIRED = "expired"
    WASTEFUL_FILTER = "wasteful-filter"


# For each fault: what happened to the request, and the usual fix.
_FAULTS: Final = {
    "lost-response": (
        "succeeded, but its response was lost",
        "make the write conditional on a request id, or send it as a transaction with a token",
    ),
    "unprocessed": (
        "returned an entry as unprocessed",
        "send UnprocessedItems or UnprocessedKeys again, with backoff, until none are left",
    ),
    "short-page": (
        "returned a short page",
        "pass LastEvaluatedKey as ExclusiveStartKey until a page has none, even after an empty page",
    ),
    "stale-read": (
        "missed a recent write",
        "check the value in the condition of the write that depends on it, or read with ConsistentRead",
    ),
    "index-lag": (
        "missed a recent write, because the index was behind",
        "read the table with ConsistentRead, or enforce the rule with a condition or a transaction",
    ),
    "reorder": ("returned its items in another order", "match the items to the keys by their key attributes"),
    "conflict": (
        "conflicted with another transaction",
        "look at the error code and the CancellationReasons, and retry a TransactionConflict with backoff",
    ),
    "duplicate": (
        "got a stream record that it had already processed",
        "store the record's eventID in the same transaction as its effect, on condition that it is new",
    ),
}
# For each problem: a more specific description and fix than in _FAULTS. An empty fix means the fault's fix.
_PROBLEMS: Final = {
    Problem.APPLIED_TWICE: ("was applied twice when {cause}", ""),
    Problem.FAILED_OWN_CONDITION: (
        "succeeded, but its response was lost, and the retry failed its own condition",
        "store a unique token with the item; when the condition fails, check whether the stored token is yours",
    ),
    Problem.NOT_RESENT: ("returned an entry as unprocessed, which was never sent again", ""),
    Problem.NOT_CONTINUED: ("returned a short page, and the next page was never requested", ""),
    Problem.REFUSED_DUPLICATE: (
        "failed when a stream record was delivered again, which would block its shard",
        "treat a record that has already been processed as a success",
    ),
    Problem.LOST_UPDATE: (
        "changes an item that was just read, without a condition, so it can undo a concurrent write",
        "add a condition on a version or on the values that were read",
    ),
    Problem.UNGUARDED_INCREMENT: (
        "adds or appends without a condition, so a retry repeats it",
        _FAULTS["lost-response"][1],
    ),
    Problem.EXPIRED: (
        "returned an expired item; DynamoDB can take days to delete it",
        "compare the time to live attribute with the current time, in a filter or after the read",
    ),
    Problem.WASTEFUL_FILTER: (
        "discards most of the items that it reads and pays for",
        "select the items with a key condition, on an index if necessary",
    ),
}
_CAUSES: Final = {"lost-response": "its response was lost", "duplicate": "a stream record was delivered again"}


@dataclass(frozen=True, slots=True)
class Finding:
    problem: Problem
    # The fault, or the name of the advice.
    kind: str
    # The request that is to blame.
    request: Request
    verdict: Verdict = Verdict.FINDING
    # How the test has failed, if it has.
    symptom: str = ""
    test: str = ""
    replay: str = ""

    @property
    def line(self) -> str:
        """`path:number`, or empty."""
        return self.request.caller.rpartition(" in ")[0] or self.request.caller

    @property
    def identity(self) -> tuple[str, ...]:
        """The key by which findings are deduplicated."""
        return self.kind, self.request.operation, self.request.caller or self.request.shape

    @property
    def name(self) -> str:
        """The finding's entry in the file of accepted findings. It has no line number, so that it survives edits."""
        caller = self.request.caller
        function = caller.rpartition(" in ")[2] if " in " in caller else ""
        place = "::".join(filter(None, (path_of(caller), function))) or self.request.shape
        return f"{self.kind} {self.request.operation} {place}"

    @property
    def description(self) -> str:
        request = self.request
        happened = (_PROBLEMS.get(self.problem) or _FAULTS[self.kind])[0].format(cause=_CAUSES.get(self.kind))
        target = ", ".join(request.tables) + (f" (index {request.index})" if request.index else "")
        return f"{request.operation} on {target} {happened}"

    @property
    def headline(self) -> str:
        return f"{self.line}: {self.description}" if self.line else self.description

    @property
    def fix(self) -> str:
        if self.problem is Problem.FAILED_OWN_CONDITION and self.request.operation == "DeleteItem":
            return "when the condition fails, check whether the item is gone, and treat that as a success"
        return _PROBLEMS.get(self.problem, ("", ""))[1] or _FAULTS[self.kind][1]
