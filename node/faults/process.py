"""The process does to itself what `kill -9`, `kill -STOP` and `prlimit` do from outside.

Called by node.faults.injector, a moment after the answer to the call that asked for it. Invariant: a stopped process
goes on by itself: who wakes it is started before it stops, and stops it.
"""

from __future__ import annotations

import os
import resource
import signal
import subprocess
import sys
import threading

from runtime.logs import get_logger

log = get_logger()

# Runs in a process of its own. Should the node be killed meanwhile, its id may be another's: then it is no parent, and
# nobody is left to be woken.
_PAUSE = """
import os, signal, sys, time
node = int(sys.argv[1])
if os.getppid() == node:
    until = time.monotonic() + float(sys.argv[2])
    os.kill(node, signal.SIGSTOP)
    while os.getppid() == node and (left := until - time.monotonic()) > 0:
        time.sleep(min(left, 0.1))
    if os.getppid() == node:
        os.kill(node, signal.SIGCONT)
"""


class FileSizeLimit:
    """The operating system's limit on the size of the files that this process writes."""

    def __init__(self) -> None:
        self._original: tuple[int, int] | None = None

    def set(self, size_bytes: int) -> None:
        """Lower the limit, or with 0 restore the one that the process had before."""
        if size_bytes:
            soft, hard = self._original = self._original or resource.getrlimit(resource.RLIMIT_FSIZE)
            lowered = size_bytes if soft == resource.RLIM_INFINITY else min(size_bytes, soft)
            resource.setrlimit(resource.RLIMIT_FSIZE, (lowered, hard))
        elif self._original is not None:
            resource.setrlimit(resource.RLIMIT_FSIZE, self._original)
            self._original = None


def kill_process() -> None:
    """End as by `kill -9`: nothing is flushed, closed or said."""
    os.kill(os.getpid(), signal.SIGKILL)


def pause_process(seconds: float) -> None:
    """Stop every thread of this process for so long. Returns at once; the stop follows when its waker runs."""
    arguments = [sys.executable, "-I", "-S", "-c", _PAUSE, str(os.getpid()), str(seconds)]

    def pause() -> None:
        # A session of its own: a Ctrl-C in the terminal must not end the waker of a stopped process.
        ended = subprocess.run(arguments, start_new_session=True, stdin=subprocess.DEVNULL, check=False)
        if ended.returncode:
            log.error("pause_failed", status=ended.returncode)

    threading.Thread(target=pause, name="pause", daemon=True).start()
