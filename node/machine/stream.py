"""One stream in one partition: its shards, and its changes, which are stored in rows ordered by position.

Invariants: applying is total and deterministic. Positions increase strictly, regardless of the entries' timestamps.
Reads stay within the remaining rows, because scanning the tombstones of trimmed rows is slow.
"""

from bisect import bisect_left
from collections.abc import Iterator
from typing import Final

from node.storage import keyspace
from replication.ports import Family, FrozenScan, Store
from wire import data_pb2
from wire.changes import encode_change, encode_timed_write

_HISTORY: Final = Family.HISTORY
# A row ends with the change that reaches either limit. Rows are bounded because readers fetch them whole.
ROW_CHANGES_MAX: Final = 100
ROW_BYTES_MAX: Final = 128 * 1024
# The value of `gap_end` while the stream is paused.
_NEVER: Final = 2**64 - 1


class StreamRecords:
    """The applied state of one stream. Write the batch before calling a method that reads the store."""

    def __init__(self, store: Store, prefix: bytes, stream_id: int, stored: data_pb2.StreamShards) -> None:
        self._store = store
        self._prefix = prefix
        self.stream_id = stream_id
        self._stored: data_pb2.StreamShards | bytes = stored
        self.for_archive = stored.view.for_archive
        self.needs_old_item = stored.view.old_image or not self.for_archive
        self._has_new = stored.view.new_image
        self._has_old = stored.view.old_image
        # Not replicated. For an archive stream, a view of the items at the time when it was opened.
        self.snapshot: FrozenScan | None = None
        # Not replicated. The position and offset of the last record of each closed shard, by the shard's start.
        self._last_records: dict[int, tuple[int, int]] = {}
        # The size with which the history's total includes this stream.
        self.counted_bytes = 0
        self._row: list[bytes] = []
        self._row_bytes = 0
        # The positions of the first and last remaining rows, or 0 if there are none.
        self.oldest = self.newest = 0
        self._written_bytes = stored.trimmed_bytes
        # A new stream has no rows, and searching for a row would scan all tombstones of the preceding stream.
        first_key = self._key(stored.trimmed_position + 1)
        last = next(store.scan_back(_HISTORY, first_key, self._end_key), None) if stored.shards else None
        if last is not None:
            self.newest = keyspace.last_number(last[0])
            self._written_bytes = keyspace.STREAM_ROW_HEAD.unpack_from(last[1])[2]
            self.oldest = self._stored_position_after(stored.trimmed_position)
        bounds = [max(shard.start, shard.end) for shard in stored.shards]
        self.last_position = max([self.newest, stored.trimmed_position, stored.clock, *bounds])

    @property
    def stored(self) -> data_pb2.StreamShards:
        """The shard record. While the stream is packed, this is a copy."""
        stored = self._stored
        return data_pb2.StreamShards.FromString(stored) if isinstance(stored, bytes) else stored

    def pack(self) -> None:
        """Serialize the shard record of a closed stream, which takes a quarter of the memory. There can be many."""
        if not (self.is_open or self.for_archive or self.stored.view.member_id):
            self._stored = self.stored.SerializeToString()

    def unpack(self) -> None:
        self._stored = self.stored

    def _key(self, position: int) -> bytes:
        return self._prefix + keyspace.stream_row_key(self.stream_id, position)

    @property
    def _end_key(self) -> bytes:
        return self._prefix + keyspace.stream_row_key(self.stream_id + 1, 0)

    @property
    def is_open(self) -> bool:
        shards = self.stored.shards
        return bool(shards) and not shards[-1].end

    @property
    def is_recording(self) -> bool:
        return self.is_open and self.stored.gap_end != _NEVER

    @property
    def size_bytes(self) -> int:
        """The size of the remaining rows, including their keys."""
        return self._written_bytes - self.stored.trimmed_bytes

    # ------------------------------------------------------------------ applying entries
    def add(self, kind: int, key: bytes, new: bytes, old: bytes, hybrid_time: int) -> None:
        """Record a change. `end_entry` must be called before the next entry is applied. Hot path."""
        self._add(encode_change(kind, key, new if self._has_new else b"", old if self._has_old else b""), hybrid_time)

    def add_timed(self, key: bytes, item: bytes, commit_time: int, hybrid_time: int) -> None:
        """Record a write with its commit time, in the format of archive streams."""
        self._add(encode_timed_write(key, item, commit_time), hybrid_time)

    def _add(self, change: bytes, hybrid_time: int) -> None:
        self._row.append(change)
        self._row_bytes += len(change)
        if len(self._row) >= ROW_CHANGES_MAX or self._row_bytes >= ROW_BYTES_MAX:
            self.end_row(hybrid_time)

    def end_entry(self, hybrid_time: int, log_index: int, payload: bytes, skipped: frozenset[int]) -> None:  # noqa: ARG002
        """Finish an entry's changes. The last three arguments are used only by DeferringRecords."""
        self.end_row(hybrid_time)

    def end_row(self, hybrid_time: int) -> None:
        """Add the buffered changes, if any, to the write batch as one row."""
        if not self._row:
            return
        self._count_row(hybrid_time, self._row_bytes)
        self._store.put(_HISTORY, self._key(self.newest), self._head(len(self._row)) + b"".join(self._row))
        self._row.clear()
        self._row_bytes = 0

    def _count_row(self, hybrid_time: int, changes_bytes: int) -> None:
        self.newest = self._next_position(hybrid_time)
        self.oldest = self.oldest or self.newest
        self._written_bytes += keyspace.STREAM_ROW_OVERHEAD_BYTES + changes_bytes

    def _head(self, change_count: int) -> bytes:
        return keyspace.STREAM_ROW_HEAD.pack(keyspace.STREAM_ROW_VERSION, change_count, self._written_bytes)

    def _next_position(self, hybrid_time: int) -> int:
        self.last_position = max(hybrid_time, self.last_position + 1)
        return self.last_position

    def open_shard(self, hybrid_time: int) -> None:
        """Close the open shard, if there is one, and start a new shard."""
        self.close_shard(hybrid_time)
        shards = self.stored.shards
        # A shard's id is derived from its start in milliseconds, so each shard must start in a later millisecond.
        earliest = ((shards[-1].start >> 16) + 1) << 16 if shards else 0
        shards.add(start=self._next_position(max(hybrid_time, earliest)))

    def close_shard(self, hybrid_time: int) -> None:
        if self.is_open:
            self.stored.shards[-1].end = self._next_position(hybrid_time)

    def split(self, partition: int, hybrid_time: int, log_index: int) -> data_pb2.StreamShards:
        """Split the stream when its partition splits. Returns the child partition's shard record for this stream.

        The child starts with no stream rows and nothing trimmed.
        """
        stored = self.stored
        child = data_pb2.StreamShards(table_id=stored.table_id, view=stored.view, rollovers=stored.rollovers)
        if not self.is_open:
            return child
        child.parent_partition = partition
        if not (self.for_archive or stored.view.member_id):
            child.parent_shard_start = stored.shards[-1].start
            self.open_shard(hybrid_time)
            self.save()
            child.shards.add(start=stored.shards[-1].start)
            return child
        # Archive streams and region outboxes have a single shard, which starts at the time of their base copy.
        child.shards.add(start=stored.shards[0].start)
        child.parent_position = self.newest or stored.trimmed_position
        # Positions can be ahead of the hybrid time, and the child's positions must follow all of the parent's.
        child.clock = self.last_position
        child.epoch, child.horizon, child.forgotten_key = stored.epoch, stored.horizon, stored.forgotten_key
        child.is_sealed, child.gap_end = stored.is_sealed, stored.gap_end
        if stored.view.defers_rows:
            child.stored_index = log_index
        return child

    def pause(self) -> None:
        """Stop recording. This works only once, so that a deposed worker's late request cannot open a second gap."""
        self.stored.gap_end = self.stored.gap_end or _NEVER

    def resume(self, hybrid_time: int) -> None:
        """Resume recording. From now on `pause` has no effect, even if the stream was never paused."""
        if self.stored.gap_end in (0, _NEVER):
            self.stored.gap_end = hybrid_time

    def trim(self, position: int) -> None:
        """Delete the rows and closed shards up to `position`.

        The last shard is kept, so that a read can tell a trimmed shard from a shard that this replica has yet to open.
        """
        stored = self.stored
        while len(stored.shards) > 1 and stored.shards[0].end <= position:
            stored.trimmed_shard_start = stored.shards[0].start
            self._last_records.pop(stored.trimmed_shard_start, None)
            del stored.shards[0]
        if not 0 < self.oldest <= position:
            return
        # Record the last deleted row, not `position`, so that a caught-up reader of an idle shard sees no gap.
        last, stored.trimmed_changes, stored.trimmed_bytes = self._row_up_to(min(position, self.newest))
        stored.trimmed_position = last
        self._store.delete_range(_HISTORY, self._key(self.oldest), self._key(last + 1))
        if last == self.newest:
            self.oldest = self.newest = 0
        else:
            self.oldest = self._position_after(last)

    def save(self) -> None:
        """Add the stream's shard record to the write batch."""
        key = self._prefix + keyspace.stream_shards_key(self.stream_id)
        self._store.put(_HISTORY, key, self.stored.SerializeToString())

    def drop(self) -> None:
        """Add the deletion of all rows and of the shard record to the write batch."""
        self._store.delete_range(_HISTORY, self._key(0), self._end_key)
        self._store.delete(_HISTORY, self._prefix + keyspace.stream_shards_key(self.stream_id))

    # ------------------------------------------------------------------ reading
    def describe(self) -> data_pb2.StreamShards:
        """Return the body of a STREAM_SHARDS response: the stored shard record, plus the last positions."""
        described = data_pb2.StreamShards(last_position=self.last_position)
        described.MergeFrom(self.stored)
        for shard in described.shards:
            if shard.end:
                if shard.start not in self._last_records:
                    self._last_records[shard.start] = self._last_record(shard)
                shard.last_position, shard.last_place = self._last_records[shard.start]
        return described

    def _last_record(self, shard: data_pb2.Shard) -> tuple[int, int]:
        if self.oldest and self.oldest < shard.end:
            start, end = self._key(max(self.oldest, shard.start)), self._key(min(self.newest + 1, shard.end))
            last = next(self._store.scan_back(_HISTORY, start, end), None) if start < end else None
            if last is not None:
                return keyspace.last_number(last[0]), keyspace.STREAM_ROW_HEAD.unpack_from(last[1])[1] - 1
        return shard.start, 0

    def rows_from(self, position: int, *, cached: bool = False) -> Iterator[tuple[int, int, bytes]]:
        """Yield the position, the number of changes and the encoded changes of each row from `position` on.

        With `cached`, the iterator raises NotCached instead of waiting for the disk.
        """
        return self._stored_rows(position, self.newest, keyspace.STREAM_ROW_HEAD.size, cached)

    def _stored_rows(self, first: int, last: int, head_bytes: int, cached: bool) -> Iterator[tuple[int, int, bytes]]:
        """Yield the stored rows from position `first` to `last`, which must be the position of the last stored row."""
        first = max(first, self.oldest)
        if not self.newest or first > last:
            return
        store, start, end = self._store, self._key(first), self._end_key
        for key, row in store.scan_cached(_HISTORY, start, end, False) if cached else store.scan(_HISTORY, start, end):
            found = keyspace.last_number(key)
            yield found, keyspace.STREAM_ROW_HEAD.unpack_from(row)[1], row[head_bytes:]
            if found == last:
                return

    def _position_after(self, position: int) -> int:
        """Return the position of the first row after `position`. Such a row must exist."""
        return self._stored_position_after(position)

    def _stored_position_after(self, position: int) -> int:
        return keyspace.last_number(next(self._store.scan(_HISTORY, self._key(position + 1), self._end_key))[0])

    def position_freeing(self, size_bytes: int) -> int:
        """Return the lowest position at which a trim frees `size_bytes`, or the last position if no trim does."""
        wanted = self.stored.trimmed_bytes + size_bytes
        positions = range(self.oldest, self.newest)
        return self.oldest + bisect_left(positions, wanted, key=lambda position: self._row_up_to(position)[2])

    def _row_up_to(self, position: int) -> tuple[int, int, int]:
        """Return the position, change count and cumulative bytes of the last row up to `position`. One must exist."""
        key, row = next(self._store.scan_back(_HISTORY, self._key(self.oldest), self._key(position + 1)))
        _, changes, written_bytes = keyspace.STREAM_ROW_HEAD.unpack_from(row)
        return keyspace.last_number(key), changes, written_bytes
