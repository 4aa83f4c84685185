"""Waiting for a fact about other processes.

Used by testbed.harness.cluster and the cluster tests. Invariant: every wait has an end, and says what it waited for
when it comes.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

Fact = TypeVar("Fact")
# Asking takes processor time from the processes that are waited for, so a long wait asks less often.
PAUSE_MIN_S, PAUSE_MAX_S = 0.05, 0.5
PAUSE_PER_SECOND_WAITED = 0.05


class NeverHappened(AssertionError):
    """The fact did not come true in time."""


def wait_until(look: Callable[[], Fact | None], *, timeout_s: float, what: str) -> Fact:
    """The first true value of `look`. Raises NeverHappened with `what` and the last value seen."""
    began = time.monotonic()
    while True:
        fact = look()
        if fact:
            return fact
        waited_s = time.monotonic() - began
        if waited_s > timeout_s:
            raise NeverHappened(f"timed out after {timeout_s:g} s waiting for: {what} (last seen: {fact!r})")
        # Another process tells nobody when its state changes: it has to be asked again.
        time.sleep(min(max(PAUSE_PER_SECOND_WAITED * waited_s, PAUSE_MIN_S), PAUSE_MAX_S))
