"""Starts, identifies, signals and waits for operating system processes.

Invariant: a process is signaled only if it is the one that was recorded, and for the directory that it was recorded in.
So a recycled pid is never killed, and the pid files in a copy of a directory refer to nothing.
"""

import contextlib
import json
import os
import re
import selectors
import signal
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from io import FileIO
from pathlib import Path
from typing import Any

import psutil

from local.base.errors import CommandError
from runtime.clock import SystemClock
from runtime.files import write_atomically
from runtime.system.lifeline import TiedProcess
from runtime.system.processes import UNREADABLE, exit_descriptor, identity_of, usable_cpus

# For a record without an identity. Correcting the wall clock shifts start times.
START_TIME_TOLERANCE_S = 2.0
# Only one rotated log is kept, so that a crash loop cannot fill the disk.
LOG_BYTES_MAX = 64 * 1024 * 1024
# The polling interval on systems where no file descriptor reports the exit of a process.
POLL_INTERVAL_S = 0.05
KILL_TIMEOUT_S = 10.0

# A wrapper that runs its arguments once a line arrives on standard input, and exits if the input closes first.
_GATE = ("/bin/sh", "-c", 'read -r line && exec "$@" </dev/null', "sh")


def usable_cores() -> int:
    return len(usable_cpus())


@dataclass(frozen=True, slots=True)
class ProcessRecord:
    """Identifies a process. Without an `identity`, it stands for one that has exited."""

    name: str
    pid: int
    identity: str = ""
    # Unix seconds. The previous release, which shares the pid files during an upgrade, knows only this.
    started_s: float = field(default=0.0, compare=False)

    def to_json(self, directory: Path | None = None) -> str:
        place = {"directory": str(directory.absolute()), "inode": _inode_of(directory)} if directory else {}
        return json.dumps(asdict(self) | place)

    @staticmethod
    def from_json(text: str, directory: Path | None = None) -> ProcessRecord | None:
        """Parse a record. Returns None if `text` is malformed, or was copied into `directory` from another one."""
        try:
            fields = json.loads(text)
            name, pid, started_s = str(fields["name"]), int(fields["pid"]), float(fields["started_s"])
            if directory and fields.get("inode") != _inode_of(directory):
                # Some file systems do not keep their inodes, so a copy must also have an original at another path.
                home = fields.get("directory") or _run_directory_of(pid)
                if home and os.path.exists(home) and not directory.samefile(home):
                    return None
        except ValueError, TypeError, KeyError:
            return None
        if "identity" in fields:
            return ProcessRecord(name, pid, str(fields["identity"]), started_s)
        current = identify(name, pid)
        is_same = current is not None and abs(current.started_s - started_s) <= START_TIME_TOLERANCE_S
        return current if is_same else ProcessRecord(name, pid)

    @property
    def is_alive(self) -> bool:
        """Whether this process, and not another with the same pid, is still running. A zombie counts as exited."""
        return identify(self.name, self.pid) == self


def _inode_of(path: Path) -> str:
    status = path.stat()
    return f"{status.st_dev}/{status.st_ino}"


def _run_directory_of(pid: int) -> Path | None:
    """Return the directory of a member's pid file, which the previous release does not record."""
    with contextlib.suppress(*UNREADABLE):
        if found := re.search(r" --config (/.+?)/\w+\.yaml --id ", " ".join(psutil.Process(pid).cmdline())):
            return Path(found[1], "run")
    return None


def identify(name: str, pid: int) -> ProcessRecord | None:
    """Return the record of the process that now has `pid`, or None if there is none or it has exited."""
    try:
        process = psutil.Process(pid)
        # A killed process shows as a zombie once its main thread is gone, but another thread may still be waiting for
        # the disk. Until that one exits, the process holds its ports and locks.
        if process.status() in (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD) and process.num_threads() <= 1:
            return None
        return ProcessRecord(name, pid, identity_of(process), process.create_time())
    # macOS denies access to the threads of a zombie.
    except psutil.Error, ValueError:
        return None


class ProcessTable:
    """The pid files in a data directory."""

    def __init__(self, run_folder: Path) -> None:
        self._folder = run_folder

    def _path(self, name: str) -> Path:
        return self._folder / f"{name}.pid"

    def add(self, record: ProcessRecord) -> None:
        write_atomically(self._path(record.name), record.to_json(self._folder) + "\n")

    def remove(self, record: ProcessRecord) -> None:
        """Delete the process's pid file, unless a newer process has overwritten it."""
        if (found := self._read(record.name)) is not None and found.pid == record.pid:
            self._path(record.name).unlink(missing_ok=True)

    def _read(self, name: str) -> ProcessRecord | None:
        try:
            return ProcessRecord.from_json(self._path(name).read_text(), self._folder)
        except FileNotFoundError, UnicodeDecodeError:
            return None

    def find(self, name: str) -> ProcessRecord | None:
        record = self._read(name)
        return record if record is not None and record.is_alive else None

    def live(self, names: Iterable[str]) -> list[ProcessRecord]:
        """Return the running processes among `names`, in the given order."""
        return [record for name in names if (record := self.find(name)) is not None]

    def all_live(self) -> list[ProcessRecord]:
        return self.live(path.stem for path in self._folder.glob("*.pid"))


def module_command(module: str, *arguments: str) -> list[str]:
    """Return the command line that runs one of Trizone's modules in a new process.

    Plain `-m MODULE` does not work: installed modules are not on sys.path by default (trizone_server.path), and a
    `node.py` or `router/` in the user's directory or on PYTHONPATH would shadow them.
    """
    return [sys.executable, "-P", "-m", "trizone_server.run", module, *arguments]


def member_command(module: str, settings_path: Path, name: str, *options: str) -> list[str]:
    """Return the command line of a node, router or cache node, with any extra `options` appended."""
    return module_command(module, "--config", str(settings_path), "--id", name, *options)


def start(
    command: Sequence[str],
    log_path: Path,
    *,
    die_with_parent: bool,
    pass_fds: Sequence[int] = (),
    held: bool = False,
    environment: Mapping[str, str] | None = None,
) -> subprocess.Popen[bytes]:
    """Start `command` in its own session, its output appended to `log_path`, with the file descriptors `pass_fds`.

    With `die_with_parent` its process group is killed when this process ends for any reason.
    A process that is `held` runs `command` only after `release`, and exits if this process ends first.
    `environment` is added to the variables of this process.
    """
    if held:
        command = [*_GATE, *command]
    with open_log(log_path) as log:
        options: dict[str, Any] = {
            "stdin": subprocess.PIPE if held else subprocess.DEVNULL,
            "stdout": log,
            "stderr": subprocess.STDOUT,
            "pass_fds": pass_fds,
            "env": {**os.environ, **(environment or {}), "PYTHONUNBUFFERED": "1"},
        }
        if die_with_parent:
            return TiedProcess(command, **options)
        # A Ctrl-C in the terminal reaches only the supervisor, which stops the processes in order.
        return subprocess.Popen(command, start_new_session=True, **options)


def open_log(path: Path) -> FileIO:
    """Open a log for a new process to append to, after rotating it if it is too large."""
    with contextlib.suppress(FileNotFoundError):
        if path.stat().st_size > LOG_BYTES_MAX:
            path.replace(path.with_suffix(".log.1"))
    log = path.open("a+b", buffering=0)
    _end_last_line(log.fileno())
    return log


def _end_last_line(log: int) -> None:
    """Terminate the log's last line, which SIGKILL may have cut short, so that new output starts on its own line."""
    size = os.fstat(log).st_size
    # A full disk must not prevent the start.
    with contextlib.suppress(OSError):
        if size and os.pread(log, 1, size - 1) != b"\n":
            os.write(log, b"\n")


def release(child: subprocess.Popen[bytes]) -> None:
    """Let a process that was started with `held` run its command."""
    assert child.stdin is not None, "the process was started with held=True"
    # The child may have been killed already.
    with contextlib.suppress(BrokenPipeError), child.stdin as gate:
        gate.write(b"\n")


def reap(child: subprocess.Popen[bytes]) -> None:
    """Collect a child that was killed. One that hangs, for example on a disk, is left behind."""
    with contextlib.suppress(subprocess.TimeoutExpired):
        child.wait(KILL_TIMEOUT_S)


def exit_text(code: int | None) -> str:
    """Describe an exit status in words that follow the process's name. `code` is None if the status is unknown."""
    if code is None:
        return "exited"
    if code >= 0:
        return f"terminated with exit status {code}"
    try:
        return f"was terminated by {signal.Signals(-code).name}"
    except ValueError:
        return f"was terminated by signal {-code}"


def send(record: ProcessRecord, number: signal.Signals) -> bool:
    """Send a signal to a process. Returns False if the process has already exited.

    If the process leads a group, SIGKILL goes to the whole group. Raises CommandError if another user owns the process.
    """
    if not record.is_alive:
        return False
    try:
        if number == signal.SIGKILL and os.getpgid(record.pid) == record.pid:
            # macOS also raises PermissionError if the whole group has just exited.
            with contextlib.suppress(PermissionError):
                os.killpg(record.pid, number)
                return True
        os.kill(record.pid, number)
    except ProcessLookupError:
        return False
    except PermissionError as error:
        raise CommandError(
            f"cannot signal {record.name} (pid {record.pid}): it belongs to another user",
            hint="run this as the user who started the cluster",
        ) from error
    return True


def wait_for_end(records: Sequence[ProcessRecord], timeout_s: float, wake: int | None = None) -> list[ProcessRecord]:
    """Wait until one of the processes exits, the file descriptor `wake` is readable, or the timeout expires.

    Returns the processes that have exited. They need not be children. With no processes and no `wake`, this just
    sleeps.
    """
    ended = [record for record in records if not record.is_alive]
    if ended:
        return ended
    deadline = SystemClock.monotonic() + timeout_s
    poll_s = timeout_s
    with selectors.DefaultSelector() as selector, contextlib.ExitStack() as opened:
        for record in records:
            if (handle := exit_descriptor(record.pid)) is None:
                poll_s = POLL_INTERVAL_S
            else:
                opened.callback(os.close, handle)
                selector.register(handle, selectors.EVENT_READ)
        if wake is not None:
            selector.register(wake, selectors.EVENT_READ)
        while True:
            left_s = deadline - SystemClock.monotonic()
            is_woken = bool(selector.select(max(0.0, min(left_s, poll_s))))
            ended = [record for record in records if not record.is_alive]
            if ended or is_woken or left_s <= poll_s:
                return ended


def wait_for_all(records: Sequence[ProcessRecord], timeout_s: float) -> None:
    """Wait until all the processes have exited or the timeout expires."""
    deadline = SystemClock.monotonic() + timeout_s
    for record in records:
        while record.is_alive and (left_s := deadline - SystemClock.monotonic()) > 0:
            wait_for_end([record], left_s)


def last_lines(path: Path, count: int) -> list[str]:
    """Return the last `count` lines of a log, or an empty list if the file does not exist."""
    try:
        with path.open("rb") as file:
            file.seek(0, os.SEEK_END)
            size = file.tell()
            # Log lines are rarely longer than 1 KiB. If they are, the result is truncated.
            file.seek(max(0, size - count * 1024))
            text = file.read().decode("utf-8", errors="replace")
    except FileNotFoundError:
        return []
    return text.splitlines()[-count:]
