"""The token buckets that all routers share for the reads or the writes of one table or global index. Pure.

A router accesses the buckets in one step, called a draw. The draw reports what the router has consumed, admits or
throttles the router's waiting requests, and takes a stock of units for the requests that the router expects next.
Invariant: every unit that a router grants was taken from the buckets.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from math import inf
from typing import Final, NamedTuple

from dynamo.throttling import Limit
from dynamo.vectors import VectorDefinition
from topology.catalog.capacity import SLICES_MAX, Capacity, Rule, Rules, partition_of, rules_of, vector_rules_of
from topology.catalog.throttling import Switch
from topology.settings.capacity import CapacitySettings

# Used in place of a key range for the buckets that every request is charged to.
WHOLE: Final = -1
# The key range of a request that is charged only to the WHOLE buckets.
NO_RANGE: Final = -2
# If the last draw's timestamp is further than this ahead of a router's clock, the router discards that timestamp.
CLOCK_SKEW_MS_MAX: Final = 60_000
_MINUTE_MS: Final = 60_000
# Absorbs rounding, so that ten tenths of a unit are enough for one.
_EPSILON: Final = 1e-9


class Terms(NamedTuple):
    """The parameters that determine the buckets, as of one catalog version."""

    capacity: Capacity
    # `switch.left` is set only if it applies to this table or index.
    switch: Switch
    settings: CapacitySettings
    # The number of partitions that the cluster was created with.
    partitions: int
    catalog_version: int
    # (child, parent) for each partition that a split created. Parents come before their children.
    splits: tuple[tuple[int, int], ...] = ()
    # Set for a vector index, whose units are bytes.
    vector: VectorDefinition | None = None

    @property
    def starts_at_first_use(self) -> bool:
        """Whether an on-demand bucket is not refilled until the first request, which then finds `switch.left`."""
        return self.switch.left is not None and not self.switch.is_frozen and not self.capacity.provisioned

    def rules(self, peak: float = 0.0) -> Rules:
        if self.vector is not None:
            return vector_rules_of(self.vector, self.settings, is_write=self.capacity.is_write)
        rules = rules_of(self.capacity, self.settings, self.partitions, peak)
        if not self.switch.is_frozen:
            return rules
        limit = Limit.PROVISIONED if self.capacity.provisioned else Limit.MAX_ON_DEMAND
        return rules._replace(whole=(Rule(limit, 0.0, inf),))


@dataclass(slots=True)
class Buckets:
    """The stored state of the token buckets. A negative level is a debt."""

    # The `Switch.number` for which the buckets were created. A new number resets them.
    number: int
    at_ms: int
    # The provisioned capacity units at `at_ms`.
    provisioned: int
    # Levels by `Limit.value`. A bucket that is missing here or in `ranges` is full.
    whole: dict[str, float] = field(default_factory=dict)
    ranges: dict[int, float] = field(default_factory=dict)
    # For on-demand tables: the highest rate of any minute that ended at least `peak_age_s` ago, the higher rates since
    # then with their end times, and the units consumed in the current minute.
    peak: float = 0.0
    recent_peaks: list[tuple[int, float]] = field(default_factory=list)
    minute_units: float = 0.0
    # The child partitions whose key ranges have already inherited their parent's levels.
    children: list[int] = field(default_factory=list)


class Draw(NamedTuple):
    """A router's request to the shared buckets. The mappings hold capacity units, keyed by key range or by WHOLE."""

    # Units consumed beyond the router's stock. Negative for stock that it returns.
    spent: Mapping[int, float]
    # The key range and the units of each waiting request.
    claims: Sequence[tuple[int, float]]
    wanted: Mapping[int, float]
    # Units consumed while the buckets were unreachable. Charged only to provisioned and frozen buckets, because the
    # others do not accumulate capacity for that long.
    owed: float = 0.0


class Shortage(NamedTuple):
    """The limits whose buckets cannot admit even the smallest request, and the time until they can."""

    limits: tuple[Limit, ...]
    wait_s: float


class Grant(NamedTuple):
    buckets: Buckets
    # Whether `buckets` must be stored. A refill alone does not require that.
    is_change: bool
    # For each claim, the limits that it exceeds. An admitted claim has none, and has been charged.
    refusals: list[tuple[Limit, ...]]
    stock: dict[int, float]
    shortages: dict[int, Shortage]
    slices: int


def needed_units(units: float, is_frozen: bool) -> float:
    """Return the bucket level needed to admit a request. Large requests may overdraw, so that they cannot starve."""
    return (units if is_frozen or units < 1.0 else 1.0) - _EPSILON


def draw(stored: Buckets | None, terms: Terms, request: Draw, now_ms: int) -> Grant:
    """Refill the buckets up to `now_ms`, and serve a router's request for units. `stored` is not modified."""
    buckets, rules = _refilled(stored, terms, now_ms)
    levels = _Levels(buckets, rules)
    for key, units in request.spent.items():
        levels.take(key, units)
    if request.owed and (terms.capacity.provisioned or terms.switch.is_frozen):
        levels.take(WHOLE, request.owed)
    refusals = []
    for key_range, units in request.claims:
        needed = needed_units(units, terms.switch.is_frozen)
        short = levels.below(WHOLE, needed) + levels.below(key_range, needed)
        refusals.append(tuple(dict.fromkeys(rule.limit for rule, _ in short)))
        if not short:
            levels.take(WHOLE, units)
            levels.take(key_range, units)
    stock = {}
    for key, wanted in request.wanted.items():
        if (units := min(wanted, *(level for _, level in levels.of(key)))) >= 1.0:
            levels.take(key, units)
            stock[key] = units
    keys = {WHOLE, *request.spent, *request.wanted, *(key_range for key_range, _ in request.claims)}
    smallest = 1.0 if terms.capacity.is_write else 0.5
    shortages = {key: shortage for key in sorted(keys) if (shortage := levels.shortage(key, smallest))}
    is_clock_corrected = stored is not None and buckets.at_ms < stored.at_ms
    is_first_use = terms.starts_at_first_use and (stored is None or stored.number != buckets.number)
    is_change = levels.is_changed or is_clock_corrected or is_first_use
    return Grant(buckets, is_change, refusals, stock, shortages, rules.slices)


def without_burst(stored: Buckets | None, terms: Terms, now_ms: int) -> Buckets:
    """Return the buckets as of now, with each table-wide or index-wide bucket capped at one second of capacity."""
    buckets, rules = _refilled(stored, terms, now_ms)
    buckets.whole = {rule.limit.value: min(rule.rate, buckets.whole[rule.limit.value]) for rule in rules.whole}
    return buckets


class _Levels:
    def __init__(self, buckets: Buckets, rules: Rules) -> None:
        self._buckets = buckets
        self._rules = rules
        self.is_changed = False

    def of(self, key: int) -> list[tuple[Rule, float]]:
        if key == WHOLE:
            return [(rule, self._buckets.whole[rule.limit.value]) for rule in self._rules.whole]
        rule = self._rules.key_range
        return [] if key == NO_RANGE else [(rule, self._buckets.ranges.get(key, rule.size))]

    def below(self, key: int, units: float) -> list[tuple[Rule, float]]:
        return [(rule, level) for rule, level in self.of(key) if level < units]

    def shortage(self, key: int, units: float) -> Shortage | None:
        # A frozen bucket is never reported, because another router may return units to it at any time.
        short = [(rule, level) for rule, level in self.below(key, units - _EPSILON) if rule.rate]
        if not short:
            return None
        wait_s = max((units - level) / rule.rate for rule, level in short)
        return Shortage(tuple(rule.limit for rule, _ in short), wait_s)

    def take(self, key: int, units: float) -> None:
        for rule, level in self.of(key) if units else ():
            self.is_changed = True
            if key == WHOLE:
                self._buckets.whole[rule.limit.value] = min(rule.size, level - units)
            else:
                self._buckets.ranges[key] = min(rule.size, level - units)
        if key == WHOLE:
            self._buckets.minute_units += units


def _refilled(stored: Buckets | None, terms: Terms, now_ms: int) -> tuple[Buckets, Rules]:
    capacity = terms.capacity
    before = stored if stored is not None and stored.number == terms.switch.number else _initial(terms, now_ms)
    if before.at_ms > now_ms + CLOCK_SKEW_MS_MAX:
        before = replace(before, at_ms=now_ms)
    now_ms = max(now_ms, before.at_ms)
    if before.provisioned != capacity.provisioned:
        before = _at_change_of_capacity(before, terms, now_ms)
    buckets = Buckets(before.number, now_ms, capacity.provisioned)
    _carry_peaks(before, buckets, terms.settings.peak_age_s)
    rules, elapsed_s = terms.rules(buckets.peak), (now_ms - before.at_ms) / 1000
    for rule in rules.whole:
        level = before.whole.get(rule.limit.value, rule.size)
        buckets.whole[rule.limit.value] = min(rule.size, level + rule.rate * elapsed_s)
    gain, size = rules.key_range.rate * elapsed_s, rules.key_range.size
    buckets.ranges = {key: level + gain for key, level in before.ranges.items() if level + gain < size}
    buckets.children = before.children
    _follow_splits(buckets, terms)
    return buckets, rules


def _follow_splits(buckets: Buckets, terms: Terms) -> None:
    """Copy the bucket levels of a parent partition's key ranges to each new child partition."""
    known = set(buckets.children)
    for child, parent in terms.splits:
        if child not in known:
            buckets.children = [*buckets.children, child]
            for key, level in list(buckets.ranges.items()):
                if partition_of(key) == parent:
                    buckets.ranges[key + (child - parent) * SLICES_MAX] = level


def _initial(terms: Terms, now_ms: int) -> Buckets:
    capacity, switch = terms.capacity, terms.switch
    # The capacity before the last change is unknown, so no burst capacity accrues for the time before it.
    at_ms = now_ms if terms.starts_at_first_use else max(switch.since_ms, capacity.changed_at_ms)
    buckets = Buckets(switch.number, at_ms, capacity.provisioned)
    if switch.left is not None:
        buckets.whole = {rule.limit.value: switch.left for rule in terms.rules().whole}
    elif capacity.provisioned:
        buckets.whole = {Limit.PROVISIONED.value: capacity.provisioned * terms.settings.initial_s}
    return buckets


def _at_change_of_capacity(before: Buckets, terms: Terms, now_ms: int) -> Buckets:
    """Refill at the old rate up to the time when the provisioned capacity or the billing mode changed."""
    capacity, settings = terms.capacity, terms.settings
    if terms.switch.is_frozen:
        (level,) = before.whole.values()
        return replace(before, whole={terms.rules().whole[0].limit.value: level})
    at_ms = min(now_ms, max(before.at_ms, capacity.changed_at_ms))
    level = float(capacity.provisioned * settings.initial_s)
    if before.provisioned:
        gain = before.provisioned * (at_ms - before.at_ms) / 1000
        level = min(before.provisioned * settings.burst_s, before.whole[Limit.PROVISIONED.value] + gain)
    return replace(before, at_ms=at_ms, whole={Limit.PROVISIONED.value: level})


def _carry_peaks(before: Buckets, buckets: Buckets, age_s: int) -> None:
    peaks, minute = list(before.recent_peaks), before.at_ms // _MINUTE_MS
    if minute == buckets.at_ms // _MINUTE_MS:
        buckets.minute_units = before.minute_units
    elif (rate := before.minute_units / 60) > (peaks[-1][1] if peaks else before.peak):
        peaks.append(((minute + 1) * _MINUTE_MS, rate))
    old_ms = buckets.at_ms - age_s * 1000
    buckets.peak = max([before.peak, *(rate for ended_ms, rate in peaks if ended_ms <= old_ms)])
    buckets.recent_peaks = [(ended_ms, rate) for ended_ms, rate in peaks if ended_ms > old_ms]
