"""When to try again, and when to ask a second router. Pure: time and randomness are arguments.

Used by trizone.caller. Invariant: whatever the servers do, retries and hedges stay a bounded share of what the program
asks for, so that a client never multiplies the load of a cluster in trouble.
"""

from __future__ import annotations

import random

BACKOFF_S_MIN = 0.025
BACKOFF_S_MAX = 1.0


def backoff_s(attempt: int, rng: random.Random) -> float:
    """How long to wait before another try after `attempt` tries: full jitter below a bound that doubles."""
    return rng.uniform(0.0, min(BACKOFF_S_MAX, BACKOFF_S_MIN * 2 ** min(attempt - 1, 16)))


class Budget:
    """Tokens that successes and time bring, and that retries (or hedges) take."""

    def __init__(self, *, tokens_max: float, per_success: float, per_second: float) -> None:
        self.tokens = self._tokens_max = tokens_max
        self._per_success = per_success
        self._per_second = per_second
        self._refilled_at_s = 0.0

    def succeeded(self) -> None:
        """An operation succeeded. Hot path."""
        if self.tokens < self._tokens_max:
            self.tokens = min(self._tokens_max, self.tokens + self._per_success)

    def take(self, now_s: float) -> bool:
        """Take one token; False when there is none."""
        passed_s = now_s - self._refilled_at_s
        self._refilled_at_s = now_s
        self.tokens = min(self._tokens_max, self.tokens + passed_s * self._per_second)
        if self.tokens < 1.0:
            return False
        self.tokens -= 1.0
        return True


class SlowRead:
    """How long an eventual read takes that is slower than all but one in twenty: then another router is asked too."""

    _QUANTILE = 0.95
    _STEP = 0.05
    _S_MIN, _S_MAX = 0.002, 1.0

    def __init__(self, first_guess_s: float = 0.05) -> None:
        self.delay_s = first_guess_s

    def took(self, seconds: float) -> None:
        """A read ended: one above the mark lifts it nineteen times as much as one below lowers it. Hot path."""
        share = self._QUANTILE if seconds > self.delay_s else self._QUANTILE - 1.0
        self.delay_s = min(self._S_MAX, max(self._S_MIN, self.delay_s * (1.0 + self._STEP * share)))
