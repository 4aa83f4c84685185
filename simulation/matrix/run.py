"""One run of the matrix: one or two faults hit one activity, and are never healed.

Invariants: the activity ends, or the status says what it waits for. Requests, interruptions and new terms stay within
the limits of the case (simulation.matrix.cases). The checks of ordinary runs apply too.
"""

from collections.abc import Hashable, Sequence
from contextlib import closing
from dataclasses import replace
from functools import cache

from node.hosting.syncs import SYNC_STUCK_S
from simulation.base.knobs import ZONES
from simulation.base.log_events import captured_logs
from simulation.base.scaled_limits import seed_limits
from simulation.base.trace import Trace
from simulation.base.world import Violation, World
from simulation.batch.outcome import SeedOutcome
from simulation.liveness.view import ClusterSnapshot
from simulation.matrix import dax
from simulation.matrix.activities import ACTIVITIES, Activity
from simulation.matrix.cases import DAX, Case, cases, pair_cases
from simulation.matrix.faults import DELAYS_MS, GAP_S_MAX, Fault
from simulation.matrix.probes import PROBE_INTERVAL_S, Probes
from topology.status.problems import link_problems
from topology.status.slow_parts import slow_problems

# The situations that a run can report instead of a plain pass.
WAITS = "waits"
CANCELLED = "cancelled"
# Clients write for this long before and after the job begins, and again after the fault.
_LOAD_S = 2.5
# Long enough for broken streams to be noticed, and for a failed leadership transfer to be retried.
_OBSERVED_S = 10.0
# Requests are compared with their usual latency for this long.
_COMPARED_S = 4.0
# A table must become active within this time. Behind a slow link, a node gets the catalog with its next report.
_CREATE_S = 1.0


class _Run:
    def __init__(self, activity: str, seed: int, trace: Trace | None = None) -> None:
        self.world = World(seed, trace)
        self.activity = ACTIVITIES[activity](self.world)
        self.cluster = self.activity.cluster
        self.probes = Probes(self.activity)
        self.situations: list[str] = []
        self._terms_before: dict[int, int] = {}

    def begin(self) -> None:
        self.activity.set_up(self.probes)
        self.cluster.clients.last_failure = ""
        for writer in self.activity.writers:
            writer.clients.begin(writer.start)
        self.cluster.clients.begin(self.probes.send_all)
        if type(self.activity).begin is not Activity.begin:
            self.world.run_until(self.world.now + _LOAD_S)
            self.activity.begin()

    def close(self) -> None:
        for region in self.activity.regions:
            region.workers.end()
            region.cluster.end()

    def _stop_writers(self) -> None:
        for writer in self.activity.writers:
            writer.stop()

    def steps(self) -> list[float]:
        """Run without a fault, and return the times at which the activity takes a step."""
        world, cluster = self.world, self.cluster
        times: dict[Hashable, float] = {}

        def note_step() -> bool:
            groups = [
                (replica.group.membership.index, replica.group.term, *replica.group.snapshot_progress().values())
                for process in self.activity.home.context.processes()
                for replica in process.host.replicas.values()
            ]
            votes = tuple((name, len(one.votes)) for name, one in cluster.checks.transactions.open.items())
            times.setdefault((self.activity.catalog.version, *groups, votes, int(world.now)), world.now)
            return False

        world.run_until(world.now + _LOAD_S, note_step)
        self._stop_writers()
        self.probes.stop()
        while self._pending(()):
            world.run_until(world.now + PROBE_INTERVAL_S, note_step)
        return list(times.values())

    def execute(self, case: Case, start_s: float, usual_s: dict[str, float]) -> None:
        """Inject the first fault at `start_s`, and check the rest of the run. Raises Violation."""
        world, probes = self.world, self.probes
        world.run_until(start_s)
        self._terms_before = self._terms()
        probes.gap_s_max = case.gap_s_max
        for number, fault in enumerate(case.faults):
            world.run_until(start_s := start_s + number * case.apart_s)
            fault.inject(self.cluster)
            probes.may_fail = number > 0
        world.run_until(start_s + _LOAD_S)
        self._stop_writers()
        world.run_until(start_s + _OBSERVED_S)
        if case.is_slow or probes.may_fail:
            self._check_settled(case, usual_s)
        probes.stop()
        if not self.activity.home.context.processes():
            self._trust_current_nodes()
        world.wait_until_resolved(lambda: self._pending(case.faults), case.bound_s, 0.5)
        workloads = self.activity.workloads
        # A job that waits must not hold up other changes to the catalog.
        workloads.complete({self.probes: self.probes.make_table("last", ("k",))}, case.bound_s, "create a table")
        self._check_terms(case)
        # The final reads include transactions, for which the timeout may be too short.
        for fault in (one for one in case.faults if one.delay_ms and not case.has_time_for_rounds):
            fault.kind.inject(self.cluster, fault.victim, DELAYS_MS[0] / 1000)
        workloads.complete({one: one.finish() for one in workloads}, case.bound_s, "read the final state")
        if WAITS not in self.situations:
            workloads.check()
        # A shorter delay is a further change, which may cause further elections.
        if case.has_time_for_rounds:
            self._check_terms(case)

    def _check_terms(self, case: Case) -> None:
        if self.new_terms() > case.terms_max:
            raise self.world.violation(f"the terms went from {self._terms_before} to {self._terms()}")

    def _trust_current_nodes(self) -> None:
        """Let the workloads inspect the nodes that follow every leader, if the two faults have touched all nodes."""
        view = ClusterSnapshot(self.cluster, None)
        groups = list(map(view.group, view.leaders))
        for name, machine in self.cluster.machines.items():
            followed = (one for one in groups if name in one.members.peers)
            is_current = all(one.is_nearly_caught_up(name) and view.is_linked(name, one.self_id) for one in followed)
            machine.is_faulty = not is_current or machine.are_reads_hung or machine.sync_delay_s > SYNC_STUCK_S

    def _check_settled(self, case: Case, usual_s: dict[str, float]) -> None:
        """Check that requests succeed. With one slow part, they must be fast again, and the status must name it."""
        world, probes = self.world, self.probes
        world.run_until(world.now + case.gap_s_max - GAP_S_MAX if probes.may_fail else world.now)
        probes.measure_from_now(has_time_for_rounds=case.has_time_for_rounds)
        world.run_until(world.now + _COMPARED_S)
        probes.stop()
        if case.has_healthy_majority:
            (fault,) = case.faults
            # A disk to which nothing is written is not measured.
            is_unused = fault.name == "disk-slow" and self.cluster.machines[fault.victim[0]].stalled_until < 0
            probes.check_latencies(usual_s)
            self.activity.workloads.complete({probes: probes.make_table("quick", ("k",))}, _CREATE_S, "create a table")
            # What a router has measured takes one more delay to reach a slow node.
            world.run_until(world.now + fault.delay_ms / 1000)
            if not is_unused:
                self._check_status(fault)

    def _check_status(self, fault: Fault) -> None:
        running = (machine.process for machine in self.cluster.machines.values())
        statuses = [process.status() for process in running if process is not None and process.status is not None]
        found = [problem.subject for problem in (*slow_problems(statuses), *link_problems(statuses))]
        first, last = fault.victim[0], fault.victim[-1]
        link = f"the link between {min(first, last)} and {max(first, last)} is"
        place = f"AZ {ZONES[first]}" if len(fault.victim) > 1 else f"node {first}"
        part = link if fault.kind.is_link else f"the {'disk' if fault.name == 'disk-slow' else 'network'} of {place} is"
        if not found or not all(subject.startswith(part) for subject in found):
            raise self.world.violation(f"the status should say that {part} slow, but says {found}")

    def _pending(self, faults: Sequence[Fault]) -> str:
        is_zone = any(fault.kind.is_zone and not fault.delay_ms for fault in faults)
        victims = {name for fault in faults for name in fault.victim}
        if (reason := next(self.activity.pending(), "")) or self.activity.has_job_ended():
            return reason
        is_moving = any(partition.target_replicas for partition in self.activity.catalog.partitions)
        if is_zone and is_moving and len(faults) == 1:
            return "a move has been neither finished nor cancelled"
        if is_zone and not is_moving and self.activity.may_be_cancelled and victims.issuperset(self.activity.needs):
            self.situations.append(CANCELLED)
            return ""
        # Two faults can make a job need any node.
        needed = victims.intersection(self.activity.needs if len(faults) == 1 else victims)
        jobs = ClusterSnapshot(self.cluster, None).waiting_jobs if needed else []
        if any(job.node in needed and job.job in self.activity.jobs for job in jobs):
            self.situations.append(WAITS)
            return ""
        return "the job has not ended"

    def _terms(self) -> dict[int, int]:
        processes = [machine.process for machine in self.cluster.machines.values() if machine.process is not None]
        terms = ((number, one.group.term) for process in processes for number, one in process.host.replicas.items())
        return dict(sorted(terms))

    def new_terms(self) -> int:
        """Return the most terms that one group has started since the fault."""
        return max(term - self._terms_before.get(number, 1) for number, term in self._terms().items())


@cache
def _without_faults(activity: str, seed: int) -> tuple[list[float], dict[str, float]]:
    """Return the times of the activity's steps, and the usual latency of each kind of probe."""
    with closing(_Run(activity, seed)) as run:
        run.begin()
        return run.steps(), run.probes.usual_s()


def run_case(case: Case, trace: Trace | None = None) -> SeedOutcome:
    """Run one case. Until the fault begins, it repeats the run without a fault that found the activity's steps."""
    if case.activity == DAX:
        (fault,) = case.faults
        return dax.run(fault.name, fault.victim, fault.delay_ms / 1000, case.seed, trace)
    violation = ""
    with seed_limits(ACTIVITIES[case.activity].knobs), captured_logs():
        steps, usual_s = _without_faults(case.activity, case.seed)
        with closing(_Run(case.activity, case.seed, trace)) as run:
            try:
                run.begin()
                run.execute(case, steps[case.start * len(steps) // 100], usual_s)
            except Violation as error:
                violation = str(error)
            counts = {"gap_ms": round(1000 * run.probes.longest_gap_s), "terms": run.new_terms()}
    return SeedOutcome(
        seed=case.seed, violation=violation, virtual_s=run.world.now, counts=counts, situations=run.situations
    )


def run_number(number: int, *, is_pair: bool = False) -> SeedOutcome:
    """Run a case for the pool, which identifies it by one number: the cases of all seeds are counted in turn."""
    of_seed = pair_cases if is_pair else cases
    seed, index = divmod(number, len(of_seed(0)))
    return replace(run_case(of_seed(seed)[index]), seed=number)
