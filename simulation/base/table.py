"""The keys, items and indexes of the single table in a cluster without a catalog group.

Used by simulation.scripted.quiet and the tests that build on it. The workloads use the same key schema.
"""

from functools import lru_cache

import orjson

from dynamo.keys import KeyAttribute, KeySchema
from dynamo.records import encode_record, record_json
from dynamo.values import Item
from topology.base.ring import PartitionRing, initial_boundaries
from wire import catalog_pb2, log_pb2

TABLE_ID = 7
# Items with the same `g` form one item collection.
TABLE_KEY = KeySchema(KeyAttribute("g", "S"), KeyAttribute("k", "S"))
# Every node holds a replica of every partition.
NODES = ("n1", "n2", "n3")
GROUPS = (1, 2)
_GROUP_KEY = catalog_pb2.KeyAttribute(name="g", type=catalog_pb2.KEY_S)
_ITEM_KEY = catalog_pb2.KeyAttribute(name="k", type=catalog_pb2.KEY_S)
_VALUE = catalog_pb2.KeyAttribute(name="v", type=catalog_pb2.KEY_S)

INITIAL_INDEXES = (
    catalog_pb2.Index(
        index_id=TABLE_ID + 1,
        name="by-value-local",
        kind=catalog_pb2.INDEX_LOCAL,
        partition_keys=[_GROUP_KEY],
        sort_keys=[_VALUE],
        projection=catalog_pb2.PROJECT_KEYS_ONLY,
    ),
    catalog_pb2.Index(index_id=TABLE_ID + 2, name="", kind=catalog_pb2.INDEX_COLLECTION_SIZES),
    # An update moves this index's entry to another key, and often to another partition.
    catalog_pb2.Index(
        index_id=TABLE_ID + 3,
        name="by-value",
        kind=catalog_pb2.INDEX_GLOBAL,
        partition_keys=[_VALUE],
        projection=catalog_pb2.PROJECT_ALL,
    ),
)
# An update changes this index's entry in place.
ADDED_INDEX = catalog_pb2.Index(
    index_id=TABLE_ID + 4,
    name="by-key",
    kind=catalog_pb2.INDEX_GLOBAL,
    partition_keys=[_ITEM_KEY],
    sort_keys=[_GROUP_KEY],
    projection=catalog_pb2.PROJECT_INCLUDE,
    included=["n", "v"],
)


@lru_cache
def ring_over(groups: tuple[int, ...]) -> PartitionRing:
    return PartitionRing(initial_boundaries(len(groups)), groups)


RING = ring_over(GROUPS)


def key_item(key: str) -> Item:
    return {"g": {"S": key[:2]}, "k": {"S": key}}


def to_item(key: str, value: str) -> bytes:
    """Encode the item that holds a register's value as a stored record."""
    return encode_record({**key_item(key), "v": {"S": value}})


def from_item(item: bytes) -> str | None:
    """Return the register's value from a stored record or from JSON attributes, or None if `item` is empty."""
    if not item:
        return None
    attributes = orjson.loads(item if item.startswith(b"{") else record_json(item))
    text: str = attributes["v"]["S"] if "v" in attributes else attributes["n"]["N"]
    return text


def simulated_catalog(version: int = 1, index_delay_ms: int = 0) -> catalog_pb2.Catalog:
    """Return a minimal catalog with the partitions' hash ranges and replicas."""
    catalog = catalog_pb2.Catalog(version=version, index_delay_ms=index_delay_ms)
    for group_id in GROUPS:
        catalog.partitions.add(id=group_id, first_hash=RING.range_of(group_id)[0], replicas=NODES)
    return catalog


def begin_entry(index: catalog_pb2.Index, *, backfill: bool = False) -> log_pb2.LogEntry:
    begin = log_pb2.BeginIndex(
        table_id=TABLE_ID, index=index, backfill=backfill, partition_key=_GROUP_KEY, sort_key=_ITEM_KEY
    )
    return log_pb2.LogEntry(begin_indexes=[begin])
