"""The duties of process 1 in a container: pass on signals, and reap the processes whose parents have exited.

The supervisor cannot do this itself, because reaping every child would take the exit statuses that it waits for.
"""

from __future__ import annotations

import os
import signal
from typing import Final

from local.signals import STOP_SIGNALS

# Linux's SI_KERNEL. A terminal sends Ctrl-C to the child too, and a second one would kill the cluster.
_SENT_BY_TERMINAL: Final = 0x80


def fork_init() -> None:
    """Return in a child process. The calling process stays behind as init, and exits with that child's status."""
    handled = {*STOP_SIGNALS, signal.SIGCHLD}
    previous = signal.pthread_sigmask(signal.SIG_BLOCK, handled)
    child = os.fork()
    if child == 0:
        signal.pthread_sigmask(signal.SIG_SETMASK, previous)
        return
    while True:
        received = signal.sigwaitinfo(handled)
        if received.si_signo == signal.SIGCHLD:
            _reap(child)
        elif received.si_code != _SENT_BY_TERMINAL or received.si_signo != signal.SIGINT:
            os.kill(child, received.si_signo)


def _reap(child: int) -> None:
    """Reap every process that has exited, and exit if `child` is one of them."""
    while (ended := os.waitpid(-1, os.WNOHANG))[0]:
        if ended[0] == child:
            code = os.waitstatus_to_exitcode(ended[1])
            os._exit(code if code >= 0 else 128 - code)
