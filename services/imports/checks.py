"""Validates a parsed record as an item of a table. Pure.

Invariant: an item is rejected exactly if PutItem would reject it. The message also names the attribute.
"""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import orjson

from dynamo.errors import DynamoError
from dynamo.indexes import IndexDefinition, key_fault
from dynamo.items import measured_item
from dynamo.keys import KeySchema
from dynamo.limits import ITEM_BYTES_MAX, PARTITION_KEY_BYTES_MAX, SORT_KEY_BYTES_MAX
from dynamo.records import encode_record
from dynamo.requests.index_keys import check_index_keys
from dynamo.values import Item, canonical_item, value_size
from services.imports.entries import Entry, InputFault, Place

CONDITION_MEMBERS: Final = ("ConditionExpression", "ExpressionAttributeNames", "ExpressionAttributeValues")
_UNTYPED: Final = 'expected a DynamoDB JSON value such as {"S":"text"}, {"N":"1.5"} or {"B":"base64"}'


class Put(NamedTuple):
    """A valid item: its key (dynamo.keys), its record (dynamo.records), and the JSON of its condition."""

    place: Place
    key: bytes
    record: bytes
    condition: bytes


class ItemRules(NamedTuple):
    """The validation rules of one table. `members` are the fields that a record may have besides Item."""

    schema: KeySchema
    indexes: Sequence[IndexDefinition] = ()
    members: Sequence[str] = ()

    def check(self, entry: Entry) -> Put | InputFault:
        """Return the entry as a Put, or a fault if it is invalid. Canonicalizes the item in place."""
        others = dict(entry.members)
        raw = others.pop("Item", None)
        if "Record" in others or (isinstance(raw, dict) and _is_change(raw)):
            return entry.fault("the record is a change from an incremental export, not an item")
        if not isinstance(raw, dict):
            return entry.fault("the record has no Item that contains attributes")
        if unknown := [name for name in others if name not in self.members]:
            return entry.fault(f"unexpected field {unknown[0]!r}; expected only {', '.join(['Item', *self.members])}")
        try:
            # Use a constant if there is no condition, because every result of orjson.dumps holds kilobytes.
            return self._check_item(entry, raw, orjson.dumps(others) if others else b"{}")
        except (UnicodeEncodeError, orjson.JSONEncodeError) as error:
            return entry.fault(f"the record cannot be stored: {error}")

    def _check_item(self, entry: Entry, raw: dict[str, Any], condition: bytes) -> Put | InputFault:
        try:
            item, size_bytes = measured_item(raw)
        except DynamoError as error:
            return _invalid_value(entry, raw) or entry.fault(error.message)
        if size_bytes > ITEM_BYTES_MAX:
            largest = max(item, key=lambda name: value_size(item[name]))
            return entry.fault(f"Item size has exceeded the maximum allowed size: {size_bytes} bytes", largest)
        try:
            key = self.schema.item_key_of_item(item)
            check_index_keys(self.indexes, item, size_bytes)
        except DynamoError as error:
            return entry.fault(error.message, self._invalid_attribute(item, error))
        return Put(entry.place, key, encode_record(item, size_bytes), condition)

    def _invalid_attribute(self, item: Item, error: DynamoError) -> str | None:
        for key, bytes_max in zip(self.schema.attributes, (PARTITION_KEY_BYTES_MAX, SORT_KEY_BYTES_MAX), strict=False):
            if key.name not in item or key_fault(key, item[key.name], bytes_max):
                return key.name
        for vector in (index.vector for index in self.indexes if index.vector is not None):
            for name in (vector.attribute, *(attribute.name for attribute in vector.schema)):
                if name in item and vector.problem_in({name: item[name]}):
                    return name
        names = [found[0].name for index in self.indexes if (found := index.fault_in(item))]
        return max(names, key=lambda name: name in error.message.split(), default=None)


def _is_change(raw: dict[str, Any]) -> bool:
    return isinstance(metadata := raw.get("Metadata"), dict) and "WriteTimestampMicros" in metadata


def _invalid_value(entry: Entry, raw: dict[str, Any]) -> InputFault | None:
    for name, value in raw.items():
        try:
            canonical_item({name: value})
        except DynamoError as error:
            is_untyped = error.code == "SerializationException" and not entry.header
            return entry.fault(f"{_UNTYPED}: {error.message}" if is_untyped else error.message, name)
    return None
