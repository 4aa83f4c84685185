"""Measures how long a link or a disk takes, and decides whether it is slow (docs/decisions/0047). Pure.

Invariants: a part becomes slow only if every recent sample of it is clearly worse than every recent sample of an
alternative. Time that a process spends on other work does not count, because its load would move with its leaderships.
"""

from collections import deque
from collections.abc import Iterator
from typing import Final

# The time between two samples with the default settings.
INTERVAL_S: Final = 0.3
SAMPLES: Final = 5
# Smaller differences are noise.
MARGIN_S: Final = 0.02
# A sync or a round trip that always takes longer is slow even if there is no faster one to compare with.
SLOW_ANYWHERE_S: Final = 0.25
# A longer round trip is not waited for, because no request could succeed over such a link.
ROUND_TRIP_S_MAX: Final = 5.0
# A slow part is trusted again after this long without two slow samples in a row.
HOLD_S: Final = 5.0


def slow_above_s(alternative_s: float) -> float:
    """Return the duration above which an operation is clearly slower than one that takes `alternative_s`."""
    return max(2 * alternative_s, alternative_s + MARGIN_S)


class Latency:
    """The recent durations of one kind of operation."""

    def __init__(self) -> None:
        self._samples = deque([0.0] * SAMPLES, maxlen=SAMPLES)
        self._with_lag = self._samples.copy()
        # The shortest, the longest and the latest sample. The longest includes the lag, or a busy process would seem
        # faster than the others.
        self.low_s = self.high_s = self.latest_s = 0.0
        self.completed_s = 0.0
        self._is_sampled = True
        self._waiting_since: float | None = None

    def started(self, now: float) -> None:
        if self._waiting_since is None:
            self._waiting_since = now

    def completed(self, seconds: float) -> None:
        self.completed_s, self._waiting_since, self._is_sampled = seconds, None, False

    def sample(self, now: float, lag_s: float) -> None:
        """Add a sample if an operation has completed or is running. `lag_s` is the lag of the event loops involved."""
        if self._is_sampled and self._waiting_since is None:
            return
        waited_s = 0.0 if self._waiting_since is None else now - self._waiting_since
        seconds, self._is_sampled = max(self.completed_s, waited_s), True
        # A message waits for an event loop twice, to be read and to be sent.
        self.latest_s = max(0.0, seconds - 2 * lag_s)
        self._samples.append(self.latest_s)
        self._with_lag.append(seconds)
        # A part that completes nothing is down rather than slow, so waiting alone does not raise `low_s`.
        self.low_s, self.high_s = min(*self._samples, self.completed_s), max(self._with_lag)


class LoopLag:
    """How late the timer of an event loop has recently fired."""

    def __init__(self) -> None:
        # The longest delay in this interval and in the previous one.
        self.seconds = self._current_s = 0.0

    def fired(self, late_s: float) -> None:
        self._current_s = max(self._current_s, late_s)
        self.seconds = max(self.seconds, late_s)

    def next_interval(self) -> None:
        self.seconds, self._current_s = self._current_s, 0.0


class SlowParts:
    """The parts that count as slow, with hysteresis."""

    def __init__(self) -> None:
        # By name, when each stops counting as slow.
        self._until: dict[str, float] = {}
        self._hold_s = HOLD_S
        # The parts whose sample exceeded its limit in this interval, and in the previous one.
        self._exceeded: set[str] = set()
        self._exceeded_before: set[str] = set()

    def __contains__(self, name: str) -> bool:
        return name in self._until

    def __iter__(self) -> Iterator[str]:
        return iter(self._until)

    def forget(self, name: str) -> None:
        self._until.pop(name, None)

    def next_interval(self, now: float, interval_s: float = INTERVAL_S) -> None:
        # One bad sample of the alternative hides the difference for SAMPLES intervals, which the hold must outlast.
        self._hold_s = max(HOLD_S, 2 * SAMPLES * interval_s)
        self._until = {name: until for name, until in self._until.items() if until > now}
        self._exceeded_before, self._exceeded = self._exceeded, set()

    def compare(self, name: str, low_s: float, latest_s: float, limit_s: float, now: float) -> None:
        """A part becomes slow when all its samples exceed `limit_s`, and stays slow if two in a row do."""
        if latest_s > limit_s:
            self._exceeded.add(name)
            if low_s > limit_s or (name in self._until and name in self._exceeded_before):
                self._until[name] = now + self._hold_s
