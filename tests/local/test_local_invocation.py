"""Hints spell the command as the user invoked it, so that they can be copied."""

import subprocess
import sys
from pathlib import Path

import pytest

from local.base.invocation import command_name

pytestmark = pytest.mark.unit

HOME = Path("/home/me/trizone")
VENV = "/home/me/trizone/.venv/bin/trizone"


@pytest.mark.parametrize(
    ("called_as", "directory", "on_path", "expected"),
    [
        pytest.param(".venv/bin/trizone", HOME, None, ".venv/bin/trizone", id="relative"),
        pytest.param(VENV, HOME, None, ".venv/bin/trizone", id="absolute, below the working directory"),
        pytest.param(VENV, Path("/tmp"), None, VENV, id="absolute, elsewhere"),
        pytest.param(VENV, Path("/tmp"), VENV, "trizone", id="found on the path"),
        pytest.param(VENV, HOME, "/usr/bin/trizone", ".venv/bin/trizone", id="another one is on the path"),
        pytest.param("./trizone", HOME / ".venv" / "bin", None, "./trizone", id="in the working directory"),
        pytest.param("/repo/cli/main.py", HOME, None, "trizone", id="python -m cli.main"),
        pytest.param("/usr/bin/pytest", HOME, None, "trizone", id="another program"),
        pytest.param("-c", HOME, None, "trizone", id="python -c"),
        pytest.param("", HOME, None, "trizone", id="empty"),
    ],
)
def test_hints_spell_the_command_as_the_user_typed_it(
    called_as: str, directory: Path, on_path: str | None, expected: str
) -> None:
    assert command_name(called_as, directory, on_path) == expected


@pytest.mark.rotating("local", "services/reset.py", "testbed/harness")
@pytest.mark.parametrize("arguments", [["status"], ["logs", "n1"]], ids=["status", "logs"])
@pytest.mark.slow
def test_hint_shows_the_executable_path_as_the_user_typed_it(tmp_path: Path, arguments: list[str]) -> None:
    script = tmp_path / "bin" / "trizone"
    script.parent.mkdir()
    script.write_text(f"#!{sys.executable}\nfrom cli.main import main\nmain()\n")
    script.chmod(0o755)
    result = subprocess.run(
        ["bin/trizone", *arguments], cwd=tmp_path, capture_output=True, text=True, check=False, timeout=60
    )
    assert result.returncode == 1
    assert "next: start one with `bin/trizone up`" in result.stderr
