"""How long the sync under way has kept a running process waiting. Pure.

Asked by node.syncs at every tick of its timer. Invariant: time in which this process did not run (stopped by a signal,
a machine that slept) is not the disk's: its sync may end with the next thing that happens.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from runtime.logs import get_logger

log = get_logger()

# A sync that takes longer than this will not end: the process stops, and its replicas are rebuilt elsewhere or later.
SYNC_STUCK_S: Final = 30.0
# Looks further apart than this: the process itself stood still.
POLL_GAP_MAX_S: Final = 1.0


class SyncWatch:
    """The sync under way, if there is one."""

    __slots__ = ("_polled_at", "is_overdue", "started_at")

    def __init__(self) -> None:
        self.started_at: float | None = None
        # Told already, until the sync ends.
        self.is_overdue = False
        self._polled_at = 0.0

    def started(self, now: float) -> None:
        """A sync begins."""
        self.started_at = self._polled_at = now

    def ended(self, now: float) -> float:
        """It is over; returns how long it took in seconds, 0 when none was under way."""
        started_at, self.started_at = self.started_at, None
        self.is_overdue = False
        return now - started_at if started_at is not None else 0.0

    def is_late(self, now: float, overdue_s: float, led: Callable[[], list[int]]) -> bool:
        """Whether the sync under way has taken longer than `overdue_s`; `led`: the partitions that suffer from it.

        Raises TimeoutError when it will not end.
        """
        waited_s = self.waited_s(now)
        if waited_s > SYNC_STUCK_S:
            raise TimeoutError(f"a disk sync has not completed after {waited_s:.0f} s")
        if waited_s > overdue_s and not self.is_overdue:
            log.error("sync_overdue", waited_s=round(waited_s, 1), led=led())
            self.is_overdue = True
        return waited_s > overdue_s

    def waited_s(self, now: float) -> float:
        """Seconds that the sync under way has had while this process ran, 0 when there is none."""
        if self.started_at is None:
            return 0.0
        gap_s = now - self._polled_at
        if gap_s > POLL_GAP_MAX_S:
            self.started_at += gap_s
        self._polled_at = now
        return now - self.started_at
