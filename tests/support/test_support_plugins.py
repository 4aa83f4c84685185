"""The suite's own plugins, tried on a small suite: tiers, the summary of a parallel run, and blocks of ports."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from suite_ports import reserved_ports

from local.processes import usable_cores

pytestmark = pytest.mark.integration

HERE = Path(__file__).parent
FILES = {
    "test_a.py": "@pytest.mark.unit\ndef test_unit(measured): measured('42 answers')",
    "test_b.py": (
        "pytestmark = pytest.mark.cluster\ndef test_cluster(): pass\n@pytest.mark.fast\ndef test_fast_cluster(): pass"
    ),
}


def run_suite(folder: Path, files: dict[str, str], *options: str) -> subprocess.CompletedProcess[str]:
    """Run pytest on `files`, with the project's settings and plugins."""
    shutil.copy(HERE.parents[1] / "pyproject.toml", folder)
    shutil.copytree(HERE, folder / "tests" / "support", ignore=shutil.ignore_patterns("test_*", "__pycache__"))
    for name, text in files.items():
        (folder / "tests" / name).write_text(f"import pytest\n{text}\n")
    command = [sys.executable, "-m", "pytest", f"--basetemp={folder / 'tmp'}", *options]
    environment = os.environ | {"PYTEST_ADDOPTS": ""}
    return subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, check=False, timeout=100
    )


@pytest.mark.parametrize(("tier", "names"), [("not slow", ["fast_cluster", "unit"]), ("slow", ["cluster"])])
def test_each_test_is_in_one_tier_and_cluster_files_come_first(tmp_path: Path, tier: str, names: list[str]) -> None:
    done = run_suite(tmp_path, FILES, "--collect-only", "-q", "-m", tier)
    assert re.findall(r"::test_(\w+)", done.stdout) == names


def test_files_that_use_the_shared_cluster_come_after_the_other_cluster_files(tmp_path: Path) -> None:
    files = FILES | {"test_aa.py": "@pytest.mark.cluster\ndef test_shared(shared_cluster): pass"}
    done = run_suite(tmp_path, files, "--collect-only", "-q")
    assert re.findall(r"::test_(\w+)", done.stdout) == ["cluster", "fast_cluster", "shared", "unit"]


@pytest.mark.parametrize("markers", ["", "@pytest.mark.unit\n@pytest.mark.cluster\n"], ids=["none", "two"])
def test_a_test_needs_exactly_one_kind(tmp_path: Path, markers: str) -> None:
    done = run_suite(tmp_path, {"test_a.py": f"{markers}def test_it(): pass"})
    assert done.returncode != 0
    assert "test_a.py::test_it needs exactly one of the markers" in done.stdout + done.stderr


def test_a_parallel_run_shows_what_its_workers_measured_and_the_slowest_files(tmp_path: Path) -> None:
    done = run_suite(tmp_path, FILES, "-n", "auto", "--maxprocesses", "3")
    assert done.returncode == 0, done.stdout
    assert f"{min(usable_cores() + 1, 3)} workers" in done.stdout
    assert "\n42 answers\n" in done.stdout
    assert sorted(re.findall(r"\d+ s +\d+ s  tests/(\S+)", done.stdout)) == sorted(FILES)


def test_reserved_blocks_of_ports_do_not_overlap() -> None:
    with reserved_ports() as one, reserved_ports() as other:
        first, second = sorted(tuple(map(int, block.split("-"))) for block in (one, other))
    assert first[0] < first[1] < second[0] < second[1]


def test_another_process_collects_the_same_ids(request: pytest.FixtureRequest) -> None:
    """Workers that disagree abort the run. An id with a timestamp in it makes that happen only now and then."""
    # A timestamp shows as digits, or as escaped bytes such as those of a gzip header.
    suspects = [item for item in request.session.items if re.search(r"\[.*(\d{4}|\d\d:\d\d|\\x)", item.name)]
    files = sorted({__file__, *(str(item.path) for item in suspects)})
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *files]
    collected = subprocess.check_output(command, cwd=request.config.rootpath, text=True, timeout=100).splitlines()
    assert not {item.nodeid for item in suspects}.difference(collected)
