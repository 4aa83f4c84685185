"""One region: a simulated cluster with its workers and faults, in a World that it shares with the other regions."""

import random

from simulation.base.index_rows import schema_of
from simulation.base.knobs import Knobs
from simulation.base.sampling import with_operators
from simulation.base.table import TABLE_KEY
from simulation.base.world import Action, Violation, World
from simulation.cluster.assembly import Cluster
from simulation.cluster.jobs import WORKER_FAULTS, Workers
from simulation.faults.injector import Faults
from simulation.workloads.base import WorkloadContext
from simulation.workloads.running import Workloads
from wire import catalog_pb2

TABLE = "everywhere"
# Scaled by `Knobs.pace`. A killed worker's job may have to wait for its lease to expire.
_WORKER_FAULT_INTERVAL_S = 5.0
# Extra time for a response, because UpdateTable calls the other regions in sequence, each with its own timeout.
_OTHER_REGIONS_S = 70.0


class _RegionWorld(World):
    """A region's view of the shared World. It prefixes names with the region's, because machine names repeat."""

    def __init__(self, world: World, name: str) -> None:
        self._world, self._name = world, name
        self.seed, self.trace, self.add_to_digest = world.seed, world.trace, world.add_to_digest
        self.randomness = self.random_stream("world")

    @property
    def now(self) -> float:
        return self._world.now

    @now.setter
    def now(self, now: float) -> None:
        self._world.now = now

    def random_stream(self, name: str) -> random.Random:
        return self._world.random_stream(f"{self._name}/{name}")

    def at(self, delay_s: float, action: Action) -> None:
        self._world.at(delay_s, action)

    def trace_event(self, text: str, *arguments: object, group: int | None = None, key: str | None = None) -> None:
        self._world.trace_event(f"{self._name}: {text}", *arguments, group=group, key=key)

    def violation(self, what: str) -> Violation:
        return self._world.violation(f"{self._name}: {what}")


class Region:
    """The region named by `knobs.regions.own`. The name is empty for a standalone cluster."""

    def __init__(
        self, world: World, knobs: Knobs, clock_offset_ms: int, splits: bool | None = None, has_operators: bool = True
    ) -> None:
        self.name = knobs.regions.own
        knobs = with_operators(knobs, world.seed, splits) if has_operators else knobs
        self.cluster = cluster = Cluster(_RegionWorld(world, self.name) if self.name else world, knobs)
        self.faults = Faults(cluster)
        self.workers = Workers(cluster, WORKER_FAULTS, _WORKER_FAULT_INTERVAL_S)
        self.context = WorkloadContext(
            cluster.world, knobs, cluster.clients, cluster.machines, cluster.checks, cluster.objects
        )
        self._outages = 0
        cluster.clock_offset_ms = clock_offset_ms
        for machine in cluster.machines.values():
            machine.clock.jump(clock_offset_ms)
        for router in cluster.routers.values():
            router.clock.jump(clock_offset_ms)
            router.response_bound_s += _OTHER_REGIONS_S

    def add_workloads(self, world: World) -> Workloads:
        """Create the workloads of `Knobs.loads`, and workers that can run their jobs. Call before the workers begin."""
        workloads = Workloads(world, self.cluster)
        self.workers = Workers(self.cluster, WORKER_FAULTS, _WORKER_FAULT_INTERVAL_S, workloads.job_kinds())
        return workloads

    def pending_router_work(self) -> str:
        """Return a reason if a router may still execute a write that its client has abandoned, or else ""."""
        routers = [router.process for router in self.cluster.routers.values()]
        is_idle = all(router is not None and router.core.dispatcher.state.idle for router in routers)
        return "" if is_idle else "a router is down or is still retrying operations"

    def power_off(self) -> None:
        """Cut the power of every machine. Calls nest: power returns after the same number of `power_on` calls."""
        self.cluster.world.trace_event("the whole region loses power")
        self._outages += 1
        for machine in self.cluster.machines.values():
            machine.has_power = False
            machine.crash(power_loss=True)
        for router in self.cluster.routers.values():
            router.has_power = False
            router.crash()

    def power_on(self) -> None:
        self._outages -= 1
        for machine in self.cluster.machines.values():
            machine.has_power = not self._outages
            machine.start()
        for router in self.cluster.routers.values():
            router.has_power = not self._outages
            router.start()

    def table(self) -> catalog_pb2.Table:
        """Return the global table from the newest catalog of any running node, or an empty Table if it is absent."""
        catalog = self.cluster.newest_catalog() or catalog_pb2.Catalog()
        return next((table for table in catalog.tables if table.name == TABLE), catalog_pb2.Table())

    def rows(self, table_id: int) -> dict[bytes, bytes]:
        """Return a table's rows for comparison between regions. Raises Violation if a key has the wrong hash.

        Each region's table may hash keys differently, so the keys are rehashed with the common `TABLE_KEY`.
        """
        rows = {key: row for state in self.context.states().values() for key, row in state.rows_after(table_id, b"")}
        schema = schema_of(self.table())
        if foreign := [key for key in rows if schema.rehashed(key) != key]:
            raise self.cluster.world.violation(f"keys have the hash of another table: {foreign}")
        return {TABLE_KEY.rehashed(key): row for key, row in rows.items()}
