"""Builds the JSON of stream records. Item images are copied from storage without being decoded.

Invariant: a record is identical whenever it is read, and from whichever replica.
"""

from hashlib import blake2b
from typing import Final

import orjson

from dynamo.items import measured_item
from dynamo.keys import KeySchema
from dynamo.records import RECORD_HEAD_BYTES, record_size
from dynamo.streams.names import sequence_number

# The opening bytes of a record, for each type of event.
INSERT: Final = b'{"eventName":"INSERT"'
MODIFY: Final = b'{"eventName":"MODIFY"'
REMOVE: Final = b'{"eventName":"REMOVE"'
EXPIRE: Final = REMOVE + b',"userIdentity":{"PrincipalId":"dynamodb.amazonaws.com","Type":"Service"}'


class RecordWriter:
    """Encodes the records of one stream in one partition, and accumulates their sizes in `size_bytes`."""

    def __init__(self, source: str, region: str, view_type: str, key_schema: KeySchema, *, has_ms: bool) -> None:
        """`source` identifies the stream and partition in event ids. With `has_ms`, times keep their milliseconds."""
        self._source = source.encode()
        self._key_schema = key_schema
        self._has_ms = has_ms
        self._constants = (
            b'"eventVersion":"1.1","eventSource":"aws:dynamodb","awsRegion":%b,"dynamodb":{"StreamViewType":"%b"'
            % (orjson.dumps(region), view_type.encode())
        )
        self.size_bytes = 0

    def record(self, event: bytes, position: int, place: int, item_key: bytes, new: bytes, old: bytes) -> bytes:
        """Return one stream record as JSON. `new` and `old` are stored items (dynamo.records), or empty if omitted."""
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
