"""Key schemas, and the encoding of primary keys as item keys. Nodes treat item keys as opaque, ordered bytes.

Invariant: different primary keys have different item keys, and the first 16 bytes place the item on the hash ring.
Within one partition key, byte order is DynamoDB's sort order (S by UTF-8 bytes, N by value, B by unsigned bytes).

    blake2b-128(type, partition key) | partition key, self-delimiting | sort key, if the table has one

S and B partition keys escape 0x00 as 0x00 0xFF and end with 0x00 0x01. Encoded numbers are already self-delimiting. A
table that was created encrypted also mixes a secret into the hash, so that the hash cannot confirm a guessed key.
"""

from binascii import a2b_base64, b2a_base64
from dataclasses import dataclass, field
from hashlib import blake2b
from typing import Any, Final, Literal

import orjson

from dynamo.errors import DynamoError, invalid_parameter, validation
from dynamo.limits import PARTITION_KEY_BYTES_MAX, SORT_KEY_BYTES_MAX
from dynamo.numbers import from_sort_bytes, sort_bytes, sort_bytes_end
from dynamo.values import AttributeValue, Item

KeyType = Literal["S", "N", "B"]

PARTITION_HASH_BYTES: Final = 16
_END: Final = b"\x00\x01"
_ESCAPED_ZERO: Final = b"\x00\xff"
# The hash includes the key type, so that equal bytes of different types are placed differently. Copying an initialised
# hasher costs half as much as creating one.
_HASH_BY_TYPE: Final = {kind: blake2b(kind.encode(), digest_size=PARTITION_HASH_BYTES) for kind in ("S", "N", "B")}


@dataclass(frozen=True, slots=True)
class KeyAttribute:
    name: str
    type: KeyType


@dataclass(frozen=True, slots=True)
class KeySchema:
    """The primary key of a table. Items and keys given to its methods must be canonical (dynamo.values)."""

    partition: KeyAttribute
    sort: KeyAttribute | None = None
    # The secret mixed into the ring hash, or empty. To compare the key schemas of two tables, use `attributes`.
    hash_key: bytes = field(default=b"", repr=False)

    @property
    def names(self) -> tuple[str, ...]:
        """Names of the key attributes, partition key first."""
        return (self.partition.name,) if self.sort is None else (self.partition.name, self.sort.name)

    @property
    def attributes(self) -> tuple[KeyAttribute, ...]:
        """The key attributes, partition key first."""
        return (self.partition,) if self.sort is None else (self.partition, self.sort)

    def item_key_of_item(self, item: Item) -> bytes:
        """Return the item key of a complete item, such as the Item of a PutItem request.

        Raises ValidationException if a key attribute is missing, of the wrong type, empty or too large.
        """
        partition = _encode_partition(self.partition, _key_text_of_item(self.partition, item), self.hash_key)
        sort = self.sort
        if sort is None:
            return partition
        return partition + _encode_sort(sort, _key_text_of_item(sort, item))

    def item_key_of_key(self, key: Item) -> bytes:
        """Return the item key for the Key of a GetItem, UpdateItem or DeleteItem request.

        Raises ValidationException if the attributes do not match the schema exactly, or a value is empty or too large.
        """
        sort = self.sort
        if len(key) != (1 if sort is None else 2):
            raise schema_mismatch()
        partition_text = _key_text(self.partition, key)
        if sort is None:
            return _encode_partition(self.partition, partition_text, self.hash_key)
        # Check the types of both values before the content of either.
        sort_text = _key_text(sort, key)
        return _encode_partition(self.partition, partition_text, self.hash_key) + _encode_sort(sort, sort_text)

    def key_of_item(self, item: Item) -> Item:
        return {name: item[name] for name in self.names}

    def key_of_item_key(self, item_key: bytes) -> Item:
        """Decode an item key into its key attributes. Raises ValueError if it is malformed."""
        value, end = _read_delimited(self.partition.type, item_key, PARTITION_HASH_BYTES)
        key: Item = {self.partition.name: value}
        if self.sort is not None:
            raw = item_key[end:]
            key[self.sort.name] = (
                {"N": from_sort_bytes(raw)[0]} if self.sort.type == "N" else _value_of(self.sort.type, raw)
            )
        return key

    def rehashed(self, item_key: bytes) -> bytes:
        """Recompute an item key's hash for this table. The key may come from a table with another `hash_key`."""
        kind, rest = self.partition.type, item_key[PARTITION_HASH_BYTES:]
        encoded = rest[: delimited_end(kind == "N", rest, 0)]
        return _ring_hash(kind, self.hash_key, encoded if kind == "N" else _unescape(encoded)) + rest

    def key_schema_json(self) -> list[dict[str, Any]]:
        return [
            {"AttributeName": attribute.name, "KeyType": role}
            for attribute, role in zip(self.attributes, ("HASH", "RANGE"), strict=False)
        ]


def partition_hash(item_key: bytes) -> bytes:
    """Return the 16 bytes that place an item on the hash ring. All items of an item collection share them."""
    return item_key[:PARTITION_HASH_BYTES]


def _key_text_of_item(attribute: KeyAttribute, item: Item) -> str:
    value = item.get(attribute.name)
    if value is None:
        raise invalid_parameter(f"Missing the key {attribute.name} in the item")
    text: str | None = value.get(attribute.type)
    if text is None:
        (actual,) = value
        raise invalid_parameter(f"Type mismatch for key {attribute.name} expected: {attribute.type} actual: {actual}")
    return text


def _key_text(attribute: KeyAttribute, key: Item) -> str:
    value = key.get(attribute.name)
    text: str | None = None if value is None else value.get(attribute.type)
    if text is None:
        raise schema_mismatch()
    return text


def _encode_partition(attribute: KeyAttribute, text: str, hash_key: bytes) -> bytes:
    """Encode a partition key value as its ring hash followed by its self-delimiting form."""
    if attribute.type == "N":
        raw = encoded = sort_bytes(text)
    else:
        raw = _raw_bytes(attribute, text)
        if len(raw) > PARTITION_KEY_BYTES_MAX:
            # DynamoDB's message also lacks the space after "of".
            raise invalid_parameter(
                f"Size of hashkey has exceeded the maximum size limit of{PARTITION_KEY_BYTES_MAX} bytes"
            )
        encoded = escape(raw) + _END
    return _ring_hash(attribute.type, hash_key, raw) + encoded


def _ring_hash(kind: str, hash_key: bytes, raw: bytes) -> bytes:
    hasher = _HASH_BY_TYPE[kind].copy()
    # BLAKE2 has no length extension, so a secret prefix makes it a keyed hash.
    hasher.update(hash_key + raw)
    return hasher.digest()


def delimited_end(is_number: bool, encoded: bytes, start: int) -> int:
    """Return the end offset of the `delimited` value that begins at `start`, or -1 if the value is incomplete."""
    if is_number:
        return sort_bytes_end(encoded, start)
    # Zero bytes inside the value are followed by 0xFF, so they cannot match the terminator.
    end = encoded.find(_END, start)
    return end if end < 0 else end + len(_END)


def escape(raw: bytes) -> bytes:
    """Escape zero bytes so that the result never contains the terminator. Order and prefixes are preserved."""
    return raw.replace(b"\x00", _ESCAPED_ZERO) if 0 in raw else raw


def delimited(kind: KeyType, text: str) -> bytes:
    """Encode a key value in an order-preserving, self-delimiting form. The value may have any length, including 0."""
    if kind == "N":
        return sort_bytes(text)
    return escape(text.encode() if kind == "S" else a2b_base64(text)) + _END


def _read_delimited(kind: KeyType, encoded: bytes, start: int) -> tuple[AttributeValue, int]:
    """Decode the `delimited` value at `start`, and return it with its end offset. Raises ValueError."""
    if kind == "N":
        text, end = from_sort_bytes(encoded, start)
        return {"N": text}, end
    end = delimited_end(False, encoded, start)
    if end < 0 or 0 in encoded[start : end - len(_END)].replace(_ESCAPED_ZERO, b""):
        raise ValueError(f"unterminated key value: {encoded[start:].hex()}")
    return _value_of(kind, _unescape(encoded[start:end])), end


def _unescape(delimited_bytes: bytes) -> bytes:
    return delimited_bytes[: -len(_END)].replace(_ESCAPED_ZERO, b"\x00")


def _value_of(kind: KeyType, raw: bytes) -> AttributeValue:
    return {kind: raw.decode() if kind == "S" else b2a_base64(raw, newline=False).decode()}


def key_text(key: Item) -> str:
    """Format key attributes for display: strings in quotes, numbers unchanged, and binary values in base64."""
    shown = []
    for name, value in key.items():
        ((kind, content),) = value.items()
        text = orjson.dumps(content).decode() if kind == "S" else f"b64:{content}" if kind == "B" else content
        shown.append(f"{name}={text}")
    return " ".join(shown)


def combined_hash(encoded: bytes) -> bytes:
    """Return the ring hash of a partition key that may have several attributes, given their joined delimited forms."""
    return blake2b(b"M" + encoded, digest_size=PARTITION_HASH_BYTES).digest()


def _encode_sort(attribute: KeyAttribute, text: str) -> bytes:
    """Encode a sort key value, preserving order. It is the last part of an item key, so it needs no terminator."""
    if attribute.type == "N":
        return sort_bytes(text)
    raw = _raw_bytes(attribute, text)
    if len(raw) > SORT_KEY_BYTES_MAX:
        raise invalid_parameter(
            f"Aggregated size of all range keys has exceeded the size limit of {SORT_KEY_BYTES_MAX} bytes"
        )
    return raw


def empty_key(attribute: KeyAttribute) -> DynamoError:
    kind = "string" if attribute.type == "S" else "binary"
    return validation(
        "One or more parameter values are not valid. The AttributeValue for a key attribute cannot contain an "
        f"empty {kind} value. Key: {attribute.name}"
    )


def _raw_bytes(attribute: KeyAttribute, text: str) -> bytes:
    if not text:
        raise empty_key(attribute)
    return text.encode() if attribute.type == "S" else a2b_base64(text)


def schema_mismatch() -> DynamoError:
    return validation("The provided key element does not match the schema")
