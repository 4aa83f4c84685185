"""Where a group's state lies in the store: the one place that knows the layout.

Used by node.machine and node.leader. DATA `group(4) generation(4)` then the logical key; META `a group(4)` the
applied record. The generation is local to a replica: a snapshot is staged under the next one and becomes current by
one META write, so a crash leaves either state whole. Logical key: `table id(8) item key`; an index lies under its id as
a table does. Table 0 holds the machine's own records, which are few and kept in memory; the last table is the outbox:
`target partition(4) sequence(8)`, the changes of global indexes that wait to be fed to other partitions. Before it lie,
each under a table of its own, request ids, transactions by id, and their tokens by the time of their bucket. These four
are in a family of their own under the same prefix: a scan of DATA would stop only behind all records that have left.
Before them, in HISTORY, lies the table of streams: `stream id(8) position(8)` -> `version(1) count(2) bytes(8)`
and changes (wire.changes); bytes are those of all its rows up to this one. Version 2 has `log index(8)` before the
changes (node.machine.deferred_rows). Under stream 0, by id, the shards of each.
The versions of a global table's items lie in DATA, under the id of its outbox, which is a stream.

After a split, the child's rows (all keys that start with a ring hash, tokens included) stay under the parent's prefix,
and META `u group(4)` names that prefix for both (node.storage.shared_prefixes).

Invariant: logical keys are equal on all replicas, but for rows that may be deferred; physical prefixes need not be.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

_PREFIX: Final = struct.Struct(">II")
_TABLE: Final = struct.Struct(">Q")
_OUTBOX: Final = struct.Struct(">QIQ")
_REQUESTS: Final = struct.Struct(">QQ")
# The length of prefix(); the logical key follows.
PREFIX_BYTES: Final = _PREFIX.size
# What stands in front of an item's key in the store.
ITEM_HEAD_BYTES: Final = PREFIX_BYTES + _TABLE.size
_APPLIED: Final = struct.Struct("<BQQI")
APPLIED_VERSION: Final = 1
FIRST_GENERATION: Final = 1

# Records of the machine itself live under table 0, which no table ever gets.
OWN_RECORDS: Final = _TABLE.pack(0)
# Sorts before the other records, and so before everything else in a snapshot.
ENCRYPTION_MARK: Final = OWN_RECORDS + b"\x00"
_MARK_KEY_BYTES: Final[int] = PREFIX_BYTES + len(ENCRYPTION_MARK) + _TABLE.size
# The layouts in such a mark: keys without a partition key, and keys that start with a ring hash and a partition key.
OPAQUE_ROWS: Final = 0
BYTES_KEYED_ROWS: Final = 1
NUMBER_KEYED_ROWS: Final = 2
# The replicated part of a mark. If the marked rows are under another prefix than the mark, that prefix follows.
MARK_BYTES: Final = 2
DROPPED_TABLE: Final = OWN_RECORDS + b"dropped"
CATALOG: Final = OWN_RECORDS + b"catalog"
INDEX: Final = OWN_RECORDS + b"index"
BACKFILL: Final = OWN_RECORDS + b"backfill"
FEED: Final = OWN_RECORDS + b"feed"
LINEAGE: Final = OWN_RECORDS + b"lineage"
TARGET_SPLIT: Final = OWN_RECORDS + b"target"
_LAST_TABLE: Final = (1 << 64) - 1
OUTBOX: Final = _TABLE.pack(_LAST_TABLE)
REQUESTS: Final = _TABLE.pack(_LAST_TABLE - 1)
FORGOTTEN: Final = REQUESTS + bytes(8)
TRANSACTIONS: Final = _TABLE.pack(_LAST_TABLE - 2)
FORGOTTEN_TRANSACTIONS: Final = TRANSACTIONS + bytes(16)
TOKENS: Final = _TABLE.pack(_LAST_TABLE - 3)
# All logical keys from here on lie in OUTBOX, those of streams in HISTORY, all before in DATA.
OUTBOX_FAMILY_START: Final = TOKENS
STREAMS: Final = _TABLE.pack(_LAST_TABLE - 4)
_STREAM_ROW: Final = struct.Struct(">QQQ")
STREAM_ROW_HEAD: Final = struct.Struct(">BHQ")
STREAM_ROW_VERSION: Final = 1
# What a row counts with beside its changes: its key and that head.
STREAM_ROW_OVERHEAD_BYTES: Final[int] = PREFIX_BYTES + _STREAM_ROW.size + STREAM_ROW_HEAD.size
# STREAM_ROW_HEAD and the index of the row's log entry.
INDEXED_ROW_HEAD: Final = struct.Struct(">BHQQ")
INDEXED_ROW_VERSION: Final = 2


class Applied(NamedTuple):
    """How far a replica's state is."""

    applied_index: int
    hybrid_time: int
    generation: int


def prefix(group_id: int, generation: int) -> bytes:
    """What every key of this state in DATA and OUTBOX begins with."""
    return _PREFIX.pack(group_id, generation)


def group_range(group_id: int) -> tuple[bytes, bytes]:
    """All keys of a group in DATA or OUTBOX, whatever their generation."""
    return _PREFIX.pack(group_id, 0), _PREFIX.pack(group_id + 1, 0)


def generation_range(group_id: int, generation: int) -> tuple[bytes, bytes]:
    """All keys of one generation in DATA or OUTBOX."""
    return _PREFIX.pack(group_id, generation), _PREFIX.pack(group_id, generation + 1)


def after(head: bytes) -> bytes:
    """The end of the keys that start with `head`."""
    return (int.from_bytes(head, "big") + 1).to_bytes(len(head), "big")


def item_key(table_id: int, key: bytes) -> bytes:
    """The logical key of an item."""
    return _TABLE.pack(table_id) + key


def without_table(logical_key: bytes) -> bytes:
    """The item key in a logical key. It starts with the ring hash."""
    return logical_key[_TABLE.size :]


def table_ids_of(item_keys: list[bytes]) -> set[int]:
    """The tables that these logical item keys belong to."""
    return {_TABLE.unpack_from(key)[0] for key in item_keys}


def table_range(table_id: int) -> tuple[bytes, bytes]:
    """All logical keys of a table."""
    return _TABLE.pack(table_id), _TABLE.pack(table_id + 1)


def dropped_table_key(table_id: int) -> bytes:
    """The logical key of the mark that a table is gone."""
    return DROPPED_TABLE + _TABLE.pack(table_id)


def encryption_mark_key(rows_id: int) -> bytes:
    """The logical key of the mark that the rows under this id are encrypted."""
    return ENCRYPTION_MARK + _TABLE.pack(rows_id)


def is_encryption_mark(key: bytes) -> bool:
    """Whether this key in DATA is that of such a mark."""
    return len(key) == _MARK_KEY_BYTES and key.startswith(ENCRYPTION_MARK, PREFIX_BYTES)


def marked_rows(mark_key: bytes, mark: bytes) -> bytes:
    """What the keys in DATA that this mark refers to begin with."""
    return (mark[MARK_BYTES:] or mark_key[:PREFIX_BYTES]) + mark_key[-_TABLE.size :]


def index_key(index_id: int) -> bytes:
    """The logical key of an index's definition."""
    return INDEX + _TABLE.pack(index_id)


def backfill_key(index_id: int) -> bytes:
    """The logical key of how far the backfill of an index is."""
    return BACKFILL + _TABLE.pack(index_id)


def feed_key(source: int) -> bytes:
    """The logical key of the last change applied that another partition's outbox sent."""
    return FEED + source.to_bytes(4, "big")


def target_split_key(target: int) -> bytes:
    """The logical key of the known children of a partition that index changes are sent to."""
    return TARGET_SPLIT + target.to_bytes(4, "big")


def outbox_key(target: int, sequence: int) -> bytes:
    """The logical key of a change that waits for partition `target`."""
    return _OUTBOX.pack(_LAST_TABLE, target, sequence)


def decode_outbox_key(logical_key: bytes) -> tuple[int, int]:
    """Target and sequence of an outbox key."""
    _, target, sequence = _OUTBOX.unpack(logical_key)
    return target, sequence


def requests_key(index: int) -> bytes:
    """The logical key of the request ids that the entry at `index` applied."""
    return _REQUESTS.pack(_LAST_TABLE - 1, index)


def requests_index(logical_key: bytes) -> int:
    """The log index in such a key; 0: it is FORGOTTEN."""
    index: int = _REQUESTS.unpack(logical_key)[1]
    return index


def transaction_key(transaction_id: bytes) -> bytes:
    """The logical key of what is kept of a transaction."""
    return TRANSACTIONS + transaction_id


def token_key(bucket: int, token: bytes) -> bytes:
    """The logical key of a transaction's token; without one the start of its bucket."""
    return TOKENS + bucket.to_bytes(8, "big") + token


def stream_row_key(stream_id: int, position: int) -> bytes:
    """The logical key of a stream's changes at a position."""
    return _STREAM_ROW.pack(_LAST_TABLE - 4, stream_id, position)


def may_be_deferred(history_value: bytes) -> bool:
    """Whether a value in HISTORY is a row that another replica, as far as this one, may have only in its log."""
    return bool(history_value) and history_value[0] == INDEXED_ROW_VERSION


def stream_shards_key(stream_id: int) -> bytes:
    """The logical key of a stream's shards."""
    return stream_row_key(0, stream_id)


def last_number(key: bytes) -> int:
    """The position in the key of a stream's row, the stream in that of its shards."""
    return int.from_bytes(key[-8:], "big")


def applied_key(group_id: int) -> bytes:
    """The META key of a group's applied record."""
    return b"a" + struct.pack(">I", group_id)


def encode_applied(applied: tuple[int, int, int]) -> bytes:
    """The record of an Applied, or of its members."""
    index, hybrid_time, generation = applied
    return _APPLIED.pack(APPLIED_VERSION, index, hybrid_time, generation)


def decode_applied(record: bytes | None) -> Applied:
    """Read the applied record; a new replica starts at the first entry."""
    if record is None:
        return Applied(1, 0, FIRST_GENERATION)
    version, index, hybrid_time, generation = _APPLIED.unpack(record)
    if version != APPLIED_VERSION:
        raise ValueError(f"unsupported applied record version {version}; expected {APPLIED_VERSION}")
    return Applied(index, hybrid_time, generation)
