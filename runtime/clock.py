"""Clocks that are injected as arguments. Pure code receives times as plain numbers instead.

Invariant: nodes and routers read the time only through a `Clock`, so that the simulation can run the same code in
virtual time. tests/tidy lists the tools that may call `time` directly.
"""

import time
from collections.abc import Callable
from functools import partial
from typing import Protocol

from runtime.system.machine import CONTINUOUS_CLOCK_ID


class Clock(Protocol):
    def monotonic(self) -> float:
        """Return seconds since an arbitrary origin. The value never decreases."""
        ...

    def continuous(self) -> float:
        """Like `monotonic`, but always includes the time for which the machine has slept."""
        ...

    def wall_ms(self) -> int:
        """Return milliseconds since the Unix epoch. The value may jump in either direction."""
        ...


class SystemClock:
    # Bound directly to avoid an extra call, because the hot path reads the clock for every batch.
    monotonic = staticmethod(time.monotonic)
    continuous = staticmethod(partial(time.clock_gettime, CONTINUOUS_CLOCK_ID))

    @staticmethod
    def wall_ms() -> int:
        return time.time_ns() // 1_000_000


class ContinuousClock(SystemClock):
    """The clock of a process in which everything must keep ageing while the machine sleeps, such as a cache."""

    monotonic = staticmethod(SystemClock.continuous)


class SkewedClock:
    """A deliberately wrong clock for fault injection: wall time has an offset, and monotonic time a different rate.

    Invariant: `monotonic` never decreases, even when the rate changes.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._since = self._origin = clock.monotonic()
        self._rate = 1.0
        self._offset_ms = 0

    def skew(self, *, offset_ms: int, rate: float) -> None:
        """From now on, shift the wall clock by `offset_ms` and run the monotonic clock at `rate` times normal speed."""
        if rate <= 0:
            raise ValueError("the clock rate must be positive")
        now = self._clock.monotonic()
        self._origin += (now - self._since) * self._rate
        self._since, self._rate, self._offset_ms = now, rate, offset_ms

    def monotonic(self) -> float:
        return self._origin + (self._clock.monotonic() - self._since) * self._rate

    def continuous(self) -> float:
        return self.monotonic() + (self._clock.continuous() - self._clock.monotonic())

    def wall_ms(self) -> int:
        return self._clock.wall_ms() + self._offset_ms


def event_clock(clock: Clock) -> Callable[[], float]:
    """Return a time by which the events of different processes can be ordered: precise, and free of injected skew."""
    return time.time if isinstance(clock, SystemClock | SkewedClock) else clock.monotonic


class ManualClock:
    """A clock that moves only when `advance` is called, for tests and the simulation."""

    def __init__(self, start_s: float = 1000.0, wall_start_ms: int = 1_700_000_000_000) -> None:
        self.now_s = start_s
        # Increase this to imitate a sleep of the machine.
        self.slept_s = 0.0
        self._wall_offset_ms = wall_start_ms - int(start_s * 1000)

    def monotonic(self) -> float:
        return self.now_s

    def continuous(self) -> float:
        return self.now_s + self.slept_s

    def wall_ms(self) -> int:
        return int(self.continuous() * 1000) + self._wall_offset_ms

    def advance(self, seconds: float) -> None:
        if seconds < 0:
            raise ValueError("the clock cannot move backwards")
        self.now_s += seconds
