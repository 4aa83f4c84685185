"""Validates, packs and measures the vectors of items, for the entries of vector indexes.

A vector index is a global index (dynamo.indexes) whose values also hold the vector. The first zero byte after the
record's size ends its JSON, so a value can be decoded without the index definition:

    record of the other projected attributes (dynamo.records) | 0x00 | little-endian 32-bit floats

The size in the record includes the vector.
"""

import struct
from collections.abc import Mapping
from dataclasses import dataclass
from decimal import Decimal
from operator import itemgetter
from typing import Final

import orjson

from dynamo.json_pieces import loads_any_size
from dynamo.keys import KeyAttribute
from dynamo.records import RECORD_HEAD_BYTES, encode_record, record_json, record_size
from dynamo.values import AttributeValue, Item, item_size

FLOAT_BYTES: Final = 4
FLOAT_MAX: Final = 3.4028235e38

_number_of: Final = itemgetter("N")


@dataclass(frozen=True, slots=True)
class VectorDefinition:
    """What a vector index has in addition to a global index."""

    attribute: str
    dimensions: int
    distance: str  # COSINE, EUCLIDEAN or DOT_PRODUCT
    # The attributes of the SearchSchema, in order. All except `hash_name` are inline filters.
    schema: tuple[KeyAttribute, ...] = ()
    # Empty if there is no HASH attribute. The index is then partitioned by the table's partition key.
    hash_name: str = ""

    def packed(self, item: Item) -> bytes | None:
        """Return the item's packed vector, or None if it has none or is invalid for this index."""
        elements = item.get(self.attribute, {}).get("L", ())
        return pack(elements) if len(elements) == self.dimensions and not self._schema_problem(item) else None

    def problem_in(self, item: Item) -> str:
        """Return DynamoDB's reason for rejecting the item, or "" if it is valid. Missing attributes are valid."""
        value = item.get(self.attribute)
        return ("" if value is None else self._vector_problem(value)) or self._schema_problem(item)

    def _vector_problem(self, value: AttributeValue) -> str:
        name, elements = self.attribute, value.get("L")
        if elements is None:
            return f"Invalid type for parameter {name}, Expected: 32-bit floating point number list"
        if len(elements) != self.dimensions:
            return f"Invalid size for parameter {name}, Expected: {self.dimensions}, Actual: {len(elements)}"
        for position, element in enumerate(elements):
            if (text := element.get("N")) is None:
                (kind,) = element
                expected = "Expected: 32-bit floating point number"
                return f"Invalid type for parameter {name}[{position}], {expected}, Actual: {kind}."
            # Canonical numbers have no exponent, so only long ones can be out of range.
            if len(text) > 38 and abs(float(text)) > FLOAT_MAX:
                return (
                    f"Invalid value for parameter {name}[{position}], Value: {Decimal(text).normalize():E} is outside "
                    "valid range [-3.4028235E38, 3.4028235E38]."
                )
        return ""

    def _schema_problem(self, item: Item) -> str:
        for attribute in self.schema:
            if attribute.name in item and attribute.type not in item[attribute.name]:
                (kind,) = item[attribute.name]
                return f"Attribute '{attribute.name}' type mismatch. Expected: {attribute.type}, Actual: {kind}."
        return ""


def pack(elements: list[AttributeValue]) -> bytes | None:
    """Pack validated values as 32-bit floats. Returns None unless all of them are numbers within range."""
    try:
        floats = list(map(float, map(_number_of, elements)))
    except KeyError:
        return None
    return struct.pack(f"<{len(floats)}f", *floats) if max(map(abs, floats)) <= FLOAT_MAX else None


def packed_item_size(item: Item, dimensions: Mapping[str, int]) -> int:
    """Return an item's size with four bytes for each element of its vectors. `dimensions` is keyed by attribute."""
    vectors = {name: count for name, count in dimensions.items() if _is_vector(item.get(name, {}), count)}
    others = item_size({name: value for name, value in item.items() if name not in vectors})
    return others + _packed_size(vectors)


def billed_size(record: bytes, dimensions: Mapping[str, int]) -> int:
    """Return the size for which a read of `record` is charged, which is 0 if it is empty. Hot path.

    Vectors are replaced by null before the item is decoded, because decoding them would take most of a read's time.
    """
    if not record:
        return 0
    if not dimensions or b':{"L":[{"N":' not in record:
        return record_size(record)
    text, replaced = record_json(record), {}
    for name, count in dimensions.items():
        label = orjson.dumps(name)
        before, _, rest = text.partition(label + b':{"L":[')
        elements, _, after = rest.partition(b"]}")
        if elements.count(b'{"N":"') == count and elements.count(b'"') == 4 * count:
            text, replaced[name] = b"%b%b:null%b" % (before, label, after), count
    others = loads_any_size(text)
    if any(others.pop(name, "") is not None for name in replaced):
        # The list was inside a map, and only has the name of the vector.
        return packed_item_size(loads_any_size(record_json(record)), dimensions)
    return packed_item_size(others, dimensions) + _packed_size(replaced)


def _packed_size(dimensions: Mapping[str, int]) -> int:
    return sum(len(name.encode()) + FLOAT_BYTES * count for name, count in dimensions.items())


def _is_vector(value: AttributeValue, dimensions: int) -> bool:
    elements = value.get("L", ())
    return len(elements) == dimensions and all("N" in element for element in elements)


def encode_entry(attributes: Item, vector_name: str, packed: bytes) -> bytes:
    """Return the value of an index entry. `attributes` must not include the vector."""
    return encode_record(attributes, item_size(attributes) + len(vector_name.encode()) + len(packed)) + b"\x00" + packed


def split_entry(value: bytes) -> tuple[bytes, bytes]:
    """Return the JSON of an entry's attributes, and its packed vector. For an ordinary record, the vector is empty."""
    attributes, _, packed = value[RECORD_HEAD_BYTES:].partition(b"\x00")
    return attributes, packed
