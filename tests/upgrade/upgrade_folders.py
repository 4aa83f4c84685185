"""Data folders that earlier versions wrote, unpacked for a cluster of the present one."""

from __future__ import annotations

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


def unpack(packed: Path, folder: Path) -> Any:
    """Put the nodes' data where `trizone up --data FOLDER` finds it; what that cluster answered before it stopped."""
    folder.mkdir()
    # The command, for how `tarfile` wants to be asked differs from Python to Python.
    subprocess.run(["tar", "-xJf", packed, "-C", folder], check=True)
    return json.loads((folder / "answers.json").read_text())


@contextmanager
def addresses_of_our_own() -> Iterator[None]:
    """The cluster's addresses are in its data: of two test runs on one machine the second waits."""
    with (Path(tempfile.gettempdir()) / "trizone-test-upgrade.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def trizone(data: Path, *words: str, status: int = 0) -> str:
    """Run a command of the present version; what it printed."""
    done = subprocess.run(
        [sys.executable, "-m", "cli.main", *words, "--data", str(data)],
        cwd=HERE.parents[1],
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == status, f"{' '.join(words)}: {done.stdout}{done.stderr}"
    return done.stdout


def run_in_process(data: Path, *words: str) -> str:
    """Like `trizone`, but cheaper. For a command that starts no process."""
    ended = run_trizone(*words, "--data", data)
    assert ended.code == 0, f"{' '.join(words)}: {ended.out}{ended.err}"
    return ended.out
