"""Scenario files: loading, defaults, and errors that name their line."""

from pathlib import Path
from typing import Any

import pytest

from chaos import scenario_loader
from chaos.faults.registry import FAULTS
from chaos.scenario_loader import ScenarioError
from chaos.targets.compose import ComposeTarget
from testbed.harness.settings import settings_text
from topology.settings.loader import load_settings

pytestmark = pytest.mark.unit

VALID = """\
name: mine
about: Injects a few faults.
seconds: 20
workload:
  registers:
  eventual: {each: 1}
faults:
  - fault: kill
    victim: leader of partition 3
    at: 2
    for: 1..2
    every: 5
    times: 2
    name: first
  - fault: pause
    victim: other than first
    at: 12
    for: 2
expect:
  write_gap_ms: {max: 3000}
"""


def problems(text: str) -> list[str]:
    with pytest.raises(ScenarioError) as caught:
        scenario_loader.load(text, "mine.yaml")
    return str(caught.value).splitlines()


def test_valid_scenario_loads_with_defaults() -> None:
    found = scenario_loader.load(VALID, "mine.yaml")
    assert [type(fault).__name__ for fault in found.faults] == ["kill", "pause"]
    assert found.workload.registers is not None
    assert found.workload.registers.clients == 8
    assert found.workload.bank is None
    assert str(found.faults[0].for_) == "1..2"


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (
            "fault: kill",
            "fault: kil",
            "mine.yaml:8: faults[0]: unknown fault 'kil'; did you mean \"kill\"? Expected one of: kill",
        ),
        ("fault: kill", "evry: 1\n    fault: kill", 'mine.yaml:8: faults[0].evry: unknown key; did you mean "every"?'),
        ("fault: kill", "fault: {a: 1}", "mine.yaml:8: faults[0]: unknown fault {'a': 1}"),
        (
            "victim: leader of partition 3",
            "victim: the leader",
            "mine.yaml:9: faults[0].victim: invalid victim 'the leader'",
        ),
        ("    for: 1..2\n", "", "mine.yaml:8: faults[0]: `for:` is required"),
        ("    every: 5\n", "", "mine.yaml:8: faults[0]: `times:` requires `every:`"),
        (
            "at: 12",
            "at: 120",
            "mine.yaml:15: faults[1]: the fault can start as late as 120 s, but the scenario ends at 20 s",
        ),
        ("at: 2\n", "at: soon\n", "mine.yaml:10: faults[0].at: must be a number or a range such as 2..5, not 'soon'"),
        ("other than first", "other than nobody", "mine.yaml:15: faults[1]: no earlier fault is named 'nobody'"),
        (
            "eventual: {each: 1}",
            "eventual: {each: 0}",
            "mine.yaml:6: workload.eventual.each: must be at least 1, not 0",
        ),
        (
            "eventual: {each: 1}",
            "evntual: {each: 1}",
            'mine.yaml:6: workload.evntual: unknown key; did you mean "eventual"?',
        ),
        ("  write_gap_ms: {max: 3000}", "  node_exits: {second: 1}", "mine.yaml:20: expect.node_exits: no fault is"),
        (
            "  write_gap_ms: {max: 3000}",
            "  effects: {nobody: {write_gap_ms: 9}}",
            "mine.yaml:20: expect.effects: no fault is",
        ),
        ("seconds: 20\n", "", "mine.yaml:1: seconds: required key is missing"),
        (
            "seconds: 20\n",
            "seconds: 20\nsettings: {nodes: []}\n",
            "mine.yaml:4: settings.nodes: unknown key; expected one of: ",
        ),
        (
            "seconds: 20\n",
            "seconds: 20\nsettings: {partitions: 3}\n",
            "mine.yaml:4: settings.partitions: must be a map",
        ),
    ],
)
def test_scenario_error_is_reported_with_its_line_number(old: str, new: str, expected: str) -> None:
    assert old in VALID
    found = problems(VALID.replace(old, new))
    assert any(line.startswith(expected) for line in found), found


def with_faults(*faults: str) -> str:
    """A scenario whose faults begin on line 6."""
    head = "name: mine\nabout: Injects a few faults.\nseconds: 20\nworkload: {probes: {}}\nfaults:\n"
    return head + "".join(f"  - {{fault: {fault}}}\n" for fault in faults)


@pytest.mark.parametrize(
    ("faults", "reason"),
    [
        (["kill, victim: leader, at: 1, for: 1"], "unknown process or AZ 'leader'"),
        (["kill, victim: az of az-d, at: 1, for: 1"], "unknown process or AZ 'az-d'"),
        (["cut, victim: n1, to: n9, at: 1, for: 1"], "unknown process or AZ 'n9'"),
        (["mix, at: 1, for: 1, of: [{fault: kill, victim: n1}, {fault: kill, victim: r4}]"], "unknown process"),
        (["add_node, at: 5", "kill, victim: n4, at: 1, for: 1"], "unknown process or AZ 'n4'"),
        (["kill, victim: leader of partition 7, at: 1, for: 1"], "there is no partition 7"),
        (["split, partition: 7, at: 1"], "there is no partition 7"),
        (["kill, victim: node in any router, at: 1, for: 1"], "no process currently matches"),
        (["kill, victim: any new voter, at: 1, for: 1"], "no move currently has a new voter"),
        (["cut, victim: az-a, to: n1, at: 1, for: 1"], "`to` must name a process other than the victim"),
        (["cut, victim: r1, to: r2, at: 1, for: 1"], "routers have no links to each other"),
        (["kill, name: a, victim: n1, at: 9, for: 1", "kill, victim: same as a, at: 1, for: 1"], "no fault named 'a'"),
        (["split, name: a, partition: 1, at: 1", "kill, victim: same as a, at: 2, for: 1"], "no process currently"),
        (["kill, name: a, victim: r1, at: 1, for: 1", "stall, victim: same as a, ms: 9, at: 3"], "stall applies only"),
    ],
)
def test_fault_that_can_never_be_injected_is_refused_with_its_line_number(faults: list[str], reason: str) -> None:
    (problem,) = problems(with_faults(*faults))
    assert problem.startswith(f"mine.yaml:{5 + len(faults)}: faults[{len(faults) - 1}]: {reason}")


@pytest.mark.parametrize(
    "faults",
    [
        ["add_node, at: 1", "kill, victim: n4, at: 5, for: 1"],
        ["split, partition: 1, at: 1", "kill, victim: leader of partition 7, at: 5, for: 1"],
        ["cut, victim: any node, to: any node, at: 1, for: 1"],
        ["cut, victim: leader of partition 1, to: leader of partition 2, at: 1, for: 1"],
    ],
)
def test_fault_that_can_be_injected_in_some_runs_is_accepted(faults: list[str]) -> None:
    assert len(scenario_loader.load(with_faults(*faults), "mine.yaml").faults) == len(faults)


def test_invalid_or_empty_yaml_is_refused() -> None:
    assert problems("name: [")[0].startswith("mine.yaml:")
    assert problems("") == ["mine.yaml:1: expected a mapping of name, about, seconds, workload, faults, expect"]


@pytest.mark.parametrize("name", scenario_loader.names())
def test_shipped_scenario_loads_and_is_named_after_its_file(name: str) -> None:
    found = scenario_loader.load_file(scenario_loader.FOLDER / f"{name}.yaml")
    assert found.name == name
    assert found.faults


@pytest.mark.parametrize(
    ("settings", "leaders"),
    [({}, "spread"), ({"partitions": {"count": 2}}, "spread"), ({"partitions": {"leaders": "one_az"}}, "one_az")],
)
def test_local_and_docker_compose_clusters_use_the_same_leader_placement(
    tmp_path: Path, settings: dict[str, Any], leaders: str
) -> None:
    local = settings_text(nodes=3, routers=1, overrides=settings, data_folders={})
    assert load_settings(local, "local").partitions.leaders == leaders
    assert ComposeTarget(tmp_path, settings=settings).settings.partitions.leaders == leaders


def test_every_fault_has_a_docstring() -> None:
    for name, kind in FAULTS.items():
        assert kind.__doc__, name


def test_scenario_that_adds_too_many_nodes_is_refused_before_it_is_rehearsed() -> None:
    (problem,) = problems(with_faults("add_node, times: 201, every: 0.01, at: 1"))
    assert problem.endswith("a scenario can add at most 200 nodes, not 201")
