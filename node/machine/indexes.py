"""A replica's index state (definitions, backfills, feed positions and outbox), and the log records that change it.

The small records are cached in memory. For the outbox only metadata is cached, and the changes are read when they are
sent. Invariant: applying is total and deterministic, and the effects of one entry follow the order of the calls.
"""

from collections import deque
from collections.abc import Iterable
from typing import Final, NamedTuple

from dynamo.indexes import IndexDefinition
from node.machine.encryption import EncryptionMarks
from node.machine.feed_targets import FeedTargets
from node.machine.lineage import Lineage
from node.storage import keyspace
from replication.ports import Family, Store
from runtime.logs import get_logger
from topology.base.ring import HASH_BYTES
from topology.catalog.tables import definition_of, key_schema_of
from wire import catalog_pb2, log_pb2

log = get_logger()

_DATA, _OUTBOX = Family.DATA, Family.OUTBOX
# A sequence number is the entry's log index, shifted by this many bits, plus the change's offset within the entry.
SEQUENCE_OFFSET_BITS: Final = 24
HYBRID_TIME_BYTES: Final = 8


class OutboxRecord(NamedTuple):
    """The in-memory metadata of one index change in the outbox."""

    sequence: int
    written_ms: int  # the wall time of the entry's hybrid timestamp
    size: int = 0  # bytes of the stored record
    ring_hash: bytes = b""  # the hash of the index entry's key


class IndexRecords:
    def __init__(self, store: Store, dropped: set[int], marks: EncryptionMarks, lineage: Lineage) -> None:
        """`dropped` holds the ids of dropped tables and indexes. The caller keeps it up to date."""
        self._store = store
        self._dropped = dropped
        self._marks = marks
        self._lineage = lineage
        self.targets = FeedTargets()
        self._table_of: dict[int, int] = {}
        # The indexes that writes maintain, by table id.
        self.definitions: dict[int, tuple[IndexDefinition, ...]] = {}
        self.backfills: dict[int, log_pb2.Backfill] = {}
        # The ids of the indexes whose backfill is not done.
        self.unfinished: set[int] = set()
        # The last sequence number applied here, by source partition.
        self.feed_positions: dict[int, int] = {}
        # The undelivered changes by target partition, in ascending sequence order.
        self.outbox: dict[int, deque[OutboxRecord]] = {}
        self.outbox_count = 0
        self.outbox_bytes = 0

    # ------------------------------------------------------------------ loading
    def load(self, own: dict[bytes, bytes]) -> None:
        """Load the index state from the partition's own records, which are keyed by logical key."""
        for key, value in own.items():
            if key.startswith(keyspace.INDEX):
                self._define(log_pb2.BeginIndex.FromString(value))
            elif key.startswith(keyspace.BACKFILL):
                self._note_backfill(int.from_bytes(key[-8:], "big"), log_pb2.Backfill.FromString(value))
            elif key.startswith(keyspace.FEED):
                self.feed_positions[int.from_bytes(key[-4:], "big")] = int.from_bytes(value, "big")
            elif key.startswith(keyspace.TARGET_SPLIT):
                self.targets.learn(log_pb2.TargetSplit.FromString(value))

    def load_outbox(self, records: Iterable[tuple[int, OutboxRecord]]) -> None:
        """Load the stored outbox from (target, record) pairs in key order."""
        for target, record in records:
            self._note_waiting(target, record)

    def _note_waiting(self, target: int, record: OutboxRecord) -> None:
        self._enqueue(target, record)
        self.outbox_count += 1
        self.outbox_bytes += record.size

    def _enqueue(self, target: int, record: OutboxRecord) -> None:
        if self.targets.splits:
            target = self.targets.owner(target, record.ring_hash)
        waiting = self.outbox.get(target)
        if waiting is None:
            waiting = self.outbox[target] = deque()
        waiting.append(record)

    def split_target(self, prefix: bytes, split: log_pb2.TargetSplit) -> None:
        """Handle the split of a target partition: divide its queued index changes between it and its children.

        The stored outbox records keep their keys.
        """
        if self.targets.learn(split):
            self._store.put(_DATA, prefix + keyspace.target_split_key(split.target), split.SerializeToString())
            for record in self.outbox.pop(split.target, deque()):
                self._enqueue(split.target, record)

    # ------------------------------------------------------------------ creating and dropping indexes
    def begin(self, prefix: bytes, begin: log_pb2.BeginIndex) -> None:
        """Start maintaining an index, unless it exists or was dropped. Later writes then carry its changes."""
        index_id = begin.index.index_id
        if index_id in self._table_of or index_id in self._dropped or begin.table_id in self._dropped:
            return
        try:
            self._marks.mark_index(begin.table_id, self._define(begin))
        except ValueError as error:
            # Applying must not fail, so every replica ignores an invalid index in the same way.
            log.error("index_ignored", index=index_id, reason=str(error))
            return
        self._store.put(_DATA, prefix + keyspace.index_key(index_id), begin.SerializeToString())
        if begin.backfill and begin.index.kind == catalog_pb2.INDEX_GLOBAL:
            self._put_backfill(prefix, index_id, log_pb2.Backfill())

    def _define(self, begin: log_pb2.BeginIndex) -> IndexDefinition:
        table = catalog_pb2.Table(partition_key=begin.partition_key)
        if begin.HasField("sort_key"):
            table.sort_key.CopyFrom(begin.sort_key)
        definition = definition_of(begin.index, key_schema_of(table))
        known = (*self.definitions.get(begin.table_id, ()), definition)
        # Sort by id, which is also the load order, so that the order of changes does not depend on restarts.
        self.definitions[begin.table_id] = tuple(sorted(known, key=lambda index: index.index_id))
        self._table_of[definition.index_id] = begin.table_id
        return definition

    def drop(self, prefix: bytes, dropped_id: int) -> None:
        """Delete the definition and backfill record of a dropped index, or those of all indexes of a dropped table."""
        table_id = self._table_of.get(dropped_id, dropped_id)
        kept: list[IndexDefinition] = []
        for definition in self.definitions.get(table_id, ()):
            if table_id != dropped_id and definition.index_id != dropped_id:
                kept.append(definition)
                continue
            index_id = definition.index_id
            del self._table_of[index_id]
            self._store.delete(_DATA, prefix + keyspace.index_key(index_id))
            self.unfinished.discard(index_id)
            if self.backfills.pop(index_id, None) is not None:
                self._store.delete(_DATA, prefix + keyspace.backfill_key(index_id))
        if kept:
            self.definitions[table_id] = tuple(kept)
        else:
            self.definitions.pop(table_id, None)

    def has(self, index_id: int) -> bool:
        return index_id in self._table_of

    def table_of(self, index_id: int) -> int:
        """Return the id of an index's table. Raises KeyError if the index is not maintained."""
        return self._table_of[index_id]

    def is_backfilled(self, index_id: int) -> bool:
        """Whether the index is maintained, and any backfill of it from this partition is complete and delivered."""
        if index_id not in self._table_of:
            return False
        backfill = self.backfills.get(index_id)
        if backfill is None:
            return True
        return backfill.done and self.has_delivered(backfill.done_sequence)

    def has_delivered(self, sequence: int) -> bool:
        """Whether all changes up to `sequence` are delivered, including the parent's changes from before the split."""
        return not self._lineage.waits_for_parent and all(
            waiting[0].sequence > sequence for waiting in self.outbox.values()
        )

    # ------------------------------------------------------------------ applying entries
    def write_rows(self, prefix: bytes, writes: Iterable[log_pb2.LocalWrite]) -> None:
        """Add a write's local index entries and collection size to the batch that holds its item."""
        store, dropped = self._store, self._dropped
        for write in writes:
            index_id = write.index_id
            if index_id in dropped:
                continue
            key = prefix + keyspace.item_key(index_id, write.key)
            if write.deleted:
                store.delete(_DATA, key)
            else:
                store.put(_DATA, key, write.value)

    def put_in_outbox(
        self, prefix: bytes, changes: Iterable[log_pb2.IndexChange], first_sequence: int, hybrid_time: int
    ) -> int:
        """Add changes to the outbox, numbered from `first_sequence`. Returns the next sequence number."""
        sequence = first_sequence
        stamp = hybrid_time.to_bytes(HYBRID_TIME_BYTES, "big")
        for change in changes:
            if change.index_id not in self._dropped:
                change.sequence = sequence
                if change.index_id in self._marks.tables:
                    change.is_encrypted = True
                key = keyspace.outbox_key(change.target, sequence)
                value = stamp + change.SerializeToString()
                self._store.put(_OUTBOX, prefix + key, value)
                record = OutboxRecord(sequence, hybrid_time >> 16, len(value), change.key[:HASH_BYTES])
                self._note_waiting(change.target, record)
            sequence += 1
        return sequence

    def step_backfill(self, prefix: bytes, step: log_pb2.BackfillStep, last_sequence: int) -> None:
        """Advance a backfill to the step's cursor. `last_sequence` is the log entry's latest outbox sequence."""
        backfill = self.backfills.get(step.index_id)
        if backfill is None or backfill.done:
            return
        done_sequence = last_sequence if step.done else 0
        self._put_backfill(
            prefix, step.index_id, log_pb2.Backfill(cursor=step.cursor, done=step.done, done_sequence=done_sequence)
        )

    def _put_backfill(self, prefix: bytes, index_id: int, backfill: log_pb2.Backfill) -> None:
        self._note_backfill(index_id, backfill)
        self._store.put(_DATA, prefix + keyspace.backfill_key(index_id), backfill.SerializeToString())

    def _note_backfill(self, index_id: int, backfill: log_pb2.Backfill) -> None:
        self.backfills[index_id] = backfill
        if backfill.done:
            self.unfinished.discard(index_id)
        else:
            self.unfinished.add(index_id)

    def trim(self, prefix: bytes, trim: log_pb2.OutboxTrim) -> None:
        """Delete the outbox records that the target partition has applied.

        They are deleted key by key, because some may still be in the write batch, which cannot be scanned.
        """
        target = trim.target
        waiting = self.outbox.get(target)
        if waiting is None:
            return
        gone, founder = set(trim.sequences), self.targets.founder_of(target)
        while waiting and waiting[0].sequence in gone:
            record = waiting.popleft()
            self._store.delete(_OUTBOX, prefix + keyspace.outbox_key(founder, record.sequence))
            self.outbox_count -= 1
            self.outbox_bytes -= record.size
        if not waiting:
            del self.outbox[target]

    def feed(self, prefix: bytes, feed: log_pb2.IndexFeed) -> None:
        """Apply the changes from another partition's outbox, skipping those that were already applied."""
        store, source = self._store, feed.source
        before = position = self.feed_positions.get(source, 0)
        for change in feed.index_changes:
            if change.sequence <= position:
                continue
            position = change.sequence
            if change.index_id in self._dropped:
                continue
            if change.is_encrypted:
                self._marks.mark_values(change.index_id)
            key = self._lineage.rows_prefix + keyspace.item_key(change.index_id, change.key)
            if change.deleted:
                store.delete(_DATA, key)
            else:
                store.put(_DATA, key, change.item)
        if position != before:
            self.feed_positions[source] = position
            store.put(_DATA, prefix + keyspace.feed_key(source), position.to_bytes(8, "big"))


def decode_outbox_record(logical_key: bytes, value: bytes) -> tuple[int, OutboxRecord]:
    """Return the target partition and the in-memory metadata of a stored outbox record."""
    target, sequence = keyspace.decode_outbox_key(logical_key)
    hybrid_time = int.from_bytes(value[:HYBRID_TIME_BYTES], "big")
    ring_hash = log_pb2.IndexChange.FromString(change_in(value)).key[:HASH_BYTES]
    return target, OutboxRecord(sequence, hybrid_time >> 16, len(value), ring_hash)


def change_in(outbox_value: bytes) -> bytes:
    return outbox_value[HYBRID_TIME_BYTES:]
