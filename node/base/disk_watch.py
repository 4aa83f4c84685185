"""Detects that the syncs or the reads of a disk hang, and tells that from a slow disk (docs/decisions/0044). Pure.

Invariant: time in which this process did not run, such as after SIGSTOP or while the machine slept, does not count
against an operation, which may finish as soon as the process resumes.
"""

import math
from typing import Final

from runtime.logs import get_logger

log = get_logger()

# An operation is overdue once it has run for the watch's timeout, which is never shorter than this.
TIMEOUT_S_MIN: Final = 1.0
# A disk that completes an operation within this many timeouts is only slow. For SLOW_FOR_S, an overdue operation
# then hangs only after twice as long as that one took. Otherwise a cluster of slow disks would serve nothing.
SLOW_TIMEOUTS_MAX: Final = 3
SLOW_FOR_S: Final = 60.0
# A longer gap between two polls means that the process itself was suspended.
POLL_GAP_MAX_S: Final = 1.0


class DiskWatch:
    """Times the running operations of one kind. While there are any, `poll` must be called frequently."""

    def __init__(self, kind: str, timeout_s: float) -> None:
        """`kind` is "sync" or "read"."""
        self._kind = kind
        self._timeout_s = max(timeout_s, TIMEOUT_S_MIN)
        # The start times of the running operations by their numbers, oldest first.
        self.running: dict[int, float] = {}
        # As of the last poll.
        self.is_overdue = self.is_hung = False
        self._number = 0
        self._polled_at = self._suspended_s = 0.0
        self._extended_timeout_s = self._extended_until = 0.0
        # When an operation was last overdue, and whether there had been a separate stall shortly before.
        self._overdue_at = -math.inf
        self._is_recurring = False

    def _without_suspensions(self, now: float) -> float:
        if self.running and now - self._polled_at > POLL_GAP_MAX_S:
            self._suspended_s += now - self._polled_at
        self._polled_at = now
        return now - self._suspended_s

    def _timeout_at(self, now: float) -> float:
        return self._extended_timeout_s if now < self._extended_until else self._timeout_s

    def is_slow(self, now: float) -> bool:
        """Whether an operation is overdue, or the disk has stalled repeatedly, the last time within SLOW_FOR_S."""
        return self.is_overdue or now < self.slow_until

    @property
    def slow_until(self) -> float:
        return self._overdue_at + SLOW_FOR_S if self._is_recurring else -math.inf

    def started(self, now: float) -> int:
        """Start timing an operation, and return its number."""
        self._number += 1
        self.running[self._number] = self._without_suspensions(now)
        return self._number

    def ended(self, number: int, now: float) -> float:
        """Stop timing an operation, and return its duration in seconds."""
        took_s = self._without_suspensions(now) - self.running.pop(number)
        if self._timeout_s / 2 < took_s <= SLOW_TIMEOUTS_MAX * self._timeout_s:
            self._extended_timeout_s = max(2 * took_s, self._timeout_at(now))
            self._extended_until = now + SLOW_FOR_S
        return took_s

    def poll(self, now: float) -> float:
        """Update the flags. Return how long the oldest operation has been running, or 0 if there is none."""
        waited_s = self._without_suspensions(now) - next(iter(self.running.values())) if self.running else 0.0
        was_overdue, self.is_overdue = self.is_overdue, waited_s > self._timeout_s
        if self.is_overdue:
            if not was_overdue:
                # A slow disk may have been idle for as long as it counted as slow.
                self._is_recurring = now < self._overdue_at + SLOW_FOR_S * (2 if self._is_recurring else 1)
            self._overdue_at = now
        was_hung, self.is_hung = self.is_hung, waited_s > self._timeout_at(now)
        if self.is_hung and not was_hung:
            log.error(f"{self._kind}_overdue", waited_s=round(waited_s, 1))
        return waited_s
