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
        self._heard: deque[tuple[float, int]] = deque()

    @property
    def next_at(self) -> float:
        """When the next ones are to be shown; infinite without any."""
        return self._heard[0][0] + self.delay_s * (1 + 1 / _STEPS) if self._heard else math.inf

    def hold(self, index: int, now: float) -> None:
        """The log is committed up to `index`."""
        heard = self._heard
        if heard and index <= heard[-1][1]:
            return
        if heard and now - heard[-1][0] < self.delay_s / _STEPS:
            heard[-1] = (heard[-1][0], index)
        else:
            heard.append((now, index))

    def take_due(self, now: float) -> int:
        """The index up to which commits are to be shown by now; 0: nothing new."""
        index = 0
        while self._heard and self.next_at <= now:
            index = self._heard.popleft()[1]
        return index
