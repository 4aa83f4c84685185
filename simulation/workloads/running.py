"""Runs the workloads of one cluster through their phases, in any kind of run that has routers."""

import asyncio
from collections.abc import Callable, Coroutine, Iterator
from typing import Any

from services.jobs.kinds import Kind
from services.triggers.specs import MAPPING
from simulation.base.knobs import Load
from simulation.base.world import World
from simulation.cluster.assembly import Cluster
from simulation.cluster.jobs import possible_job_kinds
from simulation.report import Report
from simulation.workloads import make_workload
from simulation.workloads.backups import Backups
from simulation.workloads.base import WORKERS, Workload, WorkloadContext
from simulation.workloads.streams import Streams
from simulation.workloads.throttled import Throttled
from simulation.workloads.triggers import Triggers, counts_of
from simulation.workloads.vectors import Vectors

# These times are in seconds, and are scaled by `Knobs.pace`. Setup covers elections, the catalog and the tables.
SETUP_BOUND_S = 20.0
FINAL_READS_BOUND_S = 5.0
_POLL_S = 0.2


class Workloads:
    """The workloads listed in `Knobs.loads`. The methods that advance the simulation raise Violation."""

    def __init__(self, world: World, cluster: Cluster) -> None:
        self._world = world
        self._cluster = cluster
        self._knobs = knobs = cluster.knobs
        self.context = WorkloadContext(
            cluster.world, knobs, cluster.clients, cluster.machines, cluster.checks, cluster.objects
        )
        self.pause_s = WORKERS * len(knobs.loads) / knobs.request_rate
        self._all = [make_workload(load, self.context, self.pause_s) for load in knobs.loads]

    def __iter__(self) -> Iterator[Workload]:
        return iter(self._all)

    def job_kinds(self) -> dict[str, Kind]:
        kinds = possible_job_kinds(self._knobs, has_backups=Load.BACKUPS in self._knobs.loads)
        for workload in self:
            if isinstance(workload, Triggers):
                kinds[MAPPING] = Kind(workload.function.run_job)
        return kinds

    def set_up(self, *others: Workload) -> None:
        """Create the tables, before any fault."""
        self.complete({one: one.setup() for one in (*self, *others)}, SETUP_BOUND_S * self._knobs.pace, "set up")

    def start(self) -> None:
        for workload in self:
            self._cluster.clients.begin(workload.start)

    def stop(self) -> None:
        for workload in self:
            workload.stop()

    def finish(self, pending_cluster_work: Callable[[], str]) -> None:
        """Wait until the workloads and the cluster are quiescent, and read the results. Call this after `stop`."""
        self.wait_until_resolved(lambda: self._pending_work(pending_cluster_work))
        bound_s = FINAL_READS_BOUND_S * self._knobs.pace + self._knobs.jobs_bound_s
        self.complete({workload: workload.finish() for workload in self}, bound_s, "read the final state")

    def check(self) -> None:
        """Run every workload's final checks. The cluster must be quiescent."""
        for workload in self:
            workload.check()

    def complete(self, work: dict[Workload, Coroutine[Any, Any, None]], bound_s: float, what: str) -> None:
        """Run each workload's coroutine to completion. Raises Violation if any takes longer than `bound_s`."""
        if not work:
            return
        tasks: list[asyncio.Task[None]] = []

        def begin() -> None:
            tasks.extend(asyncio.get_running_loop().create_task(one) for one in work.values())

        self._cluster.clients.begin(begin)
        self._world.run_until(self._world.now + bound_s, lambda: all(task.done() for task in tasks))
        for task, workload in zip(tasks, work, strict=True):
            if not task.done():
                raise workload.violation(f"clients could not {what} within {bound_s:.0f} s")
            task.result()

    def wait_until_resolved(self, pending_work: Callable[[], str]) -> None:
        """Run the simulation until `pending_work` returns an empty string."""
        world, bound_s = self._world, self._knobs.convergence_bound_s
        end_s = world.now + bound_s
        while world.now < end_s:
            world.run_until(world.now + _POLL_S * self._knobs.pace)
            if not pending_work():
                return
        raise self._cluster.world.violation(f"not quiescent {bound_s:.0f} s after the last fault: {pending_work()}")

    def _pending_work(self, pending_cluster_work: Callable[[], str]) -> str:
        for workload in self:
            if workload.busy_workers:
                return f"{workload.name} waits for responses"
        return pending_cluster_work() or next(filter(None, (workload.pending_work() for workload in self)), "")

    def add_to(self, report: Report) -> None:
        consumers = [one for load in self if isinstance(load, Streams) for one in load.consumers]
        report.records += sum(len(one.records) for one in consumers)
        report.gaps += sum(len(one.runs) - len(one.lineages) for one in consumers)
        report.restores += sum(len(load.restored) for load in self if isinstance(load, Backups))
        report.undecided += sum(workload.undecided for workload in self)
        for load in self:
            if isinstance(load, Throttled):
                report.of_kind |= {f"{what}_{load.counted_as}": count for what, count in sorted(load.counts.items())}
            elif isinstance(load, Triggers):
                report.of_kind |= counts_of(load.findings)
            elif isinstance(load, Vectors):
                report.of_kind["searches"] = load.searches
