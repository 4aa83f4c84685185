"""Backoff, retry budgets and the hedging threshold. Time and randomness are passed in.

Invariant: however the servers behave, retries and hedged reads remain a bounded fraction of the program's requests, so
a client never multiplies the load on a struggling cluster.
"""

from __future__ import annotations

import random

BACKOFF_S_MIN = 0.025
BACKOFF_S_MAX = 1.0


def backoff_s(attempt: int, rng: random.Random) -> float:
    """Return the delay after `attempt` failed attempts: exponential backoff with full jitter."""
    return rng.uniform(0.0, min(BACKOFF_S_MAX, BACKOFF_S_MIN * 2 ** min(attempt - 1, 16)))


class Budget:
    """A token bucket that limits retries or hedged reads. Successes and elapsed time refill it."""

    def __init__(self, *, tokens_max: float, per_success: float, per_second: float) -> None:
        self.tokens = self._tokens_max = tokens_max
        self._per_success = per_success
        self._per_second = per_second
        self._refilled_at_s = 0.0

    def succeeded(self) -> None:
        """Credit one successful operation. Hot path."""
        if self.tokens < self._tokens_max:
            self.tokens = min(self._tokens_max, self.tokens + self._per_success)

    def take(self, now_s: float) -> bool:
        """Take one token. Returns False if none is available."""
        passed_s = now_s - self._refilled_at_s
        self._refilled_at_s = now_s
        self.tokens = min(self._tokens_max, self.tokens + passed_s * self._per_second)
        if self.tokens < 1.0:
            return False
        self.tokens -= 1.0
        return True


class SlowRead:
    """Estimates the 95th percentile of the latency of eventually consistent reads. Slower reads are hedged."""

    _QUANTILE = 0.95
    _STEP = 0.05
    _S_MIN, _S_MAX = 0.002, 1.0

    def __init__(self, first_guess_s: float = 0.05) -> None:
        self.delay_s = first_guess_s

    def took(self, seconds: float) -> None:
        """Update `delay_s`, an estimate of the 95th percentile of read latency, with one read's latency. Hot path."""
        share = self._QUANTILE if seconds > self.delay_s else self._QUANTILE - 1.0
        self.delay_s = min(self._S_MAX, max(self._S_MIN, self.delay_s * (1.0 + self._STEP * share)))
