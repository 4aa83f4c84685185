"""A simulated storage cluster as the database of a DAX run, with its own faults, workloads and checks.

Each cache node runs a real router core. Like a worker, it has the network and the clock of one of the routers.
In some seeds the table is a global table, and writes in another region bypass DAX.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import NamedTuple

import orjson

from dax.attribute_lists import StoredLists
from dax.cache.record import StoredRecord
from dax.operations.router_tables import RouterTables
from dynamo.records import record_json
from dynamo.values import Item
from simulation.base.knobs import ROUTERS, Knobs
from simulation.base.sampling import draw_knobs, with_extra_loads
from simulation.base.world import World
from simulation.cluster.router import REGION, RouterProcess
from simulation.dax.database import TABLE, Host
from simulation.dax.history import ABSENT
from simulation.regions.links import Links
from simulation.regions.plan import REGIONS, other_regions
from simulation.regions.region import Region
from simulation.report import Report
from simulation.safety.replay import LogReplay
from simulation.workloads.base import Workload, is_active
from testbed.workloads.port import ClientResponse, RequestOutcome
from topology.catalog.tables import TableInfo
from topology.settings.regions import RegionSettings
from wire import log_pb2

_SETUP_S_MAX = 60.0
# Time for restarts, reconnects and elections after the last fault.
_RECOVERY_S = 8.0
_PACE = 2.0
_EXTRA_LOADS_WEIGHT = 7.0
# Mostly one region. Two share an eventually consistent global table, and three a strongly consistent one.
_REGION_COUNTS = (1, 1, 1, 1, 1, 1, 2, 3)
_REGION_LATENCY_S = 0.005


class Storage(NamedTuple):
    """The database clusters of a DAX run, one for each entry of `knobs`. The cache nodes use the first cluster."""

    knobs: list[Knobs]
    is_strong: bool


def storage_knobs(world: World) -> Knobs:
    """Return the knobs of a small cluster with few faults, whose elections take about as long as a DAX lease."""
    drawn = draw_knobs(world.random_stream("knobs"), may_be_dense=False)
    return replace(
        drawn,
        replication=replace(
            drawn.replication,
            election_timeout_min_s=0.3 * _PACE,
            election_timeout_max_s=0.6 * _PACE,
            heartbeat_s=0.08 * _PACE,
        ),
        pace=_PACE,
        timer_interval_s=0.02 * _PACE,
        router_tick_ms=int(20 * _PACE),
        operation_ms=3000,
        latency_s=0.001,
        sync_s=0.002,
        fault_interval_s=3.0,
        # Splits are spread over this time.
        faults_end_s=20.0,
        loads=(),
    )


def draw_storage(world: World) -> Storage:
    """Choose the storage clusters of a run. Only the first has faults and additional tables."""
    drawn = storage_knobs(world)
    names = REGIONS[: world.random_stream("dax/regions").choice(_REGION_COUNTS)]
    clusters = [with_extra_loads(drawn, world.seed, _EXTRA_LOADS_WEIGHT)]
    clusters += [replace(drawn, faults=(), machines=3, partitions=1) for _ in names[1:]]
    for number, name in enumerate(names if len(names) > 1 else ()):
        regions = RegionSettings(own=name, others=other_regions(name, names), token="known-to-all-regions")
        clusters[number] = replace(clusters[number], regions=regions)
    return Storage(clusters, is_strong=len(names) == len(REGIONS))


class _Changes(LogReplay):
    """Reports each committed write of the cached table, once `table` is set."""

    table: TableInfo | None = None

    def __init__(self, applied: Callable[[str, str], None]) -> None:
        super().__init__()
        self._applied = applied

    def _write(self, mutation: log_pb2.Mutation, hybrid_time: int) -> None:
        super()._write(mutation, hybrid_time)
        if self.table is None:
            return
        for write in self.writes.pop(self.table.table_id, ()):
            key = self.table.key_schema.key_of_item_key(write.key)["k"]["S"]
            self._applied(key, orjson.loads(record_json(write.record))["v"]["S"] if write.record else ABSENT)


class _CoreProcess(RouterProcess):
    is_worker = True

    def _start(self) -> None:
        super()._start()
        # This process shares its router's id, so it must not acknowledge catalog versions.
        self.core.dispatcher.acknowledges_catalog = False


def _has_active_replicas(response: ClientResponse) -> bool:
    return is_active(response) and {one["ReplicaStatus"] for one in response.body["Table"].get("Replicas", ())} == {
        "ACTIVE"
    }


class StoredDatabase:
    """Implements simulation.dax.database.Database."""

    table: TableInfo

    def __init__(
        self, world: World, storage: Storage, splits: bool | None, applied: Callable[[str, str], None]
    ) -> None:
        self._regions = [Region(world, knobs, 0, splits) for knobs in storage.knobs]
        self._home = self._regions[0]
        if len(self._regions) > 1:
            Links(world, {region.name: region for region in self._regions}, _REGION_LATENCY_S)
        self.cluster = self._home.cluster
        self.settings = self.cluster.settings
        self.has_transactions = not storage.is_strong
        self._changes = self.cluster.checks.replay = _Changes(applied)
        self._workloads = self._home.add_workloads(world)
        self._world = world
        self._is_strong = storage.is_strong
        # The region that receives the writes that bypass DAX.
        self._bypassing = self._home
        self._processes = 0

    def start(self) -> None:
        for region in self._regions:
            region.cluster.start()
            if region.cluster.knobs.has_workers:
                region.workers.begin()
        self._workloads.set_up()
        owner = Workload(self._home.context, 0.0)
        self._workloads.complete({owner: self._make_table(owner)}, _SETUP_S_MAX, "create the cached table")
        routers = [router.process for router in self.cluster.routers.values() if router.process is not None]
        found = (table for router in routers if (table := router.core.copy.tables.find(REGION, TABLE)))
        self.table = self._changes.table = next(found)

    async def _make_table(self, owner: Workload) -> None:
        await owner.make_table(TABLE, ("k",))
        if len(self._regions) == 1:
            return
        request = {
            "TableName": TABLE,
            "MultiRegionConsistency": "STRONG" if self._is_strong else "EVENTUAL",
            "ReplicaUpdates": [{"Create": {"RegionName": region.name}} for region in self._regions[1:]],
        }
        await owner.send_until("UpdateTable", request, lambda one: one.is_ok or one.outcome is RequestOutcome.ERROR)
        await owner.send_until("DescribeTable", {"TableName": TABLE}, _has_active_replicas)

    def start_process(self, node_id: str) -> Host:
        self._processes += 1
        machine = self.cluster.routers[ROUTERS[int(node_id[1:]) % len(ROUTERS)]]
        process = _CoreProcess(machine, f"{node_id} {self._processes}")
        core, cluster = process.core, process.core.cluster
        reaches_majority = partial(getattr, core.dispatcher, "reaches_majority")
        tables = RouterTables(
            cluster.services, core.operations, cluster.confirm, reaches_majority, self.settings.regions
        )
        lists = StoredLists(cluster.jobs, cluster.client)
        return Host(process, machine.clock, StoredRecord(cluster.jobs), tables, lists)

    def end_process(self, host: Host) -> None:
        host.life.die()
        self.cluster.pipes.died(host.life)

    def put(self, item: Item) -> None:
        clients = self._bypassing.cluster.clients
        clients.loop.create_task(clients.send(ROUTERS[0], "PutItem", {"TableName": TABLE, "Item": item}))

    def begin_faults(self) -> None:
        self._bypassing = self._regions[-1]
        self._workloads.start()
        for region in self._regions:
            region.faults.begin()

    def end_faults(self) -> None:
        self._bypassing = self._home
        self._workloads.stop()
        for region in self._regions:
            region.faults.stop()
            region.workers.heal()
        for region in self._regions:
            region.faults.finish(self._world)
        self._world.run_until(self._world.now + _RECOVERY_S)
        self._workloads.finish(self._home.pending_router_work)

    def check(self) -> None:
        for region in self._regions:
            region.workers.stop()
        self._workloads.wait_until_resolved(self.cluster.pending_work)
        self.cluster.check_for_plaintext(self.cluster.machines)
        self._workloads.check()

    def add_to(self, report: Report) -> None:
        for region in self._regions:
            report.add_cluster(region.cluster, region.faults, region.workers)
        self._workloads.add_to(report)

    def end(self) -> None:
        for region in self._regions:
            region.workers.end()
            region.cluster.end()
