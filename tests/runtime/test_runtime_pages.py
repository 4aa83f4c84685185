"""The server's and the client's side of pagination."""

import asyncio

import pytest

from runtime.json_type import Json
from runtime.pages import Pages, page_after, page_by_name

pytestmark = pytest.mark.unit

INVALID = LookupError("invalid token")


@pytest.mark.parametrize(
    ("after", "limit", "descending", "expected"),
    [
        (None, 2, False, (["a", "c"], True)),
        (None, 3, False, (["a", "c", "e"], False)),
        ("b", 2, False, (["c", "e"], False)),
        ("e", 2, False, ([], False)),
        (None, 1, True, (["e"], True)),
        ("e", 2, True, (["c", "a"], False)),
    ],
)
def test_page_starts_after_the_given_key_in_either_sort_order(
    after: str | None, limit: int, descending: bool, expected: object
) -> None:
    assert page_after("cea", str, after, limit, descending=descending) == expected


def test_pagination_token_stays_valid_after_the_last_returned_element_is_deleted() -> None:
    assert page_by_name({"b": 2, "a": 1, "c": 3}, None, 2, INVALID) == ([1, 2], "after:b")
    assert page_by_name({"c": 3}, "after:b", 2, INVALID) == ([3], None)
    with pytest.raises(LookupError, match="invalid token"):
        page_by_name({}, "b", 2, INVALID)


@pytest.mark.parametrize(("last", "start"), [("LastEvaluatedKey", "ExclusiveStartKey"), ("NextToken", "NextToken")])
def test_paginator_continues_past_an_empty_page(last: str, start: str) -> None:
    pages: list[Json] = [{"Items": [1], last: 1}, {"Items": [], last: 2}, {"Items": [2]}]

    async def fetch_wrapped(**request: int) -> Json:
        return {"Description": pages[request.get(start, 0)]}

    async def read_all() -> list[Json]:
        return [page async for page in Pages(fetch_wrapped, last, "Description")]

    assert list(Pages(lambda **request: pages[request.get(start, 0)], last)) == pages
    assert asyncio.run(read_all()) == pages
