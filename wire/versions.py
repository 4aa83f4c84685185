"""The versions of items in a global table. In every region, the highest version wins.

The layout is hybrid time(8) | offset among the writes at that time(2) | id of the writing member(8), so that versions
compare as bytes. Time 0 occurs only for an item without a stored version (RegionOutbox.implied_version).
"""

import struct
from typing import Final

from wire import data_pb2
from wire.changes import decode_changes

_VERSION: Final = struct.Struct(">QHQ")
_pack: Final = _VERSION.pack
VERSION_BYTES: Final = _VERSION.size


def encode_version(time: int, place: int, member_id: int) -> bytes:
    return _pack(time, place, member_id)


def time_of(version: bytes) -> int:
    return int.from_bytes(version[:8], "big")


def member_of(version: bytes) -> int:
    return int.from_bytes(version[-8:], "big")


def newest_time(rows: data_pb2.VersionedRows) -> int:
    """Return the latest time among the rows' versions, or 0 if there are no rows."""
    return time_of(max(rows.versions, default=b""))


def rows_of_outbox(page: data_pb2.StreamPage, member_id: int) -> data_pb2.VersionedRows:
    """Return the writes in a page of a member's outbox, with versions derived from their outbox positions."""
    keys, items, versions = [], [], []
    for position, row in zip(page.positions, page.rows, strict=True):
        for place, (_, key, item, _old) in enumerate(decode_changes(row)):
            keys.append(key)
            items.append(item)
            versions.append(_pack(position, place, member_id))
    return data_pb2.VersionedRows(keys=keys, items=items, versions=versions)
