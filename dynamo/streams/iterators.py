"""Shard iterators. Each is its own state, so that any router takes it, also after a restart.

The SDK reads the position out of version 1 (client/trizone/positions.py): the API names none for LATEST. Older SDKs
take that position as the end of all descendants of the shard, which is wrong once these lie in several partitions. Such
an iterator is marked as version 2, which those SDKs refuse instead of replaying or skipping records.
"""

from __future__ import annotations

import base64
import struct
import zlib
from typing import Final, NamedTuple

from dynamo.errors import DynamoError, validation
from dynamo.limits import SHARD_ITERATOR_MS

_VERSION: Final = "1"
_VERSION_WITH_BRANCHES: Final = "2"
_FIELDS: Final = struct.Struct(">IQQI?Q")
_CHECKSUM_BYTES: Final = 4


class ShardIterator(NamedTuple):
    """Where a reader stands: in front of the change at `position` and `place`, or of the next one that there is."""

    stream_arn: str
    partition: int
    shard_ms: int
    position: int
    place: int
    # It asks for the oldest record that is left, and has been given none yet.
    skips_trimmed: bool


def encode_iterator(iterator: ShardIterator, now_ms: int, *, has_branches: bool = False) -> str:
    """The text of an iterator that is issued now. `has_branches`: it is LATEST of a shard from before a split."""
    fields = _FIELDS.pack(*iterator[1:], now_ms)
    state = base64.b64encode(fields + _checksum(iterator.stream_arn, fields))
    return f"{iterator.stream_arn}|{_VERSION_WITH_BRANCHES if has_branches else _VERSION}|{state.decode()}"


def decode_iterator(text: str, now_ms: int) -> ShardIterator:
    """Raises ValidationException, ExpiredIteratorException."""
    try:
        arn, version, encoded = text.split("|")
        state = base64.b64decode(encoded, validate=True)
        fields = state[:-_CHECKSUM_BYTES]
        *members, issued_at_ms = _FIELDS.unpack(fields)
        is_ours = version in (_VERSION, _VERSION_WITH_BRANCHES) and state[-_CHECKSUM_BYTES:] == _checksum(arn, fields)
    except (ValueError, struct.error):
        is_ours = False
    if not is_ours:
        raise validation("Invalid ShardIterator")
    if now_ms - issued_at_ms > SHARD_ITERATOR_MS:
        raise DynamoError("ExpiredIteratorException", "Shard iterator has expired")
    return ShardIterator(arn, *members)


def _checksum(arn: str, fields: bytes) -> bytes:
    return zlib.crc32(arn.encode() + fields).to_bytes(_CHECKSUM_BYTES, "big")
