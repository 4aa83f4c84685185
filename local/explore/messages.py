"""Turns what node/explorer.js reports about requests and errors into the terms of exploration."""

import linecache
import re
from collections.abc import Callable
from enum import Enum
from typing import Final

from pytest_trizone.callers import Call, Origin, Source, Use, is_test_path, path_of, place_of
from pytest_trizone.explore.results import RESTS, examine_http_response, examine_result
from pytest_trizone.explore.runs import Failure, first_line

from runtime.json_type import Json

_HEAD: Final = re.compile(
    r"""\s*(?:[\w$]+\.(?P<method>\w+)\(\s*["'`](?P<route>[^"'`\s]+)"""
    r"|(?:[a-z]+[ *]+)*(?:exports\.)?(?P<name>[\w$]+) *[(<:=])"
)
# The errors that V8 itself throws
_ACCIDENT: Final = re.compile(
    r"ReferenceError|SyntaxError|RangeError: (Invalid|Maximum)"
    r"|TypeError: (Cannot (read|set|destructure|convert|use)|.* is not (a function|iterable|a constructor))"
)
# How jest, vitest and sinon say that a mock has got other calls
_ABOUT_MOCK: Final = re.compile(
    r"^.*(\)\.(not\.)?to(HaveBeen|Be)\w*Called|expected .* to (not )?(be|have been) .*called)"
)


class _Constant(Enum):
    """A value that a report should spell as JavaScript does."""

    undefined, true, false = None, True, False

    def __str__(self) -> str:
        return self.name


def origin_of(message: Json, test_file: str, head_of: Callable[[str], str], result: Json | None = None) -> Origin:
    """`test_file` is test code, whatever its name. `result` is that of the request's call, if it is to be searched."""
    lines, context = list(message["lines"]), message.get("call") or {}
    in_tests = [line for line in lines if path_of(line) == test_file or is_test_path(path_of(line))]
    inner, http_request = [line for line in lines if line not in in_tests], context.get("httpRequest", "")
    # Test code in the middle of a call is a mock, which acts for the test. In a server, it is middleware.
    is_mocked = not http_request and lines[: len(inner)] != inner
    # A library's own hook, such as that of jest-dynalite, has neither a line nor a call.
    is_application = lines[0] in inner and not is_mocked if lines else bool(context or not message.get("isSetup"))
    source: Source = "application" if is_application else "helper" if lines[1:] else "test"
    if context and (is_application or http_request):
        step = step_of(context)
    else:
        # A helper in test code stands for the application, so its own line is no part of the step.
        step = tuple(in_tests if is_application else in_tests[1:])
    uses = set(map(Use, message["uses"])) if "uses" in message else None
    if uses is not None and result and "value" in result:
        _search(message.get("response", {}), message["operation"], uses, result["value"], is_http=bool(http_request))
    return Origin(
        source,
        tuple(dict.fromkeys((*lines[:1], *inner))) or ("",),
        step or None,
        bool(message.get("isPaginated")),
        _named(inner, head_of) if is_application else (),
        Call(context["name"], context["number"]) if is_application and context.get("isRepeatable") else None,
        bool(message.get("isSetup")),
        uses,
        message.get("body", ""),
        http_request,
    )


def step_of(call: Json) -> tuple[str, ...]:
    return (f"call {call['number']} of {call['name']}",)


def _search(response: Json, operation: str, uses: set[Use], value: Json, *, is_http: bool) -> None:
    if response.get(RESTS.get(operation, "")):
        # A page token is not watched, so code that has taken it may have encoded it in the result.
        if Use.CHECKED_REST in uses and "Count" in response:
            uses.add(Use.PASSED_ON)
        (examine_http_response if is_http else examine_result)(response, operation, uses, value)


def _named(lines: list[str], head_of: Callable[[str], str]) -> tuple[str, ...]:
    """Leave out recursion, and name each anonymous function after the route or the function that contains it."""
    kept: dict[str, str] = {}
    for line in lines:
        if line.endswith(" in <anonymous>") and (head := _HEAD.match(head_of(line))):
            name = f"{head['method']}({head['route']})" if head["route"] else head["name"]
            line = line.replace("<anonymous>", name)
        kept.setdefault(place_of(line), line)
    return tuple(kept.values())


def result_of(outcome: Json) -> object:
    """Return or raise what a repeated call has returned or thrown."""
    if "error" in outcome:
        raise type(outcome["error"], (Exception,), {})
    value = outcome["value"]
    return _Constant(value) if value is None or isinstance(value, bool) else value


def failure_of(error: Json) -> Failure:
    text, line = f"{error['name']}: {error['text']}", error.get("line", "")
    # Jest spreads the expected and the received value over several lines.
    summary = first_line(" ".join(text.removeprefix("AssertionError: ").removeprefix("Error: ").split()))
    code = linecache.getline(path_of(line), int(line.removeprefix(path_of(line))[1:].split()[0])) if line else ""
    is_accident = bool(line and _ACCIDENT.match(text))
    if is_accident and code:
        summary += f" in `{first_line(code)}`"
    is_crash = is_accident and not is_test_path(path_of(line))
    return Failure(summary, text, is_crash, error["isAssertion"], is_about_mock=bool(_ABOUT_MOCK.match(text)))
