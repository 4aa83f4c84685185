"""The results that exploration reports, and their messages. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final

from ..callers import place_of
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
    """What went wrong, worst first: lost data, wrong data, wrong responses, and then risks."""

    SWALLOWED = "swallowed"
    OVERWRITTEN = "overwritten"
    NOT_RESENT = "not-resent"
    HALF_DONE = "half-done"
    APPLIED_TWICE = "applied-twice"
    REPLACED_ID = "replaced-id"
    EXTRA_ITEM = "extra-item"
    REFUSED_DUPLICATE = "refused-duplicate"
    LIMIT_BEFORE_FILTER = "limit-before-filter"
    NOT_CONTINUED = "not-continued"
    FAILED = "failed"
    FAILED_OWN_CONDITION = "failed-own-condition"
    BOTH_ACCEPTED = "both-accepted"
    NOT_AWAITED = "not-awaited"
    STORM = "request-storm"
    SCAN_FOR_ONE_ITEM = "scan-for-one-item"
    LOST_UPDATE = "lost-update"
    UNGUARDED_INCREMENT = "unguarded-increment"
    PAGE_BY_LENGTH = "page-by-length"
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
    "error": ("failed", "let the error reach the caller, unless this write is optional"),
    "race": ("raced with another call", "repeat the check in the write's condition, or in a transaction"),
    "crash": ("was not sent", "make the writes one transaction, or let a retry continue where the call stopped"),
}
# For each problem: a more specific description and fix than in _FAULTS. An empty fix means the fault's fix.
_PROBLEMS: Final = {
    Problem.SWALLOWED: ("{happened} and was never sent again, but the call succeeded", ""),
    Problem.OVERWRITTEN: (
        "overwrote the change of a concurrent call",
        "let DynamoDB do the change, with ADD or list_append, or add a condition on a version and retry",
    ),
    Problem.HALF_DONE: ("is never sent if the call dies before it, because the retry does not finish the work", ""),
    Problem.APPLIED_TWICE: ("was applied twice when {cause}", ""),
    Problem.REPLACED_ID: (
        "replaced the item of a concurrent call, whose caller now has an id that is not stored",
        "add the condition attribute_not_exists, and use the stored item if it fails",
    ),
    Problem.EXTRA_ITEM: (
        "created an extra item when {cause}",
        "derive the item's key from the request instead of generating it, or guard the write in a transaction",
    ),
    Problem.LIMIT_BEFORE_FILTER: (
        "applies its Limit before its filter, so it misses matching items",
        "follow LastEvaluatedKey until there are enough items, or select them with a key condition",
    ),
    Problem.BOTH_ACCEPTED: ("let two concurrent calls succeed, although a second call is normally refused", ""),
    Problem.PAGE_BY_LENGTH: (
        "asks for one more item to see if there is a next page, but the 1 MB limit can also end a page",
        "treat a page that has a LastEvaluatedKey as incomplete, however few items it has",
    ),
    Problem.FAILED_OWN_CONDITION: (
        "succeeded, but its response was lost, and the retry failed its own condition",
        "store a unique token with the item; when the condition fails, check whether the stored token is yours",
    ),
    Problem.NOT_RESENT: ("returned an entry as unprocessed, which was never sent again", ""),
    Problem.NOT_CONTINUED: ("reads only the first page of its result", ""),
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
    Problem.NOT_AWAITED: (
        "is not awaited, so the call ends without knowing whether it has succeeded",
        "await the write before returning; AWS Lambda freezes a function as soon as it has returned",
    ),
    Problem.STORM: (
        "is sent over and over by one call",
        "send the keys in batches, read the items with one Query, or store what is needed in one item",
    ),
    Problem.SCAN_FOR_ONE_ITEM: (
        "reads the whole table to find one item",
        "make the attribute a key of the table or of an index, and use GetItem or Query",
    ),
    Problem.WASTEFUL_FILTER: (
        "discards most of the items that it reads and pays for",
        "select the items with a key condition, on an index if necessary",
    ),
}
_PAGING: Final = {Problem.LIMIT_BEFORE_FILTER, Problem.NOT_CONTINUED}
_CAUSES: Final = {
    "lost-response": "its response was lost",
    "duplicate": "a stream record was delivered again",
    "race": "two calls ran at the same time",
    "crash": "the call died after it and was made again",
}


@dataclass(frozen=True, slots=True)
class Evidence:
    """What repeating a call has shown."""

    # The lines of a table with the requests of the calls
    requests: Sequence[str] = ()
    item: str = ""
    expected_item: str = ""

    def lines(self) -> list[str]:
        table = [f"        {row}" for row in self.requests]
        return [*table, *labelled({"stored": self.item, "correct": self.expected_item})]


def labelled(texts: Mapping[str, str]) -> list[str]:
    """Return an indented line for each text that is not empty."""
    return [f"    {label + ':':8} {text}" for label, text in texts.items() if text]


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
    evidence: Evidence = Evidence()
    # As in Origin
    path: tuple[str, ...] = ()
    http_request: str = ""
    # Whether several functions send requests through the request's line. Each then has its own findings.
    is_shared: bool = False
    # For a bug that needs two requests: the other one, and `path::function` of the function responsible for both
    related: Request | None = None
    site: str = ""
    # The other ways in which the same bug has shown
    also: tuple[Finding, ...] = ()

    @property
    def rank(self) -> int:
        """The position in the order of harm. A wrong read from which the call has stored something ranks high."""
        is_stored = self.problem is Problem.FAILED and self.related is not None
        return list(Problem).index(Problem.EXTRA_ITEM if is_stored else self.problem)

    @property
    def topic(self) -> tuple[object, ...]:
        """Of the advice with one topic, only the worst is reported, and none if there is a finding."""
        if self.problem is Problem.NOT_AWAITED:
            return self.identity
        is_about_cost = self.problem in (Problem.STORM, Problem.SCAN_FOR_ONE_ITEM, Problem.WASTEFUL_FILTER)
        return *self.identity[1:3], is_about_cost

    def is_same_request(self, other: Finding) -> bool:
        """Whether both concern one line, and the same caller if that line has several."""
        is_same_caller = not (self.is_shared and other.caller) or place_of(self.caller) == place_of(other.caller)
        return self.identity[1:3] == other.identity[1:3] and is_same_caller

    def is_same_bug(self, other: Finding) -> bool:
        """Whether one change is likely to fix both.

        That is so if they concern one write in one function or on one path, if one search leads to one write, or if
        one function has the same trouble at different lines or for different callers.
        """
        is_same_path = all(place_of(one) == place_of(same) for one, same in zip(self.path, other.path, strict=False))
        if self.request.is_write and self.identity[1:] == other.identity[1:] and is_same_path:
            return True
        is_alike = self.kind == other.kind and (self.kind == "crash" or self.problem is other.problem)
        if self.site and self.site == other.site:
            return is_alike or self._write == other._write
        if self._search and self._search == other._search:
            return self._write == other._write
        is_local = not (self.site or other.site) or (self.kind == "crash" and self.line != other.line)
        # One file can have several functions with the same name.
        is_same_call = (self._function, self.test, self.path[1:]) == (other._function, other.test, other.path[1:])
        if is_alike and is_local and is_same_call:
            return True
        if self.identity[1:3] != other.identity[1:3] or (self.site and other.site and self.request.is_write):
            return False
        return is_alike or self.problem is other.problem or {self.problem, other.problem} == _PAGING

    @property
    def _function(self) -> str:
        return place_of(self.path[0] if self.path else self.request.caller) or self.request.shape

    @property
    def _write(self) -> str:
        return next((one.caller for one in (self.request, self.related) if one and one.is_write), "")

    @property
    def _search(self) -> tuple[str, str] | None:
        searches = (one for one in (self.request, self.related) if one and not (one.is_write or one.keys))
        return next(((search.caller, search.shape) for search in searches), None) if self.related else None

    @property
    def caller(self) -> str:
        """`path:line in function` of the function that called the one that sent the request, or empty."""
        return self.path[1] if len(self.path) > 1 else ""

    @property
    def line(self) -> str:
        """`path:number`, or empty."""
        return self.request.caller.rpartition(" in ")[0] or self.request.caller

    @property
    def identity(self) -> tuple[str, ...]:
        """The key by which findings are deduplicated. It ends with the caller only for a shared line."""
        callers = [place_of(self.caller)] if self.is_shared and self.caller else []
        return self.kind, self.request.operation, self.request.caller or self.request.shape, *callers

    @property
    def name(self) -> str:
        """The finding's entry in the file of accepted findings. It has no line number, so that it survives edits."""
        return self.names[0 if self.is_shared else -2]

    @property
    def names(self) -> list[str]:
        """The entries that accept the finding: for its caller, for all callers, and by the name of a lambda."""
        function = self._function
        places = [f"{function} from {place_of(self.caller)}"] if self.caller else []
        places += [function, place_of(self.request.caller) or function]
        return [f"{self.kind} {self.request.operation} {place}" for place in places]

    @property
    def description(self) -> str:
        request = self.request
        fault = _FAULTS.get(self.kind, ("", ""))
        happened = _PROBLEMS.get(self.problem, fault)[0].format(cause=_CAUSES.get(self.kind), happened=fault[0])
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
