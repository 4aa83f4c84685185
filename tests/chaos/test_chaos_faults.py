"""What each fault does to the cluster, and that healing undoes exactly that."""

import random
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from chaos import victims
from chaos.arena import RunArena
from chaos.executor import Executor
from chaos.faults.base import ChaosFault, FaultState, Steps
from chaos.faults.damage import invert, largest
from chaos.faults.machine import newest_log_bytes
from chaos.faults.registry import FAULTS
from chaos.schedule import PlannedFault
from chaos.targets.base import TargetError
from chaos.targets.roster import Member
from chaos.victims import ClusterView
from local.clients.faults import BOTH, IN, OUT

pytestmark = pytest.mark.unit

MEMBERS = [Member(f"n{n}", f"az-{az}", is_router=False) for n, az in enumerate("abc", 1)]
MEMBERS += [Member(f"r{n}", f"az-{az}", is_router=True) for n, az in enumerate("abc", 1)]


class Recorder:
    """A fake target and arena that records the calls it receives."""

    def __init__(self, seed: int = 1) -> None:
        self.target = self
        self.members = MEMBERS
        self.rng = random.Random(seed)
        self.down: set[str] = set()
        self.calls: list[tuple[str, Any]] = []
        self.rules: dict[str, dict[str, Any]] = {}

    def view(self) -> ClusterView:
        return ClusterView(MEMBERS, {0: "n1", 1: "n1", 2: "n2", 3: "n3"}, {})

    def pick(self, text: str) -> list[str]:
        return victims.choose(text, self.view(), self.rng)

    def is_running(self, name: str) -> bool:
        return name not in self.down

    def kill(self, names: Sequence[str]) -> None:
        self.calls.append(("kill", list(names)))
        self.down |= set(names)

    def pause(self, name: str) -> None:
        self.calls.append(("pause", name))

    def resume(self, name: str) -> None:
        self.calls.append(("resume", name))

    def ensure_running(self, names: Sequence[str]) -> None:
        self.calls.append(("start", [name for name in names if name in self.down]))
        self.down -= set(names)

    def set_rules(self, node: str, rules: Sequence[Any]) -> None:
        self.rules.setdefault(node, {}).update({rule.id: rule for rule in rules})

    def clear_rules(self, node: str, ids: Sequence[str]) -> None:
        for rule_id in ids:
            del self.rules[node][rule_id]

    def expect_exit(self, name: str, *, status: int, is_counted: bool = True) -> None:
        self.calls.append(("expect", {"name": name, "status": status, "is_counted": is_counted}))

    def wait(self, condition: Callable[[], bool], what: str, timeout_s: float) -> Steps:
        while not condition():
            yield

    def note(self, text: str) -> None:
        self.calls.append(("note", text))


def make(**values: Any) -> ChaosFault:
    return FAULTS[values["fault"]].model_validate({"at": 0, "for": 2, **values})


def inject(fault: ChaosFault, arena: Any) -> FaultState:
    state = FaultState()
    state.id, state.for_s = "chaos-7", 2.0
    steps = fault.inject(arena, state)
    if steps is not None:
        next(steps, None)
    return state


def links(arena: Recorder, node: str) -> set[tuple[str, int]]:
    return {(rule.link.peer or rule.link.router, rule.link.direction) for rule in arena.rules.get(node, {}).values()}


def test_isolating_an_az_cuts_only_its_links_to_other_azs() -> None:
    arena = Recorder()
    fault = make(fault="isolate", victim="az of leader of partition 2")
    state = inject(fault, arena)
    assert links(arena, "n2") == {("n1", BOTH), ("n3", BOTH), ("r1", BOTH), ("r3", BOTH)}
    assert links(arena, "n1") == {("n2", BOTH), ("r2", BOTH)}
    assert links(arena, "n3") == {("n2", BOTH), ("r2", BOTH)}
    assert all(rule.link.cut and rule.ttl_ms > 2000 for rules in arena.rules.values() for rule in rules.values())
    fault.heal(arena, state)
    fault.heal(arena, state)
    assert not any(arena.rules.values())


def test_one_way_network_cut_is_applied_on_both_sender_and_receiver() -> None:
    arena = Recorder()
    inject(make(fault="cut", victim="n1", to="n2", direction="out"), arena)
    assert links(arena, "n1") == {("n2", OUT)}
    assert links(arena, "n2") == {("n1", IN)}
    assert links(arena, "n3") == set()


def test_network_cut_between_router_and_node_is_applied_on_the_node() -> None:
    arena = Recorder()
    inject(make(fault="cut", victim="r1", to="leader of partition 3", direction="out"), arena)
    assert arena.rules.keys() == {"n3"}
    assert links(arena, "n3") == {("r1", IN)}


def test_cutting_a_link_to_a_stopped_node_affects_only_the_running_node() -> None:
    arena = Recorder()
    arena.down = {"n2"}
    inject(make(fault="cut", victim="n1", to="n2"), arena)
    assert arena.rules.keys() == {"n1"}


def test_healing_a_kill_restarts_only_the_processes_that_it_killed() -> None:
    arena = Recorder()
    arena.down = {"r2"}
    fault = make(fault="kill", victim="az-b")
    state = inject(fault, arena)
    fault.heal(arena, state)
    assert arena.calls == [("kill", ["n2"]), ("start", ["n2"])]
    assert arena.down == {"r2"}


def test_paused_process_is_not_resumed_if_it_has_been_killed() -> None:
    arena = Recorder()
    fault = make(fault="pause", victim="az-b")
    state = inject(fault, arena)
    arena.down = {"n2"}
    fault.heal(arena, state)
    assert arena.calls == [("pause", "n2"), ("pause", "r2"), ("resume", "r2")]


def test_chaos_run_expects_a_node_to_exit_after_an_fsync_failure() -> None:
    arena = Recorder()
    inject(make(fault="fail-sync", victim="n2"), arena)
    assert ("expect", {"name": "n2", "status": 1, "is_counted": True}) in arena.calls
    mix = make(fault="mix", of=({"fault": "fail-sync", "victim": "n3"},))
    state = inject(mix, arena)
    assert ("expect", {"name": "n3", "status": 1, "is_counted": False}) in arena.calls
    assert state.chosen.fault == "fail-sync"
    mix.heal(arena, state)
    assert not arena.rules["n3"]


def test_random_fault_mix_picks_the_same_fault_for_the_same_seed() -> None:
    fault = make(fault="mix", of=({"fault": "kill", "victim": "any node"}, {"fault": "pause", "victim": "any node"}))

    def chosen(seed: int) -> tuple[str, list[str]]:
        state = inject(fault, Recorder(seed))
        return state.chosen.fault, state.victims

    assert [chosen(seed) for seed in range(20)] == [chosen(seed) for seed in range(20)]
    assert {chosen(seed)[0] for seed in range(20)} == {"kill", "pause"}


def test_damage_fault_corrupts_the_middle_of_a_file_and_keeps_its_size(tmp_path: Path) -> None:
    path = tmp_path / "store" / "7.log"
    path.parent.mkdir()
    before = bytes(range(256)) * 64
    path.write_bytes(before)
    (path.parent / "3.log").write_bytes(b"x")
    assert largest(tmp_path, "*.log") == path
    assert invert(path, random.Random(1), everywhere=False) == 3
    after = path.read_bytes()
    changed = [position for position in range(len(before)) if before[position] != after[position]]
    assert len(after) == len(before)
    assert 16 <= len(changed) <= 3 * 16
    assert len(before) // 8 <= changed[0]
    assert changed[-1] < len(before) * 3 // 4 + 16
    with pytest.raises(TargetError):
        largest(tmp_path, "*.sst")


def test_log_size_lookup_returns_the_file_size_or_fails_if_no_log_exists(tmp_path: Path) -> None:
    with pytest.raises(TargetError):
        newest_log_bytes(tmp_path)
    (tmp_path / "1.log").write_bytes(b"x" * 10)
    assert newest_log_bytes(tmp_path) == 10


def test_fault_can_wait_for_the_cluster_to_settle_after_the_previous_fault() -> None:
    arena: Any = RunArena(Recorder(), None)  # type: ignore[arg-type]
    polls: list[int] = []

    def is_settled() -> bool:
        polls.append(1)
        return len(polls) > 3

    waiting = make(fault="pause", victim="n1", when_settled=True)
    planned = [
        PlannedFault(0, make(fault="pause", victim="n2"), at_s=0.0, for_s=0.1, rng=random.Random(0)),
        PlannedFault(1, waiting, at_s=0.0, for_s=0.05, rng=random.Random(1)),
    ]
    arena.pick = lambda text: [text]
    executor = Executor(arena, planned, lambda: None, is_settled)
    executor.run()
    first, second = executor.spans()
    assert second.began_s >= first.ended_s
    assert len(polls) == 4
    assert not executor.problems
