"""Seeded defects: deliberate bugs that a test patches into the product, and that the simulation must detect.

A seed detects a defect only if the same seed passes without it.
"""

import asyncio
import re
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any
from zlib import crc32

import pytest

from router.routing.state import RoutingState
from simulation import run
from simulation.base import cache_misses, sampling
from simulation.base.knobs import Fault, Knobs, Load
from simulation.base.sampling import draw_knobs
from simulation.run import run_seed
from simulation.workloads import last_phase
from wire import data_pb2

Patch = pytest.MonkeyPatch
# Long enough for several faults. Ordinary runs are longer, so they would find the defect too.
_FAULTS_END_S = 8.0
_REQUEST_RATE = 80.0
# The test fails if none of this many seeds detects the defect.
_SEEDS_MAX = 60
# The seeds and clusters that have been run without a defect. Cases often share one.
_good_runs: set[str] = set()


def no_patch(_patch: Patch) -> None:
    """Patch nothing."""


async def until(condition: Callable[[], object]) -> None:
    """Wait in virtual time until the condition holds."""
    while not condition():  # noqa: ASYNC110
        await asyncio.sleep(0.02)


def wrap(patch: Patch, owner: Any, name: str, wrapper: Callable[..., Any]) -> None:
    """Replace a function with `wrapper`, which gets the original as its first argument."""
    original = getattr(owner, name)
    patch.setattr(owner, name, lambda *arguments, **named: wrapper(original, *arguments, **named))


def lose_responses(patch: Patch) -> None:
    """Not a defect: lose a third of the responses to writes, and delay the retries."""
    original = RoutingState.result

    def result(self: Any, node_id: str, result: data_pb2.Result, now_s: float) -> None:
        outstanding = self._outstanding.get(node_id, {})
        pending = outstanding.get(result.id)
        # The probes of a healed majority have a time limit, which assumes that faults have ended.
        checksum = crc32(pending.request_id) if pending is not None and b"probe" not in pending.key else 1
        if pending is None or checksum % 3 or pending.in_doubt or not (pending.is_remembered and pending.term):
            original(self, node_id, result, now_s)
            return
        del outstanding[result.id]
        pending.node, pending.sent, pending.in_doubt = "", False, True
        self._waiting += 1
        self._delayed.append((now_s + (pending.deadline_s - now_s) * (checksum % 80) / 100, pending))

    patch.setattr(RoutingState, "result", result)


@dataclass(frozen=True, slots=True, kw_only=True)
class Defect:
    """A seeded defect, and the conditions that expose it quickly. The seed chooses all other knobs."""

    defect: Callable[[Patch], None]
    # A regular expression for the expected violation.
    found_as: str
    # A harmless patch that helps to expose the defect. It also applies to the control run.
    prepare: Callable[[Patch], None] = no_patch
    loads: tuple[Load, ...] = (Load.REGISTERS,)
    faults: tuple[Fault, ...] = ()
    # Overrides for Knobs, and for its ReplicationSettings.
    overrides: dict[str, Any] = field(default_factory=dict)
    replication: dict[str, Any] = field(default_factory=dict)
    # A seed that is known to detect the defect. It is tried first.
    first_seed: int = 1

    def shape_clusters(self, patch: Patch) -> None:
        """Make the following runs short and busy, with this case's workloads, faults and knobs."""
        patch.setattr(sampling, "_DENSE_PROBABILITY", 1.0)
        patch.setattr(sampling, "_NODE_CHANGES_PROBABILITY", 0.0)
        patch.setattr(sampling, "_SPLITS_PROBABILITY", 0.0)
        patch.setattr(sampling, "_EXTRA_LOADS_PROBABILITY", 0.0)
        patch.setattr(cache_misses, "_HANG_PROBABILITY", 0.0)
        patch.setattr(last_phase, "_PROBABILITY", 0.0)
        patch.setattr(sampling, "_VECTOR_REMAINDERS", ())
        patch.setattr(sampling, "_ENCRYPTED_REMAINDERS", ())
        patch.setattr(run, "draw_knobs", lambda randomness: self._shaped(draw_knobs(randomness)))
        self.prepare(patch)

    def _shaped(self, sampled: Knobs) -> Knobs:
        changes: dict[str, Any] = {"faults_end_s": _FAULTS_END_S, "request_rate": _REQUEST_RATE, "loads": self.loads}
        # The cheapest cluster, which is enough for most defects.
        changes |= {"machines": 3, "partitions": 2}
        changes["faults"] = self.faults or tuple(fault for fault in sampled.faults if fault is not Fault.MOVE)
        if self.replication:
            changes["replication"] = replace(sampled.replication, **self.replication)
        return replace(sampled, **{**changes, **self.overrides})


def assert_detected(patch: Patch, case: Defect) -> None:
    """Assert that a seed reports the expected violation with the defect, and passes without it."""
    case.shape_clusters(patch)
    with patch.context() as broken:
        case.defect(broken)
        seed, violation = _first_caught(case)
    print(f"first_seed={seed}")
    assert re.search(case.found_as, violation), f"seed {seed} finds something else: {violation}"
    shape = repr((seed, replace(case, defect=no_patch, found_as="", first_seed=1)))
    if shape in _good_runs:
        return
    control = run_seed(seed)
    assert not control.violation, f"seed {seed} finds something without the defect too: {control.violation}"
    assert not control.undecided, f"seed {seed} is undecided without the defect"
    _good_runs.add(shape)


def _first_caught(case: Defect) -> tuple[int, str]:
    for seed in sorted(range(1, _SEEDS_MAX + 1), key=lambda seed: seed != case.first_seed):
        violation = run_seed(seed).violation
        if violation:
            return seed, violation
    pytest.fail(f"{_SEEDS_MAX} seeds do not detect {name_of(case)}: {case.defect.__doc__}")


def name_of(case: Defect) -> str:
    return case.defect.__name__
