"""The keys, versions and checksums of the records that replication stores.

Invariant: the checksum of a sealed record covers both its key and its content. A record that was corrupted, or stored
under the wrong key, is therefore rejected.
"""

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
# Storage formats up to 3 wrote records with this version, which has no checksum.
UNSEALED_VERSION: Final = 1
RECORD_VERSION: Final = 2
# The base of a new log: index 1, term 0.
FIRST_POSITION: Final = (1, 0)
# pysyncobj's command type for an entry with a state machine payload.
REGULAR: Final = b"\x00"
# The type of a term's first entry. A random number makes the entry unique, except in the logs of older releases.
NO_OP: Final = b"\x01"


class JournalCorrupt(Exception):
    """A stored record is invalid, or the log has a gap."""


def hard_state_key(group_id: int) -> bytes:
    return b"h" + _GROUP.pack(group_id)


def base_key(group_id: int) -> bytes:
    """The META key of the log's base, which is the entry before the first one kept."""
    return b"b" + _GROUP.pack(group_id)


def membership_key(group_id: int) -> bytes:
    return b"m" + _GROUP.pack(group_id)


def membership_keys() -> tuple[bytes, bytes]:
    """Return the half-open range of the META keys of all groups' base memberships."""
    return b"m", b"n"


def group_of(membership_key: bytes) -> int:
    return int(_GROUP.unpack(membership_key[1:])[0])


def floor_key(group_id: int) -> bytes:
    """The META key of the last log position of a deleted replica."""
    return b"f" + _GROUP.pack(group_id)


def known_membership_key(group_id: int) -> bytes:
    """The META key of the group's newest membership seen in the catalog. A node without a replica may have it too."""
    return b"k" + _GROUP.pack(group_id)


def rebuild_key(group_id: int) -> bytes:
    return b"r" + _GROUP.pack(group_id)


def lost_tail_key(group_id: int) -> bytes:
    """The META key that marks a rebuilding replica as having lost only the tail of its log, not all its data."""
    return b"c" + _GROUP.pack(group_id)


def loss_key(group_id: int) -> bytes:
    """The META key of the time since which the group's writes may be missing."""
    return b"l" + _GROUP.pack(group_id)


def log_range(group_id: int) -> tuple[bytes, bytes]:
    return LOG_KEY.pack(group_id, 0), LOG_KEY.pack(group_id + 1, 0)


def seal(key: bytes, content: bytes) -> bytes:
    """Prefix `content` with the record version and a checksum that also covers `key`."""
    return _SEAL.pack(RECORD_VERSION, zlib.crc32(content, zlib.crc32(key))) + content


def unseal(key: bytes, record: bytes) -> bytes:
    """Return the content of a record, and verify its checksum if its version has one. Raises JournalCorrupt."""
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
    """Return the command (type byte and payload), index and term of a LOG record. Raises JournalCorrupt."""
    content = unseal(key, record)
    return content[_TERM.size :], LOG_KEY.unpack(key)[1], _TERM.unpack_from(content)[0]


def checksum_of(command: bytes) -> int:
    """The checksum by which replicas compare a log entry. It is never 0, which stands for an unknown checksum."""
    return zlib.crc32(command) or 1


def payload_start(record: bytes) -> bytes:
    """The first bytes of the payload in a new LOG record; empty if it is not a regular entry."""
    start = _COMMAND_START
    return record[start + 1 : start + 9] if record[start : start + 1] == REGULAR else b""


def stored_payloads(store: Store, group_id: int, first: int, last: int) -> Iterator[tuple[int, bytes]]:
    """Yield the index and payload of each stored regular entry from `first` to `last`. Raises JournalCorrupt."""
    if first > last:
        return
    first = max(first, decode_base(store.get(Family.META, base_key(group_id)), group_id)[0] + 1)
    for key, record in store.scan(Family.LOG, LOG_KEY.pack(group_id, first), LOG_KEY.pack(group_id, last + 1)):
        command, index, _ = decode_log_entry(key, record)
        if command[:1] == REGULAR:
            yield index, command[1:]


def decode_hard_state(record: bytes | None, group_id: int) -> tuple[int, str | None]:
    """Return the term and the vote. Raises JournalCorrupt."""
    if record is None:
        return 0, None
    content = unseal(hard_state_key(group_id), record)
    return _TERM.unpack_from(content)[0], content[_TERM.size :].decode() or None


def decode_base(record: bytes | None, group_id: int) -> tuple[int, int]:
    """Return the index and term of the log's base. Raises JournalCorrupt."""
    if record is None:
        return FIRST_POSITION
    index, term = _POSITION.unpack_from(unseal(base_key(group_id), record))
    return index, term


def decode_base_checksum(record: bytes | None, group_id: int) -> int:
    """Return the `checksum_of` the entry that is the log's base, or 0 if it is unknown. Raises JournalCorrupt."""
    return 0 if record is None else int.from_bytes(unseal(base_key(group_id), record)[_POSITION.size :], "little")


def decode_loss(record: bytes | None, group_id: int) -> int:
    """Return the Unix time in milliseconds since which writes may be missing, or 0. Raises JournalCorrupt."""
    return 0 if record is None else int(_TERM.unpack(unseal(loss_key(group_id), record))[0])
