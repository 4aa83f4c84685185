"""Delays commits on a follower, so that its eventually consistent reads are really stale.

Raft allows a follower to learn of a commit at any time, so this is safe. Entries are stored and acknowledged as usual,
and a follower that becomes the leader releases all its commits at once.
"""

import math
from collections import deque
from typing import Final

# Commits that arrive within 1/_STEPS of the delay are released together, which bounds the queue's length.
_STEPS: Final = 64


class DelayedCommits:
    def __init__(self) -> None:
        self.delay_s = 0.0
        # For each step, oldest first: when its first commit arrived, and its last index.
        self._steps: deque[tuple[float, int]] = deque()

    def set_delay(self, delay_s: float) -> None:
        self.delay_s = delay_s

    @property
    def next_at(self) -> float:
        """When the next commits are due, or infinity if none are delayed."""
        return self._steps[0][0] + self.delay_s * (1 + 1 / _STEPS) if self._steps else math.inf

    def add(self, index: int, now: float) -> None:
        """Delay the commits up to `index`, which have just arrived."""
        steps = self._steps
        if steps and index <= steps[-1][1]:
            return
        if steps and now - steps[-1][0] < self.delay_s / _STEPS:
            steps[-1] = (steps[-1][0], index)
        else:
            steps.append((now, index))

    def take_due(self, now: float) -> int:
        """Remove the commits that are due and return their last index, or 0 if none are due."""
        index = 0
        while self._steps and self.next_at <= now:
            index = self._steps.popleft()[1]
        return index
