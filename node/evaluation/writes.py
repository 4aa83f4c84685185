"""Evaluates one write against one item: checks the condition, applies the update and builds the response. Pure.

It runs on the event loop or in a thread. Invariant: the same operation and item always give the same decision. A
rejection is returned as a value, and nothing here accesses the store.
"""

from collections.abc import Iterable
from typing import Final

from dynamo.errors import DynamoError, validation
from dynamo.expiry import is_expired
from dynamo.expressions import Bindings, Update, apply_update, matches, parse_condition, parse_update
from dynamo.expressions.error_texts import ITEM_TOO_LARGE
from dynamo.expressions.nodes import AddAction, Arithmetic, SetAction, Value
from dynamo.indexes import IndexDefinition
from dynamo.json_pieces import loads_any_size
from dynamo.limits import WRITE_UNIT_BYTES
from dynamo.records import RECORD_HEAD_BYTES, encode_record, record_size
from dynamo.requests.index_keys import check_updated_index_keys, is_too_large_with_entries, size_with_entries
from dynamo.values import Item, decode_item, encode_item
from wire import data_pb2
from wire.operation_kinds import NEEDS_ITEM

OK: Final = data_pb2.OK
# With any of these flags, the response to a write carries data, which a retry must receive too.
RESPONSE_FLAGS: Final = (
    data_pb2.RETURN_OLD
    | data_pb2.RETURN_SIZES
    | data_pb2.RETURN_ALL_NEW
    | data_pb2.RETURN_UPDATED_OLD
    | data_pb2.RETURN_UPDATED_NEW
    | data_pb2.RETURN_COLLECTION_SIZE
)
# Statuses that result from evaluating the request. All others are transient, and a retry may get another result.
FINAL_STATUSES = frozenset(
    (
        OK,
        data_pb2.CONDITION_FAILED,
        data_pb2.VALIDATION_FAILED,
        data_pb2.COLLECTION_TOO_LARGE,
        data_pb2.TRANSACTION_CONFLICT,
        data_pb2.HISTORY_FULL,
    )
)
_RETURNS_AFTER: Final = data_pb2.RETURN_UPDATED_OLD | data_pb2.RETURN_UPDATED_NEW


class Decision:
    """The result of evaluating a write. If `changes` is set, `item` is the record to store, or None for a deletion."""

    __slots__ = (
        "changes",
        "collection_bytes",
        "index_units",
        "item",
        "message",
        "new_size",
        "old_size",
        "returned",
        "status",
    )

    def __init__(
        self,
        status: data_pb2.ResultStatus,
        changes: bool = False,
        item: bytes | None = None,
        returned: bytes = b"",
        message: str = "",
        old_size: int = 0,
        new_size: int = 0,
        index_units: tuple[data_pb2.IndexUnits, ...] = (),
        collection_bytes: int = 0,
    ) -> None:
        self.status = status
        self.changes = changes
        self.item = item
        self.returned = returned
        self.message = message
        self.old_size = old_size
        self.new_size = new_size
        self.index_units = index_units
        self.collection_bytes = collection_bytes

    def copy(self) -> Decision:
        """Return a copy without the index costs and the collection size."""
        return Decision(self.status, self.changes, self.item, self.returned, self.message, self.old_size, self.new_size)

    def fill(self, result: data_pb2.Result) -> None:
        """Copy the response fields into `result`."""
        result.status = self.status
        result.item = self.returned
        # Setting a protobuf field takes time even if the value is empty, so skip the empty ones.
        if self.message:
            result.message = self.message
        if self.old_size or self.new_size:
            result.old_size = self.old_size
            result.new_size = self.new_size
        if self.index_units or self.collection_bytes:
            result.index_units.extend(self.index_units)
            result.collection_bytes = self.collection_bytes


def depends_on_item(operation: data_pb2.Operation) -> bool:
    """Whether evaluating a write requires the current item. A plain put or delete does not."""
    return operation.kind in NEEDS_ITEM or bool(operation.expressions or operation.flags)


def measure_put(old: bytes | None) -> Decision | None:
    """Return a Decision for a plain put if the replaced item `old` exceeds one write unit, else None. Hot path."""
    size = _size(old)
    return Decision(OK, changes=True, old_size=size) if size > WRITE_UNIT_BYTES else None


def decide_write(operation: data_pb2.Operation, old: bytes | None, indexes: Iterable[IndexDefinition] = ()) -> Decision:
    """Evaluate a PUT, UPDATE, DELETE, CHECK or EXPIRE against the record `old`, which is None if there is no item.

    `indexes` are the table's indexes. An update is rejected if it gives an index key attribute an invalid value.
    """
    if operation.kind == data_pb2.EXPIRE:
        return _decide_expiry(data_pb2.Expiry.FromString(operation.item), old)
    flags = operation.flags
    expressions = loads_any_size(operation.expressions) if operation.expressions else {}
    bindings = Bindings(expressions.get("names"), expressions.get("values"))
    old_item: Item | None = None
    try:
        condition = expressions.get("condition")
        if condition is not None:
            old_item = loads_any_size(old[RECORD_HEAD_BYTES:]) if old is not None else None
            if not matches(parse_condition(condition, may_be_translated=True), old_item, bindings):
                wants_old = flags & data_pb2.RETURN_OLD_ON_CONDITION_FAILURE
                size = _size(old)
                return Decision(
                    data_pb2.CONDITION_FAILED, returned=_json(old) if wants_old else b"", old_size=size, new_size=size
                )
        if operation.kind == data_pb2.UPDATE:
            if old_item is None and old is not None:
                old_item = loads_any_size(old[RECORD_HEAD_BYTES:])
            return _update(operation, expressions.get("update"), old, old_item, bindings, indexes)
    except DynamoError as error:
        return Decision(data_pb2.VALIDATION_FAILED, message=error.message)
    if operation.kind == data_pb2.CHECK:
        return Decision(OK, old_size=_size(old), new_size=_size(old))
    new = operation.item if operation.kind == data_pb2.PUT else None
    returned = _json(old) if flags & data_pb2.RETURN_OLD else b""
    changes = new is not None or old is not None
    return Decision(OK, changes, new, returned, old_size=_size(old), new_size=_size(new))


def _decide_expiry(expiry: data_pb2.Expiry, old: bytes | None) -> Decision:
    if old is None:
        return Decision(OK)
    size = _size(old)
    if is_expired(loads_any_size(old[RECORD_HEAD_BYTES:]), expiry.attribute, expiry.now_s):
        return Decision(OK, changes=True, old_size=size)
    return Decision(OK, old_size=size, new_size=size)


def _update(
    operation: data_pb2.Operation,
    text: str | None,
    old: bytes | None,
    old_item: Item | None,
    bindings: Bindings,
    indexes: Iterable[IndexDefinition],
) -> Decision:
    flags = operation.flags
    base: Item = old_item if old_item is not None else decode_item(operation.item)
    if text is None:
        new_item, updated_old, updated_new = base, {}, {}
    else:
        update = parse_update(text, may_be_translated=True)
        updated = apply_update(
            update, base, bindings, want_updated=bool(flags & _RETURNS_AFTER), exists=old_item is not None
        )
        if old_item is None and not update.creates_item:
            return Decision(OK)  # an update that only removes does not create the item
        if indexes:
            check_updated_index_keys(indexes, updated.item, old_item, _literal_names(update, bindings))
        new_item, updated_old, updated_new = updated.item, updated.updated_old, updated.updated_new
    new = encode_record(new_item)
    if indexes and is_too_large_with_entries(indexes, new_item, _size(new)):
        # An item that an earlier version stored may already be too large. Updates that do not grow it still work.
        old_bytes = size_with_entries(indexes, old_item or {}, _size(old))
        if size_with_entries(indexes, new_item, _size(new)) > old_bytes:
            raise validation(ITEM_TOO_LARGE)
    returned = b""
    if flags & data_pb2.RETURN_ALL_NEW:
        returned = _json(new)
    elif flags & data_pb2.RETURN_OLD:
        returned = _json(old)
    elif flags & data_pb2.RETURN_UPDATED_NEW:
        returned = encode_item(updated_new) if updated_new else b""
    elif flags & data_pb2.RETURN_UPDATED_OLD and old is not None:
        returned = encode_item(updated_old) if updated_old else b""
    # An update that changes nothing needs no log entry. It is confirmed like a strongly consistent read.
    return Decision(OK, new != old, new, returned, old_size=_size(old), new_size=_size(new))


def _literal_names(update: Update, bindings: Bindings) -> frozenset[str]:
    """Return the top-level attributes whose new type is known from the request alone.

    These are the attributes that the update changes with ADD, or SETs to a :value or to the result of arithmetic.
    """
    names: set[str] = set()
    for node in update.nodes:
        elements = node.path.elements
        has_known_type = isinstance(node, AddAction) or (
            isinstance(node, SetAction) and isinstance(node.value, Value | Arithmetic)
        )
        if has_known_type and len(elements) == 1 and isinstance(elements[0], str):
            names.add(bindings.names.get(elements[0], elements[0]))
    return frozenset(names)


def _size(record: bytes | None) -> int:
    return record_size(record) if record is not None else 0


def _json(record: bytes | None) -> bytes:
    return record[RECORD_HEAD_BYTES:] if record is not None else b""
