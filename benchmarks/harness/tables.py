"""Creates, fills and verifies the tables that the benchmarks read and write.

Invariant: a table is measured only after strong reads have returned the loaded data. Otherwise, wrong responses with a
2xx status would count as throughput.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from benchmarks.harness.cluster import Client, Target
from benchmarks.load.generators import CpuMeter, Load, OwnGenerator
from benchmarks.load.requests import (
    ITEMS_PER_QUERY,
    OPERATIONS,
    QUERY_FILL,
    VALUE_CHARACTERS,
    Operation,
    bodies,
    key_name,
    query_items,
    values,
)
from local.base.errors import CommandError
from local.base.signals import StopRequests
from local.supervision.supervisor import Echo

FILL_CONNECTIONS = 64
FILL_TIMEOUT_S = 120.0
# Filling times out after FILL_TIMEOUT_S plus the time that it takes at this rate.
FILL_ITEMS_PER_S = 2_000
# The number of items that are read back, spread evenly over the table.
SAMPLE_SIZE = 20


def sample_numbers(count: int) -> list[int]:
    """The numbers of the items that are read back from a table of `count` items."""
    return sorted({step * (count - 1) // (SAMPLE_SIZE - 1) for step in range(SAMPLE_SIZE)})


class Tables:
    """TABLE and QUERY_TABLE of one endpoint."""

    def __init__(self, target: Target, stops: StopRequests, echo: Echo) -> None:
        self._target = target
        self._stops = stops
        self._say = echo
        self._client = Client(target, stops)

    @contextmanager
    def created(self, table: str) -> Iterator[None]:
        """Create the table. At an external endpoint, delete it afterwards unless it already existed."""
        is_new = self._client.create_table(table)
        try:
            yield
        finally:
            if is_new and "endpoint" in self._target.environment:
                self._client.delete_table(table)

    def fill(self, count: int, *, batches: bool = False, slowest_per_s: float = FILL_ITEMS_PER_S) -> None:
        """Write `count` items to TABLE. Raises CommandError if an item is not written, or is missing afterwards."""
        operation = OPERATIONS["batch" if batches else "put"]
        rate = self._load(operation, count, slowest_per_s)
        texts = values(count)
        for number in sample_numbers(count):
            item = self._client.read(key_name(number))
            if item != {"pk": {"S": key_name(number)}, "value": {"S": texts[number]}}:
                raise CommandError(f"a strong read of {key_name(number)} gave {item}")
        self._say(f"{count:,} items of {VALUE_CHARACTERS} bytes loaded at {rate:,.0f}/s")

    def fill_query(self, count: int) -> None:
        """Write about `count` items to QUERY_TABLE. Raises CommandError as `fill` does."""
        items = query_items(count)
        rate = self._load(QUERY_FILL, len(items), FILL_ITEMS_PER_S)
        last = bodies(OPERATIONS["query"], count)[-1] | {"ConsistentRead": True}
        found = self._client.call("Query", last)[1].get("Items")
        if found != items[-ITEMS_PER_QUERY:]:
            raise CommandError(f"a strong Query of the last partition key gave {str(found)[:500]}")
        short = bodies(OPERATIONS["query20"], count)[-1] | {"ConsistentRead": True}
        number = self._client.call("Query", short)[1].get("Count")
        if number != OPERATIONS["query20"].items:
            raise CommandError(f"a strong Query of {OPERATIONS['query20'].items} items gave {number}")
        counts = [
            self._client.call("Scan", segment | {"ConsistentRead": True})[1].get("Count", 0)
            for segment in bodies(OPERATIONS["scan"], count)
        ]
        if sum(counts) != len(items):
            raise CommandError(f"strong Scans of all {len(counts)} segments gave {sum(counts)} of {len(items)} items")
        self._say(f"{len(items):,} items for Query and Scan loaded at {rate:,.0f}/s")

    def _load(self, fill: Operation, count: int, slowest_per_s: float) -> float:
        """Write every item of a table once, and return the items per second."""
        seconds = FILL_TIMEOUT_S + count / slowest_per_s
        target = self._target
        load = Load(target.host, target.port, fill, FILL_CONNECTIONS, count, seconds, access=target.access)
        filled = OwnGenerator().fill(load, CpuMeter({}), self._stops)
        if filled.errors or filled.operations != -(-count // fill.items):
            raise CommandError(f"{filled.operations * fill.items} of {count} items loaded: {filled.first_error}")
        return filled.operations_per_s * fill.items
