"""The executor heals whatever it injected, in every way a run can end."""

from __future__ import annotations

import random
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, Literal

import pytest

from chaos.arena import RunArena
from chaos.executor import Executor
from chaos.faults.base import Arena, ChaosFault, FaultState, Steps
from chaos.scenario import Scenario, load
from chaos.schedule import PlannedFault, plan
from chaos.spans import Span
from chaos.targets.base import TargetError
from chaos.victims import NoVictimYet
from runtime.clock import ManualClock

pytestmark = pytest.mark.unit

CLOCK = ManualClock()


@pytest.fixture(autouse=True)
def _virtual_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """The stories here hang on hundredths of a second."""
    CLOCK.now_s = 0.0
    # As a real sleep, a little longer than asked for: rounding would swallow the shortest.
    time = SimpleNamespace(monotonic=CLOCK.monotonic, sleep=lambda seconds: CLOCK.advance(seconds + 1e-6))
    monkeypatch.setattr("chaos.arena.time", time)
    monkeypatch.setattr("chaos.executor.time", time)


class Scripted(ChaosFault):
    """A fault that writes down what is done with it, and fails where it is told to."""

    fault: Literal["scripted"] = "scripted"
    story: Any
    fails_in: str = ""
    stepwise: bool = False
    # How long it takes to heal.
    healing_s: float = 0.0
    # At each injection, whether there is no victim yet.
    leaderless: Any = iter(())

    def inject(self, arena: Arena, state: FaultState) -> Steps | None:
        if next(self.leaderless, False):
            raise NoVictimYet("partition 3 has no leader now")
        state.victims = ["n1"]
        self.story.append(f"inject {self.name}")
        if self.fails_in == "inject":
            raise TargetError("it broke half way")
        return self._steps() if self.stepwise else None

    def _steps(self) -> Steps:
        for number in range(3):
            self.story.append(f"step {self.name} {number}")
            if self.fails_in == "steps" and number == 1:
                raise TargetError("a step broke")
            yield

    def heal(self, arena: Arena, state: FaultState) -> None:
        self.story.append(f"heal {self.name}")
        CLOCK.advance(self.healing_s)
        if self.fails_in == "heal":
            raise TargetError("it cannot be mended")
        if self.fails_in == "interrupt" and not state.saved:
            state.saved["failed"] = True
            raise KeyboardInterrupt
        if self.fails_in == "heal once" and not state.saved:
            state.saved["failed"] = True
            # Not only what a target raises: also a defect keeps no other fault from being healed.
            raise ValueError("not yet")


def executor(*faults: tuple[Scripted, float | None], idle: Callable[[], None] = lambda: None) -> Executor:
    planned = [
        PlannedFault(number, fault, fault.at.low, for_s, random.Random(number))
        for number, (fault, for_s) in enumerate(faults)
    ]
    target: Any = None  # nothing here asks it
    return Executor(RunArena(target, None), planned, idle)


def scripted(story: list[str], name: str, at: float = 0.0, **more: Any) -> Scripted:
    return Scripted(at=Span(at, at), story=story, name=name, **more)


@pytest.fixture
def story() -> list[str]:
    return []


def same(story: list[str]) -> Any:
    """Pydantic would copy a list; what it cannot look into it passes on."""

    class Pass:
        append = story.append

    return Pass()


def test_faults_are_healed_when_their_time_is_over(story: list[str]) -> None:
    executor((scripted(same(story), "a"), 0.2), (scripted(same(story), "b", 0.1), 0.02)).run(0.0)
    assert story == ["inject a", "inject b", "heal b", "heal a"]


def test_faults_planned_one_after_the_other_stay_apart_when_one_takes_long_to_heal(story: list[str]) -> None:
    executor(
        (scripted(same(story), "a", healing_s=0.4), 0.02),
        (scripted(same(story), "b", 0.1), 0.05),
        (scripted(same(story), "c", 0.25), 0.02),
    ).run(0.0)
    assert story == ["inject a", "heal a", "inject b", "heal b", "inject c", "heal c"]


def test_a_fault_waits_for_the_leader_that_it_is_for(story: list[str]) -> None:
    run = executor((scripted(same(story), "a", leaderless=iter([True] * 3)), 0.01), (scripted(same(story), "b"), 0.01))
    run.run(0.0)
    assert story == ["inject a", "inject b", "heal a", "heal b"]
    assert run.problems == []
    assert [span.victims for span in run.spans()] == [("n1",), ("n1",)]


def test_others_act_between_the_steps_of_a_long_one(story: list[str]) -> None:
    executor((scripted(same(story), "a", stepwise=True), None), (scripted(same(story), "b", 0.04), 0.01)).run(0.0)
    assert story.index("inject b") < story.index("step a 2") < story.index("heal a")
    assert "heal b" in story


@pytest.mark.parametrize("fails_in", ["inject", "steps"])
def test_what_broke_half_way_is_healed_and_told(story: list[str], fails_in: str) -> None:
    one = executor((scripted(same(story), "a", fails_in=fails_in, stepwise=fails_in == "steps"), None))
    one.run(0.0)
    assert story[-1] == "heal a"
    assert len(one.problems) == 1
    assert one.spans()[0].victim == "n1"
    assert one.spans()[0].victims == ("n1",)


def test_a_heal_that_fails_is_told_and_does_not_keep_others_from_being_healed(story: list[str]) -> None:
    one = executor(
        (scripted(same(story), "a"), 9.0), (scripted(same(story), "b", fails_in="heal"), 9.0), idle=stop_at(5)
    )
    with pytest.raises(KeyboardInterrupt):
        one.run(9.0)
    one.heal_all()
    assert story == ["inject a", "inject b", "heal b", "heal a"]
    assert one.problems == ["scripted n1 could not be healed: it cannot be mended"]
    # What is not mended is tried again, what is mended is left alone; the same trouble is told once.
    one.heal_all()
    assert story[4:] == ["heal b"]
    assert len(one.problems) == 1
    assert one.unhealed


def test_a_heal_that_fails_once_is_tried_again_at_the_end(story: list[str]) -> None:
    one = executor((scripted(same(story), "a", fails_in="heal once"), 0.02))
    one.run(0.0)
    assert story == ["inject a", "heal a"]
    one.heal_all()
    assert story == ["inject a", "heal a", "heal a"]
    assert not one.unhealed
    one.heal_all()
    assert len(story) == 3


def stop_at(count: int) -> Callable[[], None]:
    left = [count]

    def idle() -> None:
        left[0] -= 1
        if left[0] == 0:
            raise KeyboardInterrupt

    return idle


SCENARIO = """\
name: mine
about: Something breaks and clients go on.
seconds: 60
workload: {probes: {}}
faults:
  - {fault: kill, victim: any node, at: 2..5, for: 1..3, every: 8..9, times: 4}
  - {fault: pause, victim: any node, at: 10, for: 2}
"""


def test_a_seed_decides_times_and_randomness_of_every_injection() -> None:
    scenario: Scenario = load(SCENARIO, "mine.yaml")

    def drawn(seed: int) -> list[tuple[float, float | None, float]]:
        return [(one.at_s, one.for_s, one.rng.random()) for one in plan(scenario, seed)]

    assert drawn(7) == drawn(7)
    assert drawn(7) != drawn(8)
    assert len(drawn(7)) == 5
    assert [at_s for at_s, _, _ in drawn(7)] == sorted(at_s for at_s, _, _ in drawn(7))
    assert len({figure for _, _, figure in drawn(7)}) == 5


def test_fault_is_healed_again_after_ctrl_c_interrupts_its_healing(story: list[str]) -> None:
    interrupted = executor((scripted(same(story), "a", fails_in="interrupt"), 0.1))
    with pytest.raises(KeyboardInterrupt):
        interrupted.run(0.0)
    interrupted.heal_all()
    assert (story, interrupted.unhealed) == (["inject a", "heal a", "heal a"], [])


def test_the_result_keeps_the_released_name_of_a_renamed_fault() -> None:
    one = executor((scripted([], "a").model_copy(update={"fault": "slow-disk"}), 0.01))
    one.run(0.1)
    assert [span.name for span in one.spans()] == ["slow_sync"]
