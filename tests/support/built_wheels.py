"""Builds our wheels and installs them into new environments, without a network.

Run as a script by `make test-programs`, it downloads the packages of an old and a new user project.
"""

import hashlib
import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import pytest
from npm_packages import cache_root

PIP = (sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check")


def build(source: str | Path, directory: Path) -> Path:
    """The wheel that `pip install` builds from a directory or a git URL."""
    options = ["--no-index", "--no-deps", "--no-build-isolation"]
    subprocess.run([*PIP, "wheel", *options, "--wheel-dir", directory, source], check=True)
    (built,) = directory.iterdir()
    return built


def install(wheel: Path, directory: Path, packages: Iterable[Path] = (), python: str = sys.executable) -> Path:
    """Install the wheel in a new environment, and return its bin/ directory.

    With `packages`, the wheel's requirements must be in these directories. Otherwise they are taken from the tests'
    environment, without its editable installations: a .pth file counts only in an environment's own directory.
    """
    subprocess.run([python, "-m", "venv", "--without-pip", directory], check=True)
    directories = packages or {sysconfig.get_path("purelib"), sysconfig.get_path("platlib")}
    (site_packages,) = directory.glob("lib/python*/site-packages")
    pip = [*PIP, "--python", directory / "bin" / "python", "install", "--no-index", wheel]
    if not packages:
        subprocess.run([*pip, "--no-deps"], check=True)
    (site_packages / "needed.pth").write_text("".join(f"{path}\n" for path in sorted(directories)))
    if packages:
        subprocess.run(pip, check=True)
    return directory / "bin"


@dataclass(frozen=True)
class UserEnvironment:
    """The Python and the packages of a project that uses the pytest plugin, with the server installed elsewhere."""

    versions: tuple[str, ...]
    pins: tuple[str, ...]

    @cached_property
    def python(self) -> str:
        """The first of the versions that this machine has, or else the tests' own Python."""
        pyenv = Path(os.environ.get("PYENV_ROOT") or Path.home() / ".pyenv")
        for version in self.versions:
            for python in (*pyenv.glob(f"versions/{version}.*/bin/python3"), shutil.which(f"python{version}")):
                # Version managers leave broken shims on the path.
                if python and subprocess.run([python, "-V"], capture_output=True, check=False).returncode == 0:
                    return str(python)
        return sys.executable

    @property
    def packages(self) -> Path:
        """The directory with the pins and their dependencies. It exists only when it is complete."""
        digest = hashlib.sha256(repr((self.pins, self.python)).encode()).hexdigest()[:16]
        # Exploration recognizes libraries by the name of their directory.
        return cache_root() / f"user-environment-{digest}" / "site-packages"

    def download(self) -> None:
        print(f"the pytest plugin is tested with {self.pins[0]} on {self.python}")
        if self.packages.exists():
            return
        self.packages.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cache_root()) as scratch:
            target = Path(scratch, "packages")
            command = [*PIP, "--python", self.python, "install", "--no-warn-conflicts", "--target", target]
            subprocess.run([*command, *self.pins], check=True)
            # Another run may have been faster.
            with suppress(OSError):
                target.rename(self.packages)

    def create(self, plugin: Path, directory: Path) -> Path:
        """Install the plugin's wheel in a new environment, and return its Python."""
        if not self.packages.exists():
            pytest.skip("needs aioboto3, FastAPI, Django and PynamoDB: run `make test-programs`")
        return install(plugin, directory, [self.packages], self.python) / "python"


# This aioboto3 brings botocore 1.34, close to the oldest that exploration supports.
OLDEST = UserEnvironment(
    ("3.10", "3.11"),
    ("aioboto3==12.3.0", "pytest==8.3.5", "pytest-xdist==3.6.1", "pynamodb==5.5.1", "django==5.2.20"),
)
LATEST = UserEnvironment(
    ("3.15",),
    (
        *("aioboto3==15.5.0", "pytest==9.2.0", "pynamodb==6.1.0", "django==6.1.4"),
        *("flask==3.1.3", "fastapi==0.171.0", "httpx==0.29.0", "uvicorn==0.59.1"),
    ),
)

if __name__ == "__main__":
    OLDEST.download()
    LATEST.download()
