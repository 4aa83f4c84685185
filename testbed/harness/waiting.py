"""Polls until a condition about other processes holds.

Invariant: every wait has a timeout, and its error states what was being waited for.
"""

import time
from collections.abc import Callable

# Polling takes CPU time from the processes being waited for, so the interval grows during a long wait.
PAUSE_MIN_S, PAUSE_MAX_S = 0.05, 0.5
PAUSE_PER_SECOND_WAITED = 0.05


class NeverHappened(AssertionError):
    """The condition did not become true before the timeout."""


def wait_until[Fact](look: Callable[[], Fact | None], *, timeout_s: float, what: str) -> Fact:
    """Poll `look` and return its first truthy result. Raises NeverHappened, naming `what`, on a timeout."""
    began = time.monotonic()
    while True:
        fact = look()
        if fact:
            return fact
        waited_s = time.monotonic() - began
        if waited_s > timeout_s:
            raise NeverHappened(f"timed out after {timeout_s:g} s waiting for: {what} (last seen: {fact!r})")
        time.sleep(min(max(PAUSE_PER_SECOND_WAITED * waited_s, PAUSE_MIN_S), PAUSE_MAX_S))
