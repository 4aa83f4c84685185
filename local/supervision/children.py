"""Stops and kills a cluster's processes, and reaps those that this process started.

Owned by local.supervision.supervisor. Invariant: a process is reported as stopped only after it has exited.
"""

import contextlib
import resource
import signal
import subprocess
from collections.abc import Callable, Sequence

from local.base.errors import CommandError
from local.base.processes import KILL_TIMEOUT_S, ProcessRecord, ProcessTable, exit_text, identify, send, wait_for_end
from local.base.signals import StopRequests
from local.forking.client import ForkedProcess
from runtime.clock import SystemClock
from runtime.open_files import allow_open_files

# A process gets its drain time plus this margin to exit, and is then killed with SIGKILL.
STOP_MARGIN_S = 2.0
_OPEN_FILES_WANTED = 1024
_DELIBERATE_EXITS = (None, 0, -signal.SIGTERM, -signal.SIGKILL)

Child = subprocess.Popen[bytes] | ForkedProcess


def allow_many_children() -> None:
    """Raise the limit on open files, which is 256 on macOS. The supervisor needs a few descriptors per child."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    # Asking for more would log a warning into the command's output.
    allow_open_files(_OPEN_FILES_WANTED if hard == resource.RLIM_INFINITY else min(hard, _OPEN_FILES_WANTED))


class Children:
    """The processes in a data directory's pid files, including those that other commands started."""

    def __init__(
        self, table: ProcessTable, stops: StopRequests, drain_ms: int, report: Callable[[str, str], None]
    ) -> None:
        """`report` is called with the name of a process and a description of how it ended."""
        self._table = table
        self._stops = stops
        self._timeout_s = drain_ms / 1000 + STOP_MARGIN_S
        self._report = report
        self._own: dict[int, Child] = {}
        self._names: dict[int, str] = {}
        self._clock = SystemClock()

    def add(self, name: str, child: Child) -> None:
        """Register a child of this process, so that it can be reaped."""
        self._own[child.pid] = child
        self._names[child.pid] = name

    def crashed(self) -> list[ProcessRecord]:
        """The children that have exited with an error, as opposed to being stopped or killed."""
        ended = [ProcessRecord(name, pid) for pid, name in self._names.items() if identify(name, pid) is None]
        return [record for record in ended if self.exit_code(record) not in _DELIBERATE_EXITS]

    def exit_code(self, record: ProcessRecord) -> int | None:
        """The exit status of a process that has ended, negative for a signal. Only known if this process started it."""
        child = self._own.get(record.pid)
        try:
            return None if child is None else child.wait(KILL_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            return None

    def exit_status(self, record: ProcessRecord) -> str:
        return exit_text(self.exit_code(record))

    def stop(self, records: Sequence[ProcessRecord]) -> None:
        """Send SIGTERM, allow time to drain, and then send SIGKILL. Another stop signal cuts the wait short."""
        # Discard the signal that caused this stop, so that only a new one ends the wait.
        self._stops.take()
        left = [record for record in records if send(record, signal.SIGTERM) or self._forget(record)]
        deadline = self._clock.monotonic() + self._timeout_s
        is_interrupted = False
        while left and not is_interrupted and self._clock.monotonic() < deadline:
            for record in wait_for_end(left, deadline - self._clock.monotonic(), self._stops.wake):
                left.remove(record)
                self._forget(record)
                self._report(record.name, "stopped")
            is_interrupted = self._stops.take()
        if left:
            late = f"did not stop within {self._timeout_s:g} s and was killed"
            self.kill(left, "killed immediately" if is_interrupted else late)

    def kill(self, records: Sequence[ProcessRecord], how: str = "killed") -> None:
        """Send SIGKILL, and wait until the processes have exited. Raises CommandError if any keeps running."""
        left = [record for record in records if send(record, signal.SIGKILL) or self._forget(record)]
        deadline = self._clock.monotonic() + KILL_TIMEOUT_S
        while left:
            for record in wait_for_end(left, max(0.0, deadline - self._clock.monotonic())):
                left.remove(record)
                self._forget(record)
                self._report(record.name, how)
            if left and self._clock.monotonic() >= deadline:
                names = ", ".join(f"{record.name} (pid {record.pid})" for record in left)
                raise CommandError(f"still running after SIGKILL: {names}", hint="check for an unresponsive disk")

    def _forget(self, record: ProcessRecord) -> bool:
        """Remove the process's pid file, and reap it if it is a child. Always returns False, for use in a condition."""
        # A leftover pid file is harmless, because readers check that its process is still alive.
        with contextlib.suppress(OSError):
            self._table.remove(record)
        self._names.pop(record.pid, None)
        # Closing a child waits for it without a limit, so first make sure that it has exited.
        if self.exit_code(record) is not None:
            with self._own[record.pid]:
                del self._own[record.pid]
        return False
