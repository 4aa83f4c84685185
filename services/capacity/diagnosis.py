"""Decides which limit a load reached or came closest to, and whether a hot key or the capacity is the cause. Pure."""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final, Literal, NamedTuple

from dynamo.throttling import Limit
from dynamo.values import Item
from services.capacity.minutes import Flow, KeyMinute, Ranking
from services.capacity.rankings import merged_keys
from services.capacity.replay import Second
from topology.catalog.capacity import Rule
from topology.catalog.throttling import Switch

# A key is the cause if it accounts for more than this share of an overloaded key range.
HOT_KEY_SHARE_MIN: Final = 0.5

State = Literal["throttled", "would_throttle", "within_limits", "idle"]
Cause = Literal["hot_key", "hot_range", "capacity", "frozen"]


class KeyShare(NamedTuple):
    """A hot key and its share of the load. Contains user data."""

    attributes: Item
    ring_hash: bytes
    weight: float
    share: float


class RangePeriod(NamedTuple):
    """The period in which a key belonged to a key range. The second of a split counts for the old and the new range."""

    key_range: int
    first_s: float
    last_s: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Load:
    # None for the base table.
    index: str | None
    is_write: bool
    seconds: Sequence[Second]
    # Keyed by the start time of each minute that overlaps the window.
    flows: dict[int, Flow]
    keys: Sequence[KeyMinute]
    # Maps a partition key's hash to the key ranges that it has belonged to. A split can move it to a new one.
    periods_of: Callable[[bytes], list[RangePeriod]]
    # The current switch, if `trizone throttle --left` has set the buckets of this table or index.
    switch: Switch | None = None

    def hot_keys(self, minutes: set[int] | None = None, *, by_item: bool = False) -> list[KeyShare]:
        """Return the heaviest keys in `minutes` (default: all), with their shares of the consumed units."""
        rankings: tuple[Ranking, Ranking] = ("item_reads", "item_writes") if by_item else ("reads", "writes")
        minutes = set(self.flows) if minutes is None else minutes
        merged = merged_keys([one for one in self.keys if one.start_ms in minutes])
        # Scans consume units without a key.
        return shares(merged, rankings[self.is_write], sum(sum(self.flows[one].units.values()) for one in minutes))


def shares(keys: KeyMinute, ranking: Ranking, total: float = 0.0) -> list[KeyShare]:
    """Return a ranking's keys with their shares of the ranking's total, or of `total` if that is larger."""
    total = max(total, keys.totals.get(ranking, 0.0))
    return [
        KeyShare(one.attributes, one.ring_hash, one.weight, one.weight / total) for one in keys.keys.get(ranking, ())
    ]


@dataclass(frozen=True, slots=True, kw_only=True)
class Diagnosis:
    state: State
    index: str | None = None
    is_write: bool = False
    cause: Cause | None = None
    # The limit that was reached, or that the load came closest to.
    limit: Limit | None = None
    # Distinguishes a key range's limit from a table's on-demand throughput, which DynamoDB reports as the same limit.
    is_range: bool = False
    # In units per second; None if the limit has changed since, and its earlier value is unknown.
    rate: float | None = None
    # The highest demand in one second, as a fraction of `rate`.
    utilization: float = 0.0
    # The units that frozen buckets started with, if they are still frozen.
    frozen_units: float | None = None
    key: KeyShare | None = None
    # False if `key` is the hottest key of the overloaded key range, but not of the whole table or index.
    is_hottest: bool = True
    # Whether the share of `key` covers only part of the active minutes, namely the minutes with throttling.
    is_partial: bool = False


def diagnose(loads: Sequence[Load]) -> Diagnosis:
    """Diagnose the load with the most throttled events, or else the load that came closest to a limit.

    Estimated throttling is considered only if no load was really throttled.
    """
    for is_enforced in (True, False):
        refusals = [
            (load, [one for one in load.seconds if one.refused_by and one.is_enforced == is_enforced]) for load in loads
        ]
        load, seconds = max(refusals, key=lambda pair: _events(pair[1]).total())
        if round(_events(seconds).total()):
            return _throttled(load, seconds)
    findings = [_closest(load) for load in loads if any(second.consumed for second in load.seconds)]
    return max(findings, key=lambda one: one.utilization, default=Diagnosis(state="idle"))


def _events(seconds: Sequence[Second]) -> Counter[Limit]:
    events = Counter[Limit]()
    for second in seconds:
        events.update(second.refused_by)
    return events


def _closest(load: Load) -> Diagnosis:
    """Diagnose an unthrottled load by finding the limit with the highest utilization in any second."""
    candidates = (
        (units / rule.rate, rule, rule is second.rules.key_range)
        for second in load.seconds
        for units, rule in (
            (second.range_admitted, second.rules.key_range),
            *((second.consumed, rule) for rule in second.rules.whole),
        )
    )
    utilization, rule, is_range = max(candidates, key=lambda one: one[0])
    switch = load.switch
    return Diagnosis(
        state="within_limits",
        index=load.index,
        is_write=load.is_write,
        limit=rule.limit,
        is_range=is_range,
        rate=rule.rate,
        utilization=utilization,
        frozen_units=switch.left if switch is not None and switch.is_frozen else None,
        key=next(iter(load.hot_keys()), None),
    )


def _throttled(load: Load, refusals: Sequence[Second]) -> Diagnosis:
    limit = _events(refusals).most_common(1)[0][0]
    seconds = [one for one in refusals if limit in one.refused_by]
    worst, minutes = max(seconds, key=lambda one: one.refused), {one.minute_ms for one in seconds}
    whole = next((rule for rule in worst.rules.whole if rule.limit is limit), None)
    is_range = limit is Limit.KEY_RANGE and (whole is None or _is_range_tighter(seconds, whole))
    rule, keys = worst.rules.key_range if is_range else whole, load.hot_keys(minutes)
    diagnosis = Diagnosis(
        state="throttled" if worst.is_enforced else "would_throttle",
        index=load.index,
        is_write=load.is_write,
        cause="capacity",
        limit=limit,
        is_range=is_range,
        key=next(iter(keys), None),
        is_partial=minutes != {one.minute_ms for one in load.seconds},
    )
    switch = load.switch
    if switch is not None and switch.is_frozen and worst.is_enforced and seconds[-1].time_s >= switch.since_ms // 1000:
        return replace(diagnosis, cause="frozen", frozen_units=switch.left)
    if not is_range and worst.is_enforced and worst.time_s <= worst.capacity.changed_at_ms // 1000:
        return diagnosis
    peak = max(one.demand for one in load.seconds)
    # A bucket cannot run empty at half its rate, unless `trizone throttle --left` emptied it.
    if rule is None or (worst.is_enforced and peak < rule.rate / 2):
        return replace(diagnosis, cause="frozen")
    diagnosis = replace(diagnosis, rate=rule.rate, utilization=peak / rule.rate)
    if is_range:
        key = _key_in_range(load, keys, seconds)
        if key is None:
            return replace(diagnosis, cause="hot_range")
        return replace(diagnosis, cause="hot_key", key=key, is_hottest=key is keys[0])
    # More capacity would not help a key that alone needs more than a key range provides.
    demand = sum(one.demand for one in seconds) / len(seconds)
    is_too_hot = diagnosis.key is not None and diagnosis.key.share * demand > worst.rules.key_range.rate
    return replace(diagnosis, cause="hot_key") if is_too_hot and not worst.is_enforced else diagnosis


def _is_range_tighter(seconds: Sequence[Second], whole: Rule) -> bool:
    """Whether the busiest key range, rather than the on-demand table as a whole, was closer to its limit."""
    of_range = sum(one.refused * one.range_admitted / one.rules.key_range.rate for one in seconds)
    return of_range > sum(one.refused * one.admitted / whole.rate for one in seconds)


def _key_in_range(load: Load, keys: Sequence[KeyShare], seconds: Sequence[Second]) -> KeyShare | None:
    """Return the hottest key that accounts for most of an overloaded key range, or None."""
    rate, minutes = seconds[0].rules.key_range.rate, {one.minute_ms for one in seconds}
    first_s = {one.busiest_range: one.time_s for one in reversed(seconds)}
    last_s = {one.busiest_range: one.time_s for one in seconds}
    for key in keys:
        periods = load.periods_of(key.ring_hash)
        if any(one in first_s and first_s[one] <= last and last_s[one] >= first for one, first, last in periods):
            units = [
                used
                for minute in minutes
                for key_range, first, last in periods
                for offset, used in load.flows[minute].range_units.get(key_range, {}).items()
                if first <= minute // 1000 + offset <= last
            ]
            # Prefer the busy seconds, because the quiet ones would hide a short burst on one key.
            if key.weight > HOT_KEY_SHARE_MIN * (sum(one for one in units if one > rate / 2) or sum(units)):
                return key
    return None
