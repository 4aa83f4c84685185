"""Shared by Query and Scan: the plan of a range read, and the response for one page.

Items are copied into the response as the bytes that the node sent, without being decoded.
"""

from dataclasses import dataclass
from typing import Any, Final

import orjson

from dynamo.capacity import read_units
from dynamo.errors import validation
from dynamo.indexes import IndexDefinition, IndexKind, IndexState
from router.operations.call import Call
from router.operations.metering import CAPACITY_MODES, Consumed
from router.operations.tables import denied
from router.routing.partition_map import RangeSlice
from topology.catalog.tables import TableInfo
from wire import data_pb2

# The largest value that the protobuf field RangeRead.limit can hold.
_LIMIT_MAX: Final = (1 << 32) - 1


class Page:
    """The results of one or more partitions, concatenated in key order."""

    __slots__ = ("bytes_read", "count", "fetched_units", "items", "last_key", "scanned", "stored_bytes")

    def __init__(self) -> None:
        # Each element holds the JSON of several items, joined by commas.
        self.items: list[bytes] = []
        self.count = 0
        self.scanned = 0
        # A page is charged for `bytes_read` and limited by `stored_bytes`. They differ if its items have vectors.
        self.bytes_read = self.stored_bytes = 0
        self.fetched_units = 0
        self.last_key = b""

    def add(self, result: data_pb2.Result) -> None:
        if result.item:
            self.items.append(result.item)
        self.count += result.count
        self.scanned += result.scanned
        self.bytes_read += result.bytes_read
        self.stored_bytes += result.bytes_read - result.packing_bytes
        self.fetched_units += result.fetched_units
        self.last_key = result.last_key


@dataclass(frozen=True, slots=True)
class RangePlan:
    """A validated Query or Scan, except for its key range."""

    request: dict[str, Any]
    table: TableInfo
    index: IndexDefinition | None
    key_names: tuple[str, ...]
    expressions: bytes
    is_consistent: bool
    count_only: bool
    # For a local index: its projected attributes (empty for all), and whether to fetch full items from the table.
    projected: tuple[str, ...]
    fetch: bool
    backward: bool = False

    @property
    def limit(self) -> int:
        """The entry limit of a page, or 0 for none. It is capped at `_LIMIT_MAX`, which no page can reach."""
        given: int = self.request.get("Limit", 0)
        return min(given, _LIMIT_MAX)

    @property
    def entries_id(self) -> int:
        """The ID that the entries are stored under: a global index's own ID, otherwise the table's."""
        index = self.index
        return index.index_id if index is not None and index.kind is IndexKind.GLOBAL else self.table.table_id

    @property
    def kind(self) -> int:
        return data_pb2.RANGE_STRONG if self.is_consistent else eventual_read_kind(self.table, self.index)

    @property
    def reads_global_index(self) -> bool:
        """Such reads go to the partition's leader, because changes reach its followers only one commit later."""
        return self.entries_id != self.table.table_id

    def range_read(self, part: RangeSlice, limit: int, bytes_max: int) -> data_pb2.RangeRead:
        """Build the RangeRead for one partition's slice of the key range. A `limit` of 0 means no limit."""
        local = self.index if self.index is not None and self.index.kind is IndexKind.LOCAL else None
        return data_pb2.RangeRead(
            index_id=local.index_id if local is not None else 0,
            start=part.start,
            end=part.end,
            backward=self.backward,
            limit=limit,
            bytes_max=bytes_max,
            count_only=self.count_only,
            key_names=self.key_names,
            projected=self.projected,
            fetch=self.fetch,
            vector_dimensions=self.table.vector_dimensions if self.index is None else None,
        )

    def units(self, bytes_read: int, fetched_units: int) -> float:
        """Return the read units of a page. `fetched_units` covers items that a local index read fetched from the
        table.
        """
        return read_units(bytes_read, self.is_consistent) + (1.0 if self.is_consistent else 0.5) * fetched_units

    def render(self, call: Call, page: Page) -> bytes:
        """Return the response body, with its members in DynamoDB's alphabetical order, and record its metrics."""
        call.subject.returned = (("ReturnedItemCount", page.count),)
        if (notes := call.subject.notes) is not None:
            notes.units += self.units(page.bytes_read, page.fetched_units)
            notes.items_read += page.scanned
        members = []
        request = self.request
        mode = request.get("ReturnConsumedCapacity")
        if mode in CAPACITY_MODES:
            members.append(b'"ConsumedCapacity":' + self._consumed(mode, page))
        members.append(b'"Count":%d' % page.count)
        if not self.count_only:
            members.append(b'"Items":[' + b",".join(page.items) + b"]")
        if page.last_key:
            members.append(b'"LastEvaluatedKey":' + page.last_key)
        members.append(b'"ScannedCount":%d' % page.scanned)
        return b"{" + b",".join(members) + b"}"

    def _consumed(self, mode: str, page: Page) -> bytes:
        consumed = Consumed()
        consumed.add_page(
            self.index,
            bytes_read=page.bytes_read,
            fetched_units=page.fetched_units,
            consistent=self.is_consistent,
        )
        return orjson.dumps(consumed.as_json(mode, self.request["TableName"]))


def eventual_read_kind(table: TableInfo, index: IndexDefinition | None) -> int:
    """Return the kind of range read for an eventually consistent request, which may be stale but not incomplete."""
    return data_pb2.RANGE_STRONG if index is not None and table.was_just_replaced(index) else data_pb2.RANGE_EVENTUAL


def find_index(call: Call, table: TableInfo, request: dict[str, Any]) -> IndexDefinition | None:
    """Return the index that IndexName selects, or None if the request has no IndexName.

    If the index cannot be read, raises NeedsCatalog first, and ValidationException after a strong catalog read.
    """
    name = request.get("IndexName")
    if name is None:
        return None
    index = table.index(name)
    if index is None or index.state is IndexState.DELETING:
        raise denied(call, validation(f"The table does not have the specified index: {name}"))
    if index.state is not IndexState.ACTIVE and index.vector is None:
        raise denied(call, validation(f"Cannot read from backfilling global secondary index: {name}"))
    return index
