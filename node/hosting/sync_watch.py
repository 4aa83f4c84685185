"""Detects a disk sync that is slow or hung. Pure.

Invariant: time in which this process did not run, such as after SIGSTOP or while the machine slept, does not count
against the sync, which may finish as soon as the process resumes.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from runtime.logs import get_logger

log = get_logger()

# A sync that takes longer than this is considered hung, and the process stops.
SYNC_STUCK_S: Final = 30.0
# A longer gap between two polls means that the process itself was suspended.
POLL_GAP_MAX_S: Final = 1.0


class SyncWatch:
    __slots__ = ("_polled_at", "is_overdue", "started_at")

    def __init__(self) -> None:
        self.started_at: float | None = None
        # Whether the running sync has already been logged as overdue.
        self.is_overdue = False
        self._polled_at = 0.0

    def started(self, now: float) -> None:
        self.started_at = self._polled_at = now

    def ended(self, now: float) -> float:
        """Stop measuring, and return the duration of the sync in seconds, or 0 if none was running."""
        started_at, self.started_at = self.started_at, None
        self.is_overdue = False
        return now - started_at if started_at is not None else 0.0

    def is_late(self, now: float, overdue_s: float, led: Callable[[], list[int]]) -> bool:
        """Whether the running sync has taken longer than `overdue_s`. Raises TimeoutError after SYNC_STUCK_S.

        `led` returns the partitions that this node leads, for the log message.
        """
        waited_s = self.waited_s(now)
        if waited_s > SYNC_STUCK_S:
            raise TimeoutError(f"a disk sync has not completed after {waited_s:.0f} s")
        if waited_s > overdue_s and not self.is_overdue:
            log.error("sync_overdue", waited_s=round(waited_s, 1), led=led())
            self.is_overdue = True
        return waited_s > overdue_s

    def waited_s(self, now: float) -> float:
        """Return how long the running sync has taken, excluding process suspensions, or 0 if none is running."""
        if self.started_at is None:
            return 0.0
        gap_s = now - self._polled_at
        if gap_s > POLL_GAP_MAX_S:
            self.started_at += gap_s
        self._polled_at = now
        return now - self.started_at
