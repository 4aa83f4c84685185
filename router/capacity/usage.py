"""What one process has counted for one table or global index since its meter was last drained.

Invariant: units and events are exact. Keys are a random sample whose weights add up to an unbiased estimate.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

import orjson

from dynamo.throttling import Limit
from dynamo.values import Item
from topology.catalog.capacity import key_range_of
from topology.catalog.tables import TableInfo

# At first every request is sampled. The sampling rate halves after each group of this many samples.
SAMPLES_PER_RATE: Final = 128


class Sample(NamedTuple):
    """The key of a sampled request, which stands for one or more requests. Treat the key as user data."""

    # Starts with the 16-byte hash of the partition key. Without `attributes_json`, it is the key of an item.
    key: bytes
    # The key attributes of an index entry, or only the partition key of a Query.
    attributes_json: bytes
    # Capacity units, or a number of events if the requests were throttled.
    weight: float

    def attributes(self, table: TableInfo) -> Item:
        """Return the key attributes of the table or index. The sort key is missing for a Query."""
        if not self.attributes_json:
            return table.key_schema.key_of_item_key(self.key)
        found: Item = orjson.loads(self.attributes_json)
        return found


class Sampler:
    """Keeps a number of samples that grows with the logarithm of the number of requests."""

    __slots__ = ("_random", "_stride", "samples", "skipped")

    def __init__(self, random: Callable[[], float]) -> None:
        self._random = random
        self._stride = 1
        self.samples: list[Sample] = []
        # How many requests to skip before the next sample.
        self.skipped = 0

    def add(self, key: bytes, attributes_json: bytes, weight: float) -> None:
        """Offer one request for sampling. Hot path."""
        if self.skipped:
            self.skipped -= 1
            return
        self.samples.append(Sample(key, attributes_json, weight * self._stride))
        self._stride = 1 << (len(self.samples) // SAMPLES_PER_RATE)
        # A fixed stride would miss, or always hit, a key that comes at regular intervals.
        self.skipped = int(self._random() * (2 * self._stride - 1))


class Summary:
    """The count, sum, minimum and maximum of one request metric. It always has at least one value."""

    __slots__ = ("maximum", "minimum", "number", "total")

    def __init__(self, value: float) -> None:
        self.number = 1
        self.total = self.minimum = self.maximum = value

    def add(self, value: float) -> None:
        self.number += 1
        self.total += value
        if value > self.maximum:
            self.maximum = value
        elif value < self.minimum:
            self.minimum = value


class Usage:
    """The read or the write counters of a table or global index. Local indexes count as part of their table."""

    __slots__ = (
        "events",
        "is_write",
        "keys",
        "largest",
        "range_units",
        "resource_id",
        "slices",
        "smallest",
        "table_id",
        "throttled",
        "throttled_events",
        "throttled_keys",
        "throttled_requests",
        "throttled_units",
        "units",
    )

    def __init__(
        self, table_id: int, resource_id: int, is_write: bool, slices: int, random: Callable[[], float]
    ) -> None:
        self.table_id = table_id
        # The id of the table, or of one of its global indexes.
        self.resource_id = resource_id
        self.is_write = is_write
        self.slices = slices
        self.units = 0.0
        # An event is the read or write of one item, or the read of one page.
        self.events = 0
        # The units of the cheapest and of the most expensive event; meaningless without events.
        self.smallest = float("inf")
        self.largest = 0.0
        # Keyed by the result of topology.catalog.capacity.key_range_of.
        self.range_units: dict[int, float] = {}
        self.keys = Sampler(random)
        self.throttled_events = 0
        # An event that exceeded several limits counts for each of them.
        self.throttled: dict[Limit, int] = {}
        # The least that the throttled events would have consumed.
        self.throttled_units = 0.0
        self.throttled_keys = Sampler(random)
        # Requests that failed as a whole, by operation name. Always empty for an index.
        self.throttled_requests: dict[str, int] = {}

    def add(self, partition: int, key: bytes, attributes_json: bytes | None, units: float) -> None:
        """Count one event, with its key as in `Sample`. If `attributes_json` is None, skip key sampling. Hot path."""
        self.units += units
        self.events += 1
        if units > self.largest:
            self.largest = units
        if units < self.smallest:
            self.smallest = units
        key_range = key_range_of(partition, key, self.slices)
        self.range_units[key_range] = self.range_units.get(key_range, 0.0) + units
        if key and attributes_json is not None:
            self.keys.add(key, attributes_json, units)

    def add_throttled(self, limits: list[Limit], key: bytes, attributes_json: bytes | None, units: float) -> None:
        self.throttled_events += 1
        self.throttled_units += units
        for limit in limits:
            self.throttled[limit] = self.throttled.get(limit, 0) + 1
        if key and attributes_json is not None:
            self.throttled_keys.add(key, attributes_json, 1.0)
