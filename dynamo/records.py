"""Records, the form in which items are stored and transferred: the item's size followed by its JSON.

Routers build records for PutItem, leaders build them for updates, and nodes store them unchanged. Invariant: an item is
measured once, when its record is built, so paging, capacity accounting and limit checks need no decoding.

    size in bytes by DynamoDB's rules (4 bytes, big-endian) | canonical item JSON
"""

import struct
import zlib
from typing import Final

from dynamo.values import Item, decode_item, encode_item, equal_values, item_size

_SIZE: Final = struct.Struct(">I")
RECORD_HEAD_BYTES: Final = _SIZE.size

_pack = _SIZE.pack
_unpack_from = _SIZE.unpack_from


def encode_record(item: Item, size_bytes: int | None = None) -> bytes:
    """Return the record of a canonical item. Pass `size_bytes`, if it is known, to avoid measuring the item again."""
    return _pack(item_size(item) if size_bytes is None else size_bytes) + encode_item(item)


def record_size(record: bytes) -> int:
    """Return the item's size by DynamoDB's rules, which differs from the length of the record."""
    size: int = _unpack_from(record)[0]
    return size


def record_json(record: bytes) -> bytes:
    return record[RECORD_HEAD_BYTES:]


def same_item(first: bytes, second: bytes) -> bool:
    """Whether two records hold equal items, ignoring the order of attributes and of set elements."""
    if first == second:
        return True
    # The low half of Adler-32 is the sum of the bytes, which is independent of order. It rules out most unequal pairs.
    if len(first) != len(second) or (zlib.adler32(first) ^ zlib.adler32(second)) & 0xFFFF:
        return False
    return equal_values({"M": decode_item(record_json(first))}, {"M": decode_item(record_json(second))})
