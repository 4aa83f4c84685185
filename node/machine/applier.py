"""Turns the contents of a committed log entry into writes: items, transactions, table drops and index records.

Called by node.machine.state for every entry. Invariant: applying is total and deterministic (invariant 1), so an entry
has the same effect on every replica and never fails.
"""

from typing import Final

from node.machine.entries import UNREMEMBERED_VERSION, SkippedMutations, responses_of
from node.machine.generation import Generation
from node.machine.history import BY_CLIENT, BY_EXPIRY, BY_LOAD, BY_OTHERS, History
from node.machine.indexes import SEQUENCE_OFFSET_BITS
from node.machine.requests import REQUEST_ID_BYTES, RequestRecord
from node.storage import keyspace
from replication.ports import Family
from wire import data_pb2, log_pb2

_DATA: Final = Family.DATA


class EntryApplier:
    """Applies entries to one generation of a partition's state, by adding writes to the node's shared batch."""

    def __init__(self, generation: Generation, history: History) -> None:
        self._store = generation.store
        self._prefix = generation.prefix
        self._lineage = generation.lineage
        self._rows_prefix = generation.lineage.rows_prefix
        self._dropped_tables = generation.dropped_tables
        self._index_records = generation.indexes
        self._marks = generation.encryption
        self._requests = generation.requests
        self._transactions = generation.transactions
        self._history = history
        # The time of the entry that is being applied.
        self._hybrid_time = 0
        # The index of the last entry that had mutations. It is not persisted.
        self.written_index = 0

    def apply(self, entry: log_pb2.LogEntry, index: int, hybrid_time: int, /) -> object:
        """Apply the entry at `index`. Returns SkippedMutations, or None if every mutation was applied."""
        self._hybrid_time = hybrid_time
        prefix, dropped = self._prefix, self._dropped_tables
        indexes = self._index_records
        indexed = indexes.definitions
        sequence = index << SEQUENCE_OFFSET_BITS
        gone: set[int] = set()
        repeated: set[int] = set()
        applied = self._requests.applied
        remembers = entry.version != UNREMEMBERED_VERSION
        remembered = RequestRecord(index, hybrid_time, [])
        request_ids = remembered.request_ids
        head, head_table, met_table = b"", -1, -1
        for position, mutation in enumerate(entry.mutations[:]):
            table_id = mutation.table_id
            if table_id != met_table:
                met_table = table_id
                if table_id in self._history.deferring:
                    self._history.note_table_write(table_id)
            # A write that lost the race against DropTable must not recreate a row of the dropped table.
            if dropped and table_id in dropped:
                gone.add(position)
                continue
            request_id = mutation.request_id
            if len(request_id) == REQUEST_ID_BYTES and remembers:
                # Leaders already filter duplicates. Check again, because a write applied twice cannot be repaired.
                if request_id in applied:
                    repeated.add(position)
                    continue
                applied[request_id] = remembered
                request_ids.append(request_id)
            if table_id != head_table:
                if not table_id:
                    sequence = self._apply_transaction(mutation, sequence)
                    continue
                head, head_table = self._rows_prefix + keyspace.item_key(table_id, b""), table_id
            self._apply_write(table_id, head, mutation)
            # If the table has no indexes left, any index changes in the write belong to dropped indexes.
            if table_id in indexed:
                indexes.write_rows(self._rows_prefix, mutation.local_writes)
                sequence = indexes.put_in_outbox(prefix, mutation.index_changes, sequence, self._hybrid_time)
        if met_table >= 0:
            self.written_index = index
        is_plain = entry.is_plain
        if request_ids:
            self._requests.remember(prefix, remembered, {} if is_plain else responses_of(entry, gone | repeated))
        if not is_plain:
            self._drop(entry)
            self._apply_index_records(entry, sequence)
        return SkippedMutations(frozenset(gone), frozenset(repeated)) if gone or repeated else None

    def _apply_write(self, table_id: int, head: bytes, mutation: log_pb2.Mutation) -> None:
        """Write the items of a mutation. `head` is the prefix of their physical keys."""
        item = mutation.item
        origin = BY_OTHERS if self._history.outboxes and mutation.is_verdict else BY_CLIENT
        if mutation.deleted:
            self._write(table_id, head + mutation.key, b"", BY_EXPIRY if mutation.is_expiry else origin)
        elif not item and mutation.HasField("rows"):
            rows = mutation.rows
            for key, item in zip(rows.keys, rows.items, strict=False):
                self._write(table_id, head + key, item)
        elif not item and mutation.HasField("merge"):
            self._apply_merge(table_id, head, mutation.merge)
        else:
            self._write(table_id, head + mutation.key, item, origin)

    def _apply_merge(self, table_id: int, head: bytes, merge: data_pb2.Merge) -> None:
        rows, outbox, origin = merge.rows, self._history.outboxes.get(table_id), BY_LOAD if merge.is_load else BY_OTHERS
        keys, items, time = rows.keys[:], rows.items[:], self._hybrid_time
        if table_id in self._history.recording_each_write:
            for key, item in zip(keys, items, strict=False):
                self._history.record(table_id, head + key, item, time, time, origin)
        # A merge spans 200 ms and can write a hot item many times. Streams get every write, the store only the last.
        for key, item in dict(zip(keys, items, strict=False)).items():
            self._store_item(head + key, item)
        if outbox is not None:
            for key, version in dict(zip(keys, rows.versions[:], strict=False)).items():
                outbox.put_version(key, version)
            outbox.observe(merge.clock, merge.epoch, self._hybrid_time)

    def _write(self, table_id: int, key: bytes, item: bytes, origin: int = BY_CLIENT, commit_time: int = 0) -> None:
        """Store an item at a physical key, or delete it if `item` is empty. Transactions pass their `commit_time`."""
        if table_id in self._history.recording_each_write:
            self._history.record(table_id, key, item, self._hybrid_time, commit_time or self._hybrid_time, origin)
        self._store_item(key, item)

    def _store_item(self, key: bytes, item: bytes) -> None:
        if item:
            self._store.put(_DATA, key, item)
        else:
            self._store.delete(_DATA, key)

    def _apply_transaction(self, mutation: log_pb2.Mutation, sequence: int) -> int:
        """Apply a transaction record and the writes that it commits. Returns the next outbox sequence number."""
        prefix, indexes = self._prefix, self._index_records
        for write, effects in self._transactions.apply(prefix, mutation, self._hybrid_time):
            table_id = write.table_id
            # The table was dropped after the vote. The result is the same as if the drop had followed the commit.
            if table_id in self._dropped_tables:
                continue
            key = self._rows_prefix + keyspace.item_key(table_id, write.key)
            commit_time = mutation.end.time if table_id in self._history.recording_each_write else 0
            self._write(table_id, key, b"" if write.deleted else write.item, commit_time=commit_time)
            if effects is not None and table_id in indexes.definitions:
                indexes.write_rows(self._rows_prefix, effects.local_writes)
                sequence = indexes.put_in_outbox(prefix, effects.index_changes, sequence, self._hybrid_time)
        return sequence

    def _drop(self, entry: log_pb2.LogEntry) -> None:
        store, prefix = self._store, self._prefix
        for drop in entry.drop_tables:
            store.delete_range(Family.DATA, *self._lineage.stored_range(keyspace.item_key(drop.table_id, b"")))
            store.put(Family.DATA, prefix + keyspace.dropped_table_key(drop.table_id), b"")
            self._dropped_tables.add(drop.table_id)
            self._index_records.drop(prefix, drop.table_id)
            self._marks.drop(drop.table_id)

    def _apply_index_records(self, entry: log_pb2.LogEntry, sequence: int) -> None:
        """Apply the entry's index records. `sequence` is its next outbox sequence number."""
        prefix, indexes = self._prefix, self._index_records
        for begin in entry.begin_indexes:
            indexes.begin(prefix, begin)
        for step in entry.backfill_steps:
            sequence = indexes.put_in_outbox(prefix, step.index_changes, sequence, self._hybrid_time)
            indexes.step_backfill(prefix, step, sequence - 1)
        for trim in entry.outbox_trims:
            indexes.trim(prefix, trim)
        for feed in entry.feeds:
            indexes.feed(prefix, feed)
        for target_split in entry.target_splits:
            indexes.split_target(prefix, target_split)
        if entry.parent_delivered:
            self._lineage.record.waits_for_parent = False
            self._lineage.save()
