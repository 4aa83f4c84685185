"""Seeded defects of locks and votes in a full cluster. test_simulation_protocol detects the other defects faster."""

import pytest
import transaction_defects as broken
from defect_support import Defect, assert_detected, name_of

from node.leader.leadership import Leadership
from simulation.base.knobs import Fault, Load

pytestmark = [pytest.mark.simulation, pytest.mark.rotating("simulation", separate=True)]

_BOTH = (Load.TRANSACTIONS, Load.TRANSFERS)
_TORN = (Fault.TORN, Fault.TORN, Fault.TRANSFER)
# Slow syncs keep items locked for longer.
_SLOW = {"sync_s": 0.02, "slow_sync_probability": 0.2}
_NO_ORDER = "no serial order|the total is|not a prefix of|had the element"
_PARTIAL = "ends differently|partially applied transaction|lost at|not linearizable"


def read_colocated_items_that_are_locked(patch: pytest.MonkeyPatch) -> None:
    """A node that leads all partitions of a TransactGetItems returns the stored items even if they are locked."""
    patch.setattr(Leadership, "is_settled", lambda self, key: True)


DEFECTS = [
    Defect(
        defect=read_colocated_items_that_are_locked,
        loads=_BOTH,
        faults=_TORN,
        overrides=_SLOW,
        found_as=_NO_ORDER,
        first_seed=57,
    ),
    Defect(defect=broken.write_locked_items, loads=_BOTH, overrides=_SLOW, found_as=f"{_NO_ORDER}|{_PARTIAL}"),
    Defect(defect=broken.abort_without_querying_the_votes, loads=_BOTH, faults=_TORN, found_as=_PARTIAL, first_seed=3),
]


@pytest.mark.timeout(240)
@pytest.mark.parametrize("case", DEFECTS, ids=name_of)
def test_simulation_detects_each_bug_injected_into_transactions(monkeypatch: pytest.MonkeyPatch, case: Defect) -> None:
    assert_detected(monkeypatch, case)
