"""Runs one seed: a cluster of real nodes and routers, with clients, faults and checks.

At the end of a run, every fault is healed. The cluster must then become quiescent within a bounded time, hold every
acknowledged write, and hold nothing that the clients' requests do not explain.
"""

from contextlib import nullcontext
from dataclasses import replace
from functools import partial

from simulation.base.knobs import Encryption, Knobs, Load
from simulation.base.log_events import captured_logs
from simulation.base.sampling import (
    draw_knobs,
    with_backups,
    with_extra_loads,
    with_operators,
    with_throttling,
    with_transactions,
)
from simulation.base.scaled_limits import seed_limits
from simulation.base.trace import Trace
from simulation.base.world import Violation, World
from simulation.cluster.assembly import Cluster
from simulation.cluster.jobs import Workers
from simulation.core.run import CoreRun
from simulation.dax.run import DaxRun
from simulation.everything.run import EverythingRun
from simulation.faults.injector import Faults
from simulation.liveness.majority import check_service
from simulation.regions.run import RegionsRun
from simulation.report import Report, new_report
from simulation.safety.nonces import unique_nonces
from simulation.workloads.last_phase import LastPhase
from simulation.workloads.probe import Probe
from simulation.workloads.running import Workloads

# Seconds at pace 1 for which clients continue after the faults end.
AFTER_FAULTS_S = 1.5
# Seconds at pace 1 for which a healed majority must serve without a new term. Core runs are cheaper, and wait longer.
_STEADY_S = 0.8


def knobs_of(world: World, only: str = "", splits: bool | None = None) -> Knobs:
    """Sample a run's knobs. `only` may be "transactions", "streams", "backups" or "throttling" to fix the workloads."""
    knobs = draw_knobs(world.random_stream("knobs"))
    if only == "transactions":
        knobs = with_transactions(knobs, world.random_stream("loads"))
    elif only == "streams":
        knobs = replace(knobs, loads=(Load.STREAMS,))
    elif only == "backups":
        knobs = with_backups(knobs, world.random_stream("loads"))
    elif only == "throttling":
        knobs = with_throttling(knobs)
    return with_operators(with_extra_loads(knobs, world.seed), world.seed, splits)


class Run:
    def __init__(self, seed: int, trace: Trace | None = None, *, only: str = "", splits: bool | None = None) -> None:
        self.world = World(seed, trace)
        self.knobs = knobs_of(self.world, only, splits)
        self.cluster = cluster = Cluster(self.world, self.knobs)
        self.faults = Faults(cluster)
        self.workloads = Workloads(self.world, cluster)
        self.workers = Workers(cluster, jobs=self.workloads.job_kinds())
        self._probe = Probe(self.workloads.context, self.workloads.pause_s)

    def execute(self) -> None:
        """Run the workloads under faults, heal the cluster and check the results. Raises Violation."""
        world, pace, workloads = self.world, self.knobs.pace, self.workloads
        self.cluster.start()
        workloads.set_up(self._probe)
        self.cluster.clients.last_failure = ""
        workloads.start()
        self.faults.begin()
        if self.knobs.has_workers:
            self.workers.begin()
        world.run_until(self.knobs.faults_end_s)
        if self.knobs.faults and (faulty := self.faults.heal_majority()) is not None:
            check_service(self.cluster, faulty, self._write_and_read, _STEADY_S * pace)
            self.cluster.progress.wait_for_progress()
        self.faults.stop()
        self.workers.heal()
        for workload in workloads:
            self.cluster.clients.begin(partial(workload.writes_end_in, AFTER_FAULTS_S * pace))
        world.run_until(world.now + AFTER_FAULTS_S * pace)
        workloads.stop()
        self.faults.finish(world)
        workloads.finish(self.cluster.pending_work)
        if not self.knobs.faults and self.cluster.clients.last_failure:
            raise world.violation(f"a request failed without any fault: {self.cluster.clients.last_failure}")
        self.cluster.check_for_leftover_data(self.knobs.convergence_bound_s)
        self.cluster.check_for_plaintext(self.cluster.machines)
        workloads.check()

    def run_last_phase(self) -> None:
        """After `execute`: in some seeds, kill one part for good and reset the cluster. Raises Violation."""
        workloads = self.workloads
        last = LastPhase(self.cluster, workloads.context, workloads.pause_s)
        if last.is_chosen:
            bound_s = self.knobs.convergence_bound_s + self.knobs.jobs_bound_s + self.knobs.ttl_sweep_interval_ms / 1000
            workloads.complete({last: last.run()}, bound_s, "expire an item and reset the cluster")

    def _write_and_read(self, bound_s: float) -> None:
        probing = self._probe.write_and_read()
        self.workloads.complete({self._probe: probing}, bound_s, "write and read with a majority healed")

    def report(self, violation: str) -> Report:
        report = new_report(self.world, self.knobs, violation)
        report.add_cluster(self.cluster, self.faults, self.workers)
        self.workloads.add_to(report)
        return report

    def end(self) -> None:
        self.workers.end()
        self.cluster.end()


def _new_run(
    seed: int, trace: Trace | None, only: str, splits: bool | None
) -> Run | CoreRun | RegionsRun | EverythingRun | DaxRun:
    match only:
        case "core":
            return CoreRun(seed, trace, splits=splits)
        case "regions":
            return RegionsRun(seed, trace, splits=splits)
        case "everything":
            return EverythingRun(seed, trace, splits=splits)
        case "dax":
            return DaxRun(seed, trace, splits=splits)
    return Run(seed, trace, only=only, splits=splits)


def run_seed(seed: int, trace: Trace | None = None, *, only: str = "", splits: bool | None = None) -> Report:
    """Run one seed to its end or to its first violation, and record its events in `trace` if one is given.

    `splits` forces or forbids splits. By default the seed decides.
    """
    run = _new_run(seed, trace, only, splits)
    nonces = nullcontext() if run.knobs.encryption is Encryption.NONE else unique_nonces(run.world)
    try:
        with seed_limits(run.knobs), captured_logs(), nonces:
            run.execute()
            if isinstance(run, Run):
                run.run_last_phase()
    except Violation as violation:
        return run.report(str(violation))
    finally:
        run.end()
    return run.report("")
