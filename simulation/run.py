"""One run: a cluster of real nodes and routers, clients and faults, from one seed, judged from beginning to end.

Called by simulation.__main__ and by tests/simulation. Invariant: a run ends with every fault healed, and then
everything must come to rest in a bounded time, hold every acknowledged write and be explained by what clients asked
for.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from typing import Any

from simulation.cluster import Cluster
from simulation.core.run import CoreRun
from simulation.dax.run import DaxRun
from simulation.encryption.nonces import unique_nonces
from simulation.everything.run import EverythingRun
from simulation.faults import Faults
from simulation.jobs import Workers
from simulation.knobs import (
    Encryption,
    Load,
    draw_knobs,
    with_backups,
    with_encryption,
    with_node_changes,
    with_splits,
    with_throttling,
    with_transactions,
)
from simulation.limited import limited
from simulation.liveness.majority import progress_bound_s
from simulation.log_events import captured_logs
from simulation.regions.run import RegionsRun
from simulation.report import Report, new_report
from simulation.story import Story
from simulation.workloads import make_workload
from simulation.workloads.backups import Backups
from simulation.workloads.base import WORKERS, Scene, Workload
from simulation.workloads.probe import Probe
from simulation.workloads.streams import Streams
from simulation.workloads.throttled import Throttled
from simulation.world import Violation, World

# Times of a cluster of pace 1, in seconds. For elections, the catalog's first entry and tables.
SETUP_BOUND_S = 20.0
AFTER_FAULTS_S = 1.5
FINAL_READS_BOUND_S = 5.0
_LOOK_S = 0.2


class Run:
    """The parts of one run."""

    def __init__(self, seed: int, story: Story | None = None, *, only: str = "", splits: bool | None = None) -> None:
        """`only`: "transactions", "streams", "backups" or "throttling" replaces the workloads that the seed draws."""
        self.world = World(seed, story)
        self.knobs = draw_knobs(self.world.random_stream("knobs"))
        if only == "transactions":
            self.knobs = with_transactions(self.knobs, self.world.random_stream("loads"))
        elif only == "streams":
            self.knobs = replace(self.knobs, loads=(Load.STREAMS,))
        elif only == "backups":
            self.knobs = with_backups(self.knobs, self.world.random_stream("loads"))
        elif only == "throttling":
            self.knobs = with_throttling(self.knobs)
        self.knobs = with_splits(with_encryption(with_node_changes(self.knobs, seed), seed), seed, splits)
        self.cluster = cluster = Cluster(self.world, self.knobs)
        self.faults = Faults(cluster)
        self.workers = Workers(cluster)
        scene = Scene(self.world, self.knobs, cluster.clients, cluster.machines, cluster.checks, cluster.objects)
        pause_s = WORKERS * len(self.knobs.loads) / self.knobs.request_rate
        self.workloads = [make_workload(load, scene, pause_s) for load in self.knobs.loads]
        self._probe = Probe(scene, pause_s)

    def execute(self) -> None:
        """Run to the end. Raises Violation."""
        world, pace = self.world, self.knobs.pace
        self.cluster.start()
        self._do({one: one.setup() for one in (*self.workloads, self._probe)}, SETUP_BOUND_S * pace, "set up")
        self.cluster.clients.last_failure = ""
        for workload in self.workloads:
            self.cluster.clients.begin(workload.start)
        self.faults.begin()
        if self.knobs.jobs_bound_s or self.knobs.encryption is not Encryption.NONE:
            self.workers.begin()
        world.run_until(self.knobs.faults_end_s)
        if self.knobs.faults and self.faults.heal_majority():
            bound_s = progress_bound_s(self.knobs) + 2 * self.knobs.client_timeout_s
            self._do({self._probe: self._probe.get_through()}, bound_s, "write and read with a majority healed")
        self.faults.stop()
        self.workers.heal()
        for workload in self.workloads:
            self.cluster.clients.begin(partial(workload.writes_end_in, AFTER_FAULTS_S * pace))
        world.run_until(world.now + AFTER_FAULTS_S * pace)
        for workload in self.workloads:
            workload.stop()
        self.faults.finish(world)
        self._converge()
        bound_s = FINAL_READS_BOUND_S * pace + self.knobs.jobs_bound_s
        self._do({workload: workload.finish() for workload in self.workloads}, bound_s, "read what is there")
        if not self.knobs.faults and self.cluster.clients.last_failure:
            raise world.violation(f"a request failed without any fault: {self.cluster.clients.last_failure}")
        left = self.cluster.left_behind()
        if left:
            raise world.violation(left)
        self.cluster.check_for_plaintext(self.cluster.machines)
        for workload in self.workloads:
            workload.judge()

    def _do(self, work: dict[Workload, Coroutine[Any, Any, None]], bound_s: float, what: str) -> None:
        """Let clients do something that must succeed within a bound."""
        tasks: list[asyncio.Task[None]] = []

        def begin() -> None:
            tasks.extend(asyncio.get_running_loop().create_task(one) for one in work.values())

        self.cluster.clients.begin(begin)
        self.world.run_until(self.world.now + bound_s, lambda: all(task.done() for task in tasks))
        for task, workload in zip(tasks, work, strict=True):
            if not task.done():
                raise self.world.violation(f"{workload.name}: clients could not {what} within {bound_s:.0f} s")
            task.result()

    # ------------------------------------------------------------------ the end
    def _unrest(self) -> str:
        """What keeps the cluster from being quiescent; empty: it is."""
        for workload in self.workloads:
            if workload.waiting:
                return f"{workload.name} waits for answers"
        return self.cluster.unrest() or next(filter(None, (workload.unrest() for workload in self.workloads)), "")

    def _converge(self) -> None:
        bound_s = self.knobs.convergence_bound_s
        end = self.world.now + bound_s
        while self.world.now < end:
            self.world.run_until(self.world.now + _LOOK_S * self.knobs.pace)
            if not self._unrest():
                return
        raise self.world.violation(f"no rest {bound_s:.0f} s after the last fault: {self._unrest()}")

    def report(self, violation: str) -> Report:
        """What happened so far."""
        report = new_report(self.world, self.knobs, violation)
        report.add_cluster(self.cluster, self.faults, self.workers)
        consumers = [one for load in self.workloads if isinstance(load, Streams) for one in load.consumers]
        report.records = sum(len(one.records) for one in consumers)
        report.gaps = sum(len(one.runs) - len(one.lineages) for one in consumers)
        report.restores = sum(len(load.restored) for load in self.workloads if isinstance(load, Backups))
        report.undecided = sum(workload.undecided for workload in self.workloads)
        for load in self.workloads:
            if isinstance(load, Throttled):
                report.of_kind |= {f"{what}_{load.counted_as}": count for what, count in sorted(load.counts.items())}
        return report

    def end(self) -> None:
        self.workers.end()
        self.cluster.end()


def _new_run(
    seed: int, story: Story | None, only: str, splits: bool | None
) -> Run | CoreRun | RegionsRun | EverythingRun | DaxRun:
    match only:
        case "core":
            return CoreRun(seed, story, splits=splits)
        case "regions":
            return RegionsRun(seed, story, splits=splits)
        case "everything":
            return EverythingRun(seed, story, splits=splits)
        case "dax":
            return DaxRun(seed, story, splits=splits)
    return Run(seed, story, only=only, splits=splits)


def run_seed(seed: int, story: Story | None = None, *, only: str = "", splits: bool | None = None) -> Report:
    """Run one seed to its end or to its first violation, and fill its story if one is given.

    `splits` forces or forbids splits. By default the seed decides.
    """
    run = _new_run(seed, story, only, splits)
    nonces = nullcontext() if run.knobs.encryption is Encryption.NONE else unique_nonces(run.world)
    try:
        with limited(run.knobs), captured_logs(), nonces:
            run.execute()
    except Violation as violation:
        return run.report(str(violation))
    finally:
        run.end()
    return run.report("")
