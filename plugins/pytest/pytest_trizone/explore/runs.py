"""The requests and the outcome of one run of a test or a command. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from ..callers import Call, Origin, Use, place_of
from ..request_log import Json, Request
from .findings import Finding

DELIVERY: Final = "InvokeFunction"
TRANSACTIONS: Final = ("TransactWriteItems", "ExecuteTransaction")
SUMMARY_CHARACTERS_MAX: Final = 200
# The obstacles that may mean that the cluster no longer works
CLUSTER_FAILED: Final = "runs in which the cluster itself failed"
NOT_SET_UP: Final = "tests that could not be set up again"


@dataclass(frozen=True, slots=True)
class Failure:
    # One line for the report.
    summary: str
    # The text in which an injected error would show if it had reached the test.
    detail: str = ""
    # The application has raised an exception by accident, such as a KeyError.
    is_crash: bool = False
    is_assertion: bool = False
    # The assertion is about the calls that a mock has got.
    is_about_mock: bool = False
    # The test has run out of time, or its process has ended.
    is_stuck: bool = False

    def resembles(self, other: Failure | None) -> bool:
        """Whether both are the same failure, apart from ids, times and addresses."""
        variable = re.compile(r"(?=\S*\d)[\w.:+-]{6,}")
        return other is not None and variable.sub("", self.summary) == variable.sub("", other.summary)


@dataclass(frozen=True, slots=True)
class Run:
    """One run of a test or a command. Methods identify a request by its index in `requests`."""

    requests: Sequence[Request]
    failure: Failure | None = None
    # By the SDK's invocation id, for the requests of the test's own process.
    origins: Mapping[str, Origin] = field(default_factory=dict)
    # Whether helpers count as application code, for a suite that keeps its application in the test files.
    includes_helpers: bool = False
    # Why this run cannot be evaluated. Empty if it can.
    obstacle: str = ""
    # False if the test's calls must not be repeated.
    allows_repeats: bool = True
    # The results of repeating one of the test's calls.
    repeated: Sequence[Finding] = ()

    def origin(self, request: Request) -> Origin:
        return self.origins.get(request.invocation_id) or Origin.of_caller(request.caller)

    def name_of(self, call: Call) -> str:
        names = (origin.call_name for origin in [*self.origins.values()] if origin.call == call)
        return next(names, f"{call.function}()")

    def is_application(self, request: Request) -> bool:
        source = self.origin(request).source
        return source == "application" or (source == "helper" and self.includes_helpers)

    def uses(self, request: Request) -> set[Use]:
        return self.origin(request).uses or set()

    def ignores_rest(self, request: Request) -> bool:
        """Whether the response was watched, and nothing has looked at its page token or its unprocessed entries."""
        origin = self.origin(request)
        is_watched = origin.uses is not None and not origin.is_paginated
        return is_watched and self.uses(request).isdisjoint((Use.CHECKED_REST, Use.PASSED_ON))

    def wants_all_items(self, page: Request) -> bool:
        """Whether the application used every item of a page, or just took the list."""
        uses = self.uses(page)
        is_partial = not uses.isdisjoint((Use.FIRST_ITEM, Use.SOME_ITEMS, Use.COUNTED_ITEMS))
        return Use.ALL_ITEMS in uses or (Use.TOOK_ITEMS in uses and not is_partial)

    @property
    def injections(self) -> list[int]:
        return [at for at, request in enumerate(self.requests) if request.fault]

    @property
    def hit(self) -> Request | None:
        """The first request that got a fault or a probe."""
        return next((one for one in self.requests if one.fault or Use.GOT_EMPTY_PAGE in self.uses(one)), None)

    def rest_of_call(self, at: int, direction: int = 1) -> Iterable[Request]:
        """Yield the requests after index `at` that belong to the same call from the test into the application.

        With a `direction` of -1, yield the earlier requests instead. If calls cannot be told apart, only the
        neighboring request is yielded.
        """
        step = self.origin(self.requests[at]).step
        for other in range(at + direction, len(self.requests) if direction > 0 else -1, direction):
            request = self.requests[other]
            if self.origin(request).step != step or not self.is_application(request):
                return
            yield request
            if step is None:
                return

    def writes_of_call(self, at: int, direction: int = 1) -> list[Request]:
        """Return the successful writes among `rest_of_call`."""
        return [request for request in self.rest_of_call(at, direction) if request.is_write and request.outcome == "ok"]

    def located(self, result: Finding) -> Finding:
        """Add what the origins say about the requests of a result."""
        origin = self.origin(result.request)
        site = self._common_function(result.request, result.related) if result.related else ""
        return replace(result, path=origin.path, http_request=origin.http_request, site=site)

    def _common_function(self, request: Request, other: Request) -> str:
        """Return `path::function` of the innermost function that is responsible for both requests."""
        places = {place_of(line) for line in self.origin(other).path}
        return next((place for line in self.origin(request).path if (place := place_of(line)) in places), "")


def first_line(text: str) -> str:
    """Return as much of a text as the summary of a failure has room for."""
    line = text.strip().partition("\n")[0]
    return line if len(line) <= SUMMARY_CHARACTERS_MAX else f"{line[:SUMMARY_CHARACTERS_MAX]}..."


def identities(keys: Iterable[Json]) -> set[str]:
    """Return a comparable string for each item key."""
    return set(map(identity_of, keys))


def identity_of(key: Json) -> str:
    return json.dumps(key, sort_keys=True)


def items_of(request: Request) -> set[str]:
    """Return the identities of the items that a request names or returns."""
    return identities([*request.keys, *request.returned_keys])


def attributes_in(request: Request, kind: str, before: str) -> set[str]:
    """Return the words of one of a request's expressions that the pattern `before` follows."""
    return set(re.findall(rf"(?<![:\w-])([\w-]+)(?={before})", request.expressions.get(kind, "")))


def adds_one(write: Request) -> bool:
    """Whether an update adds exactly one to each number that it adds to."""
    terms = re.findall(r"(?:\+ *|(?:ADD|,) +[\w.-]+ +)(:\w+)", write.expressions.get("update", ""), re.IGNORECASE)
    values = write.values if isinstance(write.values, Mapping) else {}
    return {values.get(term, {}).get("N") for term in terms} == {"1"}


def reads_one_item(read: Request) -> bool:
    """Whether a Query fixes the table's whole primary key, so that it has no second page."""
    key = read.last_key if isinstance(read.last_key, dict) else read.returned_keys and read.returned_keys[0]["key"]
    return bool(key) and set(key) <= attributes_in(read, "key_condition", r" *(?:=|EQ\b)")
