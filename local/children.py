"""Stops and kills a cluster's processes, and reaps those that this process started.

Owned by local.supervisor. Invariant: a process is reported as stopped only after it has exited.
"""

from __future__ import annotations

import contextlib
import signal
import subprocess
from collections.abc import Callable, Sequence

from local.errors import CommandError
from local.processes import ProcessRecord, ProcessTable, exit_text, send, wait_for_end
from local.signals import StopRequests
from runtime.clock import SystemClock

# A process gets its own drain time and this to end; then SIGKILL.
STOP_MARGIN_S = 2.0
KILL_TIMEOUT_S = 10.0


class Children:
    """The processes in one table of pid files, whichever command started them."""

    def __init__(
        self, table: ProcessTable, stops: StopRequests, drain_ms: int, report: Callable[[str, str], None]
    ) -> None:
        """`report` takes the name of a process and what happened to it."""
        self._table = table
        self._stops = stops
        self._patience_s = drain_ms / 1000 + STOP_MARGIN_S
        self._report = report
        self._own: dict[int, subprocess.Popen[bytes]] = {}
        self._clock = SystemClock()

    def add(self, child: subprocess.Popen[bytes]) -> None:
        """Remember a process that this one has started."""
        self._own[child.pid] = child

    def exit_status(self, record: ProcessRecord) -> str:
        """How a process ended. Only its parent is told."""
        child = self._own.get(record.pid)
        return "exited" if child is None else exit_text(child, KILL_TIMEOUT_S)

    def stop(self, records: Sequence[ProcessRecord]) -> None:
        """SIGTERM, time to drain, then SIGKILL; a further Ctrl-C ends the waiting."""
        # Of the signals so far one is why we are here.
        self._stops.take()
        left = [record for record in records if send(record, signal.SIGTERM) or self._forget(record)]
        deadline = self._clock.monotonic() + self._patience_s
        impatient = False
        while left and not impatient and self._clock.monotonic() < deadline:
            for record in wait_for_end(left, deadline - self._clock.monotonic(), self._stops.wake):
                left.remove(record)
                self._forget(record)
                self._report(record.name, "stopped")
            impatient = self._stops.take()
        if left:
            late = f"did not stop within {self._patience_s:g} s and was killed"
            self.kill(left, "killed immediately" if impatient else late)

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
        child = self._own.pop(record.pid, None)
        if child is not None:
            with child:
                child.wait()
        return False
