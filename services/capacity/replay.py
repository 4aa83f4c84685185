"""Replays recorded consumption against the limits, to estimate what throttling would have rejected. Pure.

The history has one total per second, so the replay assumes that the events of a second are evenly spread and of equal
size. Seconds in which throttling was on are not estimated: they report what was actually throttled.
"""

from collections import Counter, deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import ceil
from typing import NamedTuple

from dynamo.throttling import Limit
from services.capacity.minutes import MINUTE_MS, MINUTE_S, Flow, Minute
from topology.catalog.capacity import Capacity, Rule, Rules, rules_of
from topology.settings.capacity import CapacitySettings


class Second(NamedTuple):
    time_s: int
    capacity: Capacity
    rules: Rules
    # Whether throttling was on, in which case `refused` is measured rather than estimated.
    is_enforced: bool
    consumed: float
    # The units that clients requested, and the units that throttling admitted or would have admitted.
    demand: float
    admitted: float
    # The key range with the highest consumption, and the units that it admitted or would have admitted.
    busiest_range: int
    range_admitted: float
    # The number of throttled events, in total and by limit.
    refused: float
    refused_by: Mapping[Limit, float]

    @property
    def minute_ms(self) -> int:
        return self.time_s // MINUTE_S * MINUTE_MS


def would_throttle(
    minutes: Sequence[Minute], settings: CapacitySettings, partitions: int, created_at_ms: int
) -> dict[int, tuple[dict[Limit, int], dict[Limit, int]]]:
    """Estimate the read and write events that each limit would throttle in each minute, keyed by `start_ms`.

    Each event is counted under only one limit. `minutes` should begin `capacity.burst_s` before the period of interest.
    A long history is slow to process, so call this in a thread.
    """
    totals = {minute.start_ms: (Counter[Limit](), Counter[Limit]()) for minute in minutes}
    for is_write in (False, True):
        for second in replay(minutes, settings, partitions, created_at_ms, is_write=is_write):
            if not second.is_enforced:
                totals[second.minute_ms][is_write].update(second.refused_by)
    return {start_ms: (_rounded(reads), _rounded(writes)) for start_ms, (reads, writes) in totals.items()}


def _rounded(events: Mapping[Limit, float]) -> dict[Limit, int]:
    return {limit: round(count) for limit, count in events.items() if round(count)}


def replay(
    minutes: Sequence[Minute], settings: CapacitySettings, partitions: int, created_at_ms: int, *, is_write: bool
) -> Iterator[Second]:
    """Replay the reads or the writes, and yield each second with activity, oldest first."""
    buckets = _Buckets(created_at_ms / 1000 - settings.initial_s)
    # The time at which each minute starts to count as a previous peak, and that minute's rate.
    recent_peaks: deque[tuple[int, float]] = deque()
    peak, previous = 0.0, None
    for minute in minutes:
        flow, start_s = minute.writes if is_write else minute.reads, minute.start_ms // 1000
        offsets = sorted(flow.units.keys() | flow.throttled_units.keys())
        if not offsets:
            continue
        while recent_peaks and recent_peaks[0][0] <= start_s:
            peak = max(peak, recent_peaks.popleft()[1])
        previous = previous or flow.capacity
        rules = {one: rules_of(one, settings, partitions, peak) for one in (previous, flow.capacity)}
        ranges, admitted = _ranges_by_second(flow), 0.0
        for offset in offsets:
            time_s = start_s + offset
            capacity = previous if time_s < flow.capacity.changed_at_ms // 1000 else flow.capacity
            buckets.refill(time_s, rules[capacity], capacity.changed_at_ms // 1000)
            second = _replay_second(buckets, flow, time_s, capacity, rules[capacity], ranges.get(offset, {}))
            admitted += second.admitted
            yield second
        recent_peaks.append((start_s + MINUTE_S + settings.peak_age_s, admitted / MINUTE_S))
        previous = flow.capacity


def _ranges_by_second(flow: Flow) -> dict[int, dict[int, float]]:
    ranges: dict[int, dict[int, float]] = {}
    for key_range, seconds in flow.range_units.items():
        for offset, units in seconds.items():
            ranges.setdefault(offset, {})[key_range] = units
    return ranges


@dataclass(slots=True)
class _Bucket:
    rule: Rule
    # The units available until `until_s`. A large event can make this negative.
    level: float
    until_s: float

    def refill(self, time_s: int, rule: Rule, changed_s: int) -> None:
        """Advance to the end of the second that starts at `time_s`. `rule` took effect at `changed_s`."""
        changed = min(time_s, max(self.until_s, changed_s))
        level = min(self.rule.size, self.level + self.rule.rate * (changed - self.until_s))
        self.level = min(rule.size, level + rule.rate * (time_s - changed)) + rule.rate
        self.rule, self.until_s = rule, time_s + 1

    def budget(self, event_units: float) -> float:
        """Return how many units the bucket admits if each event costs `event_units`. The last event may overdraw it."""
        return max(0, ceil(self.level / event_units)) * event_units


class _Buckets:
    """The simulated buckets of a table or index. A provisioned bucket starts filling from empty at `empty_at_s`."""

    def __init__(self, empty_at_s: float) -> None:
        self._empty_at_s = empty_at_s
        self.whole: dict[Limit, _Bucket] = {}
        # Full buckets are left out.
        self.ranges: dict[int, _Bucket] = {}

    def refill(self, time_s: int, rules: Rules, changed_s: int) -> None:
        self.whole = {rule.limit: self.whole.get(rule.limit) or self._new(rule, time_s) for rule in rules.whole}
        for rule in rules.whole:
            self.whole[rule.limit].refill(time_s, rule, changed_s)
        for bucket in self.ranges.values():
            bucket.refill(time_s, rules.key_range, 0)

    def _new(self, rule: Rule, time_s: int) -> _Bucket:
        if rule.limit is Limit.PROVISIONED:
            return _Bucket(rule, 0.0, min(time_s, self._empty_at_s))
        return _Bucket(rule, rule.size, time_s)

    def watch_ranges(self, time_s: int, rule: Rule, ranges: Mapping[int, float]) -> None:
        """Add a token bucket for each key range that consumes units faster than its bucket would refill."""
        for key_range, units in ranges.items():
            if units > rule.rate and key_range not in self.ranges:
                self.ranges[key_range] = _Bucket(rule, rule.size + rule.rate, time_s + 1)

    def charge(self, units: float, ranges: Mapping[int, float], debt_max: float) -> None:
        for bucket in self.whole.values():
            bucket.level = max(bucket.level - units, min(bucket.level, -debt_max))
        for key_range, bucket in self.ranges.items():
            bucket.level = max(bucket.level - ranges.get(key_range, 0.0), min(bucket.level, -debt_max))
        self.ranges = {key_range: one for key_range, one in self.ranges.items() if one.level < one.rule.size}


def _replay_second(
    buckets: _Buckets, flow: Flow, time_s: int, capacity: Capacity, rules: Rules, ranges: dict[int, float]
) -> Second:
    units = demand = admitted = flow.units.get(time_s % MINUTE_S, 0.0)
    busiest = max(ranges, key=ranges.__getitem__, default=0)
    event_units = sum(flow.units.values()) / flow.events if units and flow.events else 1.0
    buckets.watch_ranges(time_s, rules.key_range, ranges)
    refused, refused_by = 0.0, dict[Limit, float]()
    is_enforced = bool(flow.enforced_seconds >> (time_s % MINUTE_S) & 1)
    if is_enforced:
        if throttled_units := flow.throttled_units.get(time_s % MINUTE_S, 0.0):
            part = throttled_units / sum(flow.throttled_units.values())
            demand, refused = units + throttled_units, part * flow.throttled_events
            refused_by = {limit: part * count for limit, count in flow.throttled.items()}
    elif units:
        limit, tightest = min(buckets.whole.items(), key=lambda entry: entry[1].level)
        budgets = {one: bucket.budget(event_units) for one, bucket in buckets.ranges.items() if ranges.get(one)}
        passed = _passed_fraction(units, tightest.budget(event_units), ranges, budgets)
        excess = {one: max(0.0, passed * ranges[one] - budget) for one, budget in budgets.items()}
        ranges = {one: passed * ranges[one] - excess.get(one, 0.0) for one in ranges}
        for cause, refused_units in ((limit, (1 - passed) * units), (Limit.KEY_RANGE, sum(excess.values()))):
            if refused_units:
                admitted -= refused_units
                refused += refused_units / event_units
                refused_by[cause] = refused_by.get(cause, 0.0) + refused_units / event_units
    buckets.charge(admitted, ranges, max(flow.largest, event_units))
    range_admitted = ranges.get(busiest, 0.0)
    return Second(
        time_s, capacity, rules, is_enforced, units, demand, admitted, busiest, range_admitted, refused, refused_by
    )


def _passed_fraction(units: float, budget: float, ranges: Mapping[int, float], budgets: Mapping[int, float]) -> float:
    """Return the fraction of events that pass the table's buckets. Events that a key range rejects use no budget."""
    for key_range in sorted(budgets, key=lambda one: budgets[one] / ranges[one]):
        if units <= budget or budgets[key_range] / ranges[key_range] >= budget / units:
            break
        units, budget = units - ranges[key_range], budget - budgets[key_range]
    return 1.0 if units <= budget else budget / units
