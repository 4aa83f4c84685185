"""One process's in-memory counts for recent minutes, by table and global index. Pure.

Invariant: the tallies stay within a memory budget, whatever the number of keys and tables, even if saving fails.
"""

from collections.abc import Callable, Iterable
from heapq import nlargest
from operator import itemgetter
from typing import Final

from dynamo.indexes import IndexDefinition
from dynamo.keys import PARTITION_HASH_BYTES, KeyAttribute, KeySchema
from dynamo.requests.throughput import PAY_PER_REQUEST
from router.capacity.usage import Sample, Usage
from services.capacity.minutes import MINUTE_MS, Flow, Ranking, Samples, add_samples
from services.capacity.sketch import Sketch
from topology.catalog.capacity import account_id, capacity_of
from topology.catalog.tables import ACTIVE, TableInfo
from wire import catalog_pb2 as pb

BYTES_MAX: Final = 32 << 20
# Only this many of each second's busiest key ranges are kept.
RANGES_MAX: Final = 64
# The number of request metrics in one tally. Only errors from very many regions can reach this.
SERIES_MAX: Final = 256
# The number of keys that each sketch keeps when memory is short.
KEYS_MIN: Final = 8
# Python's memory use for an empty tally, for the units of one second, and for a key range or a request metric.
_TALLY_BYTES: Final = 2500
_SECOND_BYTES: Final = 70
_RANGE_BYTES: Final = 320


def add_counts[K, N: (int, float)](sums: dict[K, N], counts: Iterable[tuple[K, N]]) -> None:
    for key, count in counts:
        sums[key] = sums.get(key, 0) + count


def add_events(flow: Flow, events: int, smallest: float, largest: float) -> None:
    if events:
        flow.smallest = min(flow.smallest, smallest) if flow.events else smallest
        flow.largest = max(flow.largest, largest)
        flow.events += events


def account_table(catalog: pb.Catalog) -> TableInfo:
    """Return a nameless placeholder table, under which the metrics that belong to no table are recorded."""
    keys, settings = KeySchema(KeyAttribute("", "S"), None), {"BillingMode": PAY_PER_REQUEST}
    return TableInfo(account_id(catalog), "", "", ACTIVE, keys, 0, "", settings, b"")


def key_names(table: TableInfo, index: IndexDefinition | None) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the attribute names of the partition key and of the sort key."""
    if index is None:
        return table.key_schema.names[:1], table.key_schema.names[1:]
    return tuple(one.name for one in index.partition), tuple(one.name for one in index.sort)


class Tally:
    def __init__(self, table: TableInfo, index: IndexDefinition | None, start_ms: int, number: int) -> None:
        self.table, self.index = table, index
        self.resource_id = table.table_id if index is None else index.index_id
        self.start_ms = start_ms
        # Unique among the tallies of this process.
        self.number = number
        self.reads = Flow(capacity_of(table, index, is_write=False))
        self.writes = Flow(capacity_of(table, index, is_write=True))
        self.sketches: dict[Ranking, Sketch] = {}
        self.requests: dict[tuple[str, str], Samples] = {}
        self.updated_ms = start_ms
        # Incremented on every change.
        self.version = 0
        self.saved_version = 0
        self._numbers_bytes = _TALLY_BYTES
        self._has_sort_key = bool(key_names(table, index)[1])

    @property
    def is_saved(self) -> bool:
        return self.saved_version == self.version

    @property
    def size_bytes(self) -> int:
        return self._numbers_bytes + sum([sketch.size_bytes for sketch in self.sketches.values()])

    def update_capacity(self, table: TableInfo, index: IndexDefinition | None) -> None:
        if table is not self.table:
            self.table, self.index = table, index
            self.reads.capacity = capacity_of(table, index, is_write=False)
            self.writes.capacity = capacity_of(table, index, is_write=True)

    def add(self, usage: Usage, at_ms: int, *, is_enforced: bool) -> None:
        """Add the usage that was counted in the second that contains `at_ms`."""
        flow, second = self.writes if usage.is_write else self.reads, at_ms % MINUTE_MS // 1000
        flow.enforced_seconds |= is_enforced << second
        add_events(flow, usage.events, usage.smallest, usage.largest)
        self._add_units(flow.units, second, usage.units)
        for key_range, units in nlargest(RANGES_MAX, usage.range_units.items(), key=itemgetter(1)):
            if key_range not in flow.range_units:
                flow.range_units[key_range] = {}
                self._numbers_bytes += _RANGE_BYTES
            self._add_units(flow.range_units[key_range], second, units)
        flow.throttled_events += usage.throttled_events
        add_counts(flow.throttled, usage.throttled.items())
        add_counts(flow.throttled_requests, usage.throttled_requests.items())
        self._add_units(flow.throttled_units, second, usage.throttled_units)
        if usage.is_write:
            self._add_keys("writes", "item_writes", usage.keys.samples)
        else:
            self._add_keys("reads", "item_reads", usage.keys.samples)
        self._add_keys("throttled", "item_throttled", usage.throttled_keys.samples)
        self.updated_ms = at_ms
        self.version += 1

    def add_requests(self, metric: tuple[str, str], samples: Samples, at_ms: int) -> None:
        if metric not in self.requests:
            if len(self.requests) == SERIES_MAX:
                return
            self._numbers_bytes += _RANGE_BYTES
        add_samples(self.requests, metric, samples)
        self.updated_ms = at_ms
        self.version += 1

    def _add_units(self, by_second: dict[int, float], second: int, units: float) -> None:
        if second in by_second:
            by_second[second] += units
        elif units:
            by_second[second] = units
            self._numbers_bytes += _SECOND_BYTES

    def _add_keys(self, by_partition: Ranking, by_item: Ranking, samples: list[Sample]) -> None:
        if not samples:
            return
        sketch = self.sketches.setdefault(by_partition, Sketch())
        for sample in samples:
            sketch.add(sample.key[:PARTITION_HASH_BYTES], sample)
        if self._has_sort_key:
            sketch = self.sketches.setdefault(by_item, Sketch())
            for sample in samples:
                sketch.add(sample.attributes_json or sample.key, sample)


class Tallies:
    """The tallies of a process, oldest first."""

    def __init__(self, bytes_max: int = BYTES_MAX) -> None:
        self._bytes_max = bytes_max
        # Keyed by the id of the table or index, and the start of the minute.
        self._tallies: dict[tuple[int, int], Tally] = {}
        self._created = 0
        self.size_bytes = 0

    def all(self) -> list[Tally]:
        return list(self._tallies.values())

    def add(
        self, table: TableInfo, index: IndexDefinition | None, usage: Usage, at_ms: int, *, is_enforced: bool
    ) -> None:
        self._change(table, index, at_ms, lambda tally: tally.add(usage, at_ms, is_enforced=is_enforced))

    def add_requests(self, table: TableInfo, metric: tuple[str, str], samples: Samples, at_ms: int) -> None:
        self._change(table, None, at_ms, lambda tally: tally.add_requests(metric, samples, at_ms))

    def _change(
        self, table: TableInfo, index: IndexDefinition | None, at_ms: int, change: Callable[[Tally], None]
    ) -> None:
        start_ms = at_ms - at_ms % MINUTE_MS
        key = table.table_id if index is None else index.index_id, start_ms
        tally = self._tallies.get(key)
        if tally is None:
            self._created += 1
            tally = self._tallies[key] = Tally(table, index, start_ms, self._created)
        else:
            self.size_bytes -= tally.size_bytes
        tally.update_capacity(table, index)
        change(tally)
        self.size_bytes += tally.size_bytes
        if self.size_bytes > self._bytes_max:
            self._shed(self._bytes_max * 3 // 4)

    def discard(self, is_obsolete: Callable[[Tally], bool]) -> None:
        """Remove tallies. If the same minute has more activity, it gets a new tally that is saved separately."""
        self._tallies = {key: tally for key, tally in self._tallies.items() if not is_obsolete(tally)}
        self.size_bytes = sum(tally.size_bytes for tally in self._tallies.values())

    def _shed(self, goal_bytes: int) -> None:
        """Shrink to `goal_bytes`. Drop saved tallies first, then cold keys, then all keys, then the oldest minutes."""
        self.discard(lambda tally: tally.is_saved)
        sketches = [sketch for tally in self._tallies.values() for sketch in tally.sketches.values()]
        for keys_max in (KEYS_MIN, 0):
            for sketch in sketches:
                if self.size_bytes > goal_bytes:
                    self.size_bytes -= sketch.size_bytes
                    sketch.trim(keys_max)
                    self.size_bytes += sketch.size_bytes
        for key in list(self._tallies):
            if self.size_bytes > goal_bytes:
                self.size_bytes -= self._tallies.pop(key).size_bytes
