"""The requests and the outcome of one run of a test or a command. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Literal

from ..callers import Origin
from ..request_log import Json, Request
from .findings import Finding

DELIVERY: Final = "InvokeFunction"
TRANSACTIONS: Final = ("TransactWriteItems", "ExecuteTransaction")
SUMMARY_CHARACTERS_MAX: Final = 200
_PAGE_TOKEN: Final = re.compile(r"^(?!\s*(#|//|/?\*)).*([Ll]astEvaluatedKey|last_evaluated_key|NextToken)", re.M)
_CANCELLATION: Final = r"TransactionCancel|TransactWriteError"
_LOOP: Final = re.compile(r"\bwhile\b|\bfor \(;;\)")
_PAGINATOR: Final = re.compile(r"\b(get_paginator|paginateQuery|paginateScan)\(")

Paging = Literal["ignores", "loops", "passes on", "delegates"]


@dataclass(frozen=True, slots=True)
class Failure:
    # One line for the report.
    summary: str
    # The text in which an injected error would show if it had reached the test.
    detail: str = ""
    # The application has raised an exception by accident, such as a KeyError.
    is_crash: bool = False
    # The exception that the application was handling when it raised this one.
    cause: str = ""


@dataclass(frozen=True, slots=True)
class Run:
    """One run of a test or a command. Methods identify a request by its index in `requests`."""

    requests: Sequence[Request]
    failure: Failure | None = None
    # By the SDK's invocation id, for the requests of the test's own process.
    origins: Mapping[str, Origin] = field(default_factory=dict)
    # Whether helpers count as application code, for a suite that keeps its application in the test files.
    includes_helpers: bool = False
    # Returns the text of the function around a calling line, or "".
    source_of: Callable[[str], str] = lambda _: ""
    # Why this run cannot be evaluated. Empty if it can.
    obstacle: str = ""
    # False if the test's calls must not be repeated.
    allows_repeats: bool = True
    # The results of repeating one of the test's calls.
    repeated: Sequence[Finding] = ()

    def origin(self, request: Request) -> Origin:
        return self.origins.get(request.invocation_id) or Origin.of_caller(request.caller)

    def is_application(self, request: Request) -> bool:
        source = self.origin(request).source
        return source == "application" or (source == "helper" and self.includes_helpers)

    def sources(self, request: Request) -> list[str]:
        """Return the text of each of the project's functions on the request's stack, innermost first."""
        return [self.source_of(line) for line in self.origin(request).lines]

    def mentions(self, request: Request, pattern: str) -> bool:
        return any(re.search(pattern, text) for text in self.sources(request))

    def may_mistake_conflict(self, request: Request) -> bool:
        """Whether the code that sent `request` may take every cancelled transaction for a failed condition."""
        is_general = self.mentions(request, _CANCELLATION) and not self.mentions(request, "TransactionConflict")
        return is_general or not any(self.sources(request))

    def paging(self, request: Request) -> Paging:
        """Guess how the code that sent `request` handles further pages, by searching the source of that code.

        The request log cannot show this.
        """
        texts = self.sources(request)
        if self.origin(request).is_paginated or any(map(_PAGINATOR.search, texts[:1])):
            return "delegates"
        aware = [text for text in texts if _PAGE_TOKEN.search(text)]
        return "ignores" if not aware else "loops" if any(_LOOP.search(text) for text in aware) else "passes on"

    @property
    def injections(self) -> list[int]:
        return [at for at, request in enumerate(self.requests) if request.fault]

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

    def call_writes(self, at: int) -> bool:
        """Whether the application call that sent the read at `at` also writes, so that a wrong result can do harm."""
        return any(one.is_write for direction in (1, -1) for one in self.rest_of_call(at, direction))


def first_line(text: str) -> str:
    """Return as much of a text as the summary of a failure has room for."""
    line = text.strip().partition("\n")[0]
    return line if len(line) <= SUMMARY_CHARACTERS_MAX else f"{line[:SUMMARY_CHARACTERS_MAX]}..."


def identities(keys: Iterable[Json]) -> set[str]:
    """Return a comparable string for each item key."""
    return {json.dumps(key, sort_keys=True) for key in keys}
