"""The directory of a temporary cluster: creating it, recognizing it, and removing it with all its processes.

    trizone-temporary-XXXXXXXX/
        temporary   contains the path of this directory, so that a copy is never taken for a temporary cluster
        detached    exists if the cluster outlives the process that started it
        keys/       the root key, once it is needed
        control/    the control API's address, process and uploaded seeds (local.control)
        data/       an ordinary data directory (local.data_dir.folder)

Invariant: only a directory whose marker names it is ever removed.
"""

import contextlib
import fcntl
import os
import secrets
import shutil
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import psutil

from local.base.processes import KILL_TIMEOUT_S, ProcessRecord, ProcessTable, identify, wait_for_all
from runtime.system.processes import UNREADABLE

PREFIX: Final = "trizone-temporary-"
# Set for the command of `trizone run`, whose processes inherit it. The value is the directory.
OWNER_VARIABLE: Final = "TRIZONE_RUN"
COMMAND: Final = "command"
_MARKER: Final = "temporary"
_DETACHED: Final = "detached"
# How long the processes that a command leaves behind get to exit after SIGTERM.
GRACE_S: Final = 2.0
_ATTEMPTS: Final = 5


@contextlib.contextmanager
def locked(directory: Path) -> Iterator[None]:
    """Mark the directory as in use. Raises BlockingIOError if another process has done so."""
    handle = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    finally:
        os.close(handle)


def new_path() -> Path:
    """Return an unused path for `create`."""
    return Path(tempfile.gettempdir()).resolve() / f"{PREFIX}{secrets.token_hex(6)}"


@contextlib.contextmanager
def create(directory: Path) -> Iterator[None]:
    """Create the directory, and protect it from `remove_abandoned` until the block ends."""
    directory.mkdir(mode=0o700)
    with locked(directory):
        try:
            (directory / _MARKER).write_bytes(os.fsencode(directory))
        except OSError:
            shutil.rmtree(directory, ignore_errors=True)
            raise
        yield


def detach(directory: Path) -> None:
    """Keep the cluster until `trizone down` removes it."""
    (directory / _DETACHED).touch()


def is_detached(directory: Path) -> bool:
    return (directory / _DETACHED).exists()


def is_temporary(directory: Path) -> bool:
    """Whether `create` made this directory."""
    try:
        return directory.name.startswith(PREFIX) and (directory / _MARKER).read_bytes() == os.fsencode(directory)
    except OSError:
        return False


def remove_abandoned(parent: Path) -> None:
    """Remove this user's directories whose owner and janitor were both killed, for instance by a reboot."""
    for directory in parent.glob(f"{PREFIX}*"):
        with contextlib.suppress(OSError):
            if directory.lstat().st_uid == os.geteuid() and is_temporary(directory):
                with locked(directory):
                    if not is_detached(directory):
                        remove(directory)


def remove(directory: Path) -> None:
    """End every process that belongs to the directory, then delete it."""
    if not is_temporary(directory):
        # `create` may have been interrupted before it wrote the marker.
        with contextlib.suppress(OSError):
            directory.rmdir()
        return
    end_command(directory)
    # Retry, because another command may start a node or write a file during the deletion.
    for _ in range(_ATTEMPTS):
        run_folders = [directory / "control", *directory.glob("data/run"), *directory.glob("data/*/run")]
        members = [record for folder in run_folders for record in ProcessTable(folder).all_live()]
        _signal(_with_descendants(members), signal.SIGKILL, KILL_TIMEOUT_S)
        # The marker is deleted last, so that a later call can finish an interrupted removal.
        shutil.rmtree(directory / "data", ignore_errors=True)
        if not (directory / "data").exists():
            shutil.rmtree(directory, ignore_errors=True)
            return


def end_command(directory: Path) -> None:
    """End the command of `trizone run` and every process that it started, including those that became daemons."""
    if not (directory / "run").exists():
        return
    if command := ProcessTable(directory / "run").find(COMMAND):
        record_group(command.pid, directory)
    signals = [(signal.SIGTERM, GRACE_S), *[(signal.SIGKILL, KILL_TIMEOUT_S)] * _ATTEMPTS]
    left: list[ProcessRecord] = []
    for number, timeout_s in signals:
        left = _with_descendants([*left, *ProcessTable(directory / "run").all_live(), *_started_by_command(directory)])
        if not left:
            break
        _signal(left, number, timeout_s)
    shutil.rmtree(directory / "run", ignore_errors=True)


def record_group(group: int, directory: Path) -> None:
    """Write a pid file for each process in `group`, so that `end_command` finds it without reading its environment.

    The environment may be unreadable: a server can overwrite it with a process title, and macOS hides the environment
    of system programs.
    """
    for pid in psutil.pids():
        with contextlib.suppress(OSError):
            # macOS lists its kernel as pid 0, but getpgid(0) refers to the calling process.
            if pid and os.getpgid(pid) == group and (record := identify(f"{COMMAND}-{pid}", pid)):
                ProcessTable(directory / "run").add(record)


def _started_by_command(directory: Path) -> Iterator[ProcessRecord]:
    for pid in psutil.pids():
        with contextlib.suppress(*UNREADABLE):
            if psutil.Process(pid).environ().get(OWNER_VARIABLE) == str(directory) and (
                found := identify(COMMAND, pid)
            ):
                yield found


def _with_descendants(records: list[ProcessRecord]) -> list[ProcessRecord]:
    found = {record.pid: record for record in records if record.is_alive}
    for pid in list(found):
        with contextlib.suppress(psutil.Error):
            children = psutil.Process(pid).children(recursive=True)
            found |= {child.pid: record for child in children if (record := identify(found[pid].name, child.pid))}
    # `trizone down` may have been started by the command.
    found.pop(os.getpid(), None)
    return list(found.values())


def _signal(records: list[ProcessRecord], number: signal.Signals, timeout_s: float) -> None:
    signaled = []
    for record in records:
        # A process that was started with sudo cannot be ended.
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(record.pid, number)
            signaled.append(record)
    wait_for_all(signaled, timeout_s)
