"""Commits that a follower has heard of and does not show yet, so that its readers see what stale replicas show. Pure.

Used by replication.raft.follower. Raft allows a follower to hear of a commit at any time, so that is all that is
delayed: entries are stored and acknowledged as ever, and a follower that is to lead knows everything at once.
"""

from __future__ import annotations

import math
from collections import deque
from typing import Final

# Commits heard within this part of the delay are shown together: so many are remembered at most.
_STEPS: Final = 64


class DelayedCommits:
    def __init__(self) -> None:
        self.delay_s = 0.0
        # (when the first of them was heard of, the last index), in order.
        self._held: deque[tuple[float, int]] = deque()

    def set_delay(self, delay_s: float) -> None:
        self.delay_s = delay_s

    @property
    def next_at(self) -> float:
        """When the next ones are to be shown; infinite without any."""
        return self._held[0][0] + self.delay_s * (1 + 1 / _STEPS) if self._held else math.inf

    def hold(self, index: int, now: float) -> None:
        """The log is committed up to `index`."""
        held = self._held
        if held and index <= held[-1][1]:
            return
        if held and now - held[-1][0] < self.delay_s / _STEPS:
            held[-1] = (held[-1][0], index)
        else:
            held.append((now, index))

    def take_due(self, now: float) -> int:
        """The index up to which commits are to be shown by now; 0: nothing new."""
        index = 0
        while self._held and self.next_at <= now:
            index = self._held.popleft()[1]
        return index
