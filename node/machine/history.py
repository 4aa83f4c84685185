"""The change history of one partition: records the applied writes of tables that have a stream.

Every replica compares a write with the item that it replaces, so the log holds no old images, and a stream begins
exactly at the entry that opens it (docs/decisions/0032). Invariant: a change is recorded in the batch that applies it,
or is deferred (node.machine.deferred_rows). A write that leaves its item unchanged is not recorded. Archive streams and
the outboxes of global tables are exceptions, and record every write (docs/decisions/0033 and 0034).
"""

import heapq
from collections.abc import Iterator
from itertools import chain
from typing import Final

from dynamo.records import same_item
from node.machine.deferred_rows import DeferringRecords
from node.machine.lineage import Lineage
from node.machine.region_outbox import RegionOutbox
from node.machine.stream import StreamRecords
from node.storage import keyspace
from replication.ports import Family, Store
from wire import changes, data_pb2, log_pb2

_DATA: Final = Family.DATA
# A store snapshot pins a memtable, and snapshots taken within one short window mostly pin the same memtable. If open
# snapshots span too many windows, a new archive stream reads its base copy from the live table instead.
_SNAPSHOT_MOMENTS_MAX: Final = 4
_SNAPSHOT_MOMENT_MS: Final = 10_000

# The origins of a write.
BY_CLIENT: Final = 0
BY_EXPIRY: Final = 1
# A write from another region, or a logged result that leaves the item unchanged. It is not sent to other regions.
BY_OTHERS: Final = 2
# Part of the initial copy of a global table. Streams skip it: a whole table would crowd out other records for a day.
BY_LOAD: Final = 3


class History:
    """The streams of one generation of a replica's state."""

    def __init__(self, store: Store, prefix: bytes, lineage: Lineage) -> None:
        self._store = store
        self._lineage = lineage
        self._prefix = prefix
        self.streams: dict[int, StreamRecords] = {}
        # The total size of the streams, and those of them that are outboxes of global tables, open or not.
        self.size_bytes = 0
        self.all_outboxes: dict[int, RegionOutbox] = {}
        # The last result of `largest`, and the streams that have grown since. None: all streams must be compared.
        self._largest: dict[int, StreamRecords] | None = None
        # Not replicated. When this replica last served a read of a stream, in monotonic seconds.
        self.read_at_s: dict[int, float] = {}
        # The streams that are open and not paused, by table id.
        self.recording: dict[int, list[StreamRecords]] = {}
        # `recording`, divided into the streams that can defer a whole entry and those that cannot.
        self.deferring: dict[int, list[DeferringRecords]] = {}
        self._not_deferring: dict[int, list[StreamRecords]] = {}
        # The streams that record each write of the current entry, and the entry's payload if it is deferrable.
        self.recording_each_write = self.recording
        self._payload = b""
        # The outbox in `recording` of each global table, by table id.
        self.outboxes: dict[int, RegionOutbox] = {}
        # Strongly consistent global tables. Only their journals write to them, and any other write must be retried.
        self.strong_tables: set[int] = set()
        # Tables that reject client writes: `strong_tables`, and replica tables that are shipping their last writes.
        self.closed_tables: set[int] = set()
        self.reading_old_items: set[int] = set()
        # The hybrid time of the last entry that is visible in the store.
        self.written_time = 0
        # Not replicated. While it is set, the leader rejects writes to tables with streams (node.background.streams).
        self.is_full = False
        # Items in the unwritten batch, for tables whose old items are read. An empty value is a delete.
        self._unwritten: dict[bytes, bytes] = {}
        self._changed: dict[int, StreamRecords] = {}
        start, end = prefix + keyspace.stream_row_key(0, 0), prefix + keyspace.stream_row_key(1, 0)
        for key, value in store.scan(Family.HISTORY, start, end):
            stream = self._add(keyspace.last_number(key), data_pb2.StreamShards.FromString(value))
            self._update_lookups(stream)
            stream.pack()

    @property
    def outbox_bytes(self) -> int:
        return sum([outbox.size_bytes for outbox in self.outboxes.values()])

    def refuses(self, table_id: int) -> bool:
        """Whether the table's writes are rejected because the history is full. Region outboxes do not count."""
        return self.is_full and any(not isinstance(one, RegionOutbox) for one in self.recording.get(table_id, []))

    def reads_old_items(self, table_id: int) -> bool:
        return table_id in self.reading_old_items

    def open_outbox(self, stream_id: int) -> RegionOutbox | None:
        """Return the outbox with this stream id if it is its table's current outbox, and otherwise None."""
        stream = self.streams.get(stream_id)
        outbox = None if stream is None else self.outboxes.get(stream.stored.table_id)
        return outbox if outbox is stream else None

    def describe(self, stream_id: int) -> bytes:
        """Return the serialized response to STREAM_SHARDS, which is empty for an unknown stream."""
        stream = self.streams.get(stream_id)
        return b"" if stream is None else stream.describe().SerializeToString()

    def begin_entry(self, payload: bytes) -> None:
        """Start applying an entry. `payload` is the serialized entry if it is deferrable, and otherwise empty."""
        self._payload = payload
        self.recording_each_write = self._not_deferring if payload else self.recording

    def note_table_write(self, table_id: int) -> None:
        """Mark the table's streams in `deferring` as changed by the current entry, even if its write has no effect."""
        if self._payload:
            for stream in self.deferring[table_id]:
                self._changed[stream.stream_id] = stream

    def record(self, table_id: int, key: bytes, new: bytes, hybrid_time: int, commit_time: int, origin: int) -> None:
        """Record a write of `new` (empty for a delete) in the streams of `recording_each_write`. `key` is physical."""
        item_key = key[keyspace.ITEM_HEAD_BYTES :]
        old = self._replace(key, new) if self.reads_old_items(table_id) else b""
        for stream in self.recording_each_write[table_id]:
            if stream.for_archive:
                if stream.needs_old_item:
                    stream.add_timed(item_key, old, commit_time, hybrid_time)
                stream.add_timed(item_key, new, commit_time, hybrid_time)
            elif isinstance(stream, RegionOutbox):
                # A write evaluated before its table became strong is part of the base copy, which has no versions.
                if origin in (BY_OTHERS, BY_LOAD) or table_id in self.strong_tables:
                    continue
                stream.add_write(item_key, new, hybrid_time)
            elif origin == BY_LOAD or same_item(old, new):
                continue
            elif new:
                stream.add(changes.MODIFY if old else changes.INSERT, item_key, new, old, hybrid_time)
            else:
                stream.add(changes.EXPIRE if origin == BY_EXPIRY else changes.REMOVE, item_key, new, old, hybrid_time)
            self._changed[stream.stream_id] = stream

    def _replace(self, key: bytes, new: bytes) -> bytes:
        old = self._unwritten.get(key)
        self._unwritten[key] = new
        return (self._store.get(_DATA, key) or b"") if old is None else old

    def end_entry(self, hybrid_time: int, log_index: int, skipped: frozenset[int]) -> None:
        """Add the current entry's stream rows to the batch. `skipped` holds the positions of unapplied mutations."""
        if self._changed:
            for stream in self._changed.values():
                stream.end_entry(hybrid_time, log_index, self._payload, skipped)
                self.count(stream)
            self._changed.clear()

    def count(self, stream: StreamRecords) -> None:
        """Update the total size after a stream's size has changed."""
        size_bytes = stream.size_bytes
        if self._largest is not None:
            if size_bytes >= stream.counted_bytes:
                self._largest[stream.stream_id] = stream
            elif stream.stream_id in self._largest:
                self._largest = None
        self.size_bytes += size_bytes - stream.counted_bytes
        stream.counted_bytes = size_bytes

    def largest(self, count: int) -> list[StreamRecords]:
        """Return the largest streams. `count` must be the same in all calls."""
        candidates = self.streams if self._largest is None else self._largest
        found = heapq.nlargest(count, candidates.values(), key=lambda stream: stream.counted_bytes)
        self._largest = {stream.stream_id: stream for stream in found}
        return found

    def release_entries(self, last_index: int) -> None:
        """Add the deferred rows of the entries up to `last_index` to the write batch."""
        for streams in self.deferring.values():
            for stream in streams:
                stream.release_entries(last_index)

    def deferred_pairs(self) -> Iterator[tuple[bytes, bytes]]:
        """Return the deferred rows of all streams as key-value pairs, in key order."""
        by_id = {stream.stream_id: stream for streams in self.deferring.values() for stream in streams}
        return chain.from_iterable([by_id[stream_id].deferred_pairs() for stream_id in sorted(by_id)])

    def batch_written(self, hybrid_time: int) -> None:
        """Note that the store now shows all entries up to `hybrid_time`."""
        self.written_time = hybrid_time
        if self._unwritten:
            self._unwritten.clear()

    def apply(self, command: log_pb2.StreamCommand, hybrid_time: int) -> None:
        """Apply a stream command, which is idempotent. The effects of all earlier entries must be in the store."""
        which, stream = command.WhichOneof("command"), self.streams.get(command.stream_id)
        if stream is not None:
            stream.unpack()
        if stream is None:
            if which not in ("open", "close"):
                return
            # Record a `close` of an unknown stream too, because a leader with a stale catalog may still log an `open`.
            stream = self._add(command.stream_id, data_pb2.StreamShards.FromString(command.open.SerializeToString()))
            if which == "open":
                stream.open_shard(hybrid_time)
                if stream.for_archive:
                    self._take_snapshot(stream)
        elif which == "has_base" and stream.for_archive:
            stream.snapshot = None
            stream.stored.view.old_image = stream.needs_old_item = False
        elif which == "pause" and stream.for_archive:
            stream.pause()
        elif which == "resume" and stream.for_archive:
            stream.resume(hybrid_time)
        elif which == "horizon" and isinstance(stream, RegionOutbox):
            stream.forget(command.horizon)
        elif which == "seal":
            stream.stored.is_sealed = True
        elif which in ("close", "drop"):
            stream.snapshot = None
            stream.close_shard(hybrid_time)
        elif which == "trim":
            stream.trim(command.trim)
        elif which == "roll_over" and stream.is_open and stream.stored.shards[-1].start == command.shard_start:
            stream.stored.rollovers = max(stream.stored.rollovers, command.roll_over)
            stream.open_shard(hybrid_time)
        self._update_lookups(stream)
        if which == "drop":
            self._changed.pop(stream.stream_id, None)
            self.all_outboxes.pop(stream.stream_id, None)
            self.read_at_s.pop(stream.stream_id, None)
            self.size_bytes -= stream.counted_bytes
            was_large = self._largest is not None and self._largest.pop(stream.stream_id, None) is not None
            if was_large and stream.counted_bytes:
                self._largest = None
            self.streams.pop(stream.stream_id).drop()
        else:
            self._changed[stream.stream_id] = stream
            stream.save()
            stream.pack()

    def split(self, partition: int, hybrid_time: int, log_index: int) -> dict[int, data_pb2.StreamShards]:
        """Split all streams with the partition. Returns the child's initial records, by stream id."""
        return {one: stream.split(partition, hybrid_time, log_index) for one, stream in sorted(self.streams.items())}

    def release_snapshots(self) -> None:
        """Release the store snapshots now, not at garbage collection, because they keep obsolete files on disk."""
        for stream in self.streams.values():
            stream.snapshot = None

    def _take_snapshot(self, stream: StreamRecords) -> None:
        holders = [one for one in self.streams.values() if one.snapshot is not None or one is stream]
        if len({(one.stored.shards[0].start >> 16) // _SNAPSHOT_MOMENT_MS for one in holders}) <= _SNAPSHOT_MOMENTS_MAX:
            scan, prefix = self._store.freeze(_DATA), self._lineage.rows_prefix
            stream.snapshot = lambda start, end: scan(prefix + start, prefix + end)

    def _add(self, stream_id: int, stored: data_pb2.StreamShards) -> StreamRecords:
        stream: StreamRecords
        if stored.view.member_id:
            outbox = RegionOutbox(self._store, self._prefix, stream_id, stored, self._lineage)
            stream = self.all_outboxes[stream_id] = outbox
        else:
            kind = DeferringRecords if stored.view.defers_rows else StreamRecords
            stream = kind(self._store, self._prefix, stream_id, stored)
        self.streams[stream_id] = stream
        self.count(stream)
        return stream

    def _update_lookups(self, stream: StreamRecords) -> None:
        """Update `recording` and the collections derived from it after a stream's state has changed."""
        table_id = stream.stored.table_id
        streams = [other for other in self.recording.pop(table_id, []) if other is not stream]
        if stream.is_recording:
            streams.append(stream)
        if streams:
            self.recording[table_id] = streams
        self._update_deferring(table_id, streams)
        self.outboxes.pop(table_id, None)
        for tables in (self.reading_old_items, self.strong_tables, self.closed_tables):
            tables.discard(table_id)
        # A table that becomes global again may still have its old outbox, so the highest stream id wins.
        for one in sorted(streams, key=lambda one: one.stream_id):
            if isinstance(one, RegionOutbox):
                self.outboxes[table_id] = one
            if one.needs_old_item:
                self.reading_old_items.add(table_id)
        if (outbox := self.outboxes.get(table_id)) is not None:
            if outbox.stored.view.is_strong:
                self.strong_tables.add(table_id)
            if outbox.stored.view.is_strong or outbox.stored.is_sealed:
                self.closed_tables.add(table_id)

    def _update_deferring(self, table_id: int, streams: list[StreamRecords]) -> None:
        self.deferring.pop(table_id, None)
        self._not_deferring.pop(table_id, None)
        for stream in streams:
            if isinstance(stream, DeferringRecords) and not stream.needs_old_item:
                self.deferring.setdefault(table_id, []).append(stream)
            else:
                self._not_deferring.setdefault(table_id, []).append(stream)
