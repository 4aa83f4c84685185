"""The fault that disconnects an AZ's containers, and the targets that do not support it."""

import random
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from refusals import refusal

from chaos import scenario_loader, victims
from chaos.faults.base import FaultState
from chaos.faults.containers import Disconnect
from chaos.targets.base import NotSupported
from chaos.targets.compose import ComposeTarget
from chaos.targets.local import LocalTarget
from chaos.targets.roster import Member
from cli.chaos import commands
from local.base.errors import EXIT_USAGE

pytestmark = pytest.mark.unit

MEMBERS = [Member(f"n{number}", f"az-{az}", is_router=False) for number, az in enumerate("abc", 1)]
MEMBERS += [Member("r1", "az-a", is_router=True)]
VIEW = victims.ClusterView(MEMBERS, {0: "n3", 3: "n1"})


class RecordingTarget:
    def __init__(self, failing_az: str = "") -> None:
        self.calls: list[tuple[str, str]] = []
        self.failing_az = failing_az

    def cut_az(self, az: str) -> None:
        self.calls.append(("cut", az))
        if az == self.failing_az:
            raise RuntimeError(az)

    def join_az(self, az: str) -> None:
        self.calls.append(("join", az))


def arena(target: RecordingTarget) -> Any:
    rng = random.Random(1)
    return SimpleNamespace(target=target, view=lambda: VIEW, pick=lambda text: victims.choose(text, VIEW, rng))


def fault(victim: str) -> Disconnect:
    return Disconnect.model_validate({"fault": "disconnect", "victim": victim, "at": 1, "for": 2})


@pytest.mark.parametrize("victim", ["n1", "az-a", "az of leader of partition 3", "leader of partition 3"])
def test_entire_az_of_the_victim_is_disconnected_and_reconnected(victim: str) -> None:
    target, state = RecordingTarget(), FaultState()
    fault(victim).inject(arena(target), state)
    assert state.victims == ["n1", "r1"]
    assert state.subject == "networks of az-a"
    fault(victim).heal(arena(target), state)
    assert target.calls == [("cut", "az-a"), ("join", "az-a")]


def test_undoing_a_disconnect_that_never_started_does_nothing() -> None:
    target, state = RecordingTarget(failing_az="az-a"), FaultState()
    fault("n1").heal(arena(target), state)
    assert target.calls == []
    with pytest.raises(RuntimeError):
        fault("n1").inject(arena(target), state)
    fault("n1").heal(arena(target), state)
    assert target.calls[-1] == ("join", "az-a")


def test_local_target_cannot_disconnect_an_az(tmp_path: Path) -> None:
    target = LocalTarget(tmp_path)
    with pytest.raises(NotSupported, match="local processes share this machine's network"):
        target.cut_az("az-a")


def test_scenario_that_needs_containers_is_refused_for_local_processes() -> None:
    assert scenario_loader.load_file(scenario_loader.FOLDER / "disconnect-az.yaml").needs_containers
    assert not scenario_loader.load_file(scenario_loader.FOLDER / "kill-leader.yaml").needs_containers
    found = refusal(commands.run, "disconnect-az", seed=1)
    assert found.code == EXIT_USAGE
    assert "disconnect-az --against compose" in found.error.hint


def test_secure_option_is_refused_for_a_docker_compose_cluster() -> None:
    error = refusal(commands.run, "kill-leader", seed=1, against="compose", secure=True)
    assert "require local processes" in error.usage_message


def test_compose_target_reports_that_docker_is_not_installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    target = ComposeTarget(tmp_path / "work", settings={"partitions": {"count": 2}})
    assert (target.partitions, [member.name for member in target.members]) == (2, ["n1", "n2", "n3", "r1", "r2"])
    with pytest.raises(Exception, match="the `docker` command is not installed"):
        target.start()
    target.close()
    assert ((target.data_directory() / "fault-token").stat().st_mode & 0o777) == 0o600
