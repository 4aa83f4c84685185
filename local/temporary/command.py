"""Runs the command of `trizone run`, and passes signals on to it.

Invariant: the command gets each signal once. At a terminal, it shares this process's group, so that it can read the
keyboard, and Ctrl-C reaches it directly. Elsewhere it has a group of its own, and all of that group is signaled.
"""

import contextlib
import errno
import os
import shutil
import signal
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from local.base.errors import CommandError, InterruptedByUser
from local.base.processes import ProcessTable, identify
from local.base.signals import StopRequests
from local.data_dir.temporary import COMMAND, OWNER_VARIABLE, end_command, record_group
from runtime.system.signals import receiving

# The exit statuses that a shell uses.
EXIT_CANNOT_EXECUTE: Final = 126
EXIT_NOT_FOUND: Final = 127
EXIT_SIGNALED: Final = 128

_FORWARDED: Final = {signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2}
# Python ignores these signals, and the command must not inherit that.
_RESTORED: Final = (signal.SIGPIPE, signal.SIGXFSZ)
# A library's thread can receive a signal in place of the main thread. The wait then only ends by this timeout.
_CHECK_INTERVAL_S: Final = 0.2


def require_program(name: str) -> None:
    """Raises CommandError unless `name` can be executed, so that a typo is reported before a cluster starts."""
    if shutil.which(name) is None:
        number = errno.EACCES if os.sep in name and os.path.exists(name) else errno.ENOENT
        raise cannot_run(name, OSError(number, os.strerror(number)))


def cannot_run(name: str, error: OSError) -> CommandError:
    if error.errno != errno.ENOENT:
        hint = "check that it is executable and, if it is a script, that it starts with #!"
        return CommandError(f"cannot run {name!r}: {error.strerror}", hint=hint, exit_code=EXIT_CANNOT_EXECUTE)
    hint = "check its name and the PATH; a line of shell code needs `sh -c '...'`"
    return CommandError(f"command not found: {name!r}", hint=hint, exit_code=EXIT_NOT_FOUND)


def run_command(command: Sequence[str], environment: Mapping[str, str], directory: Path, stops: StopRequests) -> int:
    """Run the command, end whatever it leaves running, and return its exit status as a shell would report it."""
    shares_group = _has_terminal()
    (directory / "run").mkdir()
    # If SIGCHLD is ignored, the kernel discards the exit status.
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    with receiving(_FORWARDED | {signal.SIGCHLD}) as receive, contextlib.ExitStack() as stack:
        stack.callback(end_command, directory)
        if stops.take():
            raise InterruptedByUser
        pid = _spawn(command, {**environment, OWNER_VARIABLE: str(directory)}, shares_group=shares_group)
        if record := identify(COMMAND, pid):
            ProcessTable(directory / "run").add(record)
        while not (ended := os.waitpid(pid, os.WNOHANG))[0]:
            received = receive(_CHECK_INTERVAL_S)
            if received is None:
                number = signal.SIGTERM if stops.take() else 0
            else:
                has_it = shares_group and received.is_from_keyboard
                number = 0 if has_it or received.number == signal.SIGCHLD else received.number
            if number:
                with contextlib.suppress(ProcessLookupError, PermissionError):
                    os.kill(pid if shares_group else -pid, number)
        if not shares_group:
            record_group(pid, directory)
    status = os.waitstatus_to_exitcode(ended[1])
    return status if status >= 0 else EXIT_SIGNALED - status


def _has_terminal() -> bool:
    try:
        os.close(os.open("/dev/tty", os.O_RDONLY | os.O_NONBLOCK))
    except OSError:
        return False
    return True


def _spawn(command: Sequence[str], environment: Mapping[str, str], *, shares_group: bool) -> int:
    group = os.getpgrp() if shares_group else 0
    try:
        return os.posix_spawnp(
            command[0], list(command), environment, setpgroup=group, setsigmask=(), setsigdef=_RESTORED
        )
    except OSError as error:
        raise cannot_run(command[0], error) from error
