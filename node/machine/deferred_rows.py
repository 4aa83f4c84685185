"""A stream for the archive whose newest rows lie in memory only, as the log entries that they are made of.

Owned by node.machine.history. Under load a row is shipped and trimmed within seconds, while its entry is still in the
log: three replicas need not store its changes a second time (docs/decisions/0033).

Invariants: behind `stored_index`, every deferrable entry of the log with a write of the table is one deferred row, so a
restart finds them again. A row is stored no later than in the batch that cuts its entry from the log. When that is
differs between replicas; what readers get does not.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from operator import attrgetter
from typing import Final

from node.machine.stream import StreamRecords
from node.storage import keyspace
from replication.log.records import stored_payloads
from replication.ports import Family, Store
from wire import data_pb2, log_pb2
from wire.changes import encode_timed_write

_HISTORY: Final = Family.HISTORY
_HEAD: Final = keyspace.INDEXED_ROW_HEAD
# Beyond these the oldest rows are stored, as new ones come. Both are less than a cut leaves of a log by default, so
# that a cut seldom has any to store: it would stop the event loop for all of them.
DEFERRED_ROWS_MAX: Final = 4096
DEFERRED_BYTES_MAX: Final = 3 * 1024 * 1024
_position_of: Final = attrgetter("position")


def _writes_in(mutation: log_pb2.Mutation) -> Iterable[tuple[bytes, bytes]]:
    """Keys and items, as node.machine.applier applies them; an empty item deletes."""
    if mutation.deleted:
        return [(mutation.key, b"")]
    item = mutation.item
    if not item and mutation.HasField("rows"):
        return zip(mutation.rows.keys, mutation.rows.items, strict=False)
    if not item and mutation.HasField("merge"):
        return zip(mutation.merge.rows.keys, mutation.merge.rows.items, strict=False)
    return [(mutation.key, item)]


class _Deferred:
    """One row. It counts with the size of its entry: that of its changes is not known before they are read."""

    __slots__ = ("log_index", "payload", "position", "written_bytes")

    def __init__(self, position: int, written_bytes: int, log_index: int, payload: bytes) -> None:
        self.position = position
        self.written_bytes = written_bytes
        self.log_index = log_index
        self.payload = payload


class DeferringRecords(StreamRecords):
    """Its stored rows have a keyspace.INDEXED_ROW_HEAD, and are all older than the deferred ones."""

    def __init__(self, store: Store, prefix: bytes, stream_id: int, stored: data_pb2.StreamShards) -> None:
        super().__init__(store, prefix, stream_id, stored)
        self._deferred: list[_Deferred] = []
        # Position of the last row that was stored, and up to which entry the store has all.
        self._stored_position = self.newest
        row = store.get(_HISTORY, self._key(self.newest)) if self.newest else None
        self.stored_index: int = max(stored.stored_index, _HEAD.unpack_from(row)[3] if row else 0)
        # Of an entry that is not deferred, so far.
        self._changes: list[bytes] = []

    def _changes_of(self, payload: bytes, skipped: frozenset[int] = frozenset()) -> list[bytes]:
        entry = log_pb2.LogEntry.FromString(payload)
        time, table_id = entry.hybrid_time, self.stored.table_id
        own = [one for at, one in enumerate(entry.mutations[:]) if one.table_id == table_id and at not in skipped]
        return [encode_timed_write(key, item, time) for one in own for key, item in _writes_in(one)]

    # ------------------------------------------------------------------ effects of entries
    def add_timed(self, key: bytes, item: bytes, commit_time: int, hybrid_time: int) -> None:  # noqa: ARG002
        """Only noted: the deferred rows have to be stored first."""
        self._changes.append(encode_timed_write(key, item, commit_time))

    def end_entry(self, hybrid_time: int, log_index: int, payload: bytes, skipped: frozenset[int]) -> None:
        """Defer a row if the entry says it all; else store what is deferred, and then the entry's own rows."""
        if payload and not self._changes and not skipped:
            self.defer(hybrid_time, log_index, payload)
            return
        changes = self._changes or (self._changes_of(payload, skipped) if payload else [])
        self._changes = []
        self.release_entries(log_index)
        self.stored_index = log_index
        for change in changes:
            self._add(change, hybrid_time)
        self.end_row(hybrid_time)
        self._stored_position = self.newest
        if not changes:
            # No row tells a restart that this entry is dealt with.
            self.stored.stored_index = log_index
            self.save()

    def defer(self, hybrid_time: int, log_index: int, payload: bytes) -> None:
        """Take an entry with writes of the table as one row. Hot path."""
        self._count_row(hybrid_time, len(payload))
        rows, written_bytes = self._deferred, self._written_bytes
        rows.append(_Deferred(self.newest, written_bytes, log_index, payload))
        while len(rows) > DEFERRED_ROWS_MAX or written_bytes - rows[0].written_bytes >= DEFERRED_BYTES_MAX:
            self.release_entries(rows[0].log_index)

    def _head(self, change_count: int) -> bytes:
        return _HEAD.pack(keyspace.INDEXED_ROW_VERSION, change_count, self._written_bytes, self.stored_index)

    def release_entries(self, last_index: int) -> None:
        """Collect the deferred rows of entries up to this one."""
        count = 0
        for row in self._deferred:
            if row.log_index > last_index:
                break
            self._store.put(_HISTORY, *self._pair_of(row))
            self._stored_position, self.stored_index = row.position, row.log_index
            count += 1
        del self._deferred[:count]

    def trim(self, position: int) -> None:
        """Also rows that were never stored. The end of the entry must follow."""
        super().trim(position)
        del self._deferred[: self._count_up_to(self.stored.trimmed_position)]

    # ------------------------------------------------------------------ reading
    def deferred_pairs(self) -> Iterator[tuple[bytes, bytes]]:
        """The rows that are deferred now, as they would be stored."""
        return iter(map(self._pair_of, self._deferred[:]))

    def _pair_of(self, row: _Deferred) -> tuple[bytes, bytes]:
        changes = self._changes_of(row.payload)
        head = _HEAD.pack(keyspace.INDEXED_ROW_VERSION, len(changes), row.written_bytes, row.log_index)
        return self._key(row.position), head + b"".join(changes)

    def rows_from(self, position: int) -> Iterator[tuple[int, int, bytes]]:
        """The stored ones, then the deferred ones."""
        yield from self._stored_rows(position, self._stored_position, _HEAD.size)
        for row in self._deferred[self._count_up_to(position - 1) :]:
            changes = self._changes_of(row.payload)
            yield row.position, len(changes), b"".join(changes)

    def _count_up_to(self, position: int) -> int:
        return bisect_right(self._deferred, position, key=_position_of)

    def _position_after(self, position: int) -> int:
        if position < self._stored_position:
            return self._stored_position_after(position)
        return self._deferred[self._count_up_to(position)].position

    def _row_up_to(self, position: int) -> tuple[int, int, int]:
        count = self._count_up_to(position)
        if not count:
            return super()._row_up_to(position)
        row = self._deferred[count - 1]
        return row.position, len(self._changes_of(row.payload)), row.written_bytes


def restore_deferred_rows(
    by_table: dict[int, list[DeferringRecords]],
    store: Store,
    group_id: int,
    applied_index: int,
    is_deferrable: Callable[[int, bytes], bool],
) -> None:
    """Find the rows in the log that were deferred when the process ended; `is_deferrable` gets version and payload."""
    after = min([stream.stored_index for streams in by_table.values() for stream in streams], default=applied_index)
    for index, payload in stored_payloads(store, group_id, after + 1, applied_index):
        entry = log_pb2.LogEntry.FromString(payload)
        if is_deferrable(entry.version, payload):
            for table_id in sorted({mutation.table_id for mutation in entry.mutations}):
                for stream in by_table.get(table_id, []):
                    if index > stream.stored_index:
                        stream.defer(entry.hybrid_time, index, payload)
