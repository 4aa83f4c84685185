"""The layout of a group's keys in the store. The numbers in parentheses are sizes in bytes.

A physical key is the prefix `group(4) generation(4)` followed by a logical key, which starts with `table id(8)`. The
generation is local to a replica. A snapshot is staged under the next generation and becomes current through one META
write, so a crash leaves either the old or the new state intact. By column family:

- DATA: `table id(8) item key`. An index is stored like a table, under its own id. The item versions of a global table
  are under the stream id of its outbox. Table 0 holds the partition's own few records, which are cached in memory.
- HISTORY: the reserved table id STREAMS. `stream id(8) position(8)` maps to `version(1) count(2) bytes(8)` and the
  changes (wire.changes), where `bytes` is cumulative. Version 2 adds `log index(8)` before the changes
  (node.machine.deferred_rows). Stream 0 holds the shards of each stream, by stream id.
- OUTBOX: the four highest table ids. They hold tokens by time bucket, transactions by id, request ids, and the
  undelivered global index changes by `target partition(4) sequence(8)`. These rows are short-lived, so in DATA their
  tombstones would slow down scans.
- META, without a prefix: the key `a group(4)` holds the applied record, and `u group(4)` holds a shared prefix.

After a split, the child's rows (all keys that start with a ring hash, including tokens) stay under the parent's prefix
(node.storage.shared_prefixes). Invariant: all replicas have the same logical keys, except for the stream rows that a
replica may store later (node.machine.deferred_rows). The replicas' physical prefixes may differ.
"""

import struct
from typing import Final, NamedTuple

_PREFIX: Final = struct.Struct(">II")
_TABLE: Final = struct.Struct(">Q")
_OUTBOX: Final = struct.Struct(">QIQ")
_REQUESTS: Final = struct.Struct(">QQ")
PREFIX_BYTES: Final = _PREFIX.size
# The length of the prefix and table id that precede an item's key in the store.
ITEM_HEAD_BYTES: Final = PREFIX_BYTES + _TABLE.size
_APPLIED: Final = struct.Struct("<BQQI")
APPLIED_VERSION: Final = 1
FIRST_GENERATION: Final = 1

# The state machine's own records are stored under table id 0, which is never assigned to a table.
OWN_RECORDS: Final = _TABLE.pack(0)
# Sorts before the other records, and so before everything else in a snapshot.
ENCRYPTION_MARK: Final = OWN_RECORDS + b"\x00"
_MARK_KEY_BYTES: Final[int] = PREFIX_BYTES + len(ENCRYPTION_MARK) + _TABLE.size
# The row layouts in a mark: keys without a partition key, or keys that start with a ring hash and a partition key.
OPAQUE_ROWS: Final = 0
BYTES_KEYED_ROWS: Final = 1
NUMBER_KEYED_ROWS: Final = 2
# The length of a mark's replicated part. If the marked rows have a different prefix than the mark, that prefix follows.
MARK_BYTES: Final = 2
DROPPED_TABLE: Final = OWN_RECORDS + b"dropped"
# The catalog, or its head. Its tables and streams then follow under `CATALOG id(8)` (node.machine.catalog).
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
# Logical keys from here on are stored in the OUTBOX family, those of STREAMS in HISTORY, and all lower keys in DATA.
OUTBOX_FAMILY_START: Final = TOKENS
STREAMS: Final = _TABLE.pack(_LAST_TABLE - 4)
_STREAM_ROW: Final = struct.Struct(">QQQ")
STREAM_ROW_HEAD: Final = struct.Struct(">BHQ")
STREAM_ROW_VERSION: Final = 1
# The size of a stream row without its changes: its key and its header.
STREAM_ROW_OVERHEAD_BYTES: Final[int] = PREFIX_BYTES + _STREAM_ROW.size + STREAM_ROW_HEAD.size
# STREAM_ROW_HEAD followed by the index of the row's log entry.
INDEXED_ROW_HEAD: Final = struct.Struct(">BHQQ")
INDEXED_ROW_VERSION: Final = 2


class Applied(NamedTuple):
    """A replica's applied record: its last applied entry and its current generation."""

    applied_index: int
    hybrid_time: int
    generation: int


def prefix(group_id: int, generation: int) -> bytes:
    return _PREFIX.pack(group_id, generation)


def group_range(group_id: int) -> tuple[bytes, bytes]:
    """Return the range of physical keys that covers all generations of a group."""
    return _PREFIX.pack(group_id, 0), _PREFIX.pack(group_id + 1, 0)


def generation_range(group_id: int, generation: int) -> tuple[bytes, bytes]:
    return _PREFIX.pack(group_id, generation), _PREFIX.pack(group_id, generation + 1)


def after(head: bytes) -> bytes:
    """Return the exclusive upper bound of the keys that start with `head`."""
    return (int.from_bytes(head, "big") + 1).to_bytes(len(head), "big")


def item_key(table_id: int, key: bytes) -> bytes:
    return _TABLE.pack(table_id) + key


def without_table(logical_key: bytes) -> bytes:
    """Strip the table id from a logical key. The result starts with the ring hash."""
    return logical_key[_TABLE.size :]


def table_ids_of(item_keys: list[bytes]) -> set[int]:
    return {_TABLE.unpack_from(key)[0] for key in item_keys}


def table_range(table_id: int) -> tuple[bytes, bytes]:
    return _TABLE.pack(table_id), _TABLE.pack(table_id + 1)


def dropped_table_key(table_id: int) -> bytes:
    return DROPPED_TABLE + _TABLE.pack(table_id)


def encryption_mark_key(rows_id: int) -> bytes:
    """Return the logical key of the encryption mark of a table, index or region outbox."""
    return ENCRYPTION_MARK + _TABLE.pack(rows_id)


def is_encryption_mark(key: bytes) -> bool:
    """Whether a physical key in DATA is the key of an encryption mark."""
    return len(key) == _MARK_KEY_BYTES and key.startswith(ENCRYPTION_MARK, PREFIX_BYTES)


def marked_rows(mark_key: bytes, mark: bytes) -> bytes:
    """Return the physical prefix of the rows in DATA that an encryption mark refers to."""
    return (mark[MARK_BYTES:] or mark_key[:PREFIX_BYTES]) + mark_key[-_TABLE.size :]


def index_key(index_id: int) -> bytes:
    """Return the logical key of an index's definition."""
    return INDEX + _TABLE.pack(index_id)


def backfill_key(index_id: int) -> bytes:
    return BACKFILL + _TABLE.pack(index_id)


def feed_key(source: int) -> bytes:
    """Return the logical key that stores the last sequence number applied from partition `source`."""
    return FEED + source.to_bytes(4, "big")


def target_split_key(target: int) -> bytes:
    """Return the logical key that stores the known children of the feed target `target`."""
    return TARGET_SPLIT + target.to_bytes(4, "big")


def outbox_key(target: int, sequence: int) -> bytes:
    return _OUTBOX.pack(_LAST_TABLE, target, sequence)


def decode_outbox_key(logical_key: bytes) -> tuple[int, int]:
    _, target, sequence = _OUTBOX.unpack(logical_key)
    return target, sequence


def requests_key(index: int) -> bytes:
    """Return the logical key of the request ids that the entry at `index` applied."""
    return _REQUESTS.pack(_LAST_TABLE - 1, index)


def requests_index(logical_key: bytes) -> int:
    """Return the log index in a key from `requests_key`. It is 0 for the FORGOTTEN marker."""
    index: int = _REQUESTS.unpack(logical_key)[1]
    return index


def transaction_key(transaction_id: bytes) -> bytes:
    return TRANSACTIONS + transaction_id


def token_key(bucket: int, token: bytes) -> bytes:
    """Return the logical key of an idempotency token. An empty `token` gives the start of the bucket."""
    return TOKENS + bucket.to_bytes(8, "big") + token


def stream_row_key(stream_id: int, position: int) -> bytes:
    return _STREAM_ROW.pack(_LAST_TABLE - 4, stream_id, position)


def may_be_deferred(history_value: bytes) -> bool:
    """Whether a HISTORY value is a deferrable row, which another replica may not have stored yet."""
    return bool(history_value) and history_value[0] == INDEXED_ROW_VERSION


def stream_shards_key(stream_id: int) -> bytes:
    return stream_row_key(0, stream_id)


def last_number(key: bytes) -> int:
    """Return the 8-byte number that ends a key, such as a stream row's position or a shard record's stream id."""
    return int.from_bytes(key[-8:], "big")


def applied_key(group_id: int) -> bytes:
    return b"a" + struct.pack(">I", group_id)


def encode_applied(applied: tuple[int, int, int]) -> bytes:
    """Encode an Applied, or a plain tuple of its fields."""
    index, hybrid_time, generation = applied
    return _APPLIED.pack(APPLIED_VERSION, index, hybrid_time, generation)


def decode_applied(record: bytes | None) -> Applied:
    """Decode an applied record. None gives the initial state of a new replica, at log index 1."""
    if record is None:
        return Applied(1, 0, FIRST_GENERATION)
    version, index, hybrid_time, generation = _APPLIED.unpack(record)
    if version != APPLIED_VERSION:
        raise ValueError(f"unsupported applied record version {version}; expected {APPLIED_VERSION}")
    return Applied(index, hybrid_time, generation)
