"""Builds our wheels and installs them into new environments, without a network.

Run as a script by `make test-programs`, it downloads the packages of a project that pins aioboto3 and others.
"""

from __future__ import annotations

import hashlib
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from npm_packages import cache_root

PIP = (sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check")
# This aioboto3 brings botocore 1.34, the oldest that the plugin supports. The other tests use a recent one.
PINNED = (
    *("aioboto3==12.3.0", "pytest==8.3.5", "pytest-xdist==3.6.1"),
    # The tests of exploration also need these. The tests' own environment has Flask and PynamoDB 6.
    *("pynamodb==5.5.1", "django==5.2.20", "fastapi==0.170.12", "httpx==0.29.0", "uvicorn==0.59.0"),
)


def build(source: str | Path, directory: Path) -> Path:
    """The wheel that `pip install` builds from a directory or a git URL."""
    options = ["--no-index", "--no-deps", "--no-build-isolation"]
    subprocess.run([*PIP, "wheel", *options, "--wheel-dir", directory, source], check=True)
    (built,) = directory.iterdir()
    return built


def install(wheel: Path, directory: Path, packages: Iterable[Path] = ()) -> Path:
    """Install the wheel in a new environment, and return its bin/ directory.

    With `packages`, the wheel's requirements must be in these directories. Otherwise they are taken from the tests'
    environment, without its editable installations: a .pth file counts only in an environment's own directory.
    """
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", directory], check=True)
    directories = packages or {sysconfig.get_path("purelib"), sysconfig.get_path("platlib")}
    (site_packages,) = directory.glob("lib/python*/site-packages")
    pip = [*PIP, "--python", directory / "bin" / "python", "install", "--no-index", wheel]
    if not packages:
        subprocess.run([*pip, "--no-deps"], check=True)
    (site_packages / "needed.pth").write_text("".join(f"{path}\n" for path in sorted(directories)))
    if packages:
        subprocess.run(pip, check=True)
    return directory / "bin"


def pinned_packages() -> Path:
    """The directory with the PINNED packages and their dependencies. It exists only when it is complete."""
    digest = hashlib.sha256(repr((PINNED, sys.version_info[:2])).encode()).hexdigest()[:16]
    return cache_root() / f"pinned-project-{digest}"


if __name__ == "__main__" and not pinned_packages().exists():
    cache_root().mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=cache_root()) as scratch:
        target = Path(scratch, "packages")
        subprocess.run([*PIP, "install", "--no-warn-conflicts", "--target", target, *PINNED], check=True)
        # Another run may have been faster.
        with suppress(OSError):
            target.rename(pinned_packages())
