"""Seeded defects of throttling, which the checks of its limits must detect."""

from typing import Any

import pytest
from defect_support import Defect, Patch, assert_detected, name_of

from router.capacity.account import Account
from router.capacity.tickets import Ticket
from simulation.base.knobs import Fault, Load

pytestmark = [pytest.mark.simulation, pytest.mark.timeout(400), pytest.mark.rotating("simulation", separate=True)]

SHORT: dict[str, Any] = {"adds_index": False, "faults_end_s": 3.0, "request_rate": 20.0}


def extra_cost_is_credited(patch: Patch) -> None:
    """A request's cost beyond its reservation is credited to the router instead of charged."""
    charge = Account.charge
    patch.setattr(Account, "charge", lambda self, key_range, part, whole: charge(self, key_range, -part, -whole))


def admitted_requests_are_refunded(patch: Patch) -> None:
    """A request that has succeeded gives its units back."""
    settle = Ticket.settle
    patch.setattr(Ticket, "settle", lambda self, _units: settle(self, 0.0))


@pytest.mark.parametrize(
    "case",
    [
        Defect(
            defect=extra_cost_is_credited,
            found_as="units ahead of|must be throttled",
            loads=(Load.THROTTLED,),
            faults=(Fault.TRANSFER,),
            overrides=SHORT | {"padding_bytes": 4000},
        ),
        Defect(
            defect=admitted_requests_are_refunded,
            found_as="from a frozen budget",
            loads=(Load.FROZEN,),
            faults=(Fault.TRANSFER,),
            overrides=SHORT,
        ),
    ],
    ids=name_of,
)
def test_simulation_detects_an_injected_throttling_bug(monkeypatch: Patch, case: Defect) -> None:
    assert_detected(monkeypatch, case)
