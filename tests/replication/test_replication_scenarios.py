"""Checks the text scenarios in scenarios/ against their recorded output. scenarios/README.md lists the commands."""

import difflib
import re
import subprocess
from functools import cache
from pathlib import Path
from typing import get_args

import pytest

from replication.events import EventKind
from simulation.raft.command import BUILT_IN, read
from simulation.raft.grammar import InvalidScenario, ScenarioError
from simulation.raft.player import Player
from simulation.raft.script import parse

pytestmark = pytest.mark.unit

SCENARIOS = sorted(BUILT_IN.glob("*.txt"))


@cache
def play(text: str) -> Player:
    player = Player()
    player.play(parse(text))
    return player


def check(path: Path, *, record: bool) -> None:
    try:
        recorded = read(path)
        actual = play(recorded).trace
    except (InvalidScenario, ScenarioError) as failure:
        errors = failure.errors if isinstance(failure, InvalidScenario) else [failure]
        lines = [f"{error.describe(str(path))}\nnext: {error.hint}" for error in errors]
        pytest.fail("\n".join([*lines, f'To see the trace, run: make raft SCENARIO="{path}"']), pytrace=False)
    expected = [line.rstrip() for line in recorded.splitlines()]
    if actual != expected and record:
        path.write_text("\n".join(actual) + "\n", encoding="utf-8")
    elif actual != expected:
        diff = "\n".join(difflib.unified_diff(expected, actual, path.name, "this run", lineterm=""))
        pytest.fail(f"{diff}\nIf this change is intended, run the test again with --record-scenarios.", pytrace=False)


@pytest.mark.parametrize("path", SCENARIOS, ids=lambda path: path.stem)
def test_scenario_output_matches_its_golden_file(path: Path, pytestconfig: pytest.Config) -> None:
    check(path, record=pytestconfig.getoption("--record-scenarios"))


def test_scenarios_cover_every_kind_of_event() -> None:
    assert {kind for path in SCENARIOS for kind in play(read(path)).event_kinds} == set(get_args(EventKind))


def test_scenarios_in_git_are_linked_in_the_readme_and_have_an_expectation() -> None:
    """Without an expectation, recording would accept any behavior. A user's own scenarios need neither."""
    listed = subprocess.run(["git", "ls-files", "*.txt"], cwd=BUILT_IN, capture_output=True, text=True, check=False)
    if not (names := listed.stdout.splitlines()):
        pytest.skip("this is not a git checkout")
    assert sorted(re.findall(r"\]\((\S+\.txt)\)", read(BUILT_IN / "README.md"))) == names
    assert [name for name in names if "\nexpect " not in read(BUILT_IN / name)] == []


def test_updating_golden_files_does_not_hide_a_failed_assertion(tmp_path: Path) -> None:
    path = tmp_path / "scenario.txt"
    path.write_text("setup\nlogs\n    0.001  outdated\n\n")
    with pytest.raises(pytest.fail.Exception, match=r"(?s)-    0.001  outdated.*--record-scenarios"):
        check(path, record=False)
    check(path, record=True)
    check(path, record=False)
    path.write_text(wrong := "setup\nlogs\nexpect leader n2 of term 1\n")
    with pytest.raises(pytest.fail.Exception, match=r'scenario.txt:3: "expect leader n2 of term 1" failed'):
        check(path, record=True)
    assert path.read_text() == wrong
