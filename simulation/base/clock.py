"""The clock of a simulated machine, with a drifting rate and an inaccurate wall time that can jump.

The clock keeps running across process restarts. Monotonic time never goes back, and its rate stays within the bound
that leases rely on, unless the machine is on another host. Wall time may jump arbitrarily.
"""

import math
import random

from simulation.base.world import World

_WALL_START_MS = 1_700_000_000_000
_WALL_ERROR_MS = 1000


class DriftingClock:
    """Implements runtime.clock.Clock."""

    def __init__(self, world: World, randomness: random.Random, drift: float, speed: float = 1.0) -> None:
        """`drift` is the largest fraction by which the rate may deviate from `speed` times true time."""
        self.speed = speed
        self._world = world
        self._randomness = randomness
        self._drift = drift
        # The monotonic reading at the last rate change, and the true time of that change.
        self._shown_s = randomness.uniform(1000.0, 2000.0)
        self._since_s = 0.0
        self._rate = 1.0
        self.change_rate()
        self._wall_offset_ms = _WALL_START_MS + randomness.randint(-_WALL_ERROR_MS, _WALL_ERROR_MS)
        # The true time at which the wall clock last jumped.
        self.jumped_at = -math.inf

    def monotonic(self) -> float:
        return self._shown_s + (self._world.now - self._since_s) * self._rate

    continuous = monotonic

    def seconds_until(self, shown_s: float) -> float:
        """Return the true time until `monotonic` reaches `shown_s`, at the current rate."""
        return (shown_s - self.monotonic()) / self._rate

    def wall_ms(self) -> int:
        return self._wall_offset_ms + int(self._world.now * 1000)

    def change_rate(self) -> None:
        """Pick a new random rate within the drift bound."""
        self._shown_s, self._since_s = self.monotonic(), self._world.now
        self._rate = self.speed * (1.0 + self._randomness.uniform(-self._drift, self._drift))

    def jump(self, milliseconds: int) -> None:
        """Move the wall clock forward, or back if `milliseconds` is negative."""
        self._wall_offset_ms += milliseconds
        if milliseconds:
            self.jumped_at = self._world.now

    def correct(self) -> None:
        """Set the wall clock to within 50 ms of true time, as a time server would."""
        self.jump(_WALL_START_MS + self._randomness.randint(-50, 50) - self._wall_offset_ms)
