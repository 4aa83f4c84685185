"""The janitor: a process that removes a temporary cluster if its owner is killed.

It waits for the end of a pipe that only the owner holds. It has a session of its own and ignores the usual signals, so
it survives Ctrl-C and a kill of the owner's whole process group.
"""

import contextlib
import os
import signal
import sys
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from local.base.signals import STOP_SIGNALS
from local.data_dir import temporary
from local.forking.forks import can_fork, fork, spawn
from runtime.system.processes import set_title


@contextlib.contextmanager
def janitor(directory: Path) -> Iterator[None]:
    """Remove the directory and its processes when the block or this process ends, unless the cluster is detached."""
    theirs, ours = os.pipe()
    try:
        work = partial(wait_and_clean, theirs, directory)
        if can_fork():
            wait: Callable[[], object] = partial(os.waitpid, fork(work, keep=theirs), 0)
        else:
            wait = spawn(theirs, __name__, str(directory)).wait
    finally:
        os.close(theirs)
    try:
        yield
    finally:
        try:
            _clean(directory)
        finally:
            os.close(ours)
            with contextlib.suppress(ChildProcessError):
                wait()


def wait_and_clean(pipe: int, directory: Path) -> None:
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    set_title("trizone janitor")
    os.read(pipe, 1)
    _clean(directory)


def _clean(directory: Path) -> None:
    if not temporary.is_detached(directory):
        temporary.remove(directory)


if __name__ == "__main__":
    wait_and_clean(sys.stdin.fileno(), Path(sys.argv[1]))
