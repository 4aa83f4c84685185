"""The serializability checker on serial histories, on corrupted ones, and in comparison with a brute-force search."""

import itertools
import math
import random

import pytest

from testbed.histories.transactions import Transaction, _DependencyGraph, check_transactions

pytestmark = pytest.mark.unit

KEYS = ("x", "y", "z")
Lists = dict[str, list[str]]


def serial(rng: random.Random, count: int, unknown_share: float = 0.1) -> tuple[list[Transaction], Lists]:
    """Calls that took effect one after the other, each between its invocation and its return."""
    lists: Lists = {key: [] for key in KEYS}
    calls = []
    for number in range(count):
        now = float(number)
        call = Transaction(name=f"c{number}", invoked_at=now - rng.uniform(0, 5), returned_at=now + rng.uniform(0, 5))
        keys = rng.sample(KEYS, rng.randint(1, 3))
        writes = [key for key in keys if rng.random() < 0.5]
        call.reads = {key: list(lists[key]) for key in keys if key not in writes or rng.random() < 0.3}
        if writes and rng.random() < unknown_share:
            call.returned_at = math.inf
            if rng.random() < 0.5:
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


def has_serial_order(calls: list[Transaction], final: Lists) -> bool:
    """Whether any permutation of the calls explains their reads and the final lists."""
    happened = [call for call in calls if all(element in final[key] for key, element in call.appends.items())]
    for order in itertools.permutations(happened):
        lists: Lists = {key: [] for key in KEYS}
        for position, call in enumerate(order):
            if any(later.returned_at < call.invoked_at for later in order[position:]):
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
def test_serial_history_is_accepted(seed: int) -> None:
    assert check_transactions(*serial(random.Random(seed), 120)) == ""


def test_serializability_checker_agrees_with_brute_force() -> None:
    rng, verdicts = random.Random(1), []
    for _ in range(400):
        calls, final = serial(rng, rng.randint(3, 5), unknown_share=0.0)
        # Corrupt two calls, by changing their times or the list that they read.
        for call in rng.sample(calls, 2):
            if call.reads and rng.random() < 0.7:
                key = rng.choice(sorted(call.reads))
                call.reads[key] = final[key][: rng.randint(0, len(final[key]))]
            else:
                call.invoked_at = rng.uniform(-3, 6)
                call.returned_at = call.invoked_at + rng.uniform(0, 3)
        verdicts.append(has_serial_order(calls, final))
        assert (check_transactions(calls, final) == "") is verdicts[-1], (calls, final)
    assert 50 < sum(verdicts) < 350


def test_dependency_cycle_is_explained_step_by_step() -> None:
    # Write skew: each transaction read the old version of the item that the other wrote.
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


def append_to_both(*, returned_at: float = 3) -> Transaction:
    return Transaction(name="both", invoked_at=1, returned_at=returned_at, appends={"x": "a", "y": "a"})


def single_read(key: str, seen: list[str], at: float) -> Transaction:
    return Transaction(name=f"read {key}", invoked_at=at, returned_at=at + 0.1, reads={key: seen}, is_single_read=True)


def test_non_transactional_reads_may_see_part_of_an_in_flight_transaction() -> None:
    final = {"x": ["a"], "y": ["a"]}
    assert check_transactions([append_to_both(), single_read("x", ["a"], 2.0), single_read("y", [], 2.5)], final) == ""
    assert "had returned" in check_transactions([append_to_both(), single_read("y", [], 3.5)], final)
    # A transactional read of both keys must be atomic.
    together = Transaction(name="get", invoked_at=2, returned_at=2.5, reads={"x": ["a"], "y": []})
    assert "no serial order" in check_transactions([append_to_both(), together], final)


@pytest.mark.parametrize(
    ("final", "returned_at", "text"),
    [
        ({"x": ["a"], "y": []}, 3, "lost at ['y']"),
        ({"x": ["a"], "y": []}, math.inf, "partially applied transaction"),
        ({"x": ["a", "a"], "y": ["a"]}, 3, "more than once"),
        ({"x": ["a"], "y": ["a", "b"]}, 3, "never appended"),
    ],
)
def test_checker_detects_lost_partial_duplicated_and_phantom_writes(
    final: Lists, returned_at: float, text: str
) -> None:
    assert text in check_transactions([append_to_both(returned_at=returned_at)], final)


def test_eventually_consistent_read_must_see_a_prefix_of_all_appends_to_its_key() -> None:
    seen = Transaction(name="r", invoked_at=4, returned_at=5, reads={"x": ["b"]}, is_eventual=True)
    assert "was read as ['b'], not a prefix" in check_transactions([append_to_both(), seen], {"x": ["a"], "y": ["a"]})
    seen.reads = {"x": []}
    assert check_transactions([append_to_both(), seen], {"x": ["a"], "y": ["a"]}) == ""


def test_dependency_graph_of_a_long_history_has_few_edges_per_call() -> None:
    calls, final = serial(random.Random(5), 1000)
    assert check_transactions(calls, final) == ""
    writers = {(key, element): call for call in calls for key, element in call.appends.items()}
    edges = sum(len(successors) for successors in _DependencyGraph(calls, writers, final).later)
    # An edge for every pair of calls that do not overlap would make about 500 per call.
    assert len(calls) < edges < 20 * len(calls)


@pytest.mark.parametrize(
    ("second_item", "returned_at", "is_violation"), [("old", 9.0, False), ("new", 9.0, True), ("old", 2.5, True)]
)
def test_checker_requires_monotonic_reads_per_item_but_not_across_items(
    second_item: str, returned_at: float, is_violation: bool
) -> None:
    calls = [
        Transaction(name="move", invoked_at=0.0, returned_at=returned_at, appends={"x": "a"}),
        Transaction(name="get", invoked_at=1.0, returned_at=2.0, reads={"x": ["a"]}, is_single_read=True, item="new"),
        Transaction(
            name="get", invoked_at=3.0, returned_at=4.0, reads={"x": []}, is_single_read=True, item=second_item
        ),
    ]
    assert bool(check_transactions(calls, {"x": ["a"]})) is is_violation


@pytest.mark.parametrize("final", [{}, {"x": []}])
def test_transaction_with_unknown_outcome_may_have_no_effect(final: Lists) -> None:
    assert check_transactions([append_to_both(returned_at=math.inf)], final) == ""
