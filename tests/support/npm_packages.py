"""npm packages that tests run: installed once, into a folder of the user's cache that is named after their lock file.

`make test-slow` installs them before it starts the tests (`make npm-packages`); the fixture
`npm_packages` of tests/conftest.py only looks them up. Invariant: what is in the cache is whole, also when two runs
install at once; nothing is put into the tree.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

INSTALL_TIMEOUT_S = 240
# What npm says when no registry answers.
NO_REGISTRY = ("ENOTFOUND", "EAI_AGAIN", "ECONNREFUSED", "ECONNRESET", "ETIMEDOUT", "ENETUNREACH", "E403", "E407")


class NoPackages(Exception):
    """They cannot be had here; the text says why."""


def installed_packages(source: Path) -> Path:
    """The folder with the node_modules of the lock file in `source`. Raises NoPackages."""
    folder = _cache_folder(source)
    if shutil.which("node") is None or not folder.exists():
        raise NoPackages(f"needs node and the npm packages of {source.name}, which `make test-slow` installs")
    return folder


def install_packages(source: Path) -> None:
    """Install the packages of the lock file in `source` unless they are cached. Raises NoPackages and RuntimeError."""
    if shutil.which("node") is None or shutil.which("npm") is None:
        raise NoPackages("node and npm are needed")
    folder = _cache_folder(source)
    if not folder.exists():
        folder.parent.mkdir(parents=True, exist_ok=True)
        # Filled beside and renamed: what is there is whole.
        with tempfile.TemporaryDirectory(dir=folder.parent) as made:
            _install(source, Path(made))
            if not folder.exists():
                shutil.copytree(made, folder.with_suffix(".new"), symlinks=True, dirs_exist_ok=True)
                folder.with_suffix(".new").rename(folder)


def cache_root() -> Path:
    """The directory in the user's cache that holds everything installed or precomputed for tests."""
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "trizone-tests"


def _cache_folder(source: Path) -> Path:
    lock = hashlib.sha256((source / "package-lock.json").read_bytes()).hexdigest()[:16]
    return cache_root() / f"{source.name}-{lock}"


def _install(source: Path, folder: Path) -> None:
    for name in ("package.json", "package-lock.json"):
        shutil.copy(source / name, folder)
    done = subprocess.run(
        ["npm", "ci", "--no-audit", "--no-fund"],
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
        timeout=INSTALL_TIMEOUT_S,
    )
    if done.returncode and any(sign in done.stderr for sign in NO_REGISTRY):
        raise NoPackages(f"no npm registry answers: {done.stderr.strip().splitlines()[0]}")
    if done.returncode:
        raise RuntimeError(f"npm ci in {source}: {done.stderr}")


if __name__ == "__main__":
    for argument in sys.argv[1:]:
        try:
            install_packages(Path(argument))
        except NoPackages as reason:
            sys.stderr.write(f"the tests that need the packages of {argument} will be skipped: {reason}\n")
        except (RuntimeError, subprocess.TimeoutExpired) as error:
            sys.exit(f"cannot install the packages of {argument}: {error}")
