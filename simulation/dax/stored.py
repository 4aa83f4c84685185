"""A simulated storage cluster as the database of a DAX run, with its own faults and checks.

Each cache node runs a real router core. Like a worker, it has the network and the clock of one of the routers.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial

import orjson

from dax.attribute_lists import StoredLists
from dax.cache.record import StoredRecord
from dax.operations.router_tables import RouterTables
from dynamo.records import record_json
from dynamo.values import Item
from simulation.cluster import Cluster
from simulation.dax.database import TABLE, Host
from simulation.dax.history import ABSENT
from simulation.faults import Faults
from simulation.knobs import ROUTERS, Knobs, draw_knobs
from simulation.replay import LogReplay
from simulation.router import REGION, RouterProcess
from simulation.workloads.base import Scene, Workload
from simulation.world import World
from topology.tables import TableInfo
from wire import log_pb2

_SETUP_S_MAX = 30.0
# For restarts, reconnects and elections after the last fault.
_RECOVERY_S = 8.0
_PACE = 2.0


def storage_knobs(world: World) -> Knobs:
    """A small cluster whose elections take about as long as a cache node's lease, and which has few faults."""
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


class _Changes(LogReplay):
    """Reports the committed writes of one table."""

    def __init__(self, table: TableInfo, applied: Callable[[str, str], None]) -> None:
        super().__init__()
        self._table = table
        self._applied = applied

    def _write(self, mutation: log_pb2.Mutation, hybrid_time: int) -> None:
        super()._write(mutation, hybrid_time)
        for write in self.writes.pop(self._table.table_id, ()):
            key = self._table.key_schema.key_of_item_key(write.key)["k"]["S"]
            self._applied(key, orjson.loads(record_json(write.record))["v"]["S"] if write.record else ABSENT)


class _CoreProcess(RouterProcess):
    is_worker = True

    def _start(self) -> None:
        super()._start()
        # It shares its router's id.
        self.core.dispatcher.acknowledges_catalog = False


class StoredDatabase:
    """Implements simulation.dax.database.Database."""

    table: TableInfo

    def __init__(self, world: World, knobs: Knobs, applied: Callable[[str, str], None]) -> None:
        self.cluster = Cluster(world, knobs)
        self.faults = Faults(self.cluster)
        self.settings = self.cluster.settings
        self._world = world
        self._applied = applied
        self._processes = 0

    def start(self) -> None:
        cluster, world = self.cluster, self._world
        cluster.start()
        scene = Scene(world, cluster.knobs, cluster.clients, cluster.machines, cluster.checks, cluster.objects)
        creation = cluster.clients.loop.create_task(Workload(scene, 0.0).make_table(TABLE, ("k",)))
        world.run_until(world.now + _SETUP_S_MAX, creation.done)
        copies = [router.process.core.copy for router in cluster.routers.values() if router.process is not None]
        tables = [table for copy in copies if (table := copy.tables.find(REGION, TABLE))]
        if not creation.done() or not tables:
            raise world.violation(f"clients could not create a table within {_SETUP_S_MAX:.0f} s")
        self.table = tables[0]
        cluster.checks.replay = _Changes(self.table, self._applied)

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
        clients = self.cluster.clients
        clients.loop.create_task(clients.ask(ROUTERS[0], "PutItem", {"TableName": TABLE, "Item": item}))

    def begin_faults(self) -> None:
        self.faults.begin()

    def end_faults(self) -> None:
        self.faults.stop()
        self.faults.finish(self._world)
        self._world.run_until(self._world.now + _RECOVERY_S)
