"""Unpacks the data directories of earlier versions, and runs commands of the current version on them."""

import fcntl
import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from in_process_cli import run_trizone

HERE = Path(__file__).parent


def unpack(packed: Path, directory: Path) -> Any:
    """Unpack the nodes' data for `trizone up --data DIRECTORY`, and return the responses that the cluster gave."""
    directory.mkdir()
    # Use the command, because the options of `tarfile` differ between Python versions.
    subprocess.run(["tar", "-xJf", packed, "-C", directory], check=True)
    return json.loads((directory / "answers.json").read_text())


@contextmanager
def exclusive_addresses() -> Iterator[None]:
    """The cluster's addresses are stored in its data, so concurrent test runs on one machine must take turns."""
    with (Path(tempfile.gettempdir()) / "trizone-test-upgrade.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def run_in_subprocess(data: Path, *arguments: str) -> str:
    """Run a command of the current version, and return its output."""
    done = subprocess.run(
        [sys.executable, "-m", "cli.main", *arguments, "--data", str(data)],
        cwd=HERE.parents[1],
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, f"{' '.join(arguments)}: {done.stdout}{done.stderr}"
    return done.stdout


def run_in_process(data: Path, *arguments: str) -> str:
    """Like `run_in_subprocess`, but cheaper. Only for commands that start no process."""
    result = run_trizone(*arguments, "--data", data)
    assert result.code == 0, f"{' '.join(arguments)}: {result.out}{result.err}"
    return result.out
