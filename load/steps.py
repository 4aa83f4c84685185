"""Steps through several fractions of hot items in one run, so that the report shows the effect of contention.

Invariant: each step begins at a whole second, so no second belongs to two steps.
"""

from collections.abc import Sequence


class Steps:
    """Divides the measured time equally among the given fractions of hot items."""

    def __init__(self, shares: Sequence[float], seconds: float) -> None:
        """`shares` must not be empty."""
        self.shares = tuple(shares)
        self._seconds = seconds
        # Only these count towards the steps' figures. An interrupted run lowers the number.
        self.whole_seconds = int(seconds)

    def index(self, second: float) -> int:
        """Return the index of the step at a given second of the measured time. The warm-up uses the first step."""
        place = int(int(max(0.0, second)) * len(self.shares) / self._seconds)
        return min(place, len(self.shares) - 1)

    def share(self, second: float) -> float:
        return self.shares[self.index(second)]

    def length_s(self, index: int) -> int:
        """Return the number of whole seconds in a step, which is 0 if the run is too short to include it."""
        return sum(self.index(second) == index for second in range(self.whole_seconds))
