"""Tracks the user-visible status of a trigger, which is saved with its checkpoints.

Invariant: however much a function prints, the status and the log grow by a bounded amount per second.
"""

from collections.abc import Callable
from typing import Final

from runtime.clock import Clock
from runtime.logs import get_logger
from services.jobs.table import Job
from services.triggers.specs import FIRST_STATUS

log = get_logger()

TEXT_CHARACTERS_MAX: Final = 1000
LOG_LINES_A_SECOND_MAX: Final = 100
LOG_CHARACTERS_A_SECOND_MAX: Final = 100_000
# Log events that `trizone trigger logs` shows.
PRINTED: Final = "function_printed"
FAILED: Final = "trigger_failed"
WITHHELD: Final = "[not logged, because the table is encrypted; the trigger's status has the latest output and error]"


class TriggerStatus:
    """Updates a trigger's status in `fields`, which is part of the job's progress, and logs errors and output."""

    def __init__(self, job: Job, clock: Clock, is_encrypted: Callable[[], bool] = lambda: False) -> None:
        """While the table `is_encrypted`, errors and output are kept out of the log, because they may quote items."""
        self._is_encrypted = is_encrypted
        self.fields = job.progress["status"] = FIRST_STATUS | job.progress.get("status", {})
        if job.progress.pop("declined", False):
            self.fields["result"] = "OK" if self.fields["delivered"] else FIRST_STATUS["result"]
        self._progress = job.progress
        self._id = job.id
        self._clock = clock
        self._second = self._lines = self._characters = 0
        # The current problem of each lane, so that a lane that succeeds cannot hide another that is stuck.
        self._problems: dict[object, str] = {}

    def error(self, reason: str, lane: object = None) -> None:
        """Record an error. If `lane` is given, the error remains the trigger's result until that lane recovers."""
        reason = reason[:TEXT_CHARACTERS_MAX]
        self.fields["errors"] += 1
        self.fields.update(result=f"PROBLEM: {reason}", last_error=reason, last_error_at_ms=self._clock.wall_ms())
        if lane is not None:
            self._problems[lane] = self.fields["result"]
        if self._loggable(reason) is not None:
            log.warning(FAILED, trigger=self._id, reason=WITHHELD if self._is_encrypted() else reason)

    def declined(self, reason: str) -> None:
        """Report that this worker cannot run the trigger. The status shows `reason` until some worker can run it."""
        self.error(reason)
        self._progress["declined"] = True

    @property
    def is_blocked(self) -> bool:
        """Whether a lane or reader is waiting to retry."""
        return bool(self._problems)

    def finished(self, lane: object, *, delivered: int = 0, discarded: int = 0) -> None:
        """Clear a lane's problem, and count the records that it has delivered or discarded."""
        self._problems.pop(lane, None)
        self.fields["delivered"] += delivered
        self.fields["discarded"] += discarded
        if delivered:
            self.fields["result"] = next(iter(self._problems.values()), "OK")

    def recovered(self, reader: object) -> None:
        """Clear the problem that `error` recorded for this reader."""
        if self._problems.pop(reader, None):
            self.fields["result"] = next(iter(self._problems.values()), "OK")

    def printed(self, output: bytes) -> None:
        lines = output.decode(errors="replace").rstrip().splitlines()
        if lines:
            self.fields.update(last_output=lines[-1][:TEXT_CHARACTERS_MAX], last_output_at_ms=self._clock.wall_ms())
        for line in [WITHHELD] if lines and self._is_encrypted() else lines:
            if (text := self._loggable(line)) is None:
                break
            log.info(PRINTED, trigger=self._id, text=text)

    def _loggable(self, line: str) -> str | None:
        """Truncate a line to what may still be logged this second. Returns None once the limit was reported."""
        second = int(self._clock.monotonic())
        if second != self._second:
            self._second, self._lines, self._characters = second, 0, 0
        if self._lines > LOG_LINES_A_SECOND_MAX:
            return None
        characters_left = LOG_CHARACTERS_A_SECOND_MAX - self._characters
        self._lines += 1
        self._characters += len(line)
        if self._lines > LOG_LINES_A_SECOND_MAX or len(line) > characters_left:
            self._lines = LOG_LINES_A_SECOND_MAX + 1
            return f"{line[:characters_left]} [output limit reached; further output in this second is not logged]"
        return line
