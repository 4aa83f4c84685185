"""Lets a node process do to itself what `kill -9`, `kill -STOP` and `prlimit` do from outside.

Invariant: a paused process always resumes, because the helper process that sends SIGSTOP also sends SIGCONT.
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

# The script of the helper process. It checks that the node is still its parent before each signal, because the node may
# have been killed and its pid reused.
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
_helpers: set[subprocess.Popen[bytes]] = set()
# A helper can stop the process before it has been added to `_helpers`.
_starting = threading.Lock()


class FileSizeLimit:
    def __init__(self) -> None:
        self._original: tuple[int, int] | None = None

    def set(self, size_bytes: int) -> None:
        """Lower the limit to `size_bytes`, or restore the original limit if it is 0."""
        if size_bytes:
            soft, hard = self._original = self._original or resource.getrlimit(resource.RLIMIT_FSIZE)
            lowered = size_bytes if soft == resource.RLIM_INFINITY else min(size_bytes, soft)
            resource.setrlimit(resource.RLIMIT_FSIZE, (lowered, hard))
        elif self._original is not None:
            resource.setrlimit(resource.RLIMIT_FSIZE, self._original)
            self._original = None


def kill_process() -> None:
    """Exit as with `kill -9`, without flushing, closing or sending anything."""
    os.kill(os.getpid(), signal.SIGKILL)


def pause_process(seconds: float) -> None:
    """Suspend the whole process for `seconds`. Returns immediately; the pause begins once the helper process runs."""
    arguments = [sys.executable, "-I", "-S", "-c", _PAUSE, str(os.getpid()), str(seconds)]

    def pause() -> None:
        with _starting:
            # The helper of a pause that was resumed from outside would otherwise end this pause early.
            for earlier in list(_helpers):
                _helpers.discard(earlier)
                earlier.kill()
            # Use a new session, so that Ctrl-C in the terminal cannot kill the helper while the node is suspended.
            helper = subprocess.Popen(arguments, start_new_session=True, stdin=subprocess.DEVNULL)
            _helpers.add(helper)
        if helper.wait() and helper in _helpers:
            log.error("pause_failed", status=helper.returncode)
        _helpers.discard(helper)

    threading.Thread(target=pause, name="pause", daemon=True).start()
