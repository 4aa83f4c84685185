"""Processes, CPUs and priorities."""

import os
import signal
import sys
from contextlib import suppress
from typing import Final

import psutil

from runtime.system import USES_LINUX
from runtime.system.machine import boot_id

# On macOS, a fork that does not call exec can crash once a library has loaded one of Apple's frameworks.
FORK_IS_SAFE: Final = USES_LINUX
# The linker's options for a Python extension.
EXTENSION_FLAGS: Final = ("-bundle", "-undefined", "dynamic_lookup") if sys.platform == "darwin" else ("-shared",)
# What psutil raises for a command line or an environment that it cannot read. The last two occur on macOS.
UNREADABLE: Final = (psutil.Error, OSError, SystemError)

_PR_SET_PDEATHSIG: Final = 1
_LOWEST_PRIORITY: Final = 19
_BOOT_ID: Final = boot_id() if USES_LINUX else ""


def identity_of(process: psutil.Process) -> str:
    """Return a string that no other process has, even after a reboot, and that does not depend on the wall clock."""
    # psutil hashes the pid and the kernel's own start time, which Linux counts from the boot.
    return f"{_BOOT_ID}/{hash(process)}"


def exit_descriptor(pid: int) -> int | None:
    """Return a file descriptor that becomes readable when the process exits, or None if the caller must poll."""
    if sys.platform == "linux" and USES_LINUX:
        # Some builds of Python lack the function, and some containers forbid the call.
        with suppress(AttributeError, OSError):
            return os.pidfd_open(pid)
    return None


def die_with(parent: int) -> None:
    """Have the kernel kill this forked process when its parent, whose pid is `parent`, exits."""
    import ctypes

    assert FORK_IS_SAFE, "only Linux has prctl"
    ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    # If the parent has exited already, no signal will come.
    if os.getppid() != parent:
        sys.exit(1)


def set_title(title: str) -> None:
    """Set the command line that `ps` shows for a forked process. A no-op on systems where Trizone does not fork."""
    if FORK_IS_SAFE:
        from setproctitle import setproctitle

        setproctitle(title)


def usable_cpus() -> set[int]:
    """Return the ids of the CPUs that this process and its children may use."""
    if sys.platform == "linux" and USES_LINUX:
        return os.sched_getaffinity(0)
    return set(range(os.cpu_count() or 1))


def lower_priority() -> None:
    """Let this process and its children run only on otherwise idle CPUs."""
    os.nice(_LOWEST_PRIORITY)
    if sys.platform == "linux" and USES_LINUX:
        with suppress(AttributeError, OSError):
            os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
        # Many systems first share the CPU equally among sessions, and apply priorities only within each session.
        if os.getsid(0) == os.getpid():
            with suppress(OSError), open("/proc/self/autogroup", "w", encoding="ascii") as group:
                group.write(str(_LOWEST_PRIORITY))
