"""Computes recent request rates and latencies from the cumulative counters of all routers. Pure.

Invariant: only increases between two readings of the same router count. A router that restarted or was unreachable for
a while therefore causes no negative rate.
"""

from collections import Counter, deque
from collections.abc import Sequence
from itertools import pairwise
from typing import Any

from console import limits
from dynamo.throttling import THROTTLING_CODES
from router.counts import LATENCY_BOUNDS_S, Counts

# For each operation: the number of responses in each latency bucket (the last is unbounded), then the error count.
Counters = dict[str, list[int]]
_BUCKETS = len(LATENCY_BOUNDS_S) + 1
# Throttled requests are sent as the error count of an extra entry, so that all entries have the same shape.
_THROTTLED = " (throttled)"


def read_counters(counts: Counts) -> Counters:
    """Return this router's counters. It only reads integers, so it is safe to call from another thread."""
    errors: Counter[int] = Counter()
    throttled: Counter[int] = Counter()
    for (metric, code), number in list(counts.errors.items()):
        (throttled if code in THROTTLING_CODES else errors)[metric] += number
    read = {counts.operations[metric] + _THROTTLED: [*[0] * _BUCKETS, number] for metric, number in throttled.items()}
    for metric, (name, histogram) in enumerate(zip(counts.operations, counts.latency, strict=True)):
        buckets = list(histogram.counts)
        if any(buckets):
            read[name] = [*buckets, errors[metric]]
    return read


def checked_counters(value: Any) -> Counters:
    """Validate the counters that another router sent. Raises ValueError if they are malformed."""
    if not isinstance(value, dict) or not all(
        isinstance(numbers, list) and len(numbers) == _BUCKETS + 1 and all(type(number) is int for number in numbers)
        for numbers in value.values()
    ):
        raise ValueError("invalid counters; expected those of a router of this version")
    return value


def _difference(now: Counters, before: Counters) -> Counters:
    """Subtract two readings. An operation whose counters decreased is left out, because the router has restarted."""
    found = {}
    for name, numbers in now.items():
        grown = [new - old for new, old in zip(numbers, before.get(name, [0] * len(numbers)), strict=True)]
        if min(grown) >= 0 and any(grown):
            found[name] = grown
    return found


def quantile_ms(buckets: Sequence[int], share: float) -> float | None:
    """Return the latency at quantile `share`, interpolated linearly within its bucket, or None without samples."""
    total = sum(buckets)
    if not total:
        return None
    wanted, below = share * total, 0
    for index, count in enumerate(buckets):
        if count and below + count >= wanted:
            low = LATENCY_BOUNDS_S[index - 1] if index else 0.0
            high = LATENCY_BOUNDS_S[index] if index < len(LATENCY_BOUNDS_S) else low
            return round(1000 * (low + (high - low) * (wanted - below) / count), 2)
        below += count
    return 1000 * LATENCY_BOUNDS_S[-1]


class Traffic:
    """A sliding window of the counters of all routers."""

    def __init__(self) -> None:
        self._snapshots: deque[tuple[float, dict[str, Counters]]] = deque()

    def add(self, now_s: float, routers: dict[str, Counters]) -> None:
        """Record the counters of each router that responded."""
        self._snapshots.append((now_s, routers))
        while len(self._snapshots) > 2 and self._snapshots[0][0] < now_s - limits.RATE_WINDOW_S:
            self._snapshots.popleft()

    def report(self) -> dict[str, Any]:
        """Return the cluster's rates and latency quantiles, in total and for each operation that had requests."""
        first_s, _ = self._snapshots[0]
        last_s, _ = self._snapshots[-1]
        seconds = max(last_s - first_s, limits.SNAPSHOT_INTERVAL_S)
        summed: dict[str, list[int]] = {}
        for router in {router for _, routers in self._snapshots for router in routers}:
            # Skip snapshots in which the router timed out. Its next response includes the missed counts.
            readings = [routers[router] for _, routers in self._snapshots if router in routers]
            for before, now in pairwise(readings):
                for name, grown in _difference(now, before).items():
                    known = summed.setdefault(name, [0] * len(grown))
                    summed[name] = [one + other for one, other in zip(known, grown, strict=True)]
        throttled = {
            name.removesuffix(_THROTTLED): summed.pop(name)[-1] for name in list(summed) if name.endswith(_THROTTLED)
        }
        total = [sum(numbers) for numbers in zip(*summed.values(), strict=True)] or [0] * (_BUCKETS + 1)
        operations = [
            {"name": name, **_rates(numbers, throttled.get(name, 0), seconds)}
            for name, numbers in sorted(summed.items())
        ]
        return {**_rates(total, sum(throttled.values()), seconds), "operations": operations}


def _rates(numbers: Sequence[int], throttled: int, seconds: float) -> dict[str, float | None]:
    *buckets, errors = numbers
    return {
        "per_s": round(sum(buckets) / seconds, 1),
        "errors_per_s": round(errors / seconds, 1),
        "throttled_per_s": round(throttled / seconds, 1),
        "p50_ms": quantile_ms(buckets, 0.5),
        "p99_ms": quantile_ms(buckets, 0.99),
    }
