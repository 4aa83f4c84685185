"""Transactions in any order of events: many runs have no violation, and each seeded defect is detected."""

from collections.abc import Callable

import pytest
import transaction_defects as broken
from property_tests import examples

from simulation.base.world import Violation
from simulation.scripted.protocol import BusyRun, Run

pytestmark = pytest.mark.simulation

SEEDS = examples(150)
# The test fails if none of this many seeds detects the defect.
SEEDS_MAX = 1500
DEFECTS = [
    defect
    for name, defect in vars(broken).items()
    if name[0] != "_" and getattr(defect, "__module__", "") == broken.__name__
]


@pytest.mark.fast
def test_transactions_stay_correct_under_random_orders_of_events() -> None:
    calls = []
    for seed in range(1, SEEDS + 1):
        run = Run(seed)
        run.execute()
        calls += run.calls
    completed = sum(call.returned_at < float("inf") for call in calls)
    # Orders in which nothing happens prove nothing.
    assert completed > 3 * SEEDS
    assert len(calls) - completed > SEEDS


def first_found(kind: type[Run], seeds: range) -> tuple[int, str]:
    for seed in seeds:
        try:
            kind(seed).execute()
        except Violation as violation:
            return seed, str(violation)
    return 0, ""


@pytest.mark.rotating("simulation")
@pytest.mark.timeout(240)
@pytest.mark.parametrize("defect", DEFECTS, ids=lambda defect: defect.__name__)
def test_simulation_detects_each_bug_injected_into_the_transaction_protocol(
    monkeypatch: pytest.MonkeyPatch, defect: Callable[[pytest.MonkeyPatch], None]
) -> None:
    # Ordinary runs need hundreds of seeds for this one.
    kind = BusyRun if defect is broken.read_in_one_round else Run
    with monkeypatch.context() as patch:
        defect(patch)
        seed, violation = first_found(kind, range(1, SEEDS_MAX + 1))
    assert violation, f"{SEEDS_MAX} orders of events do not detect: {defect.__doc__}"
    assert first_found(kind, range(seed, seed + 1)) == (0, ""), "the seed fails without the defect too"
