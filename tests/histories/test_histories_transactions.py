"""The checker of transactions against histories of a single copy, lies in them, and all orders."""

from __future__ import annotations

import itertools
import math
import random

import pytest

from testbed.histories.transactions import Transaction, _DependencyGraph, check_transactions

pytestmark = pytest.mark.unit

KEYS = ("x", "y", "z")
Lists = dict[str, list[str]]


def serial(draw: random.Random, count: int, unknown_share: float = 0.1) -> tuple[list[Transaction], Lists]:
    """Calls that took effect one after the other, each between its invocation and its return."""
    lists: Lists = {key: [] for key in KEYS}
    calls = []
    for number in range(count):
        now = float(number)
        call = Transaction(name=f"c{number}", invoked_at=now - draw.uniform(0, 5), returned_at=now + draw.uniform(0, 5))
        keys = draw.sample(KEYS, draw.randint(1, 3))
        writes = [key for key in keys if draw.random() < 0.5]
        call.reads = {key: list(lists[key]) for key in keys if key not in writes or draw.random() < 0.3}
        if writes and draw.random() < unknown_share:
            call.returned_at = math.inf
            if draw.random() < 0.5:
                # It never happened, and its conditions may not have held either.
                call.appends = dict.fromkeys(writes, f"e{number}")
                call.reads = {key: lists[key][:1] for key in keys}
                calls.append(call)
                continue
        for key in writes:
            call.appends[key] = f"e{number}"
            lists[key].append(f"e{number}")
        calls.append(call)
    return calls, lists


def has_order(calls: list[Transaction], final: Lists) -> bool:
    """Whether one of all orders explains the calls."""
    happened = [call for call in calls if all(one in final[key] for key, one in call.appends.items())]
    for order in itertools.permutations(happened):
        lists: Lists = {key: [] for key in KEYS}
        for place, call in enumerate(order):
            if any(later.returned_at < call.invoked_at for later in order[place:]):
                break
            if any(lists[key] != list(seen) for key, seen in call.reads.items()):
                break
            for key, element in call.appends.items():
                lists[key].append(element)
        else:
            if lists == final:
                return True
    return False


@pytest.mark.parametrize("seed", range(30))
def test_what_one_copy_gave_has_a_serial_order(seed: int) -> None:
    assert check_transactions(*serial(random.Random(seed), 120)) == ""


def test_the_verdict_is_that_of_trying_every_order() -> None:
    draw, verdicts = random.Random(1), []
    for _ in range(400):
        calls, final = serial(draw, draw.randint(3, 5), unknown_share=0.0)
        # A lie or two: other times, another list seen.
        for call in draw.sample(calls, 2):
            if call.reads and draw.random() < 0.7:
                key = draw.choice(sorted(call.reads))
                call.reads[key] = final[key][: draw.randint(0, len(final[key]))]
            else:
                call.invoked_at = draw.uniform(-3, 6)
                call.returned_at = call.invoked_at + draw.uniform(0, 3)
        verdicts.append(has_order(calls, final))
        assert (check_transactions(calls, final) == "") is verdicts[-1], (calls, final)
    assert 50 < sum(verdicts) < 350


def test_a_cycle_is_told_as_a_person_reads_it() -> None:
    # Each saw the other's item as it was: write skew.
    one = Transaction(name="one", invoked_at=1, returned_at=3, appends={"x": "a"}, reads={"y": []})
    two = Transaction(name="two", invoked_at=1, returned_at=3, appends={"y": "b"}, reads={"x": []})
    other = Transaction(name="other", invoked_at=0, returned_at=9, reads={"z": []})
    assert check_transactions([other, one, two], {"x": ["a"], "y": ["b"], "z": []}).splitlines() == [
        "no serial order: each of these transactions must precede the next, and the last the first",
        "  one [1.000000 .. 3.000000] x + a, y seen empty",
        "    precedes the next because b was not yet in y",
        "  two [1.000000 .. 3.000000] y + b, x seen empty",
        "    precedes the next because a was not yet in x",
    ]


def written(*, returned_at: float = 3) -> Transaction:
    return Transaction(name="both", invoked_at=1, returned_at=returned_at, appends={"x": "a", "y": "a"})


def single(key: str, seen: list[str], at: float) -> Transaction:
    return Transaction(name=f"read {key}", invoked_at=at, returned_at=at + 0.1, reads={key: seen}, is_single_read=True)


def test_single_reads_may_show_a_transaction_in_parts_until_it_is_answered() -> None:
    final = {"x": ["a"], "y": ["a"]}
    assert check_transactions([written(), single("x", ["a"], 2.0), single("y", [], 2.5)], final) == ""
    assert "had returned" in check_transactions([written(), single("y", [], 3.5)], final)
    # A read of both is one moment.
    together = Transaction(name="get", invoked_at=2, returned_at=2.5, reads={"x": ["a"], "y": []})
    assert "no serial order" in check_transactions([written(), together], final)


@pytest.mark.parametrize(
    ("final", "returned_at", "text"),
    [
        ({"x": ["a"], "y": []}, 3, r"lost at \['y'\]"),
        ({"x": ["a"], "y": []}, math.inf, "partially applied transaction"),
        ({"x": ["a", "a"], "y": ["a"]}, 3, "more than once"),
        ({"x": ["a"], "y": ["a", "b"]}, 3, "never appended"),
    ],
)
def test_lists_that_cannot_be(final: Lists, returned_at: float, text: str) -> None:
    with pytest.raises(AssertionError, match=text):
        assert check_transactions([written(returned_at=returned_at)], final) == ""


def test_a_list_that_never_was_is_found_also_in_an_eventual_read() -> None:
    seen = Transaction(name="r", invoked_at=4, returned_at=5, reads={"x": ["b"]}, is_eventual=True)
    assert "was read as ['b'], not a prefix" in check_transactions([written(), seen], {"x": ["a"], "y": ["a"]})
    seen.reads = {"x": []}
    assert check_transactions([written(), seen], {"x": ["a"], "y": ["a"]}) == ""


def test_the_graph_of_a_long_history_has_few_edges_per_call() -> None:
    calls, final = serial(random.Random(5), 1000)
    assert check_transactions(calls, final) == ""
    writers = {(key, element): call for call in calls for key, element in call.appends.items()}
    edges = sum(len(successors) for successors in _DependencyGraph(calls, writers, final).later)
    # An edge for every pair of calls that do not overlap would make about 500 per call.
    assert len(calls) < edges < 20 * len(calls)


@pytest.mark.parametrize(
    ("second_item", "answered_at", "is_wrong"), [("old", 9.0, False), ("new", 9.0, True), ("old", 2.5, True)]
)
def test_a_list_that_is_being_moved_may_be_new_in_one_item_and_then_old_in_the_other(
    second_item: str, answered_at: float, is_wrong: bool
) -> None:
    calls = [
        Transaction(name="move", invoked_at=0.0, returned_at=answered_at, appends={"x": "a"}),
        Transaction(name="get", invoked_at=1.0, returned_at=2.0, reads={"x": ["a"]}, is_single_read=True, item="new"),
        Transaction(
            name="get", invoked_at=3.0, returned_at=4.0, reads={"x": []}, is_single_read=True, item=second_item
        ),
    ]
    assert bool(check_transactions(calls, {"x": ["a"]})) is is_wrong


@pytest.mark.parametrize("final", [{}, {"x": []}])
def test_a_write_with_unknown_outcome_may_leave_its_keys_absent(final: Lists) -> None:
    assert check_transactions([written(returned_at=math.inf)], final) == ""
