"""Stops and kills a cluster's processes, and reaps those that this process started.

Owned by local.supervision.supervisor. Invariant: a process is reported as stopped only after it has exited.
"""

from __future__ import annotations

import contextlib
import resource
import signal
import subprocess
from collections.abc import Callable, Sequence

from local.base.errors import CommandError
from local.base.processes import ProcessRecord, ProcessTable, exit_text, identify, send, wait_for_end
from local.base.signals import StopRequests
from local.forking.client import ForkedProcess
from runtime.clock import SystemClock
from runtime.open_files import allow_open_files

# A process gets its own drain time and this to end; then SIGKILL.
STOP_MARGIN_S = 2.0
KILL_TIMEOUT_S = 10.0
_OPEN_FILES_WANTED = 1024
_DELIBERATE_EXITS = (None, 0, -signal.SIGTERM, -signal.SIGKILL)

Child = subprocess.Popen[bytes] | ForkedProcess


def allow_many_children() -> None:
    """Raise the limit on open files, which is 256 on macOS. Every child takes a few descriptors of this process."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    # Asking for more would log a warning into the command's output.
    allow_open_files(_OPEN_FILES_WANTED if hard == resource.RLIM_INFINITY else min(hard, _OPEN_FILES_WANTED))


class Children:
    """The processes in one table of pid files, whichever command started them."""

    def __init__(
        self, table: ProcessTable, stops: StopRequests, drain_ms: int, report: Callable[[str, str], None]
    ) -> None:
        """`report` takes the name of a process and what happened to it."""
        self._table = table
        self._stops = stops
        self._timeout_s = drain_ms / 1000 + STOP_MARGIN_S
        self._report = report
        self._own: dict[int, Child] = {}
        self._names: dict[int, str] = {}
        self._clock = SystemClock()

    def add(self, name: str, child: Child) -> None:
        """Remember a process that this one has started."""
        self._own[child.pid] = child
        self._names[child.pid] = name

    def crashed(self) -> list[ProcessRecord]:
        """The children that have exited with an error, as opposed to being stopped or killed."""
        ended = [ProcessRecord(name, pid, 0.0) for pid, name in self._names.items() if identify(name, pid) is None]
        return [record for record in ended if self.exit_code(record) not in _DELIBERATE_EXITS]

    def exit_code(self, record: ProcessRecord) -> int | None:
        """The exit status of a process that has ended, negative for a signal. Only known if this process started it."""
        child = self._own.get(record.pid)
        try:
            return None if child is None else child.wait(KILL_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            return None

    def exit_status(self, record: ProcessRecord) -> str:
        """The same in words."""
        return exit_text(self.exit_code(record))

    def stop(self, records: Sequence[ProcessRecord]) -> None:
        """SIGTERM, time to drain, then SIGKILL; a further Ctrl-C ends the waiting."""
        # Of the signals so far one is why we are here.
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
        """SIGKILL, and wait until they have exited. Raises CommandError if one does not."""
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
        """Remove its pid file and reap it if it is our child. False, for use in a condition."""
        # A pid file that stays names a process that has ended: nobody takes it for a live one.
        with contextlib.suppress(OSError):
            self._table.remove(record)
        self._names.pop(record.pid, None)
        child = self._own.pop(record.pid, None)
        if child is not None:
            with child:
                child.wait()
        return False
