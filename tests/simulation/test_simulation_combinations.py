"""Any feature can occur with any other, and with any fault, in one cluster of a mixed batch. No seed is run here."""

from collections.abc import Iterator
from itertools import combinations, product

import pytest

from simulation.base import dax_plan
from simulation.base.knobs import Encryption, Fault, Knobs, Load
from simulation.base.sampling import CORE_FAULTS, with_operators
from simulation.base.world import World
from simulation.batch.kinds import MIXED, kind_of
from simulation.dax.stored import draw_storage
from simulation.everything import run as everything
from simulation.regions import plan as regions
from simulation.run import knobs_of

pytestmark = [pytest.mark.simulation, pytest.mark.fast]

# The rarest pairs are those of DAX on a global table, so more DAX seeds are sampled.
SEEDS = [seed for seed in range(1, 20_001) if seed <= 1000 or kind_of(seed, MIXED) == "dax"]
EVENTUAL, STRONG = "eventual global table", "strong global table"
FEATURES_BY_LOAD = {
    Load.INDEXES: {"indexes"},
    Load.TRANSFERS: {"transactions"},
    Load.TRANSACTIONS: {"transactions", "indexes"},
    Load.STREAMS: {"streams", "transactions"},
    Load.BACKUPS: {"backups", "transactions"},
    Load.THROTTLED: {"throttling", "indexes"},
    Load.VECTORS: {"vectors", "indexes"},
    Load.TRIGGERS: {"triggers", "time to live", "streams"},
}
KNOB_FEATURES = {
    "planned splits": lambda knobs: knobs.splits,
    "automatic splits": lambda knobs: knobs.automatic_split_bytes,
    "node changes": lambda knobs: knobs.node_changes,
    "encryption": lambda knobs: knobs.encryption is not Encryption.NONE,
    "long leases": lambda knobs: knobs.replication.read_lease,
    "short leases": lambda knobs: knobs.replication.short_lease,
    "shared cores": lambda knobs: knobs.replication.shares_cores,
    "SDK retries": lambda knobs: knobs.uses_sdk,
    "aimed faults": lambda knobs: knobs.aimed_at and knobs.faults,
}
FEATURES = sorted({"DAX", EVENTUAL, STRONG, *KNOB_FEATURES}.union(*FEATURES_BY_LOAD.values()))
FAULTS = [fault.value for fault in Fault if fault not in CORE_FAULTS]

_NEEDS_CLOCKS = "a clock that is set by hours expires items early, and trims the stream that the check reads"
REASONS = {
    frozenset((EVENTUAL, STRONG)): "a table has one consistency mode, and a run has one global table",
    frozenset(("long leases", "short leases")): "they are two values of one setting",
    frozenset(("time to live", Fault.CLOCK_JUMP.value)): _NEEDS_CLOCKS,
    frozenset(("triggers", Fault.CLOCK_JUMP.value)): _NEEDS_CLOCKS,
    frozenset(("node changes", Fault.EMPTIED_FOUNDERS.value)): (
        "a node that joins could not distinguish the founders' two clusters, so the fault is skipped"
    ),
}


def clusters_of(seed: int) -> Iterator[tuple[Knobs, set[str]]]:
    """Each cluster of a seed, with the features that its kind of run adds."""
    world = World(seed)
    match kind_of(seed, MIXED):
        case "regions":
            plan = regions.with_loads_at_home(regions.draw_plan(world.random_stream("regions")), seed)
            for knobs in plan.knobs.values():
                yield with_operators(knobs, seed), {STRONG} if plan.is_strong else {EVENTUAL, "transactions"}
        case "everything":
            knobs = everything.draw_region(world.random_stream("everything"), everything.HOME)
            yield with_operators(knobs, seed), {EVENTUAL, "indexes", *FEATURES_BY_LOAD[Load.TRIGGERS]}
        case "dax":
            if dax_plan.draw_plan(seed, world.random_stream("dax/plan")).is_stored:
                (knobs, *others), is_strong = draw_storage(world)
                yield with_operators(knobs, seed), {"DAX", *([STRONG if is_strong else EVENTUAL] if others else [])}
        case kind:
            yield knobs_of(world, kind), set()


def features_and_faults(knobs: Knobs, of_kind: set[str]) -> frozenset[str]:
    found = of_kind.union(*(FEATURES_BY_LOAD.get(load, ()) for load in knobs.loads))
    found |= {name for name, is_on in KNOB_FEATURES.items() if is_on(knobs)}
    skipped = Fault.EMPTIED_FOUNDERS if knobs.node_changes else None
    return frozenset(found | {fault.value for fault in knobs.faults if fault is not skipped})


def test_simulation_seeds_cover_all_required_pairs_of_features_and_faults() -> None:
    clusters = {features_and_faults(*cluster) for seed in SEEDS for cluster in clusters_of(seed)}
    pairs = map(frozenset, (*combinations(FEATURES, 2), *product(FEATURES, FAULTS)))
    missing = {pair for pair in pairs if not any(pair <= cluster for cluster in clusters)}
    assert sorted(map(sorted, missing)) == sorted(map(sorted, REASONS))
