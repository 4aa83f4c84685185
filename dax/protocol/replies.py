"""Turns DynamoDB JSON responses into the replies that clients read.

A reply is built in two steps, because the ids of its attribute lists must be durable before a client sees them. The
constructor collects the lists, and `encode` writes the bytes once the caller has their ids. Invariant: a field without
a value is omitted, because null makes clients crash or invent an item.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import cbor2

from dax.protocol.calls import Call, Part
from dax.protocol.cbor import SUCCESS
from dax.protocol.consumption import capacity_bytes, capacity_map, metrics_bytes
from dax.protocol.expressions import PROJECTION, projection_paths
from dax.protocol.items import EMPTY_LIST_ID, attribute_names, encode_item, encode_updated
from dax.protocol.keys import KeyAttributes, encode_index_key, encode_key
from dax.protocol.methods import Method
from dax.protocol.projections import Projection
from dynamo.values import Item

# The fields of the reply to a request on one table.
_ITEM: Final = 0
_CONSUMED_CAPACITY: Final = 1
_ATTRIBUTES: Final = 2
_COLLECTION_METRICS: Final = 3
_ITEMS: Final = 7
_COUNT: Final = 8
_LAST_EVALUATED_KEY: Final = 9
_SCANNED_COUNT: Final = 10

_NO_ITEM_REPLY: Final = SUCCESS + b"\xa0"
_ITEM_REPLY_START: Final = SUCCESS + b"\xa1\x00"
# The reply to BatchGetItem announces an array of two items, and clients then read three.
_BATCH_GET_START: Final = SUCCESS + b"\x82"

ListIds = Mapping[tuple[str, ...], int]


@dataclass(frozen=True, slots=True)
class EncodedItem:
    """An already encoded item from the cache. A response may use it instead of an `Item` if no projection applies."""

    key: bytes
    item: bytes


@dataclass(frozen=True, slots=True)
class _PendingItem:
    """An item whose attribute list has no id yet."""

    names: tuple[str, ...]
    item: Item
    is_updated_part: bool


def item_reply(item_bytes: bytes) -> bytes:
    """The reply to a GetItem with default options. Empty bytes mean that the item does not exist."""
    return _ITEM_REPLY_START + cbor2.dumps(item_bytes) if item_bytes else _NO_ITEM_REPLY


class PendingItems:
    """The items of one reply that wait for the ids of their attribute lists."""

    def __init__(self) -> None:
        # Without the empty list, whose id is fixed.
        self.attribute_lists: set[tuple[str, ...]] = set()

    def add(self, schema: KeyAttributes, item: Item | EncodedItem, *, is_updated_part: bool = False) -> object:
        """Return a placeholder for the item's bytes, to be put in a structure that is later passed to `encode`."""
        if isinstance(item, EncodedItem):
            return item.item
        names = attribute_names(schema, item)
        if names:
            self.attribute_lists.add(names)
        return _PendingItem(names, item, is_updated_part)

    def encode(self, structure: object, list_ids: ListIds) -> bytes:
        """Encode `structure` as one CBOR item, given an id for each of `attribute_lists`."""

        def write(encoder: cbor2.CBOREncoder, pending: _PendingItem) -> None:
            list_id = list_ids[pending.names] if pending.names else EMPTY_LIST_ID
            encode = encode_updated if pending.is_updated_part else encode_item
            encoder.encode(encode(list_id, pending.names, pending.item))

        return cbor2.dumps(structure, default=write)


class Reply:
    """The reply to a call that succeeded. `response` is DynamoDB's, with projections already applied."""

    def __init__(self, call: Call, response: Mapping[str, Any], schemas: Mapping[str, KeyAttributes]) -> None:
        self._call = call
        self._response = response
        self._schemas = schemas
        self._pending = PendingItems()
        self.attribute_lists = self._pending.attribute_lists
        self._results: list[object]
        if call.method is Method.BATCH_GET_ITEM:
            self._results = self._batch_get()
        elif call.method is Method.BATCH_WRITE_ITEM:
            self._results = self._batch_write()
        elif call.method is Method.TRANSACT_GET_ITEMS:
            self._results = [[self._transaction_items(), self._transaction_capacity()]]
        elif call.method is Method.TRANSACT_WRITE_ITEMS:
            self._results = [[[], self._transaction_capacity(), self._metrics_by_table()]]
        else:
            self._results = [self._fields(call.parts[0])]

    def encode(self, list_ids: ListIds) -> bytes:
        """The bytes to send, given an id for each of `attribute_lists`."""
        start = _BATCH_GET_START if self._call.method is Method.BATCH_GET_ITEM else SUCCESS
        return b"".join([start, *[self._pending.encode(result, list_ids) for result in self._results]])

    def _fields(self, part: Part) -> dict[int, object]:
        response, members, schema = self._response, self._call.members, self._schemas[part.table]
        fields: dict[int, object] = {}
        if response.get("Item") is not None:
            fields[_ITEM] = self._item(part, response["Item"])
        if response.get("ConsumedCapacity"):
            fields[_CONSUMED_CAPACITY] = capacity_bytes(response["ConsumedCapacity"])
        if response.get("Attributes") and "ReturnValues" in members:
            is_updated_part = members["ReturnValues"].startswith("UPDATED")
            fields[_ATTRIBUTES] = self._pending.add(schema, response["Attributes"], is_updated_part=is_updated_part)
        if response.get("ItemCollectionMetrics"):
            fields[_COLLECTION_METRICS] = metrics_bytes(response["ItemCollectionMetrics"])
        if "Items" in response:
            fields[_ITEMS] = self._items(part, response["Items"])
        if "Count" in response:
            fields[_COUNT] = response["Count"]
        if last_key := response.get("LastEvaluatedKey"):
            is_on_index = "IndexName" in members
            fields[_LAST_EVALUATED_KEY] = encode_index_key(last_key) if is_on_index else encode_key(schema, last_key)
        if "ScannedCount" in response:
            fields[_SCANNED_COUNT] = response["ScannedCount"]
        return fields

    def _batch_get(self) -> list[object]:
        found, unprocessed = self._response.get("Responses", {}), self._response.get("UnprocessedKeys", {})
        items_by_table: dict[str, list[Any]] = {}
        for part in self._call.parts:
            if part.table in found:
                items = self._items(part, found[part.table])
                is_projected = PROJECTION in part.expressions
                items_by_table[part.table] = items if is_projected else [half for pair in items for half in pair]
        keys_by_table = {
            table: [encode_key(self._schemas[table], key) for key in request["Keys"]]
            for table, request in unprocessed.items()
        }
        return [items_by_table, keys_by_table, self._batch_capacity()]

    def _batch_write(self) -> list[object]:
        unprocessed = {
            table: [half for write in writes for half in self._write(self._schemas[table], write)]
            for table, writes in self._response.get("UnprocessedItems", {}).items()
        }
        return [unprocessed, self._batch_capacity(), self._metrics_by_table()]

    def _write(self, schema: KeyAttributes, write: Mapping[str, Any]) -> list[object]:
        if "PutRequest" in write:
            return self._with_key(schema, write["PutRequest"]["Item"])
        return [encode_key(schema, write["DeleteRequest"]["Key"]), None]

    def _transaction_items(self) -> list[object]:
        return [
            None if found.get("Item") is None else self._item(part, found["Item"])
            for part, found in zip(self._call.parts, self._response["Responses"], strict=True)
        ]

    def _item(self, part: Part, item: Any) -> object:
        """Prepare an item for encoding without its key, which the client has from its request."""
        if PROJECTION in part.expressions:
            return _projection(part).encode(item)
        return self._pending.add(self._schemas[part.table], item)

    def _items(self, part: Part, items: list[Any]) -> list[Any]:
        """Prepare items for encoding: as projections if there is one, or else as pairs of key and item."""
        if PROJECTION in part.expressions:
            projection = _projection(part)
            return [projection.encode(item) for item in items]
        schema = self._schemas[part.table]
        return [self._with_key(schema, item) for item in items]

    def _with_key(self, schema: KeyAttributes, item: Item | EncodedItem) -> list[object]:
        key = item.key if isinstance(item, EncodedItem) else encode_key(schema, item)
        return [key, self._pending.add(schema, item)]

    def _batch_capacity(self) -> list[bytes]:
        return [capacity_bytes(consumed) for consumed in self._response.get("ConsumedCapacity") or ()]

    def _transaction_capacity(self) -> list[dict[int, Any]]:
        return [capacity_map(consumed) for consumed in self._response.get("ConsumedCapacity") or ()]

    def _metrics_by_table(self) -> dict[str, list[bytes]]:
        by_table = self._response.get("ItemCollectionMetrics") or {}
        return {table: [metrics_bytes(metrics) for metrics in estimates] for table, estimates in by_table.items()}


def _projection(part: Part) -> Projection:
    return Projection(projection_paths(part.expressions[PROJECTION]))
