"""Chooses the random settings of a multi-region run and its global table from the seed. Pure."""

import math
import random
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from simulation.base.knobs import Fault, IndexLimits, Knobs
from simulation.base.sampling import draw_knobs, with_extra_loads
from simulation.cluster.assembly import GRPC_PORTS
from topology.settings.cluster import DAY_MS, StreamSettings
from topology.settings.regions import OtherRegion, RegionSettings

REGIONS = ("us-east-1", "us-west-1", "eu-west-1")
FAULTS_S = 70.0
SHORT_LEAVE_WAIT_S = 3.0
_STRONG_PROBABILITY = 0.3
# Extra workloads add little to the cost of three clusters.
_EXTRA_LOADS_WEIGHT = 4.0
# The maximum offset between two clocks that have not been set wrong on purpose (simulation.base.clock).
_CLOCK_ERROR_S = 2.1
_OUTBOX_LIMITS: tuple[dict[str, Any], ...] = (
    {},
    {"retention_ms": 3000},
    {"retention_ms": 3000, "node_bytes_max": 6000},
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RegionsPlan:
    knobs: dict[str, Knobs] = field(repr=False)
    clock_offsets_ms: dict[str, int]
    # The one-way latency between two regions.
    latency_s: float
    is_strong: bool
    has_witness: bool
    # Whether an unreachable replica is abandoned soon after its removal. If not, a removal must lose no write.
    has_short_leave_wait: bool
    # Whether the horizon advances during the run, so that old versions are dropped.
    has_short_horizon: bool

    @property
    def clock_error_s(self) -> float:
        """The maximum offset between any two clocks."""
        are_set = any(Fault.CLOCK_JUMP in knobs.faults for knobs in self.knobs.values())
        return math.inf if are_set or any(self.clock_offsets_ms.values()) else _CLOCK_ERROR_S


def draw_plan(rng: random.Random) -> RegionsPlan:
    """Choose the settings of a run. Each region gets an ordinary random cluster with a different partition count."""
    is_strong = rng.random() < _STRONG_PROBABILITY
    has_short_leave_wait, has_short_horizon = rng.random() < 0.5, rng.random() < 0.8
    shared = RegionSettings(
        token="known-to-all-regions",
        # Clocks jump by hours. The default limit would hold back writes from a fast clock until after the run.
        clock_ahead_max_ms=DAY_MS,
        horizon_interval_ms=rng.choice((1000, 4000)) if has_short_horizon else DAY_MS,
        leave_wait_ms=int(SHORT_LEAVE_WAIT_S * 1000) if has_short_leave_wait else DAY_MS,
    )
    counts = zip(REGIONS, rng.sample((1, 2, 3), len(REGIONS)), strict=True)
    offset_ms_max = rng.choice((0, 10_000, 300_000, 300_000))
    return RegionsPlan(
        knobs={name: _draw_region(rng, name, partitions, shared) for name, partitions in counts},
        clock_offsets_ms={name: rng.randint(-offset_ms_max, offset_ms_max) for name in REGIONS},
        latency_s=rng.choice((0.005, 0.04, 0.1)),
        is_strong=is_strong,
        has_witness=is_strong and rng.random() < 0.5,
        has_short_leave_wait=has_short_leave_wait and not is_strong,
        has_short_horizon=has_short_horizon,
    )


def with_loads_at_home(plan: RegionsPlan, seed: int) -> RegionsPlan:
    """Return `plan`, in some seeds with extra workloads on separate tables in the first region."""
    home = with_extra_loads(plan.knobs[REGIONS[0]], seed, _EXTRA_LOADS_WEIGHT)
    return replace(plan, knobs=plan.knobs | {REGIONS[0]: home})


def other_regions(own: str, names: Sequence[str]) -> tuple[OtherRegion, ...]:
    return tuple(
        OtherRegion(name=other, routers=tuple(f"{other}:{port}" for port in GRPC_PORTS.values()))
        for other in names
        if other != own
    )


def _draw_region(rng: random.Random, name: str, partitions: int, shared: RegionSettings) -> Knobs:
    drawn = draw_knobs(rng, may_be_dense=False)
    return replace(
        drawn,
        loads=(),
        partitions=partitions,
        # Keep faults rare: a write needs two healthy clusters and a lease, and the horizon needs all clusters.
        fault_interval_s=rng.choice((8.0, 20.0, 60.0)),
        faults_end_s=FAULTS_S,
        request_rate=rng.choice((1.5, 4.0)),
        padding_bytes=min(drawn.padding_bytes, 50),
        # With batches of two and slow disks, a new replica's index would never finish while the other regions write.
        index_limits=IndexLimits(step_items_max=rng.choice((5, 200))),
        object_bytes=rng.choice((0, 500)),
        streams=StreamSettings(when_full="trim").model_copy(update=rng.choice(_OUTBOX_LIMITS)),
        regions=shared.model_copy(update={"own": name, "others": other_regions(name, REGIONS)}),
    )
