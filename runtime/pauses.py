"""Pauses or stalls the current process, and lets other processes on the machine see and end that.

A helper process times each pause. Its command line tells others how long is left, which the paused process cannot do.
Invariant: a paused process always resumes, because the helper that sends SIGSTOP also sends SIGCONT.
"""

import os
import subprocess
import sys
import threading
from contextlib import suppress
from typing import NamedTuple

import psutil

from runtime.clock import SystemClock
from runtime.logs import get_logger

log = get_logger()

_MARKER = "trizone-pause"
# The helper checks that the paused process is still its parent before each signal, because that process may have been
# killed and its pid reused.
_HELPER = """
import os, signal, sys, time
parent, is_pause = int(sys.argv[1]), sys.argv[-2] == "pause"
until = time.monotonic() + float(sys.argv[2])
if is_pause and os.getppid() == parent:
    os.kill(parent, signal.SIGSTOP)
while os.getppid() == parent and (left := until - time.monotonic()) > 0:
    time.sleep(min(left, 0.1))
if is_pause and os.getppid() == parent:
    os.kill(parent, signal.SIGCONT)
"""
# The latest helper of each kind.
_helpers: dict[str, subprocess.Popen[bytes]] = {}
# A helper can stop the process before it has been added to `_helpers`.
_starting = threading.Lock()


class Pause(NamedTuple):
    # "pause" or "stall".
    kind: str
    # None if the process was stopped from outside, so that nothing resumes it.
    ms_left: int | None


def pause_process(seconds: float) -> None:
    """Suspend the whole process for `seconds`. Returns immediately; the pause begins once the helper process runs."""
    threading.Thread(target=_wait_for_helper, args=("pause", seconds), name="pause", daemon=True).start()


def stall_thread(seconds: float) -> None:
    """Block the calling thread for `seconds`."""
    _wait_for_helper("stall", seconds)


def _wait_for_helper(kind: str, seconds: float) -> None:
    arguments = (os.getpid(), seconds, _MARKER, kind, SystemClock.monotonic() + seconds)
    with _starting:
        # The helper of a pause that was resumed from outside would otherwise end this pause early.
        if kind in _helpers:
            _helpers[kind].kill()
        # Use a new session, so that Ctrl-C in the terminal cannot kill the helper while the process is suspended.
        command = [sys.executable, "-I", "-S", "-c", _HELPER, *map(str, arguments)]
        helper = _helpers[kind] = subprocess.Popen(command, start_new_session=True, stdin=subprocess.DEVNULL)
    if helper.wait() > 0:
        log.error("pause_failed", status=helper.returncode)


def _helpers_of(process: psutil.Process) -> dict[psutil.Process, Pause]:
    found = {}
    for child in process.children():
        with suppress(psutil.Error):
            if (arguments := child.cmdline())[-3:-2] == [_MARKER]:
                left_s = max(0.0, float(arguments[-1]) - SystemClock.monotonic())
                found[child] = Pause(arguments[-2], round(1000 * left_s))
    return found


def pause_of(pid: int) -> Pause | None:
    """Return how a process on this machine is paused, or None if it is running or gone."""
    with suppress(psutil.Error):
        process = psutil.Process(pid)
        pauses = {pause.kind: pause for pause in _helpers_of(process).values()}
        if process.status() == psutil.STATUS_STOPPED:
            return pauses.get("pause", Pause("pause", None))
        return pauses.get("stall")
    return None


def resume(pid: int) -> None:
    """End the pause or stall of a process on this machine, if it has one and belongs to this user."""
    with suppress(psutil.Error):
        process = psutil.Process(pid)
        # Resume it first too, so that it cannot stay paused without a helper if this process dies.
        process.resume()
        for helper in _helpers_of(process):
            helper.kill()
        process.resume()
