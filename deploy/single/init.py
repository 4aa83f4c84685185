"""The duties of process 1 in a container: forward signals, and reap orphaned processes.

The supervisor cannot be process 1 itself. Reaping every child would consume the exit statuses of the nodes and routers,
which the supervisor needs.
"""

import os
import signal
from typing import Final

from local.base.signals import STOP_SIGNALS
from runtime.system.signals import receiving

_WAIT_S: Final = 3600.0


def fork_init() -> None:
    """Fork, and return in the child. The parent never returns: it acts as init and exits with the child's status."""
    with receiving({*STOP_SIGNALS, signal.SIGCHLD}) as receive:
        child = os.fork()
        while child:
            received = receive(_WAIT_S)
            if received is None or received.number == signal.SIGCHLD:
                _reap(child)
            # The child gets a terminal's Ctrl-C directly, and a second Ctrl-C would kill the cluster.
            elif not received.is_from_keyboard:
                os.kill(child, received.number)


def _reap(child: int) -> None:
    """Reap every process that has exited, and exit if `child` is one of them."""
    while (ended := os.waitpid(-1, os.WNOHANG))[0]:
        if ended[0] == child:
            code = os.waitstatus_to_exitcode(ended[1])
            os._exit(code if code >= 0 else 128 - code)
