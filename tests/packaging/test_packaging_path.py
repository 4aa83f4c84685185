"""Trizone's processes import their own modules first, whatever is on the PYTHONPATH or in the current directory."""

import subprocess
import sys
from pathlib import Path

import pytest

from local.base.processes import module_command
from trizone_server.path import ordered

pytestmark = pytest.mark.unit

STANDARD = ["/python", "/site"]


@pytest.mark.parametrize(
    ("path", "python_path", "expected"),
    [
        (STANDARD, [], ["/ours", *STANDARD]),
        ([*STANDARD, "/ours"], [], ["/ours", *STANDARD]),
        (["/project", *STANDARD], ["/project"], ["/ours", *STANDARD, "/project"]),
        (["/site", "/python"], ["/site"], ["/ours", "/site", "/python"]),
        (["/project", *STANDARD], ["/project/../project", "/elsewhere"], ["/ours", *STANDARD, "/project"]),
    ],
    ids=[
        "installed",
        "editable",
        "PYTHONPATH comes last",
        "the directory of our installation stays",
        "entries are normalized",
    ],
)
def test_our_modules_come_first_on_the_import_path(
    path: list[str], python_path: list[str], expected: list[str]
) -> None:
    assert ordered(path, "/ours", python_path, "/site") == expected


@pytest.mark.slow
def test_modules_in_the_users_project_do_not_shadow_ours(tmp_path: Path) -> None:
    for name in ("router.py", "runtime.py", "yaml.py", "cli/__init__.py", "topology/__init__.py"):
        module = tmp_path / name
        module.parent.mkdir(exist_ok=True)
        module.write_text("raise SystemExit('the module of another project')\n")
    for command in (module_command("router", "--help"), [sys.executable, "-m", "trizone_server", "up", "--help"]):
        result = subprocess.run(
            command, cwd=tmp_path, env={"PYTHONPATH": "."}, capture_output=True, text=True, check=False, timeout=60
        )
        assert (result.returncode, result.stderr) == (0, "")
        assert "--config" in result.stdout
