"""What the regions of a global table may end with, and what they may show meanwhile."""

from __future__ import annotations

import math
from dataclasses import replace
from typing import Any

import pytest

from testbed.histories.records import Action, Call
from testbed.histories.regions import check_regions

pytestmark = pytest.mark.unit


def put(at_s: float, value: str | None, **more: Any) -> Call:
    action = Action.DELETE if value is None else Action.PUT
    return replace(Call(key="k", action=action, value=value, invoked_at=at_s, returned_at=at_s + 0.5), **more)


def read(at_s: float, value: str | None, **more: Any) -> Call:
    return put(at_s, None, action=Action.READ, observed=value, **more)


def ends_of(east: list[Call], west: list[Call], **more: Any) -> str:
    """The letters that the item may end as; a dash for nothing."""
    finals = {"a": {"k": "a"}, "b": {"k": "b"}, "-": {}}
    calls = {"east": east, "west": west}
    return "".join(name for name, final in finals.items() if not check_regions(calls, {"east": final}, **more))


CASES = {
    "never written": ([], [], "-"),
    "either region may win": ([put(1, "a")], [put(9, "b")], "ab"),
    "the later write of a region wins": ([put(1, "a"), put(2, "b")], [], "b"),
    "writes that overlap have no order": ([put(1, "a"), put(1.2, "b")], [], "ab"),
    "who read a value beats it": ([put(1, "a")], [read(2, "a", is_strong=False), put(3, "b")], "b"),
    "who deleted a value beats it": ([put(1, "a")], [put(3, None, sees_old=True, observed="a")], "-"),
    "a swap beats what it expected": ([put(1, "a")], [put(3, "b", action=Action.SWAP_IF, expected="a")], "b"),
    "a failed swap is no write": ([put(1, "a")], [put(3, "b", action=Action.SWAP_IF, failed=True, observed="a")], "a"),
    "a write in doubt may come at any time": ([put(1, "a", returned_at=math.inf), put(2, "b")], [], "ab"),
    "one that was seen has come": ([put(1, "a", returned_at=math.inf)], [read(2, "a")], "a"),
    "the same value is a new write": ([put(1, "a"), put(4, "a")], [read(2, "a"), put(3, "b")], "ab"),
    "a delete of nothing may win": ([put(1, "a")], [put(2, None, sees_old=True)], "a-"),
    "a read shows who won": ([put(1, "a"), read(3, "b")], [put(1, "b")], "b"),
    "an eventual read may be old": ([put(1, "a"), put(2, None), read(3, "a", is_strong=False)], [], "-"),
    "a deleted item is not back even for a while": ([put(1, "a"), put(2, None), read(3, "a"), put(4, "b")], [], ""),
    "nothing is read before it is written": ([put(3, "a")], [read(1, "a")], ""),
}


@pytest.mark.parametrize(("east", "west", "ends"), CASES.values(), ids=CASES)
def test_what_an_item_may_end_as(east: list[Call], west: list[Call], ends: str) -> None:
    assert ends_of(east, west) == ends


def test_with_good_clocks_the_later_write_wins() -> None:
    assert ends_of([put(1, "a")], [put(3, "b")], clock_error_s=1) == "b"
    assert ends_of([put(1, "a")], [put(3, "b")], clock_error_s=2) == "ab"


def test_a_lost_region_may_take_along_what_nobody_else_saw() -> None:
    west = [read(2, "a"), put(3, "b")]
    assert ends_of([put(1, "a")], west, lost=["west"]) == "ab"
    assert ends_of([put(1, "a"), read(4, "b")], west, lost=["west"]) == "b"


def test_regions_must_be_equal() -> None:
    found = check_regions({"east": [put(1, "a")]}, {"east": {"k": "a"}, "west": {}})
    assert found == ["k: regions differ: {'east': 'a', 'west': None}"]
