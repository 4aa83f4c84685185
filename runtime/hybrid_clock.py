"""The hybrid logical clock that timestamps log entries. All replicas on a node share one clock."""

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
        """Return a timestamp later than every timestamp returned or observed so far."""
        self._last = max(self._last + 1, self._clock.wall_ms() << 16)
        return self._last

    def reading(self) -> int:
        """Return the current time. It is >= every earlier timestamp, and < every future result of `next`."""
        self._last = max(self._last, self._clock.wall_ms() << 16)
        return self._last

    def observe(self, timestamp: int) -> None:
        """Ensure that all future timestamps are later than `timestamp`."""
        if timestamp > self._last:
            self._last = timestamp
