"""Encodes the changes in a stream row, as nodes store them and send them to routers.

Each change is: kind(1) | key length(2) | new image length(4) | old image length(4) | key | new image | old image. An
image is a record (dynamo.records), and is empty if the stream's view omits it. This is not a protobuf message, because
three replicas encode every write, and protobuf would account for a quarter of a stream's cost.
"""

import struct
from typing import Final

MODIFY: Final = 0
INSERT: Final = 1
REMOVE: Final = 2
# The item was removed by time to live.
EXPIRE: Final = 3
# A write that was not compared with the old item. In an archive stream, the old image field holds the commit time (8
# bytes). In a global table's outbox, that field is empty.
WRITE: Final = 4

_HEAD: Final = struct.Struct(">BHII")
_pack: Final = _HEAD.pack
_TIME: Final = struct.Struct(">Q")


def encode_change(kind: int, key: bytes, new: bytes, old: bytes) -> bytes:
    """Encode one change. A row is a concatenation of changes."""
    return b"".join((_pack(kind, len(key), len(new), len(old)), key, new, old))


def encode_timed_write(key: bytes, item: bytes, commit_time: int) -> bytes:
    """Encode a write and its commit time for an archive stream."""
    return encode_change(WRITE, key, item, _TIME.pack(commit_time))


def decode_changes(row: bytes) -> list[tuple[int, bytes, bytes, bytes]]:
    """Return the kind, item key, new image and old image of each change in the row."""
    changes = []
    end = 0
    while end < len(row):
        kind, key_bytes, new_bytes, old_bytes = _HEAD.unpack_from(row, end)
        key_at = end + _HEAD.size
        new_at = key_at + key_bytes
        old_at = new_at + new_bytes
        end = old_at + old_bytes
        changes.append((kind, row[key_at:new_at], row[new_at:old_at], row[old_at:end]))
    return changes
