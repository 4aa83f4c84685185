"""Seeded defects in the detection of retries by their request ids.

Most of these runs lose responses, so that routers retry writes that were applied long ago.
"""

from typing import Any

import pytest
from defect_support import Defect, Patch, assert_detected, lose_responses, name_of, no_patch

from node.hosting.replica import Replica
from node.leader.leadership import Leadership
from node.machine.state import PartitionState
from simulation.base.knobs import Fault, Load
from simulation.run import run_seed
from wire import data_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.rotating("simulation", separate=True)]


def forget_requests_at_failover(patch: Patch) -> None:
    """A new leader begins with an empty memory of applied requests."""
    original = Replica.turn
    terms: dict[int, int] = {}

    def turn(self: Replica, now: float) -> None:
        if self.group.is_leader and terms.get(id(self)) != self.group.term:
            terms[id(self)] = self.group.term
            self.state._requests.applied = _LenientDict()
        original(self, now)

    patch.setattr(Replica, "turn", turn)


class _LenientDict(dict[bytes, Any]):
    """A dict that ignores the deletion of a missing key."""

    def __delitem__(self, key: bytes) -> None:
        self.pop(key, None)


def ignore_the_eviction_of_request_ids(patch: Patch) -> None:
    """A retry with an unknown id counts as a new write, even if its id may have been evicted."""
    patch.setattr(PartitionState, "forgotten_time", property(lambda self: 0))


def look_up_request_ids_only_for_retries(patch: Patch) -> None:
    """The first attempt of a write with a client's id always counts as new, although it may arrive after its retry."""
    original = Leadership._handle_retry

    def handle_retry(self: Leadership, proposal: Any, session: Any, operation: data_pb2.Operation) -> bool:
        return operation.is_repeat and original(self, proposal, session, operation)

    patch.setattr(Leadership, "_handle_retry", handle_retry)


_COUNTERS = (Load.COUNTERS,)
_LONG = {"request_memory_ms": 60_000, "requests_max": 1 << 16}
_SHORT = {"request_memory_ms": 60_000, "requests_max": 4}
_TWICE = "not linearizable|state differs between replicas"

DEFECTS = [
    Defect(
        defect=forget_requests_at_failover,
        prepare=lose_responses,
        loads=_COUNTERS,
        faults=(Fault.KILL, Fault.TRANSFER),
        overrides=_LONG,
        found_as=_TWICE,
    ),
    Defect(
        defect=ignore_the_eviction_of_request_ids,
        prepare=lose_responses,
        loads=_COUNTERS,
        faults=(Fault.KILL, Fault.TRANSFER),
        overrides=_SHORT,
        found_as="not linearizable",
    ),
    Defect(
        defect=look_up_request_ids_only_for_retries,
        loads=_COUNTERS,
        faults=(Fault.ROUTER_PAUSE,),
        overrides=_LONG | {"uses_sdk": True, "client_timeout_s": 0.5},
        found_as="not linearizable",
        first_seed=2,
    ),
]


@pytest.mark.timeout(240)
@pytest.mark.parametrize("case", DEFECTS, ids=name_of)
def test_bug_injected_into_retry_deduplication_is_detected(monkeypatch: pytest.MonkeyPatch, case: Defect) -> None:
    assert_detected(monkeypatch, case)


@pytest.mark.timeout(240)
@pytest.mark.parametrize("memory", [_LONG, _SHORT], ids=["a long memory", "a memory of four requests"])
def test_simulation_with_lost_responses_passes_when_no_bug_is_injected(
    monkeypatch: pytest.MonkeyPatch, memory: dict[str, int]
) -> None:
    faults = (Fault.KILL, Fault.RESTART_ALL, Fault.TRANSFER, Fault.ROUTER_RESET)
    loads = (Load.COUNTERS, Load.REGISTERS)
    case = Defect(defect=no_patch, prepare=lose_responses, loads=loads, faults=faults, overrides=memory, found_as="")
    case.shape_clusters(monkeypatch)
    violations = {seed: violation for seed in (1, 2) if (violation := run_seed(seed).violation)}
    assert violations == {}
