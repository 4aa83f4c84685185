"""The options that choose a run's cluster and traffic."""

import shlex
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from refusals import refusal

from cli.chaos import commands
from cli.chaos.choices import Choices
from testbed.harness.cluster import LocalCluster

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"program": ["no-such-program"]}, "command not found"),
        ({"program": ["true"], "load": "ycsb-a"}, "cannot combine"),
        ({"program": ["true"], "tables": [Path("missing.yaml")]}, "missing.yaml"),
        ({"tables": [Path("template.yaml")]}, "requires a command"),
        ({"load": "ycsb-z"}, "not found"),
        ({"load": "ycsb-a", "against": "compose"}, "requires local processes"),
        ({"program": ["true"], "tables": [Path("t.yaml")], "against": "compose"}, "--tables requires local processes"),
        ({"data": Path("data")}, "require a running cluster"),
        ({"against": "running", "secure": True}, "only to a new cluster"),
    ],
)
def test_invalid_options_are_refused_before_the_run(options: dict[str, Any], message: str, tmp_path: Path) -> None:
    assert message in refusal(commands.run, "kill-leader", report=tmp_path / "report", **options).message
    assert not (tmp_path / "report").exists()


@pytest.mark.parametrize(
    ("name", "has_injection", "message"),
    [
        ("kill-leader", False, "fault injection is off"),
        ("lost-disk", True, "permanently: damage"),
        ("grow-and-shrink", True, "permanently: add_node"),
        ("clock-skew", True, "permanently: clock"),
        ("key-changes", True, "a cluster of their own"),
        ("sync-failure", True, "node_exits"),
        ("bank-over-zones", True, "settings.partitions.leaders: spread"),
    ],
)
def test_scenario_that_needs_a_dedicated_cluster_refuses_to_use_an_existing_cluster(
    name: str, has_injection: bool, message: str, tmp_path: Path
) -> None:
    settings = {"fault_injection": {"enabled": has_injection}, "partitions": {"leaders": "one_az"}}
    with closing(LocalCluster(tmp_path, overrides=settings)) as cluster:
        cluster.resolve()
        error = refusal(commands.run, name, against="running", data=cluster.data, report=tmp_path / "report")
    assert message in error.message


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ("archive_away, for: 1", "cannot move the archive"),
        ("kill, victim: n1, for: 1..300", "can last 300 s"),
        ("request, kind: error, count: 2, for: 1", "would use up"),
    ],
)
def test_unsafe_or_ineffective_fault_is_refused(fault: str, message: str, tmp_path: Path) -> None:
    path = tmp_path / "mine.yaml"
    head = "name: mine\nabout: Injects one fault.\nseconds: 5\nworkload: {probes: {}}\n"
    path.write_text(f"{head}faults: [{{at: 1, fault: {fault}}}]")
    with closing(LocalCluster(tmp_path)) as cluster:
        cluster.resolve()
        error = refusal(commands.run, str(path), ["true"], against="running", data=cluster.data, report=tmp_path / "r")
    assert message in error.message


def test_victims_are_checked_against_the_processes_of_the_chosen_cluster(tmp_path: Path) -> None:
    path = tmp_path / "mine.yaml"
    head = "name: mine\nabout: Injects one fault.\nseconds: 5\nworkload: {probes: {}}\n"
    path.write_text(f"{head}faults: [{{fault: kill, victim: r3, at: 1, for: 1}}]")
    with closing(LocalCluster(tmp_path, routers=1)) as cluster:
        cluster.resolve()
        running = refusal(commands.run, str(path), against="running", data=cluster.data)
    assert "mine.yaml:5: faults[0]: unknown process or AZ 'r3'; expected one of n1, n2, n3, r1, az-a" in running.message
    assert "expected one of n1, n2, n3, r1, r2, az-a" in refusal(commands.run, str(path), against="compose").message


def test_command_to_reproduce_a_run_includes_every_option() -> None:
    flags = {"allow_destructive": True, "secure": False, "keep": False}
    choices = Choices("a", 7, "running", Path("my data"), load=None, tables=[Path("t")], program=["sh", "$x"], **flags)
    expected = "a --seed 7 --against running --data 'my data' --allow-destructive --tables t -- sh '$x'"
    assert shlex.split(choices.command.partition(" chaos run ")[2]) == shlex.split(expected)
