"""Builds ConsumedCapacity and ItemCollectionMetrics from the nodes' measurements.

A table is identified by the name or ARN used in the request. An index is listed only if it consumed capacity.
"""

from typing import Any, Final

from dynamo.capacity import consumed_capacity_json, read_units, write_units
from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.values import Item
from topology.catalog.tables import TableInfo
from wire import data_pb2

CAPACITY_MODES: Final = frozenset({"TOTAL", "INDEXES"})

_GIGABYTE: Final = 1 << 30


class Consumed:
    """The capacity that one request consumed on a table and its indexes, summed over its items.

    A transaction doubles the units of the table, but not those of its indexes.
    """

    __slots__ = ("_transactional", "global_units", "local_units", "read_units", "table_units", "vector_bytes")

    def __init__(self, *, transactional: bool = False) -> None:
        self._transactional = transactional
        # The part of `table_units` that a transaction spent on reads.
        self.read_units = 0.0
        self.table_units = 0.0
        self.local_units: dict[str, float] = {}
        self.global_units: dict[str, float] = {}
        self.vector_bytes: dict[str, float] = {}

    def add_write(self, table: TableInfo, result: data_pb2.Result) -> None:
        """Add the units for one write. A write whose condition failed also consumes capacity."""
        self.table_units += write_units(result.old_size, result.new_size, transactional=self._transactional)
        for taken in result.index_units:
            index = next((index for index in table.indexes if index.index_id == taken.index_id), None)
            # An index that has since been deleted is not charged.
            if index is not None and taken.units:
                self.add_index(index, taken.units)
            elif index is not None and taken.vector_bytes:
                self.vector_bytes[index.name] = self.vector_bytes.get(index.name, 0.0) + taken.vector_bytes

    def add_read(self, size_bytes: int) -> None:
        """Add the units for one item read in a transaction. `size_bytes` is 0 if the item does not exist."""
        units = read_units(size_bytes, consistent=True, transactional=True)
        self.read_units += units
        self.table_units += units

    def add_index(self, index: IndexDefinition, units: float) -> None:
        by_name = self.local_units if index.kind is IndexKind.LOCAL else self.global_units
        by_name[index.name] = by_name.get(index.name, 0.0) + units

    def add_page(self, index: IndexDefinition | None, *, bytes_read: int, fetched_units: int, consistent: bool) -> None:
        """Add a Query or Scan page. Its size is rounded up once, but fetched items are rounded individually."""
        units = read_units(bytes_read, consistent)
        if index is None:
            self.table_units += units
        else:
            self.add_index(index, units)
            self.table_units += fetched_units if consistent else 0.5 * fetched_units

    def as_json(self, mode: str, table_name: str) -> dict[str, Any] | None:
        """Return the ConsumedCapacity structure. `mode` is the value of ReturnConsumedCapacity."""
        kind = ""
        if self._transactional:
            kind = "ReadCapacityUnits" if self.read_units else "WriteCapacityUnits"
        return consumed_capacity_json(
            mode, table_name, self.table_units, self.local_units, self.global_units, self.vector_bytes, kind=kind
        )


def wants_collection_metrics(request: dict[str, Any], table: TableInfo) -> bool:
    """Whether a write returns ItemCollectionMetrics: they were requested, and the table has a local index."""
    if request.get("ReturnItemCollectionMetrics") != "SIZE":
        return False
    return any(index.kind is IndexKind.LOCAL for index in table.indexes)


def collection_metrics_json(table: TableInfo, attributes: Item, collection_bytes: int) -> dict[str, Any]:
    """Return the ItemCollectionMetrics structure. `attributes` must include the partition key.

    DynamoDB estimates the size to within a gigabyte, so the bounds are the whole gigabytes around the exact size.
    """
    name = table.key_schema.partition.name
    lower = float(collection_bytes // _GIGABYTE)
    return {"ItemCollectionKey": {name: attributes[name]}, "SizeEstimateRangeGB": [lower, lower + 1.0]}
