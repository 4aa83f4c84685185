"""The linearizability checkers agree with each other, and with a brute-force search of small histories."""

import copy
import math
import random

import pytest
from property_tests import examples

from testbed.histories.linearizability import Verdict, check_linearizability
from testbed.histories.model import step
from testbed.histories.records import Action, Call
from testbed.histories.search import search
from testbed.histories.single_copy import (
    COUNTER,
    LIST,
    REGISTER,
    REGISTER_WITHOUT_DELETE,
    Shape,
    mutations,
    single_copy,
)

pytestmark = pytest.mark.unit

MIXES = {
    "registers": REGISTER,
    "registers without deletions": REGISTER_WITHOUT_DELETE,
    "swaps and deletions": (Action.READ, Action.DELETE, Action.SWAP_IF, Action.PUT),
    "counters": COUNTER,
    "lists": LIST,
    "counters that are deleted": (Action.READ, Action.ADD, Action.DELETE),
    "lists that are deleted": (Action.READ, Action.APPEND, Action.DELETE),
}


def is_linearizable_by_brute_force(calls: list[Call]) -> bool:
    """Decide linearizability from its definition, by trying every order."""
    calls = [call for call in calls if not (call.failed and call.action is not Action.SWAP_IF)]
    visited = set()

    def finish(remaining: frozenset[int], value: str | None) -> bool:
        if all(calls[position].is_open for position in remaining):
            return True
        if (remaining, value) in visited:
            return False
        visited.add((remaining, value))
        first_return = min(calls[position].returned_at for position in remaining)
        for position in remaining:
            if calls[position].invoked_at <= first_return:
                is_valid, after = step(value, calls[position])
                if is_valid and finish(remaining - {position}, after):
                    return True
        return False

    return finish(frozenset(range(len(calls))), None)


def perturbed(rng: random.Random, calls: list[Call]) -> list[Call]:
    """A copy of the history with random changes, which may or may not make it non-linearizable."""
    calls = [copy.copy(call) for call in calls]
    for _ in range(rng.randrange(1, 4)):
        call, other = rng.choice(calls), rng.choice(calls)
        roll = rng.random()
        is_alike = call.action is other.action and call.failed == other.failed
        if roll < 0.4 and is_alike and not call.is_open and not other.is_open:
            call.observed, other.observed = other.observed, call.observed
        elif roll < 0.7 and not call.is_open:
            moved = rng.uniform(-0.02, 0.02)
            call.invoked_at, call.returned_at = call.invoked_at + moved, call.returned_at + moved
        elif roll < 0.85 and call.action is Action.READ:
            call.observed = other.observed
        elif not call.is_open and not call.failed and call.action is not Action.READ:
            call.returned_at, call.observed = math.inf, None
    return calls


@pytest.mark.parametrize("mix", MIXES.values(), ids=MIXES.keys())
@pytest.mark.parametrize("values", [None, 3], ids=["unique values", "repeated values"])
def test_linearizability_checkers_agree_with_brute_force_on_small_histories(
    mix: tuple[Action, ...], values: int | None
) -> None:
    verdicts = set()
    for seed in range(examples(150)):
        print(f"seed {seed}")
        rng = random.Random(seed)
        shape = Shape(
            actions=mix,
            clients=rng.choice((2, 3, 4)),
            calls=rng.choice((4, 6, 9)),
            unknown_share=rng.choice((0, 0.2, 0.5)),
            values=values,
            mean_pause_s=rng.choice((0.001, 0.01)),
        )
        original = single_copy(rng, shape)
        for calls in (original, perturbed(rng, original)):
            try:
                expected = Verdict.LINEARIZABLE if is_linearizable_by_brute_force(calls) else Verdict.VIOLATED
            except ValueError:
                continue  # A counter has a non-numeric value, which no real history contains.
            assert check_linearizability(calls).verdict is expected
            assert search(calls).verdict is expected
            verdicts.add(expected)
    assert verdicts == {Verdict.LINEARIZABLE, Verdict.VIOLATED}


LONG = {
    "8 clients": Shape(clients=8, calls=400),
    "32 clients": Shape(clients=32, calls=960),
    "32 clients without deletions": Shape(actions=REGISTER_WITHOUT_DELETE, clients=32, calls=960),
    "half of all calls open": Shape(clients=8, calls=400, unknown_share=0.5),
    "a counter": Shape(actions=COUNTER, clients=16, calls=800),
    "a list": Shape(actions=LIST, clients=16, calls=400),
}


@pytest.mark.parametrize("seed", range(examples(4)))
@pytest.mark.parametrize("shape", LONG.values(), ids=LONG.keys())
def test_checker_detects_violations_injected_into_a_long_history(shape: Shape, seed: int) -> None:
    print(f"seed {seed}")
    rng = random.Random(seed)
    calls = single_copy(rng, shape)
    assert check_linearizability(calls).verdict is Verdict.LINEARIZABLE
    for violation, mutated in mutations(rng, calls).items():
        result = check_linearizability(mutated)
        assert result.verdict is Verdict.VIOLATED, violation
        assert result.calls
        assert len(result.text().splitlines()) < 25


def test_history_with_unique_values_is_checked_without_exhaustive_search() -> None:
    calls = single_copy(random.Random(1), Shape(clients=32, calls=4992))
    result = check_linearizability(calls)
    assert (result.verdict, result.method, result.states) == (Verdict.LINEARIZABLE, "chains", 0)


def test_linearizability_verdict_is_undecided_when_the_search_exceeds_its_state_limit() -> None:
    shape = Shape(clients=16, calls=320, values=4)
    stale = mutations(random.Random(2), single_copy(random.Random(2), shape))["stale"]
    result = check_linearizability(stale, states_max=500)
    assert result.verdict is Verdict.UNDECIDED
    assert "STATES_MAX = 500" in result.reason


def test_linearizability_ignores_eventual_reads_and_failed_calls() -> None:
    calls = [
        Call(key="k", action=Action.PUT, invoked_at=0, returned_at=1, value="a"),
        Call(key="k", action=Action.PUT, invoked_at=2, returned_at=3, value="b", failed=True),
        Call(key="k", action=Action.READ, invoked_at=4, returned_at=5, observed=None, is_strong=False),
        Call(key="k", action=Action.READ, invoked_at=4, returned_at=5, observed="a"),
    ]
    assert check_linearizability(calls).verdict is Verdict.LINEARIZABLE


def test_linearizability_violation_report_shows_the_contradicting_calls() -> None:
    calls = [
        Call(key="k", action=Action.PUT, invoked_at=0, returned_at=1, value="a", client="c1"),
        Call(key="k", action=Action.PUT, invoked_at=2, returned_at=3, value="b", client="c2"),
        Call(key="k", action=Action.READ, invoked_at=4, returned_at=5, observed="a", client="c3"),
    ]
    text = check_linearizability(calls).text()
    assert "c3 read k saw 'a'" in text
    assert "c2 put k 'b'" in text
