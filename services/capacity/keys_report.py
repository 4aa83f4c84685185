"""Builds the report of `trizone keys` and the console from the history of a table. Pure.

docs/chaos/hot_keys.md describes the JSON.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from math import ceil, inf
from typing import Final

from dynamo.indexes import IndexDefinition
from runtime.json_type import Json
from services.capacity.diagnosis import Diagnosis, KeyShare, Load, RangePeriod, diagnose, shares
from services.capacity.minutes import MINUTE_MS, KeyMinute, Minute
from services.capacity.rankings import merged_keys
from services.capacity.replay import Second, replay
from services.capacity.sentence import sentence, short_key
from topology.catalog.capacity import Rules, capacity_of, key_range_of, rules_of
from topology.catalog.tables import TableInfo
from topology.catalog.throttling import Switch
from topology.settings.capacity import CapacitySettings

POINTS_MAX: Final = 120
_STEPS_S: Final = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600)


@dataclass(frozen=True, slots=True, kw_only=True)
class History:
    index: IndexDefinition | None
    # May include minutes before the report's window.
    minutes: Sequence[Minute]
    keys: Sequence[KeyMinute] = ()
    # The reason why `keys` could not be read, if any.
    keys_error: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportScope:
    table: TableInfo
    # The requested index, or None for the table and all its global indexes.
    index: str | None
    since_s: int
    end_ms: int
    top: int
    settings: CapacitySettings
    switch: Switch | None
    # The number of partitions that the cluster started with.
    partitions: int
    # Maps a hash to its partition.
    locate: Callable[[bytes], int]
    # The parent and the creation time (ms) of each partition that a split created.
    births: Mapping[int, tuple[int, int]] = field(default_factory=dict)

    @property
    def start_ms(self) -> int:
        return (self.end_ms // 1000 - self.since_s) * 1000


def build_report(scope: ReportScope, histories: Sequence[History]) -> Json:
    """Build the report's JSON. A long history is slow to process, so call this in a thread."""
    pairs = [[_load(scope, history, is_write=is_write) for is_write in (False, True)] for history in histories]
    loads = [load for pair in pairs for load in pair]
    diagnosis, times = diagnose(loads), _point_times(loads)
    resources = [
        {
            "index": reads.index,
            "keys_error": history.keys_error,
            "reads": _flow_json(scope, history, reads, times),
            "writes": _flow_json(scope, history, writes, times),
            "throttled_keys": _keys_json(shares(merged_keys(history.keys), "throttled")[: scope.top], "events"),
        }
        for history, (reads, writes) in zip(histories, pairs, strict=True)
    ]
    return {
        "region": scope.table.region,
        "table": scope.table.name,
        "index": scope.index,
        "start_ms": scope.start_ms,
        "end_ms": scope.end_ms,
        "step_s": times.step,
        "sentence": sentence(diagnosis, scope.table.name, scope.index, scope.since_s),
        "finding": _diagnosis_json(diagnosis),
        "resources": resources,
    }


def _configured_rules(scope: ReportScope, history: History, *, is_write: bool) -> Rules:
    return rules_of(capacity_of(scope.table, history.index, is_write=is_write), scope.settings, scope.partitions)


def _load(scope: ReportScope, history: History, *, is_write: bool) -> Load:
    index, switch, start_ms = history.index, scope.switch, scope.start_ms
    seconds = replay(history.minutes, scope.settings, scope.partitions, scope.table.created_at_ms, is_write=is_write)
    slices = _configured_rules(scope, history, is_write=is_write).slices
    is_set = switch is not None and switch.left is not None and switch.index_id == (index.index_id if index else 0)
    return Load(
        index=None if index is None else index.name,
        is_write=is_write,
        seconds=[one for one in seconds if one.time_s * 1000 >= start_ms],
        flows={
            one.start_ms: one.writes if is_write else one.reads
            for one in history.minutes
            if one.start_ms + MINUTE_MS > start_ms
        },
        keys=history.keys,
        periods_of=lambda ring_hash: _range_periods(scope, ring_hash, slices),
        switch=switch if is_set else None,
    )


def _range_periods(scope: ReportScope, ring_hash: bytes, slices: int) -> list[RangePeriod]:
    periods, partition, end_s = [], scope.locate(ring_hash), inf
    while partition:
        parent, born_ms = scope.births.get(partition, (0, 0))
        periods.append(RangePeriod(key_range_of(partition, ring_hash, slices), born_ms // 1000, end_s))
        partition, end_s = parent, born_ms // 1000
    return periods


def _point_times(loads: Sequence[Load]) -> range:
    """Return the start times of the chart's points. They span all activity, plus an empty point at each end."""
    ends = [second.time_s for load in loads if load.seconds for second in (load.seconds[0], load.seconds[-1])]
    if not ends:
        return range(0)
    first, last = min(ends), max(ends)
    shortest = ceil((last - first + 1) / (POINTS_MAX - 3))
    step = next((one for one in _STEPS_S if one >= shortest), shortest)
    return range((first // step - 1) * step, (last // step + 2) * step, step)


def _rate(rules: Rules) -> float:
    return min(rule.rate for rule in rules.whole)


def _events(seconds: Sequence[Second]) -> Json:
    return {
        "throttled": ceil(round(sum(one.refused for one in seconds if one.is_enforced), 2)),
        "would_throttle": round(sum(one.refused for one in seconds if not one.is_enforced)),
    }


def _flow_json(scope: ReportScope, history: History, load: Load, times: range) -> Json:
    capacity = capacity_of(scope.table, history.index, is_write=load.is_write)
    rate = _rate(_configured_rules(scope, history, is_write=load.is_write))
    # Prefer the replay's rate, which includes the growth of an on-demand table after earlier peaks.
    if load.seconds and load.seconds[-1].capacity == capacity:
        rate = _rate(load.seconds[-1].rules)
    return {
        "mode": "provisioned" if capacity.provisioned else "on_demand",
        "capacity": rate,
        "units": sum(one.consumed for one in load.seconds),
        "peak": max((one.consumed for one in load.seconds), default=0.0),
        **_events(load.seconds),
        "keys": _keys_json(load.hot_keys()[: scope.top], "units"),
        "items": _keys_json(load.hot_keys(by_item=True)[: scope.top], "units"),
        "series": _series(load.seconds, times, rate),
    }


def _series(seconds: Sequence[Second], times: range, current_rate: float) -> list[Json]:
    by_point: dict[int, list[Second]] = {time_s: [] for time_s in times}
    for second in seconds:
        by_point[second.time_s - second.time_s % times.step].append(second)
    points, rate = [], _rate(seconds[0].rules) if seconds else current_rate
    for time_s, own in by_point.items():
        rate = _rate(own[-1].rules) if own else rate
        consumed = round(sum(one.consumed for one in own) / times.step, 3)
        points.append({"time_ms": time_s * 1000, "consumed": consumed, "capacity": rate, **_events(own)})
    return points


def _keys_json(keys: Sequence[KeyShare], unit: str) -> list[Json]:
    return [
        {"key": one.attributes, "text": short_key(one.attributes), unit: round(one.weight, 1), "share": one.share}
        for one in keys
    ]


def _diagnosis_json(diagnosis: Diagnosis) -> Json:
    return {
        "state": diagnosis.state,
        "cause": diagnosis.cause,
        "limit": None if diagnosis.limit is None else diagnosis.limit.value,
        "index": diagnosis.index,
        "kind": None if diagnosis.state == "idle" else "writes" if diagnosis.is_write else "reads",
        "hottest_share": None if diagnosis.key is None else diagnosis.key.share,
    }
