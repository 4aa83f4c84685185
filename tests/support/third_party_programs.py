"""Third-party programs that tests run against Trizone, installed from conda-forge into the user's cache.

`make test-slow` installs them before it starts the tests (`make test-programs`); the fixture `program` of
tests/conftest.py only looks them up. An incomplete installation is never used, even when two runs install at once.
"""

from __future__ import annotations

import fcntl
import hashlib
import shutil
import subprocess
import sys
from pathlib import Path

from npm_packages import cache_root

INSTALL_TIMEOUT_S = 600
# The conda-forge package of each program.
PACKAGES = {
    "grpcurl": "grpcurl=1",
    "nginx": "nginx=1",
    "terraform-provider-aws": "terraform-provider-aws=6",
    "tofu": "opentofu=1",
    "weed": "seaweedfs=4",
}
# A conda environment contains its own path and cannot be renamed into place, so this file marks it as complete.
COMPLETE = ".complete"


class NoProgram(Exception):
    """A program is not available on this machine; the message says why."""


def find_program(name: str) -> Path:
    """The path of a program of PACKAGES: the installed one, otherwise the one on the PATH. Raises NoProgram."""
    if name not in PACKAGES:
        raise ValueError(f"{name} is not one of {', '.join(PACKAGES)}")
    folder = _environment()
    if (folder / COMPLETE).exists():
        for path in (*folder.glob(f"bin/{name}"), *folder.glob(f"plugins/**/{name}_v*")):
            return path
    if on_path := shutil.which(name):
        return Path(on_path)
    raise NoProgram(f"needs {name}: put it on the PATH, or install micromamba and run `make test-programs`")


def install_programs() -> None:
    """Install all programs unless they are cached or on the PATH. Raises NoProgram."""
    folder = _environment()
    if (folder / COMPLETE).exists() or all(shutil.which(name) for name in PACKAGES):
        return
    if shutil.which("micromamba") is None:
        raise NoProgram("micromamba is not installed")
    folder.parent.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / COMPLETE).exists():
            shutil.rmtree(folder, ignore_errors=True)
            _create(folder)
            (folder / COMPLETE).touch()


def _environment() -> Path:
    digest = hashlib.sha256(" ".join(PACKAGES.values()).encode()).hexdigest()[:16]
    return cache_root() / f"programs-{digest}"


def _create(folder: Path) -> None:
    command = ["micromamba", "create", "-y", "-p", str(folder), "--override-channels", "-c", "conda-forge"]
    try:
        done = subprocess.run(
            [*command, *PACKAGES.values()], capture_output=True, text=True, check=False, timeout=INSTALL_TIMEOUT_S
        )
    except subprocess.TimeoutExpired:
        raise NoProgram(f"micromamba did not finish within {INSTALL_TIMEOUT_S} s") from None
    if done.returncode:
        raise NoProgram(f"micromamba failed:\n{done.stderr.strip()}")


if __name__ == "__main__":
    try:
        install_programs()
    except NoProgram as reason:
        missing = ", ".join(name for name in PACKAGES if shutil.which(name) is None)
        sys.stderr.write(f"the tests that need {missing} will be skipped: {reason}\n")
