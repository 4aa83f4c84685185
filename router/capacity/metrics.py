"""Exports consumed capacity, configured capacity and throttled events to Prometheus.

The counters are updated when the meter is drained, so they add no cost to a request. A scrape runs in another thread
and reads only copies and values that are replaced as a whole. Invariant: no label contains an item's key.
"""

import heapq
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from itertools import product
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.registry import Collector

from dynamo.indexes import IndexDefinition
from dynamo.throttling import Limit
from router.capacity.usage import Usage
from topology.catalog.capacity import Capacity, capacity_of
from topology.catalog.tables import SYSTEM_REGION, TableInfo, TablesByName

# How many tables and global indexes get their own series. The oldest are chosen, so that all processes agree.
NAMED_MAX: Final = 200
# The `table` label under which the remaining tables are summed. It is not a valid table name.
OTHERS: Final = "(other)"

_OTHERS_ID: Final = 0
_LABELS: Final = ("region", "table", "index", "kind")
_KINDS: Final = {False: "read", True: "write"}

# Tables (with index None) and global indexes, keyed by id.
_Resources = dict[int, tuple[TableInfo, IndexDefinition | None]]
# (resource id, is_write)
_Series = tuple[int, bool]


class CapacityCollector(Collector):
    """The Prometheus collector for table capacity. `tables` returns the tables of the current catalog."""

    def __init__(self, tables: Callable[[], TablesByName], named_max: int = NAMED_MAX) -> None:
        self._tables = tables
        self._named_max = named_max
        self._units: defaultdict[_Series, float] = defaultdict(float)
        self._throttled: Counter[tuple[_Series, Limit]] = Counter()
        # The tables as of the last call of `add`.
        self._seen: TablesByName | None = None
        self._resources: _Resources = {}
        self._named: set[int] = set()
        # The tables as of the last scrape, and the labels and rates derived from them.
        self._described: tuple[TablesByName, _Description] | None = None

    def add(self, usages: Iterable[Usage]) -> None:
        """Count what was drained from the meter. Called on the event loop."""
        if (tables := self._tables()) is not self._seen:
            self._apply_catalog(tables)
        for usage in usages:
            if usage.resource_id in self._resources:
                series = usage.resource_id if usage.resource_id in self._named else _OTHERS_ID, usage.is_write
                self._units[series] += usage.units
                self._throttled.update({(series, limit): events for limit, events in usage.throttled.items()})

    def _apply_catalog(self, tables: TablesByName) -> None:
        self._seen, self._resources = tables, _resources_of(tables)
        self._named = kept = {_OTHERS_ID, *heapq.nsmallest(self._named_max, self._resources)}
        self._units = defaultdict(float, {key: units for key, units in self._units.items() if key[0] in kept})
        self._throttled = Counter({key: events for key, events in self._throttled.items() if key[0][0] in kept})

    def collect(self) -> Iterator[CounterMetricFamily | GaugeMetricFamily]:
        """Yield the capacity metric families for one scrape."""
        tables, described = self._tables(), self._described
        if described is None or described[0] is not tables:
            described = self._described = tables, _Description(tables, self._named_max)
        labels = described[1].labels
        units, events = dict(self._units), dict(self._throttled)
        consumed = CounterMetricFamily(
            "trizone_table_consumed_units", "Capacity units consumed through this process", labels=_LABELS
        )
        for series, values in labels.items():
            consumed.add_metric(values, units.get(series, 0.0))
        capacity = GaugeMetricFamily(
            "trizone_table_capacity_units",
            "Provisioned or maximum on-demand throughput, in capacity units per second",
            labels=(*_LABELS, "limit"),
        )
        for (series, limit), rate in described[1].rates.items():
            capacity.add_metric((*labels[series], limit.value), rate)
        throttled = CounterMetricFamily(
            "trizone_table_throttled_events",
            "Reads and writes that this process throttled, by the limit that they exceeded",
            labels=(*_LABELS, "limit"),
        )
        # Series start at 0, because rate() would miss the first events of a series that appears with them.
        expected = dict.fromkeys((*described[1].rates, *product(labels, [Limit.KEY_RANGE])), 0)
        for (series, limit), number in (expected | events).items():
            if series in labels:
                throttled.add_metric((*labels[series], limit.value), number)
        yield from (consumed, capacity, throttled)


class _Description:
    def __init__(self, tables: TablesByName, named_max: int) -> None:
        self.labels: dict[_Series, tuple[str, ...]] = {}
        self.rates: Counter[tuple[_Series, Limit]] = Counter()
        for position, (resource_id, (table, index)) in enumerate(sorted(_resources_of(tables).items())):
            is_named = position < named_max
            names = (table.region, table.name, index.name if index else "") if is_named else ("", OTHERS, "")
            for is_write, kind in _KINDS.items():
                series = resource_id if is_named else _OTHERS_ID, is_write
                self.labels[series] = (*names, kind)
                self._add_rate(series, capacity_of(table, index, is_write=is_write))

    def _add_rate(self, series: _Series, capacity: Capacity) -> None:
        if capacity.provisioned:
            self.rates[series, Limit.PROVISIONED] += capacity.provisioned
        elif capacity.maximum:
            self.rates[series, Limit.MAX_ON_DEMAND] += capacity.maximum


def _resources_of(tables: TablesByName) -> _Resources:
    """Return all user tables and their global indexes. They share one id counter, so higher ids are newer."""
    resources: _Resources = {}
    for table in tables.by_id.values():
        if table.region != SYSTEM_REGION:
            resources[table.table_id] = table, None
            resources.update({index.index_id: (table, index) for index in table.global_indexes})
    return resources
