"""Polls until a condition holds. Every wait has a timeout, and ends immediately on a stop signal."""

import select
from collections.abc import Callable
from typing import Final

from local.base.errors import CommandError, InterruptedByUser
from runtime.clock import SystemClock

TIMEOUT_S: Final = 30.0
PAUSE_MS: Final = 10


class Waiter:
    def __init__(self, stop: int) -> None:
        """`stop` is a file descriptor that becomes readable after a stop signal."""
        self._events = select.poll()
        self._events.register(stop, select.POLLIN)

    def until(self, missing: Callable[[], str], timeout_s: float = TIMEOUT_S) -> None:
        """Poll until `missing` returns "". Raises InterruptedByUser, or CommandError with its last result."""
        deadline = SystemClock.monotonic() + timeout_s
        while reason := missing():
            if SystemClock.monotonic() > deadline:
                raise CommandError(f"gave up after {timeout_s:g} s: {reason}", hint="check the logs in $TRIZONE_DATA")
            if self._events.poll(PAUSE_MS):
                raise InterruptedByUser
