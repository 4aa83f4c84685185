"""Decides when the next operation is sent: immediately (closed loop) or at a scheduled time (open loop). No I/O.

Invariant: in an open loop, an operation's due time is sampled in advance and never depends on responses, and its
latency is measured from that time. A server stall of one second therefore affects every operation that was due in that
second, not only those in flight. This avoids the coordinated omission of closed loops.
"""

import math
from random import Random
from typing import Protocol


class Schedule(Protocol):
    """The times at which a worker's operations are due."""

    def take(self, now_s: float) -> float | None:
        """Claim the next operation that is due by `now_s` and return its due time, or None if none is due."""
        ...

    def next_s(self) -> float:
        """Return the earliest time at which the next operation can be due."""
        ...

    def is_over(self, now_s: float) -> bool:
        """Whether no operations are left to take."""
        ...

    def stop(self, now_s: float) -> None:
        """End the schedule early, at `now_s`."""
        ...

    def drop(self) -> int:
        """Discard the operations that have not been taken, and return their number."""
        ...


class ClosedLoop:
    """A schedule in which an operation is always due, from the start of the run until its end."""

    def __init__(self, begins_s: float, ends_s: float) -> None:
        self._begins_s = begins_s
        self._ends_s = ends_s

    def take(self, now_s: float) -> float | None:
        return now_s if self._begins_s <= now_s < self._ends_s else None

    def next_s(self) -> float:
        """Return the start of the run. After the start, an operation is always due, so a client never waits again."""
        return self._begins_s

    def is_over(self, now_s: float) -> bool:
        return now_s >= self._ends_s

    def stop(self, now_s: float) -> None:
        self._ends_s = min(self._ends_s, now_s)

    def drop(self) -> int:
        """Return 0, because a closed loop never has overdue operations."""
        return 0


class OpenLoop:
    """A Poisson process with a mean of `rate` operations per second, which models many independent clients.

    The schedules of several workers add up to a Poisson process with the sum of their rates.
    """

    def __init__(self, begins_s: float, ends_s: float, rate: float, random: Random) -> None:
        self._ends_s = ends_s
        self._rate = rate
        self._random = random.random
        self._due_s = begins_s
        self._step()

    def _step(self) -> None:
        self._due_s -= math.log(1.0 - self._random()) / self._rate

    def take(self, now_s: float) -> float | None:
        due_s = self._due_s
        if due_s > now_s or due_s >= self._ends_s:
            return None
        self._step()
        return due_s

    def next_s(self) -> float:
        return self._due_s

    def is_over(self, now_s: float) -> bool:
        """Whether all operations have been taken, which may be long after the scheduled end."""
        del now_s
        return self._due_s >= self._ends_s

    def stop(self, now_s: float) -> None:
        self._ends_s = min(self._ends_s, now_s)

    def drop(self) -> int:
        count = 0
        while self._due_s < self._ends_s:
            self._step()
            count += 1
        return count
