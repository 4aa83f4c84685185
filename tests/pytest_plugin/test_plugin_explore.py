"""Exploration as its users run it: on the examples, and on a project with awkward tests."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sysconfig
from pathlib import Path
from xml.etree import ElementTree

import pytest

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(600),
    pytest.mark.rotating("plugins/pytest", "examples/explore", "examples/gift_cards", "services/interception"),
]

ROOT = Path(__file__).parents[2]


def run(project, command):
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "PYTEST_"))}
    environment |= {
        "AWS_EC2_METADATA_DISABLED": "true",
        "PATH": f"{sysconfig.get_path('scripts')}:{os.environ['PATH']}",
    }
    ended = subprocess.run(
        shlex.split(command), cwd=project, env=environment, capture_output=True, text=True, check=False
    )
    print(ended.stdout, ended.stderr)
    return ended


def results_of(project, command, status):
    assert run(project, command).returncode == status
    return json.loads((project / "found.json").read_text())["results"]


def copy_of(source, directory):
    return shutil.copytree(source, directory / source.name, ignore=shutil.ignore_patterns(".*", "node_modules"))


def marked(directory):
    """The lines with a comment that names their bug."""
    return {
        (f"{file.name}:{number}", match[1])
        for file in directory.glob("*.py")
        for number, line in enumerate(file.read_text().splitlines(), start=1)
        if (match := re.search(r"# bug: (\S+)", line))
    }


def places(results):
    return {(Path(one["line"]).name, one["kind"]) for one in results}


def test_each_bug_of_the_example_is_found_at_its_line_and_none_in_its_fixed_version(tmp_path):
    project = copy_of(ROOT / "examples" / "explore", tmp_path)
    results = results_of(project, "pytest --trizone-explore --trizone-json found.json", 1)
    assert places(results) == marked(project / "src")
    assert [one["verdict"] for one in results] == ["finding"] * 14 + ["advice"]
    (stale,) = [one for one in results if one["kind"] == "stale-read"]
    assert stale["symptom"] in run(project, stale["replay"]).stdout
    assert results_of(project, "pytest --trizone-explore --trizone-json=found.json -o pythonpath=fixed", 0) == []


def test_the_gift_cards_have_the_finding_that_the_readme_shows_and_none_when_fixed(tmp_path):
    project = copy_of(ROOT / "examples" / "gift_cards", tmp_path)
    printed = run(project, "pytest --trizone-explore").stdout
    shown = re.search(r"^src/gift_cards.py:.*?(?=^\.\.\.|^```)", (ROOT / "README.md").read_text(), re.M | re.S)
    assert shown[0] in printed
    assert ": 3 findings" in printed
    assert results_of(project, "pytest --trizone-explore --trizone-json=found.json -o pythonpath=fixed", 0) == []


def test_repeated_calls_show_races_and_crashes_and_leave_correct_code_alone(tmp_path):
    project = copy_of(ROOT / "tests" / "pytest_plugin" / "repeated_project", tmp_path)
    results = results_of(project, "pytest --trizone-explore --trizone-json=found.json", 1)
    found = {one["name"]: one for one in results if one["verdict"] in ("finding", "accepted")}
    assert {name: one["verdict"] for name, one in found.items()} == {
        "race PutItem bank.py::deposit": "finding",
        "race PutItem bank.py::add_contact": "finding",
        "race PutItem bank.py::issue_pin": "finding",
        "crash UpdateItem bank.py::_add from bank.py::order_card": "accepted",
        "crash UpdateItem bank.py::_add from bank.py::order_checkbook": "finding",
        "lost-response UpdateItem bank.py::_add from bank.py::order_card": "finding",
        "lost-response UpdateItem bank.py::_add from bank.py::order_checkbook": "finding",
    }
    left_out = json.loads((project / "found.json").read_text())["left_out"]
    assert [what for what in left_out if "()" in what] == [
        "calls of rename(), because a call did not end within its time limit"
    ]
    assert "flaky" not in {one["verdict"] for one in results}
    race = found["race PutItem bank.py::deposit"]
    assert [race["item"], race["expected_item"]] == [f'accounts {{id: "ada", balance: {n}}}' for n in (130, 160)]
    replayed = run(project, race["replay"])
    assert (replayed.returncode, [row for row in race["requests"] if row not in replayed.stdout]) == (1, [])
    # The experiment passes for correct code, and is skipped for a test that has opted out.
    replayed = run(project, "pytest -k 'withdrawal or interest' --trizone-replay=race:withdraw:1")
    assert "1 passed, 1 skipped" in replayed.stdout


def test_awkward_tests_are_explored_or_named_and_pytest_reports_only_the_first_run(tmp_path):
    project = copy_of(ROOT / "tests" / "pytest_plugin" / "explored_project", tmp_path)
    options = "-W error -n 2 --junitxml=own.xml --trizone-json=found.json --trizone-junit reports/found.xml"
    ended = run(project, f"pytest --trizone-explore {options}")
    assert ended.returncode == 1
    assert "1 failed, 10 passed" in ended.stdout
    assert 'stored: {"id": {"S": "taken"}}' in ended.stdout
    assert "fixture noise" not in ended.stdout.partition("FAILURES")[0]
    assert len(ElementTree.parse(project / "own.xml").findall(".//failure")) == 1
    assert len(ElementTree.parse(project / "reports" / "found.xml").findall(".//failure")) == 3
    report = json.loads((project / "found.json").read_text())
    assert {(one["verdict"], one["name"]) for one in report["results"] if one["verdict"] != "advice"} == {
        ("finding", "lost-response UpdateItem shop.py::count_visit"),
        ("finding", "stale-read GetItem shop.py::_load"),
        ("finding", "index-lag SearchVectors shop.py::add_unless_similar"),
        ("accepted", "lost-response PutItem shop.py::register"),
        ("flaky", "lost-response DeleteItem shop.py::take"),
        ("not-handled", "conflict TransactWriteItems shop.py::archive"),
        ("test-assumption", "stale-read GetItem shop.py::find"),
    }
    assert report["left_out"]["tests that inject faults by themselves"] == 2
    assert report["left_out"]["tests that fail without a fault"] == 1
    # This test passes with the fault, so only the log can fail its replay.
    (unnoticed,) = [one for one in report["results"] if one["name"].endswith("count_visit") and one["replay"]]
    assert unnoticed["replay"].startswith("pytest case_functions.py::test_a_weak_assertion -W error")
    replayed = run(project, unnoticed["replay"])
    assert (replayed.returncode, "was applied twice" in replayed.stdout) == (1, True)
