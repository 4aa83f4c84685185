"""The JSON of stream records. Images are spliced in as they are stored.

Invariant: a record is the same whenever and from whichever replica it is read.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Final

import orjson

from dynamo.items import measured_item
from dynamo.keys import KeySchema
from dynamo.records import RECORD_HEAD_BYTES, record_size
from dynamo.streams.names import sequence_number

# How a record begins.
INSERT: Final = b'{"eventName":"INSERT"'
MODIFY: Final = b'{"eventName":"MODIFY"'
REMOVE: Final = b'{"eventName":"REMOVE"'
EXPIRE: Final = REMOVE + b',"userIdentity":{"PrincipalId":"dynamodb.amazonaws.com","Type":"Service"}'


class RecordWriter:
    """Writes records of one stream in one partition, and adds up their sizes."""

    def __init__(self, source: str, region: str, view_type: str, key_schema: KeySchema, *, has_ms: bool) -> None:
        """`source` names stream and partition. `has_ms`: times are not rounded down to seconds."""
        self._source = source.encode()
        self._key_schema = key_schema
        self._has_ms = has_ms
        self._constants = (
            b'"eventVersion":"1.1","eventSource":"aws:dynamodb","awsRegion":%b,"dynamodb":{"StreamViewType":"%b"'
            % (orjson.dumps(region), view_type.encode())
        )
        self.size_bytes = 0

    def record(self, event: bytes, position: int, place: int, item_key: bytes, new: bytes, old: bytes) -> bytes:
        """`new` and `old` are stored records (dynamo.records), empty where there is none to show."""
        keys, size = measured_item(self._key_schema.key_of_item_key(item_key))
        images = b""
        if new:
            size += record_size(new)
            images = b',"NewImage":' + new[RECORD_HEAD_BYTES:]
        if old:
            size += record_size(old)
            images += b',"OldImage":' + old[RECORD_HEAD_BYTES:]
        self.size_bytes += size
        number = b"%d" % sequence_number(position, place)
        event_id = blake2b(self._source + number, digest_size=16).hexdigest().encode()
        seconds, ms = divmod(position >> 16, 1000)
        time = b"%d.%03d" % (seconds, ms) if self._has_ms else b"%d" % seconds
        return (
            b'%b,"eventID":"%b",%b,"ApproximateCreationDateTime":%b,"Keys":%b%b,"SequenceNumber":"%b","SizeBytes":%d}}'
            % (event, event_id, self._constants, time, orjson.dumps(keys), images, number, size)
        )
