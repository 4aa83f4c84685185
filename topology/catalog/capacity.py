"""The capacity of tables and global indexes, and the rate limits that follow from it. Pure.

Throttling enforces these limits, and the diagnosis of `trizone keys` replays recorded consumption against them.
"""

from math import ceil
from typing import Any, Final, NamedTuple

import orjson

from dynamo.indexes import IndexDefinition
from dynamo.requests.throughput import PAY_PER_REQUEST
from dynamo.throttling import Limit
from dynamo.vectors import VectorDefinition
from topology.catalog.tables import TableInfo
from topology.settings.capacity import CapacitySettings
from wire import catalog_pb2 as pb

# The last byte of a key's hash selects its slice.
SLICES_MAX: Final = 256
_HASH_END: Final = 15
# The HASH values of a vector index share this many buckets, so that all their levels fit in one item.
VECTOR_RANGES: Final = 4096


class Capacity(NamedTuple):
    """The configured read or write capacity of a table or global index, in units per second."""

    is_write: bool
    # 0: on-demand.
    provisioned: int = 0
    # OnDemandThroughput; 0: no maximum.
    maximum: int = 0
    # WarmThroughput; 0: it was never raised.
    warm: int = 0
    # When the provisioned units last changed; 0: never.
    changed_at_ms: int = 0


class Rule(NamedTuple):
    """A token bucket: it gains `rate` units per second, and holds at most `size` units."""

    limit: Limit
    rate: float
    size: float


class Rules(NamedTuple):
    """All limits on either the reads or the writes of a table or global index."""

    # The table-wide or index-wide limits. Every request is charged to all of them.
    whole: tuple[Rule, ...]
    # The limit of each key range. A request is also charged to the bucket of its key range.
    key_range: Rule
    # The number of key ranges in each partition.
    slices: int


def account_id(catalog: pb.Catalog) -> int:
    """Return the pseudo table id under which account-wide metrics are recorded. It changes with every reset."""
    return -1 - catalog.resets


def capacity_of(table: TableInfo, index: IndexDefinition | None, *, is_write: bool) -> Capacity:
    settings: dict[str, Any] = table.settings if index is None else orjson.loads(index.settings_json or b"{}")
    kind = "Write" if is_write else "Read"
    if table.settings.get("BillingMode") == PAY_PER_REQUEST:
        maximum = settings.get("OnDemandThroughput", {}).get(f"Max{kind}RequestUnits", 0)
        warm = settings.get("WarmThroughput", {}).get(f"{kind}UnitsPerSecond", 0)
        return Capacity(is_write, maximum=max(0, maximum), warm=warm)
    history = settings.get("ThroughputHistory", {})
    return Capacity(
        is_write,
        provisioned=max(1, settings.get("ProvisionedThroughput", {}).get(f"{kind}CapacityUnits", 0)),
        warm=settings.get("WarmThroughput", {}).get(f"{kind}UnitsPerSecond", 0),
        changed_at_ms=max(history.get("LastIncreaseMs", 0), history.get("LastDecreaseMs", 0)),
    )


def rules_of(capacity: Capacity, settings: CapacitySettings, partitions: int, peak: float = 0.0) -> Rules:
    """Return the rate limits for a table or index. `peak` is its highest rate in a minute older than `peak_age_s`.

    DynamoDB gives a table as many partitions as its throughput needs. Here, all tables share the cluster's partitions.
    So each partition is divided into key ranges, each with its own limit, until there are enough for the throughput.
    One key can never exceed the limit of its key range.

    `partitions` is the number of partitions that the cluster started with. Counting later splits would give each
    partition fewer, and therefore wider, key ranges.
    """
    if capacity.provisioned:
        ceiling = float(capacity.provisioned)
        whole = [Rule(Limit.PROVISIONED, ceiling, ceiling * settings.burst_s)]
    else:
        initial = settings.on_demand_write_units if capacity.is_write else settings.on_demand_read_units
        ceiling = max(initial, capacity.warm, 2 * peak)
        # DynamoDB reports traffic that grows too fast as key range throttling, because it has yet to split partitions.
        limit = Limit.KEY_RANGE if ceiling < settings.table_quota_units else Limit.ACCOUNT
        ceiling = min(ceiling, settings.table_quota_units)
        whole = [Rule(limit, ceiling, ceiling)]
        if capacity.maximum:
            whole.insert(0, Rule(Limit.MAX_ON_DEMAND, capacity.maximum, capacity.maximum))
    units = settings.key_range_write_units if capacity.is_write else settings.key_range_read_units
    slices = min(SLICES_MAX, ceil(max(ceiling, capacity.warm) / units / max(1, partitions)))
    return Rules(tuple(whole), Rule(Limit.KEY_RANGE, units, units), slices)


def vector_rules_of(vector: VectorDefinition, settings: CapacitySettings, *, is_write: bool) -> Rules:
    """Return the rate limits for a vector index, whose units are bytes."""
    rate = float(settings.vector_write_bytes if is_write else settings.vector_search_bytes)
    total = rate * VECTOR_RANGES if vector.hash_name else rate
    return Rules((Rule(Limit.KEY_RANGE, total, total),), Rule(Limit.KEY_RANGE, rate, rate), 1)


def vector_range_of(key: bytes) -> int:
    """Return the key range of a HASH value in a vector index. `key` starts with the value's ring hash."""
    return (key[_HASH_END - 1] << 8 | key[_HASH_END]) % VECTOR_RANGES


def key_range_of(partition: int, key: bytes, slices: int) -> int:
    """Return the number of the key range that contains `key`. `key` starts with its ring hash, or is empty."""
    return partition * SLICES_MAX + (key[_HASH_END] % slices if len(key) > _HASH_END else 0)


def partition_of(key_range: int) -> int:
    return key_range // SLICES_MAX
