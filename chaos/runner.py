"""Runs one scenario on the main thread, from starting the cluster to saving the result.

However a run ends, its faults are healed, its clients are stopped and its target is closed. An aborted run fails, and
its result records the reason.
"""

import os
import platform
import secrets
import signal
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path

from chaos import expect, metrics, verdicts
from chaos.arena import RunArena
from chaos.clients.log import ClientLog
from chaos.clients.session import TABLE
from chaos.executor import Executor
from chaos.injection import FaultServiceClients
from chaos.load import WorkloadRunner
from chaos.locks import LockWatch
from chaos.monitor import Monitor
from chaos.region_lag import still_behind
from chaos.result import FORMAT, SCHEDULE, Cluster, Event, Expectation, FaultSpan, RunResult, Verdict
from chaos.saved import ResultNotSaved, RunFolder
from chaos.scenario import SECONDS_MAX, Scenario
from chaos.schedule import plan
from chaos.splits import hot_throttling, with_throttling
from chaos.staleness import by_zone
from chaos.targets.base import Target, TargetError
from chaos.targets.health import unhealthy_reason
from chaos.targets.local import LocalTarget
from chaos.targets.running import RunningTarget
from chaos.traffic.application import Application
from chaos.traffic.base import Traffic
from local.base.errors import CommandError
from router.http.authorization import DEFAULT_REGION
from runtime.plurals import counted
from testbed.harness.machine_watch import MachineWatch
from testbed.reports.machine_load import MachineLoad

HEALTHY_TIMEOUT_S = 60.0
# How long the load runs before the schedule's clock starts, to warm up caches and connections.
WARM_UP_S = 1.0
# How long the load continues after the replicas have caught up, to reveal delayed failures.
COOL_DOWN_S = 2.0
POLL_INTERVAL_S = 0.1
RECOVERY_POLL_INTERVAL_S = 0.05
# If the schedule ends early, recovery is timed only if the last fault was healed at most this long before.
RECOVERY_UNWATCHED_S_MAX = 0.5
# Leadership counts as stable after this long without a change. Nodes start a leadership transfer sooner than this.
SETTLED_S = 2.5
SETTLED_TIMEOUT_S = 20.0
# A node logs this event when a replica's rebuild starts. The convergence check ensures that it also finishes.
REBUILT_EVENT = "replica_rebuilding"


class _ApplicationExited(Exception):
    """Ends the fault schedule early."""


@dataclass(slots=True)
class RunProgress:
    """The state that the progress display reads during a run."""

    phase: str = "starting the cluster"
    log: ClientLog | None = None
    arena: RunArena | None = None
    monitor: Monitor | None = None
    seconds: float = 0.0


class Run:
    def __init__(
        self,
        scenario: Scenario,
        seed: int,
        target: Target,
        folder: Path,
        *,
        command: str,
        rules: FaultServiceClients | None = None,
        on_event: Callable[[Event], None] = lambda _event: None,
        on_started: Callable[[Target], None] = lambda _target: None,
        traffic: Traffic | None = None,
    ) -> None:
        """The result is saved in `folder`. `rules` gives access to the target's fault injection services, if any."""
        self._scenario = scenario
        self._seed = seed
        self._target = target
        self._folder = RunFolder(folder)
        self._command = command
        self._rules = rules
        self._on_started = on_started
        self._traffic = traffic
        # The name must not be that of one of the user's tables.
        self._table = f"{TABLE}-{secrets.token_hex(6)}" if traffic or isinstance(target, RunningTarget) else TABLE
        self._log = ClientLog(injected_errors=scenario.injected_errors)
        self._arena = RunArena(target, rules)
        self._arena.on_event = on_event
        self._monitor: Monitor | None = None
        self._locks: LockWatch | None = None
        self._load: WorkloadRunner | None = None
        self._machine: MachineWatch | None = None
        self._executor = Executor(self._arena, plan(scenario, seed), self._between_steps, self._is_settled)
        self._exits: list[tuple[str, int | None]] = []
        self._verdicts: list[Verdict] = []
        self._converged_s: float | None = None
        self._has_timed_recovery = False
        self._loaded_s = 0.0
        self._broke = ""
        self._cluster: Cluster | None = None
        self._rebuilt: list[str] = []
        self.live = RunProgress(log=self._log, arena=self._arena, seconds=scenario.seconds)

    def run(self) -> RunResult:
        """Run the scenario and save its result. Raises ResultNotSaved, or KeyboardInterrupt after saving."""
        began_at = datetime.now(UTC).isoformat(timespec="seconds")
        self._folder.drop_old_logs()
        interrupted: KeyboardInterrupt | None = None
        try:
            self._run_phases()
        except (TargetError, CommandError) as error:
            self._broke = str(error)
            if self._machine is not None:  # before the load begins, there is no timeline
                self._arena.emit("error", self._broke)
        except Exception as error:
            # This is a bug in the runner. Keep the history so far, and record the traceback.
            self._broke = f"{type(error).__name__}: {error}\n{traceback.format_exc()}"
            self._arena.emit("error", f"{type(error).__name__}: {error}")
        except KeyboardInterrupt as error:
            self._broke = "interrupted"
            interrupted = error
        finally:
            self._clean_up()
        result = self._result(began_at)
        if self._monitor is not None:
            result = self._monitor.annotate(result)
        try:
            if not result.passed:
                self._folder.keep_logs()
                result = replace(result, logs=tuple(self._folder.log_names))
            self._folder.write(result, self._log.calls, self._log.totals)
            self._folder.write_stream(self._log.stream_records)
        except OSError as error:
            raise ResultNotSaved(result, error) from error
        if interrupted is not None:
            raise interrupted
        return result

    def _run_phases(self) -> None:
        target = self._target
        target.start()
        self.live.phase = "waiting for the cluster to become healthy"
        target.wait_healthy(HEALTHY_TIMEOUT_S)
        self._cluster = _describe(target)
        self._on_started(target)
        if isinstance(target, RunningTarget):
            target.claim_tables(DEFAULT_REGION, f"{self._table}*")
        self._load = WorkloadRunner(target, self._scenario.workload, self._seed, self._log, self._table)
        self._load.setup()
        self._monitor = self.live.monitor = Monitor(target, self._arena.emit)
        self._monitor.start()
        if self._scenario.workload.transfers is not None:
            self._locks = LockWatch(target, target.roster.access.certificates)
        self.live.phase = "waiting for leadership to settle"
        self._await_settled(self._monitor)
        if self._traffic is not None:
            self._start_traffic(self._traffic)
        self.live.phase = "running the workload and injecting faults"
        self._begin()
        try:
            self._executor.run()
        except _ApplicationExited:
            self._arena.emit("note", "the application has exited")
            self._check_schedule_completed()
        self._executor.heal_all()
        if self._executor.missed:
            self._verdicts.append(
                Verdict(name=SCHEDULE, held=False, decided=False, detail="; ".join(self._executor.missed))
            )
        spans = self._executor.spans()
        healed_s = max((span.ended_s for span in spans), default=0.0)
        if spans:
            self._await_converged(healed_s)
        self._await(lambda: self._arena.now_s() >= self._scenario.seconds or self._has_exited(), "the scenario to end")
        if self._traffic is not None:
            if not isinstance(self._traffic, Application):
                self._traffic.stop()
            self._await(self._traffic.has_ended, f"the {self._traffic.kind} to end")
            self._verdicts.insert(0, self._traffic.verdict())
        self._pause(max(COOL_DOWN_S, healed_s + metrics.AFTERMATH_S - self._arena.now_s()))
        self._loaded_s = self._arena.now_s()
        self._machine_load()
        self._load.stop()
        self._monitor.stop()
        if self._locks is not None:
            self._locks.stop()
        self.live.phase = "checking the client history"
        target.wait_healthy(HEALTHY_TIMEOUT_S)
        self._collect_exits()
        self._verdicts += self._load.check()
        self._verdicts += [
            *verdicts.of_history(self._log.calls, self._log.totals),
            verdicts.check_responses(self._log.unexpected),
        ]

    def _start_traffic(self, traffic: Traffic) -> None:
        """Delay the schedule until the first request, so that a slow start cannot miss the faults."""
        traffic.start(self._table)
        self._await(lambda: traffic.has_ended() or traffic.has_begun, f"the {traffic.kind}'s first request")
        if not traffic.has_begun:
            self._verdicts.append(verdict := traffic.verdict())
            found = ": ".join(verdict.violations) or verdict.detail
            raise TargetError(f"the {traffic.kind} ended without sending a request to $AWS_ENDPOINT_URL ({found})")

    def _await(self, is_done: Callable[[], bool], what: str) -> None:
        self.live.phase = f"waiting for {what}"
        deadline_s = time.monotonic() + SECONDS_MAX
        while not is_done():
            if time.monotonic() > deadline_s:
                raise TargetError(f"timed out after {SECONDS_MAX} s waiting for {what}")
            self._pause(POLL_INTERVAL_S)

    def _between_steps(self) -> None:
        self._collect_exits()
        if self._has_exited():
            raise _ApplicationExited

    def _has_exited(self) -> bool:
        return isinstance(self._traffic, Application) and self._traffic.has_exited()

    def _check_schedule_completed(self) -> None:
        done, planned = len(self._executor.done), sum(fault.times for fault in self._scenario.faults)
        if done < planned:
            detail = f"the application exited early, when {done} of {counted(planned, 'fault')} had ended"
            self._executor.missed.append(detail)

    def _is_settled(self) -> bool:
        return self._monitor is not None and self._monitor.quiet_s() >= SETTLED_S and not unhealthy_reason(self._target)

    def _await_settled(self, monitor: Monitor) -> None:
        """Wait for a new cluster to spread its leaders, so that those elections are not attributed to a fault."""
        deadline_s = time.monotonic() + SETTLED_TIMEOUT_S
        while monitor.quiet_s() < SETTLED_S and time.monotonic() < deadline_s:
            self._pause(POLL_INTERVAL_S)

    def _begin(self) -> None:
        assert self._load is not None, "the play has made it"
        assert self._monitor is not None, "the play has made it"
        self._machine = MachineWatch(owns_cluster=self._target.kind == LocalTarget.kind)
        zero_s = time.monotonic() + WARM_UP_S
        self._arena.begin(zero_s)
        self._monitor.begin(zero_s)
        if self._locks is not None:
            self._locks.begin(zero_s)
        self._load.start(zero_s)
        self._pause(WARM_UP_S)

    def _machine_load(self) -> MachineLoad | None:
        """Return the machine's load during the run. The first call stops the measurement."""
        return self._machine.stop() if self._machine is not None else None

    def _await_converged(self, healed_s: float) -> None:
        """Record how long after `healed_s` all replicas have the writes up to then, and keep up with the new ones."""
        self.live.phase = "faults healed; waiting for all replicas to catch up"
        goals: dict[int, int] = {}
        # Nothing polled the replicas while the schedule waited for a fault that was then never injected.
        is_late = bool(self._executor.missed) and self._arena.now_s() - healed_s > RECOVERY_UNWATCHED_S_MAX
        # Wait beyond a short limit, so that the report can say by how much it was missed.
        deadline_s = self._arena.now_s() + max(self._scenario.expect.converged_s, HEALTHY_TIMEOUT_S)
        while missing := unhealthy_reason(self._target, goals) or still_behind(self._log.region_lags, healed_s):
            if self._arena.now_s() > deadline_s:
                self._arena.emit("error", f"replicas did not catch up in time: {missing}")
                break
            self._pause(RECOVERY_POLL_INTERVAL_S)
        else:
            if is_late:
                self._arena.emit("note", "all replicas have caught up, but their recovery was not timed")
                return
            self._converged_s = self._arena.now_s() - healed_s
            self._arena.emit("note", f"all replicas caught up {self._converged_s:.1f} s after the last fault")
        self._has_timed_recovery = True

    def _pause(self, seconds: float) -> None:
        deadline_s = time.monotonic() + seconds
        while time.monotonic() < deadline_s:
            self._collect_exits()
            time.sleep(0.05)

    def _collect_exits(self) -> None:
        """Record the processes that exited on their own, and report an error if no fault explains an exit."""
        for ended in self._target.ended():
            due = self._arena.expected_exits.pop(ended.name, None)
            # Only a process's parent can read its exit status.
            is_unreadable = ended.status is None and isinstance(self._target, RunningTarget)
            is_due = due is not None and (due == ended.status or is_unreadable)
            if not (is_due and ended.name in self._arena.uncounted_exits):
                self._exits.append((ended.name, ended.status))
            kind = "process" if is_due else "error"
            status = "an unknown status" if ended.status is None else f"status {ended.status}"
            self._arena.emit(kind, f"{ended.name} exited on its own with {status}")

    def _clean_up(self) -> None:
        """Stop everything that was started. Each step runs even if an earlier one failed."""
        # Ignore signals, because a second Ctrl-C would leave the cluster broken. The cleanup has its own timeouts.
        # A process that the cleanup restarts would inherit SIG_IGN, so use a handler that does nothing.
        stops = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
        previous = {number: signal.signal(number, lambda *_: None) for number in stops}
        try:
            self._stop_components()
        finally:
            for number, handler in previous.items():
                signal.signal(number, handler)

    def _stop_components(self) -> None:
        steps: list[tuple[str, Callable[[], None]]] = [("faults", self._executor.heal_all)]
        if self._traffic is not None:
            steps.append((self._traffic.kind, self._traffic.stop))
        if self._load is not None:
            steps += [("clients", self._load.stop), ("clients", self._load.close)]
        if self._monitor is not None:
            steps.append(("monitor", self._monitor.stop))
        if self._locks is not None:
            steps.append(("locks", self._locks.stop))
        if self._cluster is not None:
            steps.append(("fault rules", self._check_no_rules_left))
            steps.append(("logs", self._read_logs))
        if self._rules is not None:
            steps.append(("fault services", self._rules.close))
        steps.append(("logs", lambda: self._folder.read_logs(self._target)))
        steps.append(("cluster", self._target.close))
        for what, step in steps:
            try:
                step()
            except Exception as error:
                # Catch everything, because the last step must run to remove the cluster.
                self._executor.problems.append(f"{what}: {error}")
                self._arena.emit("error", f"cleanup failed ({what}): {error}")

    def _check_no_rules_left(self) -> None:
        left = self._rules.left() if self._rules is not None else []
        if left:
            raise TargetError(f"fault rules are still active: {', '.join(left)}")

    def _read_logs(self) -> None:
        nodes = [member.name for member in (*self._target.members, *self._target.roster.former) if not member.is_router]
        self._rebuilt = [name for name in nodes if REBUILT_EVENT in self._target.log_text(name)]

    def _result(self, began_at: str) -> RunResult:
        operations = self._log.operations
        spans = self._executor.spans()
        led = self._led_by_victims(spans)
        gaps = metrics.gaps(operations, spans, led)
        totals = metrics.totals(operations)
        locks = self._locks.result(spans) if self._locks is not None else None
        splits = list(self._monitor.split_log.by_child.values()) if self._monitor is not None else []
        seen = expect.Measurements(
            faults=spans,
            gaps=gaps,
            slowest_writes_ms=metrics.slowest_writes(operations, spans, led),
            leaders=self._monitor.changes if self._monitor is not None else (),
            totals=totals,
            locks=locks,
            elections=self._monitor.elections if self._monitor is not None else None,
            converged_s=self._converged_s,
            exits=self._exits,
            victims_by_label=self._arena.victims_by_label,
            rebuilt=self._rebuilt,
            problems=self._executor.problems,
            hot_writes=hot_throttling(splits, operations),
        )
        moves = self._monitor.move_log.moves if self._monitor is not None else []
        expectations = self._expectations(seen)
        held = (
            all(line.held for line in expectations) and all(one.held for one in self._verdicts) and bool(self._verdicts)
        )
        zero_s = time.monotonic() - self._arena.now_s()
        added_samples, added_totals = self._traffic.measurements(zero_s) if self._traffic else ([], [])
        return RunResult(
            format=FORMAT,
            application=self._traffic.requests(zero_s, spans) if isinstance(self._traffic, Application) else None,
            scenario=self._scenario.name,
            about=self._scenario.about,
            seed=self._seed,
            command=self._command,
            began_at=began_at,
            # The duration is 0 if the run was aborted before the load began.
            seconds=round(self._loaded_s or (max(0.0, self._arena.now_s()) if operations else 0.0), 3),
            cluster=self._cluster or _empty_cluster(self._target.kind),
            passed=held and not self._broke,
            verdicts=tuple(self._verdicts),
            expectations=tuple(expectations),
            totals=(*added_totals, *totals),
            errors=dict(self._log.errors),
            faults=tuple(spans),
            gaps=tuple(gaps),
            samples=(*metrics.samples(operations), *added_samples),
            leaders=tuple(self._monitor.changes) if self._monitor is not None else (),
            staleness=tuple(by_zone(self._log.calls)),
            events=tuple(self._arena.events),
            history_file=RunFolder.HISTORY,
            traffic_file=self._traffic.saved_file if self._traffic else "",
            broke=self._broke,
            locks=locks,
            region_lags=tuple(self._log.region_lags),
            machine_load=self._machine_load(),
            moves=tuple(metrics.with_requests(move, operations) for move in moves),
            added_nodes=self._added_nodes(),
            splits=tuple(with_throttling(split, operations) for split in splits),
        )

    def _expectations(self, seen: expect.Measurements) -> list[Expectation]:
        """Evaluate the expectations, except for those about faults or a recovery that did not take place."""
        wanted, labels = self._scenario.expect, self._arena.victims_by_label
        exits = {label: status for label, status in wanted.node_exits.items() if label in labels}
        rebuilt = tuple(label for label in wanted.rebuilt if label in labels)
        applies = {
            "converged": self._has_timed_recovery,
            "faults": bool(seen.problems) or not (self._executor.missed or self._broke),
        }
        found = expect.evaluate(wanted.model_copy(update={"node_exits": exits, "rebuilt": rebuilt}), seen)
        return [line for line in found if applies.get(line.name, self._machine is not None)]

    def _added_nodes(self) -> dict[str, str]:
        if self._cluster is None:
            return {}
        roster = self._target.roster
        return {node: roster.zones[node] for node in roster.added}

    def _led_by_victims(self, spans: list[FaultSpan]) -> dict[int, frozenset[int]]:
        if self._monitor is None:
            return {}
        return {
            number: self._monitor.led_at(frozenset(span.victims), span.began_s) for number, span in enumerate(spans)
        }


def _describe(target: Target) -> Cluster:
    members = target.members
    try:
        release = version("trizone-server")
    except PackageNotFoundError:
        release = "not installed"
    return Cluster(
        against=target.kind,
        nodes={member.name: member.az for member in members if not member.is_router},
        routers={member.name: member.az for member in members if member.is_router},
        partitions=target.partitions,
        machine=f"{counted(os.cpu_count() or 1, 'core')}, {platform.system()} {platform.release()}",
        version=release,
    )


def _empty_cluster(kind: str) -> Cluster:
    return Cluster(against=kind, nodes={}, routers={}, partitions=0, machine="", version="")
