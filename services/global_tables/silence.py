"""Decides when a replica that is being removed has been out of reach for long enough to be given up. Pure.

Giving up loses the writes that only the replica had. So the decision uses only attempts from the current wait, and any
sign of contact starts the wait again. Nothing here is stored: a worker that takes over waits for the full time.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass


@dataclass(slots=True)
class Attempts:
    """The results of one worker's attempts to exchange news with one peer. Times are monotonic."""

    # When the last finished attempt began.
    last_s: float = -math.inf
    # When the current run of failures began; infinity if the last attempt succeeded.
    failing_since_s: float = math.inf
    failures: int = 0
    # GlobalTable.hand_over_contact_ms in the peer's last answer.
    contact_ms: int = 0

    def succeeded(self, began_s: float, contact_ms: int) -> None:
        """Record an answer."""
        self.last_s, self.failing_since_s, self.contact_ms = began_s, math.inf, contact_ms

    def failed(self, began_s: float) -> None:
        """Record an attempt without an answer."""
        self.last_s, self.failing_since_s = began_s, min(self.failing_since_s, began_s)
        self.failures += 1

    def restart(self) -> None:
        """Count silence only from the next failure on."""
        self.failing_since_s = math.inf

    @property
    def is_failing(self) -> bool:
        """Whether silence is being counted."""
        return self.failing_since_s < math.inf

    def have_failed_for(self, wait_s: float) -> bool:
        """Whether all attempts failed over this long. Time in which the worker made no attempt does not count."""
        return self.last_s - self.failing_since_s >= wait_s


class Wait:
    """A wait that starts again whenever the observed signs change."""

    def __init__(self, wait_s: float) -> None:
        self._wait_s = wait_s
        self._signs: object = None
        self._ends_s = math.inf

    def is_over(self, signs: object, attempts: Iterable[Attempts], now_s: float) -> bool:
        """Whether `signs` stayed the same for the whole wait, and each of these peers was tried again after that."""
        if signs != self._signs:
            self._signs, self._ends_s = signs, now_s + self._wait_s
        return now_s >= self._ends_s and all(one.last_s >= self._ends_s for one in attempts)
