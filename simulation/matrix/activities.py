"""The activities of the matrix: what a cluster is doing when the fault begins, and how to tell that it has finished.

Most activities are the workloads of ordinary runs. Timers have the product's defaults, except for three waits that only
postpone the start of a job. Size limits are small, so that a few items take many steps.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any, ClassVar

from node.background.lifecycle import is_unsettled
from node.hosting.timer import INTERVAL_S
from replication.group import ReplicationSettings
from simulation.base.cache_misses import CacheMisses
from simulation.base.knobs import Encryption, IndexLimits, Knobs, Load
from simulation.base.world import World
from simulation.regions.links import Links
from simulation.regions.plan import REGIONS, other_regions
from simulation.regions.region import TABLE, Region
from simulation.regions.writers import Writers
from simulation.safety.transactions import leaders_of
from simulation.scripted.quiet import quiet_knobs
from simulation.workloads.base import Workload, is_active
from topology.base.ring import HASH_BYTES
from topology.catalog.encryption import is_encrypting
from topology.placement.nodes import held_by
from topology.settings.archive import ArchiveSettings
from topology.settings.cluster import MembershipSettings
from topology.settings.regions import RegionSettings
from wire import catalog_pb2 as pb

BOUND_S = 60.0
_POLL_S = 0.1
_REPLICATION = ReplicationSettings(short_lease=True, snapshot_chunk_bytes=300, snapshot_window_chunks=1)
# With two partitions, each of three nodes leads one group.
_KNOBS = replace(
    quiet_knobs(_REPLICATION),
    timer_interval_s=INTERVAL_S,
    loads=(Load.REGISTERS,),
    request_rate=4.0,
    cache_misses=CacheMisses(read_s=0.001, cached_ms=1000),
    index_limits=IndexLimits(step_items_max=3),
    ttl_sweep_interval_ms=2000,
    archive=ArchiveSettings(ship_interval_ms=2000),
)


class Activity:
    """A cluster that runs the workloads in `knobs`. Subclasses add a job that an operator or a user starts."""

    knobs: ClassVar[Knobs] = _KNOBS
    # The names under which the status reports that the job waits.
    jobs: ClassVar[tuple[str, ...]] = ()
    # The nodes without which the job cannot end.
    needs: ClassVar[tuple[str, ...]] = ()
    # Whether the job is cancelled, instead of waiting, if the whole AZ of those nodes fails.
    may_be_cancelled: ClassVar[bool] = False
    # The nodes that are gone before the fault, and those that are then all that is left of a group's majority.
    lost: ClassVar[tuple[str, ...]] = ()
    last_majority: ClassVar[tuple[str, ...]] = ()

    def __init__(self, world: World) -> None:
        self.world = world
        self.home = Region(world, self.knobs, 0, has_operators=False)
        self.regions = [self.home]
        self.cluster = self.home.cluster
        self.workloads = self.home.add_workloads(world)
        self.writers: list[Workload] = list(self.workloads)

    @property
    def catalog(self) -> pb.Catalog:
        return self.cluster.newest_catalog() or pb.Catalog()

    def wait_until(self, what: str, condition: Callable[[], object]) -> None:
        self.world.run_until(self.world.now + BOUND_S, lambda: bool(condition()))
        if not condition():
            raise self.world.violation(f"timed out waiting until {what}")

    def set_up(self, probe: Workload) -> None:
        """Start the clusters, create the tables, and wait until the leaders are spread."""
        for region in self.regions:
            region.cluster.start()
            if region.cluster.knobs.has_workers:
                region.workers.begin()
                region.workers.heal()
        self.workloads.set_up(probe)
        self.world.wait_until_resolved(self._misplaced_leader, BOUND_S, _POLL_S)

    def _misplaced_leader(self) -> str:
        leaders = {group_id: leader.node_id for group_id, leader in leaders_of(self.cluster.machines).items()}
        is_spread = leaders == {partition.id: partition.preferred_leader for partition in self.catalog.partitions}
        return "" if is_spread else f"the leaders are {leaders}"

    def begin(self) -> None:
        """Start the job, and return once it has begun."""

    def has_job_ended(self) -> bool:
        return True

    def pending(self) -> Iterator[str]:
        """Describe the work of the workloads that has not finished."""
        tables = (table for table in filter(is_unsettled, self.catalog.tables) if not is_encrypting(table))
        yield from (f"table {table.name} is still changing" for table in tables)
        yield from (f"transaction {one.hex()} is open" for one in self.cluster.checks.transactions.open)
        yield from (f"{one.name} waits for responses" for one in self.writers if one.busy_workers)
        yield from filter(None, (workload.pending_work() for workload in self.workloads))


def _workload(load: Load, **knobs: Any) -> type[Activity]:
    return type(load.value, (Activity,), {"knobs": replace(_KNOBS, loads=(load,), **knobs)})


class _Encryption(Activity):
    knobs = replace(_KNOBS, loads=(Load.INDEXES,), encryption=Encryption.KEY_LATER)
    # Every node must delete its plaintext.
    jobs, needs = ("encryption",), _KNOBS.nodes

    def begin(self) -> None:
        request = {"TableName": "indexed", "SSESpecification": {"Enabled": True, "SSEType": "KMS"}}
        self.cluster.clients.loop.create_task(self.writers[0].send_until_ok("r1", "UpdateTable", request))
        self.wait_until("encryption begins", lambda: any(table.encryption for table in self.catalog.tables))

    def has_job_ended(self) -> bool:
        return all(table.encryption == pb.ENCRYPTED for table in self.catalog.tables if table.name == "indexed")


class _Move(Activity):
    """Moves the replica that leads partition 2 from n1 to n4."""

    knobs = replace(_KNOBS, machines=4)
    jobs, needs, may_be_cancelled = ("move",), ("n4",), True

    def begin(self) -> None:
        self.home.faults.operator.move(2)
        self.wait_until("the move begins", lambda: self.catalog.partitions[2].target_replicas)

    def has_job_ended(self) -> bool:
        return 2 not in held_by(self.catalog, "n1")


class _Drain(Activity):
    """Drains n1, whose replicas of the catalog and of partition 2 move to n4."""

    knobs = replace(_KNOBS, machines=4)
    jobs, needs = ("drain", "move"), ("n4",)

    def begin(self) -> None:
        self.home.faults.operator.drain("n1")
        self.wait_until("a move begins", lambda: any(one.target_replicas for one in self.catalog.partitions))

    def has_job_ended(self) -> bool:
        return not held_by(self.catalog, "n1")


class _Split(Activity):
    knobs = replace(_KNOBS, splits=1)
    jobs = ("split",)

    def begin(self) -> None:
        self.home.faults.operator.split(1, b"\x40".ljust(HASH_BYTES, b"\0"))
        self.wait_until("the split begins", lambda: self.catalog.partitions[1].split.child)

    def has_job_ended(self) -> bool:
        return not any(partition.split.child for partition in self.catalog.partitions)


class _Snapshot(Activity):
    """Restarts n3 after the others have truncated their logs."""

    knobs = replace(_KNOBS, replication=replace(_REPLICATION, log_entries_kept=16))
    jobs, needs = ("snapshot", "hand-over"), ("n3",)

    def begin(self) -> None:
        machines = self.cluster.machines
        last_index = leaders_of(machines)[1].host.group(1).journal.last_index
        machines["n3"].crash(power_loss=False, restart_after_s=BOUND_S)
        group = leaders_of(machines)[1].host.group(1)
        self.wait_until("the log is truncated", lambda: group.journal.first_index > last_index + 1)
        self._missed_index = group.commit_index
        machines["n3"].start()
        self.wait_until("a snapshot begins", group.snapshot_progress)

    def has_job_ended(self) -> bool:
        process = self.cluster.machines["n3"].process
        return process is not None and process.host.group(1).applied_index >= self._missed_index


class _Repair(Activity):
    """Loses n4, whose replica of partition 1 must be rebuilt on n1."""

    knobs = replace(_KNOBS, machines=5, membership=MembershipSettings(replace_after_ms=4000))
    jobs, needs, lost, last_majority = ("repair", "move"), ("n1",), ("n4",), ("n3", "n5")

    def begin(self) -> None:
        self.cluster.machines["n4"].retire()
        self.wait_until("n4 is marked as lost", lambda: any(node.lost for node in self.catalog.nodes))

    def has_job_ended(self) -> bool:
        return not held_by(self.catalog, "n4")


def _region_knobs(name: str) -> Knobs:
    regions = RegionSettings(own=name, others=other_regions(name, REGIONS[:2]), token="known-to-all-regions")
    return replace(_KNOBS, loads=(), regions=regions)


class _Replication(Activity):
    """Writes to a global table in both of its regions. The fault hits the first region."""

    knobs = _region_knobs(REGIONS[0])

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.regions.append(Region(world, _region_knobs(REGIONS[1]), 0, has_operators=False))
        Links(world, {region.name: region for region in self.regions}, latency_s=0.04)
        self.writers = [Writers(region, number, is_strong=False) for number, region in enumerate(self.regions)]

    def set_up(self, probe: Workload) -> None:
        super().set_up(probe)
        here, there = self.writers
        table = {"TableName": TABLE}
        update = table | {"ReplicaUpdates": [{"Create": {"RegionName": REGIONS[1]}}]}
        for clients, step in (
            (here.clients, here.setup()),
            (here.clients, here.send_until_ok("r1", "UpdateTable", update)),
            (there.clients, there.send_until("DescribeTable", table, is_active)),
        ):
            self.wait_until("the global table is active", clients.loop.create_task(step).done)

    def has_job_ended(self) -> bool:
        here, there = (region.rows(region.table().table_id) for region in self.regions)
        return here == there


ACTIVITIES: dict[str, type[Activity]] = {
    "items": _workload(Load.REGISTERS, request_rate=10.0),
    "transactions": _workload(Load.TRANSFERS, request_rate=10.0),
    "global-index": _workload(Load.INDEXES),
    "vector-index": _workload(Load.VECTORS, adds_index=True),
    "backfill": _workload(Load.INDEXES, adds_index=True, drops_index=True),
    "tables": _workload(Load.TABLES, request_rate=20.0),
    "streams": _workload(Load.STREAMS),
    "functions-and-ttl": _workload(Load.TRIGGERS, request_rate=8.0),
    "backups": _workload(Load.BACKUPS),
    "encryption": _Encryption,
    "move": _Move,
    "drain": _Drain,
    "split": _Split,
    "snapshot": _Snapshot,
    "repair": _Repair,
    "replication": _Replication,
}
