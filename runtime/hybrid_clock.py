"""The hybrid logical clock that stamps log entries. One for each node; every entry on every replica passes it."""

from __future__ import annotations

from runtime.clock import Clock


class HybridClock:
    """Hybrid logical clock: wall milliseconds in the upper 48 bits, a counter in the lower 16.

    Source: Kulkarni et al., "Logical Physical Clocks" (2014). Invariant: `next` is strictly increasing on one node and
    larger than every value passed to `observe`, so that a new leader never stamps an entry earlier than its predecessor
    did.
    """

    __slots__ = ("_clock", "_last")

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._last = 0

    def next(self) -> int:
        """A timestamp later than all before."""
        self._last = max(self._last + 1, self._clock.wall_ms() << 16)
        return self._last

    def reading(self) -> int:
        """A timestamp that is earlier than every one that `next` will give, and not earlier than any before."""
        self._last = max(self._last, self._clock.wall_ms() << 16)
        return self._last

    def observe(self, timestamp: int) -> None:
        """Never stamp at or before `timestamp` again."""
        if timestamp > self._last:
            self._last = timestamp
