"""Executes a fault schedule: injects each fault, advances its steps, and heals it.

It runs on the main thread, concurrently with the load. After any exception, including Ctrl-C, `heal_all` heals the
active faults and reports those that it cannot heal.
"""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from chaos.arena import RunArena
from chaos.faults.base import FaultState, Steps
from chaos.result import FaultSpan
from chaos.schedule import PlannedFault
from chaos.targets.base import TargetError
from chaos.victims import NoVictim, NoVictimYet
from local.base.errors import CommandError

STEP_INTERVAL_S = 0.05
# The duration assumed for a fault without `for:`. It bounds the lifetime of the fault's rules.
DEFAULT_DURATION_S = 60.0
SETTLE_TIMEOUT_S = 90.0
# How long a fault that targets a leader or a new voter waits for one. Elections can take long on a busy machine.
VICTIM_TIMEOUT_S = 20.0
# The errors that a fault raises when it cannot act on the cluster.
FAULT_ERRORS = (TargetError, CommandError, NoVictim, OSError)


@dataclass(slots=True, eq=False)
class InjectedFault:
    planned: PlannedFault
    began_s: float
    state: FaultState = field(default_factory=FaultState)
    steps: Steps | None = None
    ended_s: float | None = None
    # False if the injection failed. Its partial changes are still undone.
    is_injected: bool = True

    @property
    def type_name(self) -> str:
        """The fault's type, such as `kill`. For a mix, this is the type that was chosen."""
        return (self.state.chosen or self.planned.fault).fault


class Executor:
    def __init__(
        self,
        arena: RunArena,
        planned: Sequence[PlannedFault],
        on_idle: Callable[[], None],
        is_settled: Callable[[], bool] = lambda: True,
    ) -> None:
        """`on_idle` runs between steps and may raise to end the run. `when_settled` faults wait for `is_settled`."""
        self._is_settled = is_settled
        self._arena = arena
        self._pending = list(planned)
        self._on_idle = on_idle
        self._running: list[InjectedFault] = []
        self.done: list[InjectedFault] = []
        # Finished faults that could not be healed.
        self.unhealed: list[InjectedFault] = []
        self.problems: list[str] = []
        # Why faults tested nothing. Unlike a problem, this does not indicate a defect of the cluster.
        self.missed: list[str] = []
        self._waited_since_s: float | None = None
        self._victimless_since_s: float | None = None
        # How late the last fault was injected. Later faults are delayed by the same amount, so that a slow restart does
        # not make two consecutive outages overlap.
        self._late_s = 0.0

    def run(self) -> None:
        """Run until every fault has been injected and has finished."""
        while self._pending or self._running:
            self._on_idle()
            now_s = self._arena.now_s()
            if self._pending and self._pending[0].at_s + self._late_s <= now_s and self._is_ready(self._pending[0]):
                planned = self._pending.pop(0)
                if self._inject(planned):
                    continue
                self._pending.insert(0, planned)
            for running in list(self._running):
                self._advance(running)
            if self._pending or self._running:
                time.sleep(self._pause_s())

    def _is_ready(self, planned: PlannedFault) -> bool:
        """Whether a due fault may start. A `when_settled` fault waits for at most SETTLE_TIMEOUT_S."""
        if not planned.fault.when_settled or (not self._running and self._is_settled()):
            self._waited_since_s = None
            return True
        now_s = self._arena.now_s()
        if self._waited_since_s is None:
            self._waited_since_s = now_s
        if now_s - self._waited_since_s > SETTLE_TIMEOUT_S:
            self._report_problem(
                f"the cluster did not settle within {SETTLE_TIMEOUT_S:g} s before {planned.fault.fault}"
            )
            self._waited_since_s = None
            return True
        return False

    def _pause_s(self) -> float:
        due_s = [planned.at_s + self._late_s for planned in self._pending[:1]]
        due_s += [running.began_s + (running.planned.for_s or 0.0) for running in self._running if not running.steps]
        next_s = min((moment - self._arena.now_s() for moment in due_s), default=STEP_INTERVAL_S)
        # A fault that waits for the cluster to settle is already due, which must not cause a busy loop.
        return min(STEP_INTERVAL_S, next_s) if next_s > 0 else STEP_INTERVAL_S / 5

    def _inject(self, planned: PlannedFault) -> bool:
        """Inject a fault. Return False if it must be retried because no node has its victim's role yet."""
        arena, fault = self._arena, planned.fault
        arena.rng = planned.rng
        running = InjectedFault(planned, arena.now_s())
        running.state.id = f"chaos-{planned.number}"
        running.state.for_s = planned.for_s if planned.for_s is not None else DEFAULT_DURATION_S
        # Register the fault first, so that a partial injection is healed too.
        self._running.append(running)
        try:
            running.steps = fault.inject(arena, running.state)
            if running.steps is not None:
                next(running.steps, None)
        except FAULT_ERRORS as error:
            if isinstance(error, NoVictimYet) and self._may_wait_for_victim():
                self._running.remove(running)
                return False
            self._victimless_since_s = None
            self._give_up(running, error)
            return True
        self._victimless_since_s = None
        self._late_s = max(0.0, running.began_s - planned.at_s)
        if fault.name:
            arena.victims_by_label[fault.name] = list(running.state.victims)
        detail = f": {running.state.detail}" if running.state.detail else ""
        arena.emit("fault", f"{running.type_name} {running.state.subject}{detail}")
        return True

    def _give_up(self, running: InjectedFault, error: Exception) -> None:
        running.is_injected = False
        self._report_problem(f"{running.type_name} could not be injected: {error}", self.missed)
        self._finish(running)

    def _may_wait_for_victim(self) -> bool:
        now_s = self._arena.now_s()
        if self._victimless_since_s is None:
            self._victimless_since_s = now_s
        return now_s - self._victimless_since_s < VICTIM_TIMEOUT_S

    def _advance(self, running: InjectedFault) -> None:
        if running.steps is not None:
            try:
                next(running.steps)
            except StopIteration:
                running.steps = None
            except NoVictim as error:
                self._give_up(running, error)
                return
            except FAULT_ERRORS as error:
                running.steps = None
                self._report_problem(f"{running.type_name}: {error}")
            if running.steps is not None:
                return
            if running.planned.for_s is None:
                self._finish(running)
                return
        if self._arena.now_s() >= running.began_s + (running.planned.for_s or 0.0):
            self._finish(running)

    def _finish(self, running: InjectedFault) -> None:
        """Heal a fault whose time is up. If that fails, the fault stays in effect until `heal_all`."""
        self._running.remove(running)
        self.done.append(running)
        self._heal(running)

    def _heal(self, running: InjectedFault) -> None:
        running.steps = None
        # Record it first, so that `heal_all` also retries a fault whose healing was interrupted by Ctrl-C.
        if running not in self.unhealed:
            self.unhealed.append(running)
        try:
            running.planned.fault.heal(self._arena, running.state)
        except Exception as error:
            # Catch everything, because the other faults must still be healed. `heal_all` retries this fault.
            self._report_problem(
                f"{running.type_name} {running.state.subject} could not be healed: {error or type(error).__name__}"
            )
            return
        self.unhealed.remove(running)
        if not running.is_injected:
            return
        running.ended_s = self._arena.now_s()
        outcome = "ended" if running.planned.fault.is_permanent else "healed"
        self._arena.emit("heal", f"{running.type_name} {running.state.subject} {outcome}")
        fault = running.planned.fault
        if sum(one.state.has_missed for one in self.done if one.planned.fault is fault) == fault.times:
            self._report_problem(f"{running.state.subject} matched no request, so it tested nothing", self.missed)

    def heal_all(self) -> None:
        """Heal all active faults and retry the unhealed ones, newest first."""
        self._pending.clear()
        unhealed = list(self.unhealed)
        for running in reversed(list(self._running)):
            self._finish(running)
        for running in reversed(unhealed):
            self._heal(running)

    def _report_problem(self, text: str, found: list[str] | None = None) -> None:
        found = self.problems if found is None else found
        if text not in found:
            found.append(text)
        self._arena.emit("error", text)

    def spans(self) -> list[FaultSpan]:
        """Return every injection in chronological order, for the report."""
        known = sorted([*self.done, *self._running], key=lambda running: running.began_s)
        return [
            FaultSpan(
                name=running.type_name,
                victim=running.state.subject,
                began_s=round(running.began_s, 3),
                ended_s=round(running.ended_s if running.ended_s is not None else self._arena.now_s(), 3),
                detail=running.state.detail,
                victims=tuple(running.state.victims),
                label=running.planned.fault.name,
            )
            for running in known
            if running.is_injected
        ]
