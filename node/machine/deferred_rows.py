"""An archive stream that defers its newest rows: it keeps them only in memory, as references to their log entries.

Under load, a row is shipped to the archive and trimmed within seconds, while its entry is still in the log. Storing the
row would only write the same changes twice (docs/decisions/0033). An entry is deferrable if its payload alone
determines its row.

Invariants: each deferrable entry after `stored_index` that writes to the table is one deferred row, so a restart can
rebuild the rows from the log. A row is stored no later than the batch that truncates its entry from the log. Replicas
store rows at different times, but readers get the same rows.
"""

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
# Beyond these limits, the oldest rows are stored as new rows arrive. Both limits are below what a log truncation keeps
# by default, so a truncation rarely has to store many rows at once, which would block the event loop.
DEFERRED_ROWS_MAX: Final = 4096
DEFERRED_BYTES_MAX: Final = 3 * 1024 * 1024
_position_of: Final = attrgetter("position")


def _writes_in(mutation: log_pb2.Mutation) -> Iterable[tuple[bytes, bytes]]:
    """Return the keys and items of a mutation, as node.machine.applier applies them. An empty item is a delete."""
    if mutation.deleted:
        return [(mutation.key, b"")]
    item = mutation.item
    if not item and mutation.HasField("rows"):
        return zip(mutation.rows.keys, mutation.rows.items, strict=False)
    if not item and mutation.HasField("merge"):
        return zip(mutation.merge.rows.keys, mutation.merge.rows.items, strict=False)
    return [(mutation.key, item)]


class _Deferred:
    """One deferred row. Its size is taken to be that of its log entry, because its changes have not been decoded."""

    __slots__ = ("log_index", "payload", "position", "written_bytes")

    def __init__(self, position: int, written_bytes: int, log_index: int, payload: bytes) -> None:
        self.position = position
        self.written_bytes = written_bytes
        self.log_index = log_index
        self.payload = payload


class DeferringRecords(StreamRecords):
    """A stream that keeps its newest rows only in memory. Older rows are stored, each with an INDEXED_ROW_HEAD."""

    def __init__(self, store: Store, prefix: bytes, stream_id: int, stored: data_pb2.StreamShards) -> None:
        super().__init__(store, prefix, stream_id, stored)
        self._deferred: list[_Deferred] = []
        # The position of the last stored row, and the log index up to which no rows are deferred.
        self._stored_position = self.newest
        row = store.get(_HISTORY, self._key(self.newest)) if self.newest else None
        self.stored_index: int = max(stored.stored_index, _HEAD.unpack_from(row)[3] if row else 0)
        # The changes collected so far for the current entry, if it is not deferred.
        self._changes: list[bytes] = []

    def _changes_of(self, payload: bytes, skipped: frozenset[int] = frozenset()) -> list[bytes]:
        entry = log_pb2.LogEntry.FromString(payload)
        time, table_id = entry.hybrid_time, self.stored.table_id
        own = [one for at, one in enumerate(entry.mutations[:]) if one.table_id == table_id and at not in skipped]
        return [encode_timed_write(key, item, time) for one in own for key, item in _writes_in(one)]

    # ------------------------------------------------------------------ applying entries
    def add_timed(self, key: bytes, item: bytes, commit_time: int, hybrid_time: int) -> None:  # noqa: ARG002
        """Buffer a change until `end_entry`, because all deferred rows must be stored before this change is."""
        self._changes.append(encode_timed_write(key, item, commit_time))

    def end_entry(self, hybrid_time: int, log_index: int, payload: bytes, skipped: frozenset[int]) -> None:
        """Finish an entry. Defer its row if `payload` alone determines the row, and otherwise store all rows now."""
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
            # No stored row carries this log index, so save it. A restart would otherwise defer the entry again.
            self.stored.stored_index = log_index
            self.save()

    def defer(self, hybrid_time: int, log_index: int, payload: bytes) -> None:
        """Keep a log entry that writes to the table in memory, as one stream row that is not stored yet. Hot path."""
        self._count_row(hybrid_time, len(payload))
        rows, written_bytes = self._deferred, self._written_bytes
        rows.append(_Deferred(self.newest, written_bytes, log_index, payload))
        while len(rows) > DEFERRED_ROWS_MAX or written_bytes - rows[0].written_bytes >= DEFERRED_BYTES_MAX:
            self.release_entries(rows[0].log_index)

    def _head(self, change_count: int) -> bytes:
        return _HEAD.pack(keyspace.INDEXED_ROW_VERSION, change_count, self._written_bytes, self.stored_index)

    def release_entries(self, last_index: int) -> None:
        """Add the deferred rows of the entries up to `last_index` to the write batch."""
        count = 0
        for row in self._deferred:
            if row.log_index > last_index:
                break
            self._store.put(_HISTORY, *self._pair_of(row))
            self._stored_position, self.stored_index = row.position, row.log_index
            count += 1
        del self._deferred[:count]

    def trim(self, position: int) -> None:
        """Trim the stored and deferred rows up to `position`. The caller must call `end_entry` afterwards."""
        super().trim(position)
        del self._deferred[: self._count_up_to(self.stored.trimmed_position)]

    # ------------------------------------------------------------------ reading
    def deferred_pairs(self) -> Iterator[tuple[bytes, bytes]]:
        """Return the deferred rows in their stored form, as key-value pairs."""
        return iter(map(self._pair_of, self._deferred[:]))

    def _pair_of(self, row: _Deferred) -> tuple[bytes, bytes]:
        changes = self._changes_of(row.payload)
        head = _HEAD.pack(keyspace.INDEXED_ROW_VERSION, len(changes), row.written_bytes, row.log_index)
        return self._key(row.position), head + b"".join(changes)

    def rows_from(self, position: int, *, cached: bool = False) -> Iterator[tuple[int, int, bytes]]:
        """Yield the stored rows from `position` on, followed by the deferred rows."""
        yield from self._stored_rows(position, self._stored_position, _HEAD.size, cached)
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
    """Rebuild the deferred rows from the log after a restart. `is_deferrable` takes an entry's version and payload."""
    after = min([stream.stored_index for streams in by_table.values() for stream in streams], default=applied_index)
    for index, payload in stored_payloads(store, group_id, after + 1, applied_index):
        entry = log_pb2.LogEntry.FromString(payload)
        if is_deferrable(entry.version, payload):
            for table_id in sorted({mutation.table_id for mutation in entry.mutations}):
                for stream in by_table.get(table_id, []):
                    if index > stream.stored_index:
                        stream.defer(entry.hybrid_time, index, payload)
