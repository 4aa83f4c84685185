"""Turns the data requests of clients into DynamoDB JSON requests.

Invariant: equal requests give equal JSON, with its members in the same order, whichever client sent them. All functions
are pure, so a caller can run them in a thread for a payload above `limits.INLINE_BYTES_MAX`.
"""

from collections.abc import Mapping, Sequence

from dax.protocol.calls import Call, Part, decode_call
from dax.protocol.cbor import Decoder
from dax.protocol.errors import ProtocolError
from dax.protocol.expressions import expression_members
from dax.protocol.items import decode_client_item
from dax.protocol.keys import KeyAttributes, decode_index_key, decode_key
from dax.protocol.limits import REQUEST_BYTES_MAX
from dax.protocol.methods import Method
from dax.protocol.options import START_KEY
from dynamo.keys import schema_mismatch
from runtime.json_type import Json

__all__ = ["Call", "Json", "decode_call", "json_request"]


def json_request(
    call: Call, schemas: Mapping[str, KeyAttributes], lists: Mapping[int, Sequence[str]], decoder: Decoder | None = None
) -> Json:
    """A new DynamoDB request for a call, given the schemas of `call.table_names` and the lists of `call.list_ids`.

    Raises ProtocolError, or ValidationException if a key or an item does not fit its schema or list. Nothing else is
    validated.
    """
    builder = _Builder(schemas, lists, decoder or Decoder())
    method, parts = call.method, call.parts
    if method is Method.BATCH_GET_ITEM:
        return {"RequestItems": {part.table: builder.batch_get(part) for part in parts}, **call.members}
    if method is Method.BATCH_WRITE_ITEM:
        return {"RequestItems": {part.table: builder.batch_write(part) for part in parts}, **call.members}
    if method is Method.TRANSACT_GET_ITEMS or method is Method.TRANSACT_WRITE_ITEMS:
        return {"TransactItems": [{part.action: builder.single(part)} for part in parts], **call.members}
    return builder.single(parts[0], is_on_index="IndexName" in call.members) | call.members


class _Builder:
    def __init__(
        self, schemas: Mapping[str, KeyAttributes], lists: Mapping[int, Sequence[str]], decoder: Decoder
    ) -> None:
        self._schemas = schemas
        self._lists = lists
        self._decoder = decoder
        self._name_characters = 0

    def single(self, part: Part, *, is_on_index: bool = False) -> Json:
        """Build the JSON of a request on one table, or of one action of a transaction."""
        request: Json = {"TableName": part.table}
        for key, item in part.entries:
            request |= self._key_or_item(part, key, item)
        if part.start_key is not None and is_on_index:
            request[START_KEY] = decode_index_key(part.start_key, self._decoder)
        elif part.start_key is not None:
            request[START_KEY] = self._key(part, part.start_key)
        return request | expression_members(part.expressions, self._decoder) | part.members

    def batch_get(self, part: Part) -> Json:
        keys = [self._key(part, key) for key, _ in part.entries]
        return {"Keys": keys, **expression_members(part.expressions, self._decoder), **part.members}

    def batch_write(self, part: Part) -> list[Json]:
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
        # A few bytes stand for a whole attribute list, so a small batch could otherwise expand to gigabytes of JSON.
        self._name_characters += sum(map(len, attributes))
        if self._name_characters > REQUEST_BYTES_MAX:
            raise ProtocolError(f"the attribute names of the request's items exceed {REQUEST_BYTES_MAX} bytes")
        # The client used another attribute as the key, so it has the schema of an earlier table with this name.
        if any(name in attributes for name in key):
            raise schema_mismatch()
        return {"Item": key | attributes}
