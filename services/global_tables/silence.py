"""Decides when a replica that is being removed has been unreachable for long enough to be abandoned. Pure.

Abandoning a replica loses the writes that only it had. The decision therefore uses only attempts from the current wait,
and any sign of contact restarts the wait. Nothing here is stored: a worker that takes over waits for the full time.
"""

import math
from collections.abc import Iterable
from dataclasses import dataclass


@dataclass(slots=True)
class Attempts:
    """The results of one worker's attempts to exchange membership state with one peer. Times are monotonic."""

    # When the last finished attempt began.
    last_s: float = -math.inf
    # When the current run of failures began; infinity if the last attempt succeeded.
    failing_since_s: float = math.inf
    failures: int = 0
    # GlobalTable.hand_over_contact_ms in the peer's last response.
    contact_ms: int = 0

    def succeeded(self, began_s: float, contact_ms: int) -> None:
        self.last_s, self.failing_since_s, self.contact_ms = began_s, math.inf, contact_ms

    def failed(self, began_s: float) -> None:
        self.last_s, self.failing_since_s = began_s, min(self.failing_since_s, began_s)
        self.failures += 1

    def restart(self) -> None:
        """Reset the current run of failures, so that it starts again with the next failure."""
        self.failing_since_s = math.inf

    @property
    def is_failing(self) -> bool:
        return self.failing_since_s < math.inf

    def have_failed_for(self, wait_s: float) -> bool:
        """Whether all attempts have failed for at least `wait_s`, measured up to the start of the last attempt."""
        return self.last_s - self.failing_since_s >= wait_s


class QuietTimer:
    """A timer that restarts whenever an observed value changes."""

    def __init__(self, wait_s: float) -> None:
        self._wait_s = wait_s
        self._observed: object = None
        self._ends_s = math.inf

    def is_over(self, observed: object, attempts: Iterable[Attempts], now_s: float) -> bool:
        """Whether `observed` was unchanged for the whole wait, and each peer in `attempts` was tried after the wait."""
        if observed != self._observed:
            self._observed, self._ends_s = observed, now_s + self._wait_s
        return now_s >= self._ends_s and all(one.last_s >= self._ends_s for one in attempts)
