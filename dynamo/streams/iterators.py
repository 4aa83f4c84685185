"""Shard iterators. An iterator contains all of its state, so any router accepts it, even after a restart.

The API returns no position for LATEST, so the Trizone SDK decodes the position from the iterator
(client/trizone/positions.py). For a closed shard, older SDKs assume that all descendant shards end at that position.
That is wrong once the descendants span several partitions. Such an iterator is therefore marked as version 2, which
older SDKs reject instead of replaying or skipping records.
"""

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
    """A reader's cursor in a shard. Reading continues with the first change at or after (`position`, `place`).

    `position` is a hybrid timestamp, and `place` is the index among the changes with that timestamp.
    """

    stream_arn: str
    partition: int
    shard_ms: int
    position: int
    place: int
    # Skip trimmed records without an error. Set for TRIM_HORIZON and AT_TIMESTAMP until a record is read.
    skips_trimmed: bool


def encode_iterator(iterator: ShardIterator, now_ms: int, *, has_branches: bool = False) -> str:
    """Encode an iterator issued at `now_ms`. Set `has_branches` for LATEST on a shard from before a split."""
    fields = _FIELDS.pack(*iterator[1:], now_ms)
    state = base64.b64encode(fields + _checksum(iterator.stream_arn, fields))
    return f"{iterator.stream_arn}|{_VERSION_WITH_BRANCHES if has_branches else _VERSION}|{state.decode()}"


def decode_iterator(text: str, now_ms: int) -> ShardIterator:
    """Decode an iterator. Raises ValidationException if it is invalid, or ExpiredIteratorException if it is too old."""
    try:
        arn, version, encoded = text.split("|")
        state = base64.b64decode(encoded, validate=True)
        fields = state[:-_CHECKSUM_BYTES]
        *members, issued_at_ms = _FIELDS.unpack(fields)
        is_ours = version in (_VERSION, _VERSION_WITH_BRANCHES) and state[-_CHECKSUM_BYTES:] == _checksum(arn, fields)
    except ValueError, struct.error:
        is_ours = False
    if not is_ours:
        raise validation("Invalid ShardIterator")
    if now_ms - issued_at_ms > SHARD_ITERATOR_MS:
        raise DynamoError("ExpiredIteratorException", "Shard iterator has expired")
    return ShardIterator(arn, *members)


def _checksum(arn: str, fields: bytes) -> bytes:
    return zlib.crc32(arn.encode() + fields).to_bytes(_CHECKSUM_BYTES, "big")
