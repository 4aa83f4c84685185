"""The checker for global tables: which final values and intermediate reads last-writer-wins allows."""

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


def allowed_final_values(east: list[Call], west: list[Call], **more: Any) -> str:
    """The final values that the checker accepts, as a string of letters. "-" means that the item is absent."""
    finals = {"a": {"k": "a"}, "b": {"k": "b"}, "-": {}}
    calls = {"east": east, "west": west}
    return "".join(name for name, final in finals.items() if not check_regions(calls, {"east": final}, **more))


CASES = {
    "never written": ([], [], "-"),
    "either region may win": ([put(1, "a")], [put(9, "b")], "ab"),
    "the later write of a region wins": ([put(1, "a"), put(2, "b")], [], "b"),
    "writes that overlap have no order": ([put(1, "a"), put(1.2, "b")], [], "ab"),
    "a write supersedes a value that its region read": (
        [put(1, "a")],
        [read(2, "a", is_strong=False), put(3, "b")],
        "b",
    ),
    "a delete supersedes the value that it returned": ([put(1, "a")], [put(3, None, sees_old=True, observed="a")], "-"),
    "a swap supersedes its expected value": ([put(1, "a")], [put(3, "b", action=Action.SWAP_IF, expected="a")], "b"),
    "a failed swap is not a write": (
        [put(1, "a")],
        [put(3, "b", action=Action.SWAP_IF, failed=True, observed="a")],
        "a",
    ),
    "a write in doubt may apply at any time": ([put(1, "a", returned_at=math.inf), put(2, "b")], [], "ab"),
    "a write in doubt that was read has applied": ([put(1, "a", returned_at=math.inf)], [read(2, "a")], "a"),
    "the same value is a new write": ([put(1, "a"), put(4, "a")], [read(2, "a"), put(3, "b")], "ab"),
    "a delete of a missing item may win": ([put(1, "a")], [put(2, None, sees_old=True)], "a-"),
    "a read reveals the winning write": ([put(1, "a"), read(3, "b")], [put(1, "b")], "b"),
    "an eventual read may be old": ([put(1, "a"), put(2, None), read(3, "a", is_strong=False)], [], "-"),
    "a deleted item never reappears": ([put(1, "a"), put(2, None), read(3, "a"), put(4, "b")], [], ""),
    "nothing is read before it is written": ([put(3, "a")], [read(1, "a")], ""),
}


@pytest.mark.parametrize(("east", "west", "expected"), CASES.values(), ids=CASES)
def test_final_value_must_follow_last_writer_wins(east: list[Call], west: list[Call], expected: str) -> None:
    assert allowed_final_values(east, west) == expected


def test_later_write_must_win_if_the_time_between_writes_exceeds_the_clock_skew() -> None:
    assert allowed_final_values([put(1, "a")], [put(3, "b")], clock_error_s=1) == "b"
    assert allowed_final_values([put(1, "a")], [put(3, "b")], clock_error_s=2) == "ab"


def test_unreplicated_writes_of_a_lost_region_may_disappear() -> None:
    west = [read(2, "a"), put(3, "b")]
    assert allowed_final_values([put(1, "a")], west, lost=["west"]) == "ab"
    assert allowed_final_values([put(1, "a"), read(4, "b")], west, lost=["west"]) == "b"


def test_regions_with_different_final_values_are_a_violation() -> None:
    found = check_regions({"east": [put(1, "a")]}, {"east": {"k": "a"}, "west": {}})
    assert found == ["k: regions differ: {'east': 'a', 'west': None}"]
