"""Shares of hot items that take turns in one run, so that its report shows what contention does. Pure.

Made from a workload by testbed.load.worker, which asks for the hot items of the moment, and by testbed.load.runner,
which puts each second to its step. Invariant: a step begins with a whole second, so that no second belongs to two.
"""

from __future__ import annotations

from collections.abc import Sequence


class Steps:
    """Each share for an equal part of the measured time."""

    def __init__(self, shares: Sequence[float], seconds: float) -> None:
        """At least one share."""
        self.shares = tuple(shares)
        self._seconds = seconds

    def index(self, second: float) -> int:
        """Which one it is in a second of the measured time; the first one also before."""
        place = int(int(max(0.0, second)) * len(self.shares) / self._seconds)
        return min(place, len(self.shares) - 1)

    def share(self, second: float) -> float:
        """The share of hot items then."""
        return self.shares[self.index(second)]

    def length_s(self, index: int) -> int:
        """How many whole seconds a step has; 0: the run is too short for it."""
        return sum(self.index(second) == index for second in range(int(self._seconds)))
