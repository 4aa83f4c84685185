"""Where processes of ours look for modules: first among their own, whatever PYTHONPATH and the current folder have."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from local.base.processes import module_command
from trizone_server.path import ordered

pytestmark = pytest.mark.unit

STANDARD = ["/python", "/site"]


@pytest.mark.parametrize(
    ("path", "asked", "expected"),
    [
        (STANDARD, [], ["/ours", *STANDARD]),
        ([*STANDARD, "/ours"], [], ["/ours", *STANDARD]),
        (["/project", *STANDARD], ["/project"], ["/ours", *STANDARD, "/project"]),
        (["/site", "/python"], ["/site"], ["/ours", "/site", "/python"]),
        (["/project", *STANDARD], ["/project/../project", "/elsewhere"], ["/ours", *STANDARD, "/project"]),
    ],
    ids=["installed", "editable", "PYTHONPATH comes last", "where we were found stays", "as it was written"],
)
def test_our_modules_come_first(path: list[str], asked: list[str], expected: list[str]) -> None:
    assert ordered(path, "/ours", asked, "/site") == expected


@pytest.mark.slow
def test_a_module_of_the_project_around_is_not_run_as_ours(tmp_path: Path) -> None:
    for name in ("router.py", "runtime.py", "yaml.py", "cli/__init__.py", "topology/__init__.py"):
        taken = tmp_path / name
        taken.parent.mkdir(exist_ok=True)
        taken.write_text("raise SystemExit('the module of another project')\n")
    for command in (module_command("router", "--help"), [sys.executable, "-m", "trizone_server", "up", "--help"]):
        ended = subprocess.run(
            command, cwd=tmp_path, env={"PYTHONPATH": "."}, capture_output=True, text=True, check=False, timeout=60
        )
        assert (ended.returncode, ended.stderr) == (0, "")
        assert "--config" in ended.stdout
