"""Forks this process so that the child is independent of it: own session, default signals, no inherited files."""

import gc
import os
import signal
import subprocess
import sys
import traceback
from collections.abc import Callable

import psutil

from local.base.processes import module_command
from runtime.system.processes import FORK_IS_SAFE


def can_fork() -> bool:
    """Whether forking is safe here and now. A lock that another thread holds would stay locked in a fork."""
    return FORK_IS_SAFE and psutil.Process().num_threads() == 1


def spawn(descriptor: int, module: str, *arguments: str) -> subprocess.Popen[bytes]:
    """The slower alternative to `fork`: run `module` in a new interpreter, with `descriptor` as its standard input."""
    command, nowhere = module_command(module, *arguments), subprocess.DEVNULL
    return subprocess.Popen(command, stdin=descriptor, stdout=nowhere, stderr=nowhere, start_new_session=True)


def fork(work: Callable[[], None], *, keep: int, output: int | None = None) -> int:
    """Run `work` in a child process and return its pid. The child never returns from this call.

    `keep` is the only file descriptor that the child inherits. Its output goes to `output`, or nowhere.
    """
    from setproctitle import getproctitle

    # The library locates the command line on first use, which fails once the environment has been replaced.
    getproctitle()
    # No signal may reach the child while it still has this process's handlers.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    try:
        pid = os.fork()
        if pid == 0:
            os._exit(_run_child(work, keep, output))
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    return pid


def _run_child(work: Callable[[], None], keep: int, output: int | None) -> int:
    """Run `work` in the child, and return the exit status that the interpreter would use."""
    try:
        _detach(keep, output)
        work()
    except SystemExit as request:
        if isinstance(request.code, int | None):
            return request.code or 0
        os.write(2, f"{request.code}\n".encode(errors="replace"))
        return 1
    except BaseException:
        os.write(2, traceback.format_exc().encode(errors="replace"))
        return 1
    return 0


def _detach(keep: int, output: int | None) -> None:
    # If an inherited file object were garbage collected, it would close a descriptor that has since been reused.
    gc.freeze()
    os.setsid()
    signal.set_wakeup_fd(-1)
    for number in signal.valid_signals():
        if callable(signal.getsignal(number)):
            signal.signal(number, signal.SIG_DFL)
    nowhere = os.open(os.devnull, os.O_RDWR)
    os.dup2(nowhere, 0)
    for standard in (1, 2):
        os.dup2(nowhere if output is None else output, standard)
    for descriptor in [int(name) for name in os.listdir("/dev/fd")]:
        if descriptor > 2 and descriptor != keep:
            os.closerange(descriptor, descriptor + 1)
    # New objects, because the parent's may hold buffered text.
    sys.stdout, sys.stderr = (
        open(standard, "w", buffering=1, encoding="utf-8", errors="backslashreplace", closefd=False)  # noqa: SIM115
        for standard in (1, 2)
    )
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
