"""The records in which replication keeps its facts: their keys, their version and their checksum.

Used by replication.log.journal, replication.log.group_records and replication.log.marks. Invariant: a sealed record's
checksum covers its key and what follows; one that was flipped in memory or by the disk, or that lies under another key,
is never taken for one of ours.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator
from typing import Final

from replication.ports import Family, Store

LOG_KEY: Final = struct.Struct(">IQ")
_TERM: Final = struct.Struct("<Q")
_POSITION: Final = struct.Struct("<QQ")
SEALED_TERM: Final = struct.Struct("<BIQ")
_COMMAND_START: Final[int] = SEALED_TERM.size
_GROUP: Final = struct.Struct(">I")
_SEAL: Final = struct.Struct("<BI")
# Written until storage format 3, without a checksum.
UNSEALED_VERSION: Final = 1
RECORD_VERSION: Final = 2
# Every log begins behind an entry that nobody wrote: index 1, term 0.
FIRST_POSITION: Final = (1, 0)
# The engine's type byte of an entry with a payload of ours.
REGULAR: Final = b"\x00"


class JournalCorrupt(Exception):
    """A record that cannot be one of ours, or a hole in the log."""


def hard_state_key(group_id: int) -> bytes:
    """META: term and vote."""
    return b"h" + _GROUP.pack(group_id)


def base_key(group_id: int) -> bytes:
    """META: index and term of the entry before the first one that is kept."""
    return b"b" + _GROUP.pack(group_id)


def membership_key(group_id: int) -> bytes:
    """META: who the members are as of the base."""
    return b"m" + _GROUP.pack(group_id)


def membership_keys() -> tuple[bytes, bytes]:
    """META: where those of all groups lie, the end exclusive."""
    return b"m", b"n"


def group_of(membership_key: bytes) -> int:
    """The group of such a key."""
    return int(_GROUP.unpack(membership_key[1:])[0])


def floor_key(group_id: int) -> bytes:
    """META: term and index of the last entry that a replica had when it left."""
    return b"f" + _GROUP.pack(group_id)


def known_membership_key(group_id: int) -> bytes:
    """META: the most recent membership that any catalog has shown this node, whether it has a replica or not."""
    return b"k" + _GROUP.pack(group_id)


def rebuild_key(group_id: int) -> bytes:
    """META: the mark of a replica that lost its disk."""
    return b"r" + _GROUP.pack(group_id)


def lost_tail_key(group_id: int) -> bytes:
    """META: beside that mark, where the replica forgot only the end of what it had."""
    return b"c" + _GROUP.pack(group_id)


def loss_key(group_id: int) -> bytes:
    """META: since when writes of the group may be missing."""
    return b"l" + _GROUP.pack(group_id)


def log_range(group_id: int) -> tuple[bytes, bytes]:
    """LOG: where the entries of a group lie, the end exclusive."""
    return LOG_KEY.pack(group_id, 0), LOG_KEY.pack(group_id + 1, 0)


def seal(key: bytes, content: bytes) -> bytes:
    """`content` as a record under `key`, with its checksum."""
    return _SEAL.pack(RECORD_VERSION, zlib.crc32(content, zlib.crc32(key))) + content


def unseal(key: bytes, record: bytes) -> bytes:
    """The content of a record of either version. Raises JournalCorrupt."""
    version = record[0] if record else 0
    if version == UNSEALED_VERSION:
        return record[1:]
    if version != RECORD_VERSION or len(record) < _SEAL.size:
        raise JournalCorrupt(f"record {key.hex()}: unsupported version {version}; expected {RECORD_VERSION}")
    content = record[_SEAL.size :]
    if zlib.crc32(content, zlib.crc32(key)) != _SEAL.unpack_from(record)[1]:
        raise JournalCorrupt(f"record {key.hex()}: checksum mismatch")
    return content


def decode_log_entry(key: bytes, record: bytes) -> tuple[bytes, int, int]:
    """The entry under a key of LOG: type byte and payload, index, term. Raises JournalCorrupt."""
    content = unseal(key, record)
    return content[_TERM.size :], LOG_KEY.unpack(key)[1], _TERM.unpack_from(content)[0]


def payload_start(record: bytes) -> bytes:
    """The first bytes of the payload in a new LOG record; empty if it is not a regular entry."""
    start = _COMMAND_START
    return record[start + 1 : start + 9] if record[start : start + 1] == REGULAR else b""


def stored_payloads(store: Store, group_id: int, first: int, last: int) -> Iterator[tuple[int, bytes]]:
    """Index and payload of the regular entries from `first` to `last` that are not cut. Raises JournalCorrupt."""
    if first > last:
        return
    first = max(first, decode_base(store.get(Family.META, base_key(group_id)), group_id)[0] + 1)
    for key, record in store.scan(Family.LOG, LOG_KEY.pack(group_id, first), LOG_KEY.pack(group_id, last + 1)):
        command, index, _ = decode_log_entry(key, record)
        if command[:1] == REGULAR:
            yield index, command[1:]


def decode_hard_state(record: bytes | None, group_id: int) -> tuple[int, str | None]:
    """Term and vote. Raises JournalCorrupt."""
    if record is None:
        return 0, None
    content = unseal(hard_state_key(group_id), record)
    return _TERM.unpack_from(content)[0], content[_TERM.size :].decode() or None


def decode_base(record: bytes | None, group_id: int) -> tuple[int, int]:
    """Index and term of the entry before the first one that is kept. Raises JournalCorrupt."""
    if record is None:
        return FIRST_POSITION
    index, term = _POSITION.unpack(unseal(base_key(group_id), record))
    return index, term


def decode_loss(record: bytes | None, group_id: int) -> int:
    """Since when writes may be missing, in milliseconds since the Unix epoch; 0: none are. Raises JournalCorrupt."""
    return 0 if record is None else int(_TERM.unpack(unseal(loss_key(group_id), record))[0])
