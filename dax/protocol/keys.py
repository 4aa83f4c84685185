"""Converts primary keys and index keys between their bytes and DynamoDB JSON.

Key bytes name neither attributes nor types, so they can be read only with the table's key schema. Invariant: two keys
of a table have the same canonical bytes exactly if they name the same item, which makes these bytes a cache key.
"""

from binascii import a2b_base64
from typing import Final

import cbor2

from dax.protocol.cbor import Decoder, encode_sequence, expect
from dax.protocol.errors import ProtocolError
from dax.protocol.lexicographic import decode_lexicographic, encode_lexicographic
from dax.protocol.numbers import number_item, number_text
from dax.protocol.values import base64_text, cbor_value, json_map
from dynamo.errors import DynamoError
from dynamo.keys import KeySchema, schema_mismatch
from dynamo.numbers import normalize
from dynamo.values import Item

# The name and the type of each key attribute, partition key first.
KeyAttributes = tuple[tuple[str, str], ...]

# Stands for a number that DynamoDB refuses. Neither a CBOR item nor a lexicographic decimal starts with it.
_INVALID_NUMBER: Final = b"\xff"


def key_attributes_of(schema: KeySchema) -> KeyAttributes:
    return tuple([(attribute.name, attribute.type) for attribute in schema.attributes])


def decode_key(schema: KeyAttributes, key_bytes: bytes, decoder: Decoder | None = None) -> Item:
    """Decode the key attributes in `key_bytes`.

    Raises ValidationException if they do not match the schema. A correct client sends such bytes if it has cached the
    schema of an earlier table with the same name.
    """
    name, kind = schema[0]
    try:
        if len(schema) == 1 and kind != "N":
            return {name: {kind: _raw_text(kind, key_bytes)}}
        partition, end = (decoder or Decoder()).first(key_bytes)
        key = {name: {kind: _item_text(kind, partition)}}
        if len(schema) == 2:
            name, kind = schema[1]
            key[name] = {kind: _raw_text(kind, key_bytes[end:])}
        elif end != len(key_bytes):
            raise schema_mismatch()
    except (ProtocolError, UnicodeDecodeError) as error:
        raise schema_mismatch() from error
    return key


def encode_key(schema: KeyAttributes, item: Item) -> bytes:
    """The canonical key bytes of an item or a key. Raises ValidationException if a key attribute is missing.

    A key whose value DynamoDB would reject is still encoded, as bytes that no valid key has. The request then reaches
    the database, which reports the error.
    """
    encoded = b""
    for position, (name, kind) in enumerate(schema):
        text = item[name].get(kind) if name in item else None
        if text is None:
            raise schema_mismatch()
        if kind == "N":
            encoded += _number_bytes(text, is_sort_key=position == 1)
        elif position == len(schema) - 1:
            encoded += text.encode() if kind == "S" else a2b_base64(text)
        else:
            encoded += cbor2.dumps(text if kind == "S" else a2b_base64(text))
    return encoded


def decode_index_key(key_bytes: bytes, decoder: Decoder) -> Item:
    """The ExclusiveStartKey of a request on an index."""
    return json_map(expect(decoder.only(key_bytes), dict, "the start key of an index"))


def encode_index_key(key: Item) -> bytes:
    """The LastEvaluatedKey of a request on an index. The Go client reads only a map of indefinite length."""
    members = [part for name, value in key.items() for part in (name, cbor_value(value))]
    return b"\xbf" + encode_sequence(members) + b"\xff"


def _item_text(kind: str, item: object) -> str:
    if kind == "N":
        return number_text(item)
    return expect(item, str, "the key") if kind == "S" else base64_text(expect(item, bytes, "the key"))


def _raw_text(kind: str, raw: bytes) -> str:
    if kind == "N":
        return decode_lexicographic(raw)
    return raw.decode() if kind == "S" else base64_text(raw)


def _number_bytes(text: str, *, is_sort_key: bool) -> bytes:
    try:
        canonical = normalize(text)
    except DynamoError:
        return _INVALID_NUMBER + text.encode()
    return encode_lexicographic(canonical) if is_sort_key else cbor2.dumps(number_item(canonical))
