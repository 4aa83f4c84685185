"""Searches the result of a call for the page token or the unprocessed entries of a response. Pure."""

from __future__ import annotations

from typing import Any, Final

from ..callers import Use
from ..races.outcomes import Outcome

# A result is searched for a page token or an unprocessed entry to this depth.
RESULT_DEPTH_MAX: Final = 10
RESTS: Final = {
    "Query": "LastEvaluatedKey",
    "Scan": "LastEvaluatedKey",
    "ExecuteStatement": "NextToken",
    "BatchGetItem": "UnprocessedKeys",
    "BatchWriteItem": "UnprocessedItems",
}


def examine_result(response: dict[str, Any], operation: str, uses: set[Use], value: object) -> None:
    """Note what the result of a call shows about a response that had a page token or unprocessed entries."""
    rest, is_write = RESTS[operation], operation == "BatchWriteItem"
    # Such a result has no room for the rest, in whatever encoding.
    is_bare = (value is None or value is True) if is_write else "Count" in response and type(value) in (list, set, int)
    # A call that takes the items from the original makes its copy only for a log.
    if is_bare or (Use.TOOK_ITEMS in uses and uses.isdisjoint((Use.CHECKED_REST, Use.FIRST_ITEM))):
        uses.discard(Use.PASSED_ON)
    # This reads any part of the response that the call has returned, which then counts as a use.
    result = Outcome.of(value, RESULT_DEPTH_MAX)
    if any(rest in path for path in result.parts):
        uses.add(Use.PASSED_ON)
    if Use.COUNTED_ITEMS in uses and str(response.get("Count")) in _values(result, "int"):
        uses.add(Use.ALL_ITEMS)
    has_rest = _values(Outcome.of(response[rest], RESULT_DEPTH_MAX), "str", "Decimal") & _values(
        result, "str", "Decimal"
    )
    # Any other result of a write may well say that something is missing.
    if is_bare or not (result.is_error or has_rest or (is_write and result.status != "200")):
        uses.add(Use.DROPPED_REST)


def examine_http_response(response: dict[str, Any], operation: str, uses: set[Use], result: dict[str, Any]) -> None:
    """As `examine_result`. A page token may be in a header, but only the body tells which writes are missing."""
    is_plain_write = operation == "BatchWriteItem" and result["statusCode"] in (200, 201, 204)
    examine_result(response, operation, uses, result["body"] if is_plain_write else result)


def _values(outcome: Outcome, *types: str) -> set[str]:
    return {text for path, text in outcome.parts.items() if outcome.parts.get((*path, "")) in types}
