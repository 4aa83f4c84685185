"""A fault fails if it would have no effect, and heals every victim that it can reach."""

import os
import random
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from chaos.arena import RunArena
from chaos.faults.base import FaultState
from chaos.faults.machine import HEADROOM_BYTES
from chaos.faults.registry import FAULTS
from chaos.monitor import Monitor
from chaos.runner import Run
from chaos.scenario_loader import load
from chaos.targets.base import TargetError
from chaos.targets.local import LocalTarget
from chaos.targets.roster import Member

pytestmark = pytest.mark.unit

MEMBERS = [Member(f"n{number}", f"az-{az}", is_router=False) for number, az in enumerate("abc", 1)]
MEMBERS += [Member("r1", "az-a", is_router=True)]


class FakeTarget:
    """Three nodes and a router. It also acts as the nodes' fault services."""

    kind = "fake"
    partitions = 3
    members = MEMBERS
    roster = SimpleNamespace(members=MEMBERS, former=(), layout=SimpleNamespace(partitions=()))

    def __init__(self, directory: Path | None = None) -> None:
        self.running = {member.name for member in MEMBERS}
        self.directory = directory
        self.rules: list[Any] = []
        self.trace: list[str] = []
        self.unresponsive: set[str] = set()

    def status(self, timeout_s: float = 1.0) -> Any:
        leaders = [SimpleNamespace(id=number, leader="n1", replicas=[], pair=()) for number in (0, 1, 2, 3)]
        return SimpleNamespace(partitions=leaders, nodes=[], is_led=True)

    def is_running(self, name: str) -> bool:
        return name in self.running

    def data_folder(self, node: str) -> Path:
        assert self.directory is not None
        return self.directory

    def kill(self, names: list[str]) -> None:
        self.trace += [f"kill {name}" for name in names]
        self.running -= set(names)

    def start_processes(self, names: list[str]) -> None:
        self.running |= set(names)

    def pause(self, name: str) -> None:
        self.trace.append(f"pause {name}")

    def resume(self, name: str) -> None:
        self._require_response(name)
        self.trace.append(f"resume {name}")

    def terminate(self, name: str) -> None:
        self.kill([name])

    def set_rules(self, node: str, rules: Any) -> None:
        self.trace.append(f"set {node}")
        self.rules += rules

    def clear_rules(self, node: str, ids: Any) -> None:
        self._require_response(node)
        self.trace.append(f"clear {node}")

    def left(self) -> list[str]:
        return []

    def _require_response(self, name: str) -> None:
        if name in self.unresponsive:
            raise TargetError(f"{name} does not respond")

    # Only `Run` calls these.

    def start(self) -> None:
        raise ZeroDivisionError("a bug")

    def log_text(self, name: str) -> str:
        return f"the log of {name}\n"

    def close(self) -> None:
        self.trace.append("close")


@pytest.fixture
def target() -> FakeTarget:
    return FakeTarget()


def inject(target: FakeTarget, fault_name: str, **values: Any) -> tuple[Any, Any, FaultState]:
    fault = FAULTS[fault_name].model_validate({"fault": fault_name, "at": 0, "for": 1, **values})
    arena: Any = RunArena(target, target)  # type: ignore[arg-type]
    arena.rng = random.Random(7)
    state = FaultState()
    state.for_s = 1.0
    steps = fault.inject(arena, state)
    if steps is not None:
        next(steps, None)
    return fault, arena, state


@pytest.mark.parametrize("fault_name", ["kill", "pause", "stop"])
def test_process_fault_fails_if_its_victim_is_not_running(target: FakeTarget, fault_name: str) -> None:
    target.running -= {"n2"}
    with pytest.raises(TargetError, match=r"no process to .*: n2 is not running"):
        inject(target, fault_name, victim="n2")
    assert target.trace == []


@pytest.mark.parametrize(
    ("fault_name", "parameters"),
    [
        ("slow-disk", {"ms": 50}),
        ("hang-reads", {}),
        ("fail-sync", {}),
        ("disk_full", {}),
        ("damage", {"file": "sst"}),
    ],
)
def test_disk_fault_rejects_a_router_as_its_victim(
    target: FakeTarget, fault_name: str, parameters: dict[str, Any]
) -> None:
    with pytest.raises(TargetError, match="applies only to nodes, not to r1"):
        inject(target, fault_name, victim="r1", **parameters)
    assert target.trace == []


def test_cutting_a_link_fails_if_both_ends_are_the_same_node_or_both_are_down(target: FakeTarget) -> None:
    with pytest.raises(TargetError, match="no other process to separate n1 from"):
        inject(target, "cut", victim="n1", to="n1")
    target.running -= {"n1", "n2"}
    with pytest.raises(TargetError, match="no rule was set"):
        inject(target, "cut", victim="n1", to="n2")
    assert target.trace == []
    inject(target, "cut", victim="n1", to="n3")
    assert target.trace == ["set n3"]


def test_random_victim_selection_prefers_running_processes(target: FakeTarget) -> None:
    arena = RunArena(target, target)  # type: ignore[arg-type]
    target.running -= {"n1", "n2"}
    for seed in range(20):
        arena.rng = random.Random(seed)
        assert arena.pick("any node") == ["n3"]
        assert arena.pick("any az") in (["n1", "r1"], ["n3"])
        assert arena.pick("follower of partition 1") == ["n3"]
    target.running -= {"n3"}
    assert arena.pick("any node")[0] in ("n1", "n2", "n3")


def test_unresponsive_node_does_not_prevent_healing_the_others(target: FakeTarget) -> None:
    fault, arena, state = inject(target, "isolate", victim="n1")
    assert target.trace == ["set n1", "set n2", "set n3"]
    target.unresponsive = {"n1"}
    with pytest.raises(TargetError, match="n1 does not respond"):
        fault.heal(arena, state)
    assert target.trace[3:] == ["clear n2", "clear n3"]
    target.unresponsive = set()
    fault.heal(arena, state)
    assert target.trace[5:] == ["clear n1"]


def test_repeated_heal_resumes_only_the_processes_that_are_still_paused(target: FakeTarget) -> None:
    fault, arena, state = inject(target, "pause", victim="az-a")
    target.unresponsive = {"n1"}
    with pytest.raises(TargetError):
        fault.heal(arena, state)
    target.unresponsive = set()
    fault.heal(arena, state)
    fault.heal(arena, state)
    assert target.trace == ["pause n1", "pause r1", "resume r1", "resume n1"]


def test_disk_full_fault_caps_file_size_just_above_the_current_wal_size(tmp_path: Path) -> None:
    (tmp_path / "000007.log").write_bytes(b"x" * 100)
    target = FakeTarget(tmp_path)
    fault, arena, state = inject(target, "disk_full", victim="n2")
    assert fault.needs_injection
    assert [rule.machine.file_bytes_max for rule in target.rules] == [100 + HEADROOM_BYTES]
    fault.heal(arena, state)
    assert target.trace == ["set n2", "clear n2"]


SCENARIO = """\
name: mine
about: Injects no faults.
seconds: 1
workload: {probes: {}}
"""


def test_unexpected_exception_is_saved_in_the_result_with_its_traceback(target: FakeTarget, tmp_path: Path) -> None:
    found = Run(load(SCENARIO, "mine.yaml"), 1, target, tmp_path, command="again").run()  # type: ignore[arg-type]
    assert not found.passed
    assert found.broke.startswith("ZeroDivisionError: a bug\n")
    assert "in start" in found.broke
    assert target.trace == ["close"]
    assert {"result.json", "history.jsonl", "logs"} <= set(os.listdir(tmp_path))


def test_stopped_monitor_ignores_elections_during_the_final_checks() -> None:
    partition = SimpleNamespace(id=1, leader="n1", term=1)
    status = SimpleNamespace(partitions=[partition], nodes=[], cluster_id="")
    roster = SimpleNamespace(access=SimpleNamespace(certificates=None))
    target: Any = SimpleNamespace(roster=roster, status=lambda _timeout_s: status)
    monitor = Monitor(target, print)
    monitor.stop()
    partition.leader, partition.term = "n2", 2
    # The cleanup stops it again.
    monitor.stop()
    assert (monitor.leaders, monitor.elections) == ({1: "n1"}, 0)


def test_cluster_is_closed_even_if_healing_raises(target: FakeTarget, tmp_path: Path) -> None:
    run = Run(load(SCENARIO, "mine.yaml"), 1, target, tmp_path, command="again")  # type: ignore[arg-type]

    def failing_heal() -> None:
        raise KeyError("a bug in healing")

    run._executor.heal_all = failing_heal  # type: ignore[method-assign]
    run.run()
    assert target.trace == ["close"]
    assert any("a bug in healing" in text for text in run._executor.problems)


def test_starting_a_node_raises_an_error_if_its_process_exits_immediately(tmp_path: Path) -> None:
    local = LocalTarget(tmp_path)

    class ExitedCluster:
        """Every process exits right after the supervisor starts it."""

        def record(self, name: str) -> None:
            raise RuntimeError(f"{name} has ended a moment ago")

        supervisor = SimpleNamespace(start_some=lambda names: None)

        def rebuild(self, node: str) -> None:
            return None

    local._cluster = ExitedCluster()  # type: ignore[assignment]
    with pytest.raises(TargetError, match="n1 has ended a moment ago; n2 has ended"):
        local.start_processes(["n1", "n2"])
    with pytest.raises(TargetError, match="n1 has ended a moment ago"):
        local.rebuild("n1")


def test_stall_is_not_over_while_its_victim_is_blocked(target: FakeTarget) -> None:
    fault: Any = FAULTS["stall"].model_validate({"fault": "stall", "at": 0, "victim": "n1", "ms": 5000})
    steps = fault.inject(RunArena(target, target), FaultState())  # type: ignore[arg-type]
    assert next(steps, "ended") is None
