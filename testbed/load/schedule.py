"""When a client sends its next operation: at once (closed loop), or when it is due (open loop). Pure.

Used by testbed.load.client; time is an argument. Invariant of the open loop: the moment an operation is due is drawn
beforehand and never moved by an answer, and its latency counts from there. A server that stalls for a second is seen by
every operation that was due in that second, not only by those that waited in it (the coordinated omission of closed
loops).
"""

from __future__ import annotations

import math
from random import Random
from typing import Protocol


class Schedule(Protocol):
    """What a worker's clients take their operations from."""

    def take(self, now_s: float) -> float | None:
        """When the next operation was due, no later than now: it is the caller's. None: nothing is due."""
        ...

    def next_s(self) -> float:
        """When something is due next, at the earliest."""
        ...

    def is_over(self, now_s: float) -> bool:
        """Will nothing be due any more?"""
        ...

    def stop(self, now_s: float) -> None:
        """End now instead of later."""
        ...

    def drop(self) -> int:
        """How many were due and are not taken: they never will be."""
        ...


class ClosedLoop:
    """Always now, until the end."""

    def __init__(self, begins_s: float, ends_s: float) -> None:
        self._begins_s = begins_s
        self._ends_s = ends_s

    def take(self, now_s: float) -> float | None:
        """Now, while the run lasts."""
        return now_s if self._begins_s <= now_s < self._ends_s else None

    def next_s(self) -> float:
        """The beginning: whoever waits, waits for that."""
        return self._begins_s

    def is_over(self, now_s: float) -> bool:
        """After the end."""
        return now_s >= self._ends_s

    def stop(self, now_s: float) -> None:
        """End now."""
        self._ends_s = min(self._ends_s, now_s)

    def drop(self) -> int:
        """None: nothing is ever late."""
        return 0


class OpenLoop:
    """At random moments, `rate` a second on average: a Poisson process, as from many clients who know nothing of each
    other. Those of several workers make one of the sum of their rates."""

    def __init__(self, begins_s: float, ends_s: float, rate: float, random: Random) -> None:
        self._ends_s = ends_s
        self._rate = rate
        self._random = random.random
        self._due_s = begins_s
        self._step()

    def _step(self) -> None:
        self._due_s -= math.log(1.0 - self._random()) / self._rate

    def take(self, now_s: float) -> float | None:
        """The operation that has waited longest."""
        due_s = self._due_s
        if due_s > now_s or due_s >= self._ends_s:
            return None
        self._step()
        return due_s

    def next_s(self) -> float:
        """When the next one is due."""
        return self._due_s

    def is_over(self, now_s: float) -> bool:
        """When all that was due has been taken: it may be long after the end."""
        del now_s
        return self._due_s >= self._ends_s

    def stop(self, now_s: float) -> None:
        """Nothing is due from now on."""
        self._ends_s = min(self._ends_s, now_s)

    def drop(self) -> int:
        """Forget what is late."""
        count = 0
        while self._due_s < self._ends_s:
            self._step()
            count += 1
        return count
