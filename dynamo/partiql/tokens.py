"""The NextToken of a SELECT, which records where the next page starts.

Invariant: a token is opaque, versioned, and valid only for the same statement and parameters. Limit and ConsistentRead
may differ between pages (observed on DynamoDB).
"""

from base64 import b64decode, b64encode
from dataclasses import dataclass
from hashlib import blake2b

import orjson

from dynamo.errors import validation
from dynamo.partiql.error_texts import INVALID_NEXT_TOKEN, NEXT_TOKEN_MISMATCH
from dynamo.partiql.statements import Statement
from dynamo.values import Item

_VERSION = b"\x01"
_DIGEST_BYTES = 16


@dataclass(frozen=True, slots=True)
class Position:
    """The start of a page: the index of a read in the plan, and that read's ExclusiveStartKey, if any."""

    read: int
    start_key: Item | None


def encode_token(statement: Statement, values: Item, position: Position) -> str:
    state = orjson.dumps([position.read, position.start_key])
    return b64encode(_VERSION + _digest(statement, values) + state).decode()


def decode_token(statement: Statement, values: Item, token: str) -> Position:
    """Return the position in a token. Raises ValidationException if it is invalid or belongs to another request."""
    try:
        raw = b64decode(token, validate=True)
    except ValueError as error:
        raise validation(INVALID_NEXT_TOKEN) from error
    head = len(_VERSION) + _DIGEST_BYTES
    if len(raw) <= head or raw[: len(_VERSION)] != _VERSION:
        raise validation(INVALID_NEXT_TOKEN)
    if raw[len(_VERSION) : head] != _digest(statement, values):
        raise validation(NEXT_TOKEN_MISMATCH)
    return _position(raw[head:])


def _position(state: bytes) -> Position:
    try:
        decoded = orjson.loads(state)
    except orjson.JSONDecodeError as error:
        raise validation(INVALID_NEXT_TOKEN) from error
    match decoded:
        case [int(read), (None | dict()) as start_key] if read >= 0:
            return Position(read, start_key)
    raise validation(INVALID_NEXT_TOKEN)


def _digest(statement: Statement, values: Item) -> bytes:
    encoded = orjson.dumps([statement.text, values])
    return blake2b(encoded, digest_size=_DIGEST_BYTES).digest()
