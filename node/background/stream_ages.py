"""Determines which stream records have outlived their retention, even if wall clocks are wrong. Pure.

Both a record's timestamp and the leader's wall clock can be wrong. A record is therefore trimmed only after this
process has known it for the whole retention period, by the slower of its two clocks (`SteadyTime.elapsed_s`).

Records that already existed when this process began to track the stream are an exception. Their timestamps are compared
with runtime.steady_clock, but only after GRACE_S awake, which leaves time for a wrong clock to be corrected.
"""

from typing import Final

from node.background.stream_lifecycle import TRIM_SLACK
from runtime.steady_clock import SteadyTime

GRACE_S: Final = 300.0


class StreamAges:
    """Tracks how old one stream's records in one partition are, by sampling the stream's position over time.

    About TRIM_SLACK samples cover the retention period.
    """

    __slots__ = ("_aged_position", "_first_awake_s", "_first_position", "_samples")

    def __init__(self, position: int, now: SteadyTime) -> None:
        self._first_awake_s, self._first_position = now.awake_s, position
        # Elapsed times, each with a position that the stream had reached by then.
        self._samples = [(now.elapsed_s, position)]
        self._aged_position = 0

    def aged_position(self, position: int, now: SteadyTime, *, retention_ms: int) -> int:
        """Note that the stream has reached `position`, and return the position up to which it may be trimmed."""
        samples, now_s, retention_s = self._samples, now.elapsed_s, retention_ms / 1000
        if not samples or (position > samples[-1][1] and now_s - samples[-1][0] >= retention_s / TRIM_SLACK):
            samples.append((now_s, position))
        while samples and now_s - samples[0][0] >= retention_s:
            self._aged_position = samples.pop(0)[1]
        if now.awake_s - self._first_awake_s < GRACE_S:
            return self._aged_position
        return max(self._aged_position, min(self._first_position, (now.wall_ms - retention_ms) << 16))
