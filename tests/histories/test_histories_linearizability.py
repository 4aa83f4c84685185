"""The linearizability checker on handwritten and random histories of a single key."""

import math
import random
from dataclasses import replace
from typing import Any

import pytest

from testbed.histories.linearizability import Verdict, step, verdict_of
from testbed.histories.records import Action, Call

pytestmark = pytest.mark.unit

OPEN = math.inf


def read(start: float, end: float, observed: str | None) -> Call:
    return Call(key="k", action=Action.READ, invoked_at=start, returned_at=end, observed=observed)


def put(start: float, end: float, value: str, **fields: Any) -> Call:
    return Call(key="k", action=Action.PUT, invoked_at=start, returned_at=end, value=value, **fields)


def delete(start: float, end: float) -> Call:
    return Call(key="k", action=Action.DELETE, invoked_at=start, returned_at=end)


def swap(start: float, end: float, expected: str, value: str, *, failed_on: str | None = None) -> Call:
    call = put(start, end, value, expected=expected, failed=failed_on is not None, observed=failed_on)
    return replace(call, action=Action.SWAP_IF)


def add(start: float, end: float, total: str | None = None) -> Call:
    return Call(key="k", action=Action.ADD, invoked_at=start, returned_at=end, observed=total)


LINEARIZABLE = [
    pytest.param([], id="nothing happened"),
    pytest.param([read(0, 1, None)], id="a read of a missing item"),
    pytest.param([put(0, 1, "a"), read(2, 3, "a")], id="a read after a write"),
    pytest.param([put(0, 5, "a"), read(1, 2, None), read(3, 4, "a")], id="reads on both sides of a slow write"),
    pytest.param([put(0, 5, "a"), put(1, 4, "b"), read(6, 7, "a")], id="concurrent writes in either order"),
    pytest.param([put(0, OPEN, "a"), read(1, 2, None), read(3, 4, "a")], id="an unknown write that happened later"),
    pytest.param([put(0, OPEN, "a"), put(1, 2, "b"), read(3, 4, "b")], id="an unknown write that never happened"),
    pytest.param([put(0, 1, "a"), delete(2, OPEN), read(3, 4, "a"), read(5, 6, None)], id="an unknown deletion"),
    pytest.param(
        [put(0, 1, "a"), put(2, 3, "b", sees_old=True, observed="a")], id="a write that returns the old value"
    ),
    pytest.param([put(0, 1, "a"), swap(2, 3, "a", "b"), read(4, 5, "b")], id="a successful swap"),
    pytest.param([put(0, 1, "a"), swap(2, 3, "x", "b", failed_on="a"), read(4, 5, "a")], id="a failed swap"),
    pytest.param([put(0, 1, "a"), swap(2, OPEN, "a", "b"), swap(3, 4, "b", "c")], id="an unknown swap that was seen"),
    pytest.param([add(0, 1, "1"), add(2, OPEN), add(3, OPEN), add(4, 5, "3"), read(6, 7, "4")], id="unknown additions"),
]

NOT_LINEARIZABLE = [
    pytest.param([read(0, 1, "a")], id="a value that was never written"),
    pytest.param([put(0, 1, "a"), read(2, 3, None)], id="a lost write"),
    pytest.param([put(0, 1, "a"), put(2, 3, "b"), read(4, 5, "a")], id="a stale read"),
    pytest.param([put(0, 9, "a"), read(1, 2, "a"), read(3, 4, None)], id="a non-monotonic read"),
    pytest.param([put(0, OPEN, "a"), read(1, 2, "a"), read(3, 4, None)], id="an unknown write that is undone"),
    pytest.param([read(0, 1, "a"), put(2, 3, "a")], id="a read from the future"),
    pytest.param([put(0, 1, "a"), put(2, 3, "b", sees_old=True, observed=None)], id="a wrong old value"),
    pytest.param([put(0, 1, "a"), swap(2, 3, "x", "b")], id="a swap that should have failed"),
    pytest.param([put(0, 1, "a"), swap(2, 3, "a", "b", failed_on="a")], id="a swap that should have succeeded"),
    pytest.param([put(0, 1, "a"), swap(2, 3, "a", "b"), swap(2, 3, "a", "c")], id="two swaps from one value"),
    pytest.param([add(0, 1, "1"), add(2, 3, "1")], id="a lost addition"),
    pytest.param([add(0, 1, "1"), add(2, OPEN), add(3, 4, "4")], id="more than was added"),
]


@pytest.mark.parametrize("calls", LINEARIZABLE)
def test_linearizable_history_is_accepted(calls: list[Call]) -> None:
    assert verdict_of(calls) is Verdict.LINEARIZABLE


@pytest.mark.parametrize("calls", NOT_LINEARIZABLE)
def test_non_linearizable_history_is_rejected(calls: list[Call]) -> None:
    assert verdict_of(calls) is Verdict.VIOLATED


def random_history(seed: int) -> list[Call]:
    """A linearizable history: every call takes effect at a point within its interval. Some calls stay open."""
    rng = random.Random(seed)
    points = sorted(rng.uniform(0, 30) for _ in range(60))
    value: str | None = None
    calls = []
    for number, point in enumerate(points):
        start, end = point - rng.uniform(0, 2), point + rng.uniform(0, 2)
        action = rng.choice((Action.READ, Action.READ, Action.PUT, Action.SWAP_IF, Action.DELETE))
        call = Call(key="k", action=action, invoked_at=start, returned_at=end)
        if action is Action.READ:
            call.observed = value
        elif action is Action.DELETE:
            value = None
        else:
            call.value = f"v{number}"
            if action is Action.SWAP_IF:
                call.expected = value if value is not None and rng.random() < 0.7 else "x"
                call.failed = call.expected != value
                call.observed = value if call.failed else None
            if not call.failed:
                value = call.value
        if action is not Action.READ and rng.random() < 0.15:
            call.returned_at, call.failed, call.observed = OPEN, False, None
        calls.append(call)
    rng.shuffle(calls)
    return calls


@pytest.mark.parametrize("seed", range(25))
def test_checker_rejects_a_valid_history_once_a_stale_read_is_added(seed: int) -> None:
    calls = random_history(seed)
    assert verdict_of(calls) is Verdict.LINEARIZABLE
    last = max(call.returned_at for call in calls if not call.is_open)
    stale = [put(last + 1, last + 2, "x"), put(last + 3, last + 4, "y"), read(last + 5, last + 6, "x")]
    assert verdict_of([*calls, *stale]) is Verdict.VIOLATED


def test_many_identical_pending_calls_do_not_cause_a_state_explosion() -> None:
    calls = [add(number * 0.1, OPEN) for number in range(60)]
    calls += [read(7 + number, 7.5 + number, str(number)) for number in range(2, 60, 2)]
    assert verdict_of(calls) is Verdict.LINEARIZABLE
    assert verdict_of([*calls, read(900, 901, "61")]) is Verdict.VIOLATED


def test_sequential_model_applies_read_put_delete_and_add() -> None:
    assert step("a", read(0, 1, "a")) == (True, "a")
    assert step("a", put(0, 1, "b")) == (True, "b")
    assert step("a", delete(0, 1)) == (True, None)
    assert step(None, add(0, 1, "1")) == (True, "1")
