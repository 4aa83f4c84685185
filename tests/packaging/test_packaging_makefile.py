"""`make setup` finds a supported Python, and rejects an unsupported one before it creates anything."""

import os
import platform
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(shutil.which("make") is None, reason="needs make"),
]

ROOT = Path(__file__).parents[2]


@pytest.fixture
def copy(tmp_path: Path) -> Path:
    """A directory with the files that `make setup` reads. Tests put fake Pythons into its bin/."""
    for name in ("Makefile", "pyproject.toml", "requirements.lock"):
        shutil.copy(ROOT / name, tmp_path / name)
    (tmp_path / "bin").mkdir()
    return tmp_path


def put_python(directory: Path, name: str, version: str) -> None:
    """Write a fake Python that reports `version`. It appends any other command to `calls`, and fails."""
    path = directory / "bin" / name
    if version == "does not run":
        path.write_text("#!/bin/sh\nexit 127\n")
    else:
        fields = version.replace(".", ", ")
        path.write_text(
            "#!/bin/sh\n"
            f'[ "$1" = -c ] && exec {sys.executable} -c "import sys; sys.version_info = ({fields}, 0, 0, 0)\n$2"\n'
            f'echo "{name} $*" >> calls\nexit 9\n'
        )
    path.chmod(0o755)


def make(directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    environment = {name: value for name, value in os.environ.items() if name not in ("PYTHON", "MAKEFLAGS")}
    environment["PATH"] = f"{directory / 'bin'}{os.pathsep}{environment['PATH']}"
    command = ["make", "setup", *arguments]
    return subprocess.run(
        command, cwd=directory, env=environment, capture_output=True, text=True, check=False, timeout=60
    )


@pytest.mark.parametrize(("target", "extras"), [("up", ["aws"]), ("test", ["aws", "dev"]), ("wheel", ["aws", "build"])])
def test_make_target_installs_only_the_extras_it_needs(copy: Path, target: str, extras: list[str]) -> None:
    assert re.findall(r"'\.\[(\w+)\]'", make(copy, "--dry-run", target).stdout) == extras


@pytest.mark.parametrize("version", ["3.13", "3.15", "does not run"])
def test_unsupported_python_is_rejected_before_anything_is_created(copy: Path, version: str) -> None:
    put_python(copy, "wrong", version)
    done = make(copy, "PYTHON=wrong")
    assert done.returncode != 0
    assert "Trizone needs Python 3.14 (tried: wrong)" in done.stderr
    assert not (copy / ".venv").exists()
    assert not (copy / "calls").exists()


@pytest.mark.parametrize(
    ("versions", "tried"),
    [
        ({"python3": "3.14"}, ["python3"]),
        ({"python3": "3.14", "python3.14": "3.14"}, ["python3", "python3.14"]),
        ({"python3": "3.15", "python3.14": "3.14"}, ["python3.14"]),
        ({"system": "3.14", "python3": "3.14"}, ["system", "python3"]),
        ({"system": "3.11", "python3": "3.14"}, ["python3"]),
    ],
    ids=[
        "a broken executable is skipped",
        "a Python without the venv module is skipped",
        "the default is too new",
        "the system Python comes first",
        "the system Python is too old",
    ],
)
def test_supported_pythons_are_tried_in_order_to_create_the_venv(
    copy: Path, versions: dict[str, str], tried: list[str]
) -> None:
    for name in ("system", "python3", "python3.14"):
        put_python(copy, name, versions.get(name, "does not run"))
    assert make(copy, "SYSTEM_PYTHON=system").returncode != 0, "the fake Pythons cannot create a venv"
    # Because each of them fails, every supported one is tried, in order.
    assert (copy / "calls").read_text().splitlines() == [f"{name} -m venv .venv" for name in tried]


def test_venv_of_an_earlier_python_gets_the_new_interpreter(copy: Path) -> None:
    put_python(copy, "old", "3.11")
    (copy / ".venv" / "bin").mkdir(parents=True)
    for name in ("python", "python3"):
        (copy / ".venv" / "bin" / name).symlink_to(copy / "bin" / "old")
    # Without pip, the venv is made at once.
    (copy / "bin" / "new").write_text(f'#!/bin/sh\nexec {sys.executable} "$@" --without-pip\n')
    (copy / "bin" / "new").chmod(0o755)
    done = make(copy, "PYTHON=new", "INSTALL=$(BIN)/python -c 'import platform; print(platform.python_version())'")
    assert platform.python_version() in done.stdout.splitlines(), done.stderr


def test_setup_keeps_the_interpreter_of_an_activated_venv(copy: Path) -> None:
    put_python(copy, "python", "3.14")
    (copy / ".venv").mkdir()
    (copy / "bin").rename(copy / ".venv" / "bin")
    make(copy, "PYTHON=.venv/bin/python")
    assert (copy / "calls").read_text() == "python -m venv .venv\n"
