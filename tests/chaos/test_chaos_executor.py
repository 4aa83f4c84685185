"""The executor heals every fault that it injected, however the run ends."""

import random
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, Literal
from unittest.mock import Mock

import pytest

from chaos.arena import RunArena
from chaos.executor import Executor
from chaos.faults.base import Arena, ChaosFault, FaultState, Steps
from chaos.scenario import Scenario
from chaos.scenario_loader import load
from chaos.schedule import PlannedFault, plan
from chaos.spans import Span
from chaos.targets.base import TargetError
from chaos.victims import NoVictim, NoVictimYet
from runtime.clock import ManualClock

pytestmark = pytest.mark.unit

CLOCK = ManualClock()
# The injections, steps and heals of the current test, in order.
TRACE: list[str] = []


@pytest.fixture(autouse=True)
def _virtual_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """Virtual time, because these tests depend on hundredths of a second."""
    CLOCK.now_s = 0.0
    TRACE.clear()
    # Like a real sleep, this overshoots a little. Otherwise, rounding would drop the shortest sleeps.
    time = SimpleNamespace(monotonic=CLOCK.monotonic, sleep=lambda seconds: CLOCK.advance(seconds + 1e-6))
    monkeypatch.setattr("chaos.arena.time", time)
    monkeypatch.setattr("chaos.executor.time", time)


class Scripted(ChaosFault):
    """A fault that records its calls in TRACE, and fails in the phase `fails_in`."""

    fault: Literal["scripted"] = "scripted"
    fails_in: str = ""
    stepwise: bool = False
    healing_s: float = 0.0
    # For each attempt to inject, whether the victim is still unknown.
    leaderless: Any = iter(())

    def inject(self, arena: Arena, state: FaultState) -> Steps | None:
        if next(self.leaderless, False):
            raise NoVictimYet("partition 3 has no leader now")
        state.victims = ["n1"]
        TRACE.append(f"inject {self.name}")
        if self.fails_in == "inject":
            raise TargetError("injection failed midway")
        return self._steps() if self.stepwise else None

    def _steps(self) -> Steps:
        for number in range(3):
            TRACE.append(f"step {self.name} {number}")
            if self.fails_in == "steps" and number == 1:
                raise TargetError("a step failed")
            if self.fails_in == "waiting" and number == 1:
                raise NoVictim("no worker started")
            yield

    def heal(self, arena: Arena, state: FaultState) -> None:
        TRACE.append(f"heal {self.name}")
        CLOCK.advance(self.healing_s)
        if self.fails_in == "heal":
            raise TargetError("repair failed")
        if self.fails_in == "interrupt" and not state.saved:
            state.saved["failed"] = True
            raise KeyboardInterrupt
        if self.fails_in == "heal once" and not state.saved:
            state.saved["failed"] = True
            # The executor must survive a bug as well as a TargetError.
            raise ValueError("not yet")


def executor_of(*faults: tuple[Scripted, float | None], idle: Callable[[], None] = lambda: None) -> Executor:
    planned = [
        PlannedFault(number, fault, fault.at.low, for_s, random.Random(number))
        for number, (fault, for_s) in enumerate(faults)
    ]
    target: Any = None  # unused
    return Executor(RunArena(target, None), planned, idle)


def scripted(name: str, *, at_s: float = 0.0, for_s: float | None, **options: Any) -> tuple[Scripted, float | None]:
    return Scripted(at=Span(at_s, at_s), name=name, **options), for_s


def test_fault_is_healed_when_its_duration_ends() -> None:
    executor_of(scripted("a", for_s=0.2), scripted("b", at_s=0.1, for_s=0.02)).run()
    assert TRACE == ["inject a", "inject b", "heal b", "heal a"]


def test_slow_heal_does_not_make_consecutive_faults_overlap() -> None:
    executor_of(
        scripted("a", for_s=0.02, healing_s=0.4),
        scripted("b", at_s=0.1, for_s=0.05),
        scripted("c", at_s=0.25, for_s=0.02),
    ).run()
    assert TRACE == ["inject a", "heal a", "inject b", "heal b", "inject c", "heal c"]


def test_fault_that_targets_a_leader_waits_until_one_is_elected() -> None:
    executor = executor_of(scripted("a", for_s=0.01, leaderless=iter([True] * 3)), scripted("b", for_s=0.01))
    executor.run()
    assert TRACE == ["inject a", "inject b", "heal a", "heal b"]
    assert executor.problems == []
    assert [span.victims for span in executor.spans()] == [("n1",), ("n1",)]


def test_other_faults_run_between_the_steps_of_a_long_fault() -> None:
    executor_of(scripted("a", for_s=None, stepwise=True), scripted("b", at_s=0.04, for_s=0.01)).run()
    assert TRACE.index("inject b") < TRACE.index("step a 2") < TRACE.index("heal a")
    assert "heal b" in TRACE


def test_fault_that_could_not_be_injected_is_undone_but_not_shown_as_healed() -> None:
    executor = executor_of(scripted("a", for_s=1.0, fails_in="inject"))
    executor.run()
    assert TRACE == ["inject a", "heal a"]
    assert (executor.problems, executor.spans()) == ([], [])
    assert executor.missed == ["scripted could not be injected: injection failed midway"]
    assert [event.kind for event in executor._arena.events] == ["error"]


def test_fault_that_waits_in_vain_for_its_victim_counts_as_not_injected() -> None:
    executor = executor_of(scripted("a", for_s=None, fails_in="waiting", stepwise=True))
    executor.run()
    assert (executor.problems, executor.spans()) == ([], [])
    assert executor.missed == ["scripted could not be injected: no worker started"]


def test_fault_that_fails_midway_is_healed_and_reported() -> None:
    executor = executor_of(scripted("a", for_s=None, fails_in="steps", stepwise=True))
    executor.run()
    assert TRACE[-1] == "heal a"
    assert len(executor.problems) == 1
    assert executor.spans()[0].victim == "n1"
    assert executor.spans()[0].victims == ("n1",)


def test_failed_heal_is_reported_and_other_faults_are_still_healed() -> None:
    executor = executor_of(
        scripted("a", for_s=9.0), scripted("b", for_s=9.0, fails_in="heal"), idle=interrupt_after(calls=5)
    )
    with pytest.raises(KeyboardInterrupt):
        executor.run()
    executor.heal_all()
    assert TRACE == ["inject a", "inject b", "heal b", "heal a"]
    assert executor.problems == ["scripted n1 could not be healed: repair failed"]
    # Only the unhealed fault is retried, and its problem is not reported again.
    executor.heal_all()
    assert TRACE[4:] == ["heal b"]
    assert len(executor.problems) == 1
    assert executor.unhealed


def test_failed_heal_is_retried_at_the_end_of_the_run() -> None:
    executor = executor_of(scripted("a", for_s=0.02, fails_in="heal once"))
    executor.run()
    assert TRACE == ["inject a", "heal a"]
    executor.heal_all()
    assert TRACE == ["inject a", "heal a", "heal a"]
    assert not executor.unhealed
    executor.heal_all()
    assert len(TRACE) == 3


def interrupt_after(*, calls: int) -> Callable[[], None]:
    return Mock(side_effect=[*[None] * (calls - 1), KeyboardInterrupt])


SCENARIO = """\
name: mine
about: Injects a few faults.
seconds: 60
workload: {probes: {}}
faults:
  - {fault: kill, victim: any node, at: 2..5, for: 1..3, every: 8..9, times: 4}
  - {fault: pause, victim: any node, at: 10, for: 2}
"""


def test_same_seed_gives_the_same_fault_schedule() -> None:
    scenario: Scenario = load(SCENARIO, "mine.yaml")

    def injections(seed: int) -> list[tuple[float, float | None, float]]:
        return [(fault.at_s, fault.for_s, fault.rng.random()) for fault in plan(scenario, seed)]

    assert injections(7) == injections(7)
    assert injections(7) != injections(8)
    assert len(injections(7)) == 5
    assert [at_s for at_s, _, _ in injections(7)] == sorted(at_s for at_s, _, _ in injections(7))
    assert len({sample for _, _, sample in injections(7)}) == 5


def test_fault_cleanup_is_retried_after_ctrl_c_interrupts_it() -> None:
    interrupted = executor_of(scripted("a", for_s=0.1, fails_in="interrupt"))
    with pytest.raises(KeyboardInterrupt):
        interrupted.run()
    interrupted.heal_all()
    assert (TRACE, interrupted.unhealed) == (["inject a", "heal a", "heal a"], [])
