"""The result and the counters of one run."""

from collections import Counter
from dataclasses import dataclass, field

from simulation.base.dax_plan import DaxPlan
from simulation.base.knobs import Knobs
from simulation.base.trace import Trace
from simulation.base.world import World
from simulation.cluster.assembly import Cluster
from simulation.cluster.jobs import Workers
from simulation.faults.injector import Faults


@dataclass(slots=True, kw_only=True)
class Report:
    """The result of one run. `violation` is empty if no check failed."""

    seed: int
    knobs: Knobs | DaxPlan
    violation: str = ""
    digest: str = ""
    events: int = 0
    virtual_s: float = 0.0
    answered: int = 0
    refused: int = 0
    unknown: int = 0
    elections: int = 0
    crashes: int = 0
    snapshots: int = 0
    moves: int = 0
    splits: int = 0
    # Node changes. Drains include removals and cancelled drains, and losses are permanent.
    joins: int = 0
    drains: int = 0
    losses: int = 0
    # Stream records that consumers read, and how often a consumer skipped trimmed records.
    records: int = 0
    gaps: int = 0
    # Restored tables that were compared with the logs.
    restores: int = 0
    # KMS key changes, root key rotations, and the writes, rows and objects that were searched for plaintext.
    key_changes: int = 0
    rotations: int = 0
    ciphertexts: int = 0
    undecided: int = 0
    # Counts that only some kinds of run have.
    of_kind: dict[str, int] = field(default_factory=dict)
    faults: dict[str, int] = field(default_factory=dict)
    situations: set[str] = field(default_factory=set)
    # None unless a trace was requested.
    trace: Trace | None = None

    def add_cluster(self, cluster: Cluster, faults: Faults, workers: Workers | None = None) -> None:
        self.answered += cluster.clients.answered
        self.refused += cluster.clients.refused
        self.unknown += cluster.clients.unknown
        self.elections += cluster.checks.elections
        self.snapshots += cluster.checks.snapshots
        self.crashes += sum(machine.crashes for machine in (*cluster.machines.values(), *cluster.retired))
        self.crashes += sum(router.crashes for router in cluster.routers.values())
        self.moves += faults.operator.accepted
        self.splits += len(cluster.checks.ranges.children)
        self.joins += faults.node_changes.joins
        self.drains += faults.node_changes.drains
        self.losses += faults.node_changes.losses
        self.key_changes += faults.key_changes.key_changes
        self.rotations += faults.key_changes.rotations
        self.ciphertexts += cluster.checks.plaintext.checked
        self.situations |= cluster.checks.situations
        counts = faults.counts | (workers.faults if workers is not None else {})
        self.faults = dict(sorted((Counter(self.faults) + Counter(counts)).items()))


def new_report(world: World, knobs: Knobs | DaxPlan, violation: str) -> Report:
    """Create a report without any cluster's counters."""
    return Report(
        seed=world.seed,
        knobs=knobs,
        violation=violation,
        digest=world.digest,
        events=world.events,
        virtual_s=world.now,
        trace=world.trace,
    )
