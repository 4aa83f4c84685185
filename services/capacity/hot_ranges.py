"""Finds the key ranges of throttled tables that stay close to their limit. Pure.

Invariant: if n processes together use more of a key range than the threshold, at least one of them uses more than 1/n
of the threshold. That process detects the hot range from its own counts, without reading those of the others.
"""

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from heapq import nlargest
from operator import itemgetter
from typing import Final, NamedTuple

from router.capacity.usage import Usage
from services.capacity.minutes import Minute
from topology.base.ring import HASH_BYTES
from topology.catalog.capacity import key_range_of
from topology.placement.split_policy import Sample

RANGES_MAX: Final = 64
# The number of key samples kept per key range.
SAMPLES_MAX: Final = 2048
# A key range is evicted after it has been below the threshold for this long.
GAP_S_MAX: Final = 5.0


class RangeId(NamedTuple):
    table_id: int
    # The table's id, or the id of one of its global indexes.
    resource_id: int
    is_write: bool
    key_range: int


@dataclass(slots=True)
class HotRange:
    since_s: float
    last_s: float
    samples: deque[Sample] = field(default_factory=lambda: deque(maxlen=SAMPLES_MAX))


class HotRanges:
    def __init__(self) -> None:
        self.ranges: dict[RangeId, HotRange] = {}

    def evict_cold(self, now_s: float) -> None:
        self.ranges = {one: hot for one, hot in self.ranges.items() if now_s - hot.last_s <= GAP_S_MAX}

    def add(self, usage: Usage, units_min: float, locate: Callable[[bytes], int], now_s: float) -> None:
        """Record the key ranges that consumed at least `units_min` in one second of usage."""
        busy = [(key_range, units) for key_range, units in usage.range_units.items() if units >= units_min]
        if not busy:
            return
        samples: dict[int, list[Sample]] = {}
        for key, _, weight in usage.keys.samples:
            ring_hash = key[:HASH_BYTES]
            samples.setdefault(key_range_of(locate(ring_hash), key, usage.slices), []).append((ring_hash, weight))
        for key_range, units in nlargest(RANGES_MAX, busy, key=itemgetter(1)):
            range_id = RangeId(usage.table_id, usage.resource_id, usage.is_write, key_range)
            if range_id in self.ranges or len(self.ranges) < RANGES_MAX:
                hot, own = self.ranges.setdefault(range_id, HotRange(now_s, now_s)), samples.get(key_range, [])
                hot.last_s = now_s
                hot.samples.extend(own)
                if (scanned := units - sum(weight for _, weight in own)) > units / 2:
                    hot.samples.append((b"", scanned))

    def sustained(self, sustained_s: float) -> list[RangeId]:
        """Return the key ranges that have been hot for at least `sustained_s`, longest first."""
        ordered = sorted(self.ranges.items(), key=lambda pair: pair[1].since_s)
        return [range_id for range_id, hot in ordered if hot.last_s - hot.since_s >= sustained_s]


def highest_rate(minutes: Sequence[Minute], range_id: RangeId, ends_s: Sequence[int], length_s: int) -> float:
    """Return a key range's highest average units per second over the intervals of `length_s` that end at `ends_s`."""
    units = [
        (minute.start_ms // 1000 + offset, used)
        for minute in minutes
        for flow in [minute.writes if range_id.is_write else minute.reads]
        for offset, used in flow.range_units.get(range_id.key_range, {}).items()
    ]
    return max(sum(used for at_s, used in units if end_s - length_s <= at_s < end_s) for end_s in ends_s) / length_s
