"""Finds the spans of time in which the logs' hybrid time was ahead of the wall clock.

Hybrid time never goes back, so after a clock was ahead it stands still until the wall clock catches up. Writes in that
span have later timestamps, and a restore to a time in it would lack them. Invariant: a span is saved only once hybrid
time stands still. Until then the wrong clock may be this machine's, which must not make any time unrestorable for good.
"""

from typing import Final

from runtime.json_type import Json
from services.archive.chain import Chain
from services.jobs.cluster import Cluster

# A smaller lead is ordinary skew between machines.
SKEW_MS_MAX: Final = 5000
STILL_S: Final = 3.0
# A lead whose beginning no worker has seen is assumed to have begun this long ago.
UNSEEN_MS: Final = 60_000
# Beyond this, the oldest spans are dropped, because a chain must fit into one item.
SPANS_MAX: Final = 100


def lead_ms(nodes_ms: int, wall_ms: int) -> int:
    """Return how far the nodes' time is ahead of the wall clock, or 0 if that is ordinary skew."""
    return nodes_ms - wall_ms if nodes_ms - wall_ms > SKEW_MS_MAX else 0


def with_current_span(chain: Chain, progress: Json, nodes_ms: int, wall_ms: int) -> list[list[int]]:
    """Return the spans of `chain.ahead`, and the one that ends when the wall clock reaches `nodes_ms`."""
    agreed_ms, (before_jump_ms, jump_ms) = progress.get("agreed_ms", nodes_ms), progress.get("jump", (0, 0))
    if agreed_ms > wall_ms and 0 < jump_ms <= 2 * (nodes_ms - wall_ms):
        # The clock has gone back by about as much as it once jumped, so it has been wrong since then.
        agreed_ms = before_jump_ms
    first_ms = agreed_ms if agreed_ms <= wall_ms else wall_ms - UNSEEN_MS
    earlier = [span for span in chain.ahead if span[1] < first_ms]
    first_ms = min([first_ms, *(first for first, _ in chain.ahead[len(earlier) :])])
    return [*earlier, [first_ms, nodes_ms - 1]][-SPANS_MAX:]


class LeadWatch:
    """Notes in a recording's progress when the clocks last agreed, and in its chain the spans in which they did not."""

    def __init__(self, cluster: Cluster, chain: Chain, progress: Json) -> None:
        self._cluster, self._chain, self._progress = cluster, chain, progress
        self._times = [0]
        self._moved_s = 0.0

    def note(self, applied_times: list[int]) -> None:
        clock, nodes_ms = self._cluster.clock, max(applied_times) >> 16
        wall_ms = clock.wall_ms()
        # Shipping advances even a time that stands still by one millisecond.
        if nodes_ms - (max(self._times) >> 16) not in (0, 1):
            self._moved_s = clock.monotonic()
        if not lead_ms(nodes_ms, wall_ms):
            # Just after a jump of this clock, the nodes may agree with it only because they share it.
            if (jump_ms := wall_ms - self._cluster.steady_clock.wall_ms()) <= 0:
                self._progress["agreed_ms"] = wall_ms
            elif jump_ms > SKEW_MS_MAX:
                self._progress["jump"] = [self._progress.get("agreed_ms", wall_ms - jump_ms), jump_ms]
        elif applied_times != self._times and clock.monotonic() - self._moved_s >= STILL_S:
            self._chain.ahead = with_current_span(self._chain, self._progress, nodes_ms, wall_ms)
        self._times = applied_times
