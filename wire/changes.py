"""The changes in a row of a stream, as nodes store them and pass them on to routers.

Layout of each: kind(1) | lengths of key(2), new image(4) and old image(4) | these three. Images are records
(dynamo.records), as far as the view has them. Not a message: three replicas make one for every write, and that would be
a quarter of what a stream costs.
"""

from __future__ import annotations

import struct
from typing import Final

MODIFY: Final = 0
INSERT: Final = 1
REMOVE: Final = 2
# Removed by time to live.
EXPIRE: Final = 3
# For the archive: a write that was compared with nothing. In the place of the old image stands its commit time (8).
# In the outbox of a global table the same, without the time.
WRITE: Final = 4

_HEAD: Final = struct.Struct(">BHII")
_pack: Final = _HEAD.pack
_TIME: Final = struct.Struct(">Q")


def encode_change(kind: int, key: bytes, new: bytes, old: bytes) -> bytes:
    """One change; a row has them one behind the other."""
    return b"".join((_pack(kind, len(key), len(new), len(old)), key, new, old))


def encode_timed_write(key: bytes, item: bytes, commit_time: int) -> bytes:
    """One change for the archive."""
    return encode_change(WRITE, key, item, _TIME.pack(commit_time))


def decode_changes(row: bytes) -> list[tuple[int, bytes, bytes, bytes]]:
    """Kind, item key, new image and old image of each."""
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
