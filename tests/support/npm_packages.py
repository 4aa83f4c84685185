"""Installs the npm packages that tests run, into a directory of the user's cache that is named after their lock file.

`make test-slow` installs them before it starts the tests (`make npm-packages`); the fixture `npm_packages` of
tests/conftest.py only looks them up. A cached directory is always complete, even if two runs install at once.
`make check` installs its JavaScript tools with `--link DIRECTORY`, which fails if they are not available.
"""

import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

INSTALL_TIMEOUT_S = 240
# npm's error codes for an unreachable registry.
NO_REGISTRY = ("ENOTFOUND", "EAI_AGAIN", "ECONNREFUSED", "ECONNRESET", "ETIMEDOUT", "ENETUNREACH", "E403", "E407")


class NoPackages(Exception):
    """The packages are not available on this machine; the message gives the reason."""


def installed_packages(source: Path) -> Path:
    """The directory with the node_modules of the lock file in `source`. Raises NoPackages."""
    directory = _cache_directory(source)
    if shutil.which("node") is None or not directory.exists():
        raise NoPackages(f"needs node and the npm packages of {source.name}, which `make test-slow` installs")
    return directory


def install_packages(source: Path) -> None:
    """Install the packages of the lock file in `source` unless they are cached. Raises NoPackages and RuntimeError."""
    if shutil.which("node") is None or shutil.which("npm") is None:
        raise NoPackages("Node.js 26 and npm are needed, and must be on the PATH")
    directory = _cache_directory(source)
    if not directory.exists():
        directory.parent.mkdir(parents=True, exist_ok=True)
        # Install elsewhere and then rename, so that the directory is never incomplete.
        with tempfile.TemporaryDirectory(dir=directory.parent) as scratch:
            _install(source, Path(scratch))
            if not directory.exists():
                shutil.copytree(scratch, directory.with_suffix(".new"), symlinks=True, dirs_exist_ok=True)
                directory.with_suffix(".new").rename(directory)


def link_packages(source: Path) -> None:
    """Install the packages, and make `source`/node_modules a link to them. Raises NoPackages and RuntimeError."""
    install_packages(source)
    link, target = source / "node_modules", _cache_directory(source) / "node_modules"
    if link.resolve() != target.resolve():
        link.unlink(missing_ok=True)
        link.symlink_to(target)


def cache_root() -> Path:
    """The directory in the user's cache that holds everything installed or precomputed for tests."""
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "trizone-tests"


def _cache_directory(source: Path) -> Path:
    lock = hashlib.sha256((source / "package-lock.json").read_bytes()).hexdigest()[:16]
    return cache_root() / f"{source.name}-{lock}"


def _install(source: Path, directory: Path) -> None:
    for name in ("package.json", "package-lock.json"):
        shutil.copy(source / name, directory)
    done = subprocess.run(
        ["npm", "ci", "--no-audit", "--no-fund"],
        cwd=directory,
        capture_output=True,
        text=True,
        check=False,
        timeout=INSTALL_TIMEOUT_S,
    )
    if done.returncode and any(code in done.stderr for code in NO_REGISTRY):
        raise NoPackages(f"no npm registry is reachable: {done.stderr.strip().splitlines()[0]}")
    if done.returncode:
        raise RuntimeError(f"npm ci in {source}: {done.stderr}")


if __name__ == "__main__":
    links = sys.argv[1] == "--link"
    for argument in sys.argv[2:] if links else sys.argv[1:]:
        try:
            (link_packages if links else install_packages)(Path(argument))
        except NoPackages as reason:
            if links:
                sys.exit(f"cannot install the packages of {argument}: {reason}")
            sys.stderr.write(f"the tests that need the packages of {argument} will be skipped: {reason}\n")
        except (RuntimeError, subprocess.TimeoutExpired) as error:
            sys.exit(f"cannot install the packages of {argument}: {error}")
