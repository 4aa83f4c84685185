"""Turns the data requests of clients into DynamoDB JSON requests.

Invariant: equal requests give equal JSON, with its members in the same order, whichever client sent them. All functions
are pure, so a caller can run them in a thread for a payload above `limits.INLINE_BYTES_MAX`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from dax.protocol.calls import Call, Part, decode_call
from dax.protocol.cbor import Decoder
from dax.protocol.expressions import expression_members
from dax.protocol.items import decode_client_item
from dax.protocol.keys import KeyAttributes, decode_index_key, decode_key
from dax.protocol.methods import Method
from dax.protocol.options import START_KEY
from dax.protocol.reader import Frame
from dax.protocol.scanner import BYTES, read_head
from dynamo.keys import schema_mismatch

__all__ = ["Call", "Json", "decode_call", "json_request", "plain_get"]

Json = dict[str, Any]

# How clients encode no options, or only the defaults of ConsistentRead (02 f4) and ReturnConsumedCapacity (03 00).
_DEFAULT_OPTIONS: Final = frozenset(
    map(bytes.fromhex, ["f6", "a0", "bfff", "bf0300ff", "bf02f4ff", "bf02f40300ff", "bf030002f4ff"])
)


def plain_get(frame: Frame) -> tuple[str, bytes] | None:
    """The table name and the key bytes of a GetItem that has only default options. None means: use `decode_call`."""
    if frame.method is not Method.GET_ITEM:
        return None
    payload = frame.payload
    major, length, table_start = read_head(payload, 0)
    if major != BYTES or length < 0:
        return None
    table_end = table_start + length
    major, length, key_start = read_head(payload, table_end)
    if major != BYTES or length < 0 or payload[key_start + length :] not in _DEFAULT_OPTIONS:
        return None
    table = payload[table_start:table_end]
    return (table.decode(), payload[key_start : key_start + length]) if table.isascii() else None


def json_request(call: Call, schemas: Mapping[str, KeyAttributes], lists: Mapping[int, Sequence[str]]) -> Json:
    """A new DynamoDB request for a call, given the schemas of `call.table_names` and the lists of `call.list_ids`.

    Raises ProtocolError, or ValidationException if a key or an item does not fit its schema or list. Nothing else is
    validated.
    """
    builder = _Builder(schemas, lists)
    method, parts = call.method, call.parts
    if method is Method.BATCH_GET_ITEM:
        return {"RequestItems": {part.table: builder.batch_get(part) for part in parts}, **call.members}
    if method is Method.BATCH_WRITE_ITEM:
        return {"RequestItems": {part.table: builder.batch_write(part) for part in parts}, **call.members}
    if method is Method.TRANSACT_GET_ITEMS or method is Method.TRANSACT_WRITE_ITEMS:
        return {"TransactItems": [{part.action: builder.single(part)} for part in parts], **call.members}
    return builder.single(parts[0], is_on_index="IndexName" in call.members) | call.members


class _Builder:
    """Decodes the parts of one call."""

    def __init__(self, schemas: Mapping[str, KeyAttributes], lists: Mapping[int, Sequence[str]]) -> None:
        self._schemas = schemas
        self._lists = lists
        self._decoder = Decoder()

    def single(self, part: Part, *, is_on_index: bool = False) -> Json:
        """A request on one table, or an action of a transaction."""
        request: Json = {"TableName": part.table}
        for key, item in part.entries:
            request |= self._key_or_item(part, key, item)
        if part.start_key is not None and is_on_index:
            request[START_KEY] = decode_index_key(part.start_key, self._decoder)
        elif part.start_key is not None:
            request[START_KEY] = self._key(part, part.start_key)
        return request | expression_members(part.expressions, self._decoder) | part.members

    def batch_get(self, part: Part) -> Json:
        """One table of a BatchGetItem."""
        keys = [self._key(part, key) for key, _ in part.entries]
        return {"Keys": keys, **expression_members(part.expressions, self._decoder), **part.members}

    def batch_write(self, part: Part) -> list[Json]:
        """One table of a BatchWriteItem."""
        return [
            {"DeleteRequest" if item is None else "PutRequest": self._key_or_item(part, key, item)}
            for key, item in part.entries
        ]

    def _key(self, part: Part, key_bytes: bytes) -> Json:
        return decode_key(self._schemas[part.table], key_bytes, self._decoder)

    def _key_or_item(self, part: Part, key_bytes: bytes, item_bytes: bytes | None) -> Json:
        key = self._key(part, key_bytes)
        if item_bytes is None:
            return {"Key": key}
        attributes = decode_client_item(item_bytes, self._lists, self._decoder)
        # The client took another attribute for the key, so it has the schema of an earlier table with this name.
        if any(name in attributes for name in key):
            raise schema_mismatch()
        return {"Item": key | attributes}
