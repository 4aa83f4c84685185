"""Runs the real worker next to each simulated router, and injects faults into workers and the archive.

Used in runs with backups, triggers, global tables or encryption. As in services.jobs.supervisor, a router has one
worker at a time, which dies with the router. An error that a real worker would log as a bug ends the run.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path

from dynamo.errors import DynamoError
from runtime.tasks import TaskOwner
from server.features import job_kinds
from services.archive.stores import StoreUnavailable
from services.jobs.context import Context
from services.jobs.kinds import Kind
from services.jobs.leases import Lease, LeaseLost
from services.jobs.supervisor import RESTART_PAUSE_S_MIN, work_indicators
from services.jobs.worker import Worker
from simulation.base.knobs import ROUTERS, Encryption, Fault, Knobs
from simulation.cluster.assembly import Cluster
from simulation.cluster.router import RouterMachine, RouterProcess
from topology.base.job_kinds import ENCRYPT_ARCHIVE, KEY_CHECKS, KMS_DELETION
from topology.catalog.global_tables import REPLICATION

# Seconds at pace 1. At a slower pace, a pause may outlast a job's lease.
FAULT_INTERVAL_S = 1.5
FAULT_S = (0.05, 2.5)
_CLOCK_JUMP_MS_MAX = 5_000
WORKER_FAULTS = ("worker_kill", "worker_pause")
_FAULTS = ("archive_away", "archive_lossy", *WORKER_FAULTS)


class WorkerProcess(RouterProcess):
    """One incarnation of a worker. It shares its router's network links and clock."""

    is_worker = True
    # The result of `work_indicators` when the worker exited for lack of work. None while the worker is running.
    idle_indicators: list[int] | None = None

    def __init__(self, machine: RouterMachine, number: str, jobs: Mapping[str, Kind]) -> None:
        self._jobs = jobs
        super().__init__(machine, number)

    def _start(self) -> None:
        super()._start()
        self.core.dispatcher.acknowledges_catalog = False
        TaskOwner(self._task_failed).start("worker", self._work())

    async def _work(self) -> None:
        kinds = {name: replace(kind, run=partial(self._run_job, kind)) for name, kind in self._jobs.items()}
        await Worker(Context(self.core.cluster, Path(), self.name), kinds).run()
        self.idle_indicators = work_indicators(self.core.copy)

    async def _run_job(self, kind: Kind, context: Context, lease: Lease) -> None:
        job = lease.job
        self._world.trace_event(f"the worker of {self.name} starts the {job.kind} job {job.id}")
        try:
            await kind.run(context, lease)
        except* DynamoError, LeaseLost, StoreUnavailable:
            raise
        except* Exception as errors:
            self._task_failed(errors)
        finally:
            self._world.trace_event(
                "the worker of {} stops {} job {} at progress {}", self.name, job.kind, job.id, job.progress
            )


def possible_job_kinds(knobs: Knobs, *, has_backups: bool) -> dict[str, Kind]:
    """Return only the job kinds that can occur in this run, because each kind costs a worker one query per second."""
    is_possible = {
        REPLICATION: bool(knobs.regions.own),
        ENCRYPT_ARCHIVE: knobs.encryption is not Encryption.NONE,
        # No key is ever disabled or deleted.
        KEY_CHECKS: False,
        KMS_DELETION: False,
    }
    return {name: kind for name, kind in job_kinds().items() if is_possible.get(name, has_backups)}


class Workers:
    def __init__(
        self,
        cluster: Cluster,
        kinds: tuple[str, ...] = _FAULTS,
        interval_s: float = FAULT_INTERVAL_S,
        jobs: Mapping[str, Kind] | None = None,
    ) -> None:
        """`kinds` are the faults to choose from. `jobs` replaces the default job kinds from `possible_job_kinds`."""
        has_backups = bool(cluster.knobs.jobs_bound_s) and not cluster.knobs.regions.own
        self.job_kinds = jobs or possible_job_kinds(cluster.knobs, has_backups=has_backups)
        self.faults: dict[str, int] = {}
        self._cluster = cluster
        self._world = cluster.world
        self._randomness = cluster.world.random_stream("workers")
        self._running: dict[str, WorkerProcess] = {}
        self._incarnations = 0
        self._interval_s = interval_s
        self._is_stopped = False
        self._kinds = self._randomness.sample(kinds, self._randomness.randint(1, len(kinds)))
        if Fault.CLOCK_JUMP in cluster.knobs.faults:
            self._kinds.append("router_clock_jump")

    def can_work(self, router_id: str) -> bool:
        """Whether this router's worker is running, or will be started when there is a job."""
        worker = self._running.get(router_id)
        return not self._is_stopped and (worker is None or not worker.is_paused)

    def begin(self) -> None:
        """Start supervising the workers, and keep injecting faults until `heal` is called."""
        for router_id, router in self._cluster.routers.items():
            router.on_crash = partial(self._kill, router_id)
        self._cluster.progress.workers = self
        self._supervise()
        self._schedule_fault()

    def heal(self) -> None:
        """Stop injecting faults and end those in progress."""
        self._kinds.clear()
        self._cluster.objects.unavailable_until_s = self._cluster.objects.lossy_until_s = 0.0
        for worker in self._running.values():
            worker.end_pause()

    def stop(self) -> None:
        """Kill the workers permanently. Otherwise a cluster with endless jobs would never become quiescent."""
        self._is_stopped = True
        for router_id in ROUTERS:
            self._kill(router_id)

    def end(self) -> None:
        for worker in self._running.values():
            worker.die()
            worker.loop.shut_down()

    def _supervise(self) -> None:
        if self._is_stopped:
            return
        for router_id, router in self._cluster.routers.items():
            indicators = work_indicators(router.process.core.copy) if router.process is not None else []
            worker = self._running.get(router_id)
            if indicators and (worker is None or worker.idle_indicators not in (None, indicators)):
                self._kill(router_id)
                self._incarnations += 1
                self._running[router_id] = WorkerProcess(router, f"worker {self._incarnations}", self.job_kinds)
        self._world.at(RESTART_PAUSE_S_MIN, self._supervise)

    def _kill(self, router_id: str) -> None:
        if worker := self._running.pop(router_id, None):
            worker.die()
            self._cluster.pipes.died(worker)

    def _schedule_fault(self) -> None:
        self._world.at(
            self._randomness.expovariate(1 / self._interval_s) * self._cluster.knobs.pace, self._inject_fault
        )

    def _inject_fault(self) -> None:
        if not self._kinds:
            return
        cluster, draw = self._cluster, self._randomness
        fault, router_id = draw.choice(self._kinds), draw.choice(ROUTERS)
        seconds = draw.uniform(*FAULT_S) * cluster.knobs.pace
        self._world.trace_event(f"fault injected: {fault}")
        self.faults[fault] = self.faults.get(fault, 0) + 1
        cluster.progress.note_fault()
        match fault:
            case "archive_away":
                cluster.objects.unavailable_until_s = self._world.now + seconds
            case "archive_lossy":
                cluster.objects.lossy_until_s = self._world.now + seconds
            case "worker_kill":
                self._kill(router_id)
            case "worker_pause" if router_id in self._running:
                self._running[router_id].pause(seconds)
            case "router_clock_jump":
                cluster.routers[router_id].clock.jump(draw.randint(-_CLOCK_JUMP_MS_MAX, _CLOCK_JUMP_MS_MAX))
        self._schedule_fault()
