"""The state machine of one partition: tracks the applied index, switches to installed snapshots and serves reads.

Driven by replication.raft.replica; node.machine.applier performs the writes of each entry. Invariants: an entry that
cannot be read stops the process, and the applied index is written in the same batch as the effects of the entries
(invariant 1).
"""

from collections import deque
from collections.abc import Callable, Iterator
from copy import copy
from typing import Final, Protocol

from dynamo.indexes import IndexDefinition
from node.machine.applier import EntryApplier
from node.machine.deferred_rows import restore_deferred_rows
from node.machine.entries import (
    ENCRYPTION_ENTRY_VERSION,
    READABLE_VERSIONS,
    SPLIT_ENTRY_VERSION,
    STREAM_ENTRY_VERSION,
    SkippedMutations,
    UnreadableEntry,
    is_deferrable,
)
from node.machine.generation import STATE_FAMILIES, Generation, ranges_around
from node.machine.history import History
from node.machine.indexes import SEQUENCE_OFFSET_BITS, OutboxRecord, change_in
from node.machine.installer import Installer
from node.machine.splits import split_state
from node.machine.vector_cache import ReplicaBlocks
from node.storage import keyspace
from node.storage.shared_prefixes import SharedPrefixes
from replication.ports import Family, Store
from runtime.hybrid_clock import HybridClock
from wire import data_pb2, log_pb2

_NO_POSITIONS: Final = frozenset[int]()
_DATA: Final = Family.DATA
_META: Final = Family.META


class Births(Protocol):
    """Creates the Raft groups of a partition's children on this node (node.hosting.child_replicas)."""

    def begin(self, parent_id: int, split: log_pb2.Split) -> bool:
        """Add the start of the child partition's log to the write batch. False if this node does not create the
        child.
        """
        ...

    def finish(self, parent_id: int, split: log_pb2.Split) -> None:
        """Start the child's replica, after the batch from `begin` has been written."""
        ...

    def catch_up(self, parent_id: int, split: log_pb2.Split, snapshot_index: int) -> bool:
        """Prepare to install a snapshot that was taken after `split`. If the parent's log has the split, apply it.

        Return True if the log lacks the split, and the parent's current state may hold the last copy of the child's
        rows. The caller must then split that state itself before it installs the snapshot.
        """
        ...


class PartitionState:
    """One replica's copy of a partition. Reads see the state as of the store's last `write_batch`."""

    def __init__(
        self, store: Store, group_id: int, hybrid_clock: HybridClock, shared: SharedPrefixes | None = None
    ) -> None:
        """If any partition on `store` can split, all of their states must be given the same `shared`."""
        self._store = store
        self._shared = shared = shared or SharedPrefixes(store)
        self.births: Births | None = None
        self._unstarted_children: list[log_pb2.Split] = []
        self.group_id = group_id
        self.is_deleted = False
        self.vector_blocks = ReplicaBlocks()
        self._hybrid_clock = hybrid_clock
        # Returns all states on this store. A batch written in mid-turn must include the applied index of each.
        self.sharing_batch: Callable[[], list[PartitionState]] = lambda: [self]
        # By comparison id: a callback for when the store shows exactly the entries up to the one with that id.
        self.awaited_comparisons: dict[int, Callable[[], None]] = {}
        self._applied_key = keyspace.applied_key(group_id)
        record = store.get(Family.META, self._applied_key)
        applied = keyspace.decode_applied(record)
        self._index = self._recorded_index = applied.applied_index
        self._hybrid_time = applied.hybrid_time
        # The size of the entries applied since this object was created. Not replicated.
        self.applied_bytes = 0
        # A child may still keep its rows under the prefix of an earlier replica of this partition.
        number = applied.generation if record is not None else shared.free_generation(group_id, applied.generation)
        generation = Generation(store, group_id, number, shared.by_group.get(group_id, b""))
        # After a snapshot is installed, reads use the old generation until the batch with the switch is written.
        self._read_prefix, self._read_rows_prefix = generation.prefix, generation.lineage.rows_prefix
        self.history = History(store, generation.prefix, generation.lineage)
        self.history.batch_written(self._hybrid_time)
        restore_deferred_rows(self.history.deferring, store, group_id, self._index, is_deferrable)
        for streams in self.history.deferring.values():
            for stream in streams:
                self.history.count(stream)
        hybrid_clock.observe(self._hybrid_time)
        self._delete_leftovers(generation)
        self._use_generation(generation, generation.load_stored())
        self._applier = self._new_applier()

    def _delete_leftovers(self, current: Generation) -> None:
        """Delete the unused generations, such as a snapshot that was being staged when the node crashed."""
        for start, end in ranges_around(self.group_id, [current.prefix, *self._shared.in_range_of(self.group_id)]):
            for family in STATE_FAMILIES:
                if next(self._store.scan(family, start, end), None) is not None:
                    self._store.delete_range(family, start, end)

    def _use_generation(self, generation: Generation, _own: dict[bytes, bytes], /) -> None:
        """Make a loaded generation current. `_own` (the partition's own records) is for the catalog's subclass."""
        self._generation = generation
        self._prefix = generation.prefix
        self._requests = generation.requests
        self._index_records = records = generation.indexes
        # The following are read several times per turn. Other modules must not modify them.
        self.lineage = generation.lineage
        self.feed_targets = records.targets
        self.transactions = generation.transactions
        self.dropped_tables = generation.dropped_tables
        self.encryption = generation.encryption
        # The indexes that writes maintain, by table id, including the hidden index of collection sizes.
        self.indexes: dict[int, tuple[IndexDefinition, ...]] = records.definitions
        # The progress of backfills, by index id. An index that needed no backfill has no entry.
        self.backfills: dict[int, log_pb2.Backfill] = records.backfills
        self.unfinished_backfills: set[int] = records.unfinished
        # The index changes waiting to be sent, by target partition, oldest first.
        self.outbox: dict[int, deque[OutboxRecord]] = records.outbox

    def _new_applier(self) -> EntryApplier:
        return EntryApplier(self._generation, self.history)

    # ------------------------------------------------------------------ replication.ports.StateMachine
    @property
    def applied_index(self) -> int:
        """The index of the last applied entry. The next `write_batch` stores it."""
        return self._index

    @property
    def applied_time(self) -> int:
        return self._hybrid_time

    def time_of(self, payload: bytes) -> int:
        return log_pb2.LogEntry.FromString(payload).hybrid_time

    def apply(self, index: int, payload: bytes) -> object:
        """Add the effects of one committed entry to the batch."""
        entry = log_pb2.LogEntry.FromString(payload)
        version = entry.version
        if version not in READABLE_VERSIONS:
            raise UnreadableEntry(f"partition {self.group_id} index {index}: unsupported entry version {version}")
        if version >= STREAM_ENTRY_VERSION or self._read_prefix is not self._prefix:
            # The history reads from the store, so an installed snapshot and earlier entries must be written first.
            self.write_batch_now()
            were_strong = set(self.history.strong_tables)
            for command in entry.stream_commands:
                self.history.apply(command, entry.hybrid_time)
                if command.stream_id not in self.history.streams:
                    self.encryption.drop(command.stream_id)
            self._mark_encrypted(entry)
            if were_strong - self.history.strong_tables:
                # The table's journal has ended, and the request ids of its writes were lost with it.
                self._requests.set_forgotten_time(self._prefix, entry.hybrid_time)
        self._index = index
        self.applied_bytes += len(payload)
        self._hybrid_time = entry.hybrid_time
        self._hybrid_clock.observe(self._hybrid_time)
        self.history.begin_entry(payload if is_deferrable(version, payload) else b"")
        result = self._applier.apply(entry, index, self._hybrid_time)
        skipped = result.gone | result.repeated if isinstance(result, SkippedMutations) else _NO_POSITIONS
        self.history.end_entry(self._hybrid_time, index, skipped)
        if not entry.is_plain:
            self._finish_records(entry)
        if version == SPLIT_ENTRY_VERSION:
            self._split(entry.split)
        return result

    def _finish_records(self, entry: log_pb2.LogEntry) -> None:
        """Discard the cached vectors that an applied entry has outdated, finish its drops and start its comparisons."""
        self.vector_blocks.note_feeds(entry.feeds)
        for drop in entry.drop_tables:
            self.vector_blocks.note_change(*keyspace.table_range(drop.table_id))
            if self.lineage.is_shared:
                self._finish_drop(drop.table_id)
        for comparison_id in entry.comparison_ids:
            if comparison_id in self.awaited_comparisons:
                self.write_batch_now()
                self.awaited_comparisons.pop(comparison_id)()

    def _finish_drop(self, table_id: int) -> None:
        """Delete a dropped table's whole key range, once every partition with the same rows prefix has dropped it.

        The table's encryption area (node.encryption.store) is removed only by this deletion of the whole range.
        """
        prefix = self.lineage.rows_prefix
        done = {state.group_id for state in self.sharing_batch() if table_id in state.dropped_tables}
        if all(group_id in done for group_id, used in self._shared.by_group.items() if used == prefix):
            start, end = keyspace.table_range(table_id)
            self._store.delete_range(_DATA, prefix + start, prefix + end)

    def write_batch_now(self) -> None:
        """Write the store's batch now, instead of at the end of the turn."""
        for state in self.sharing_batch():
            state.flush()
        self._store.write_batch()
        for state in self.sharing_batch():
            state.batch_written()

    def _split(self, split: log_pb2.Split) -> None:
        """Apply a split and write the batch at once, so that reads never see the new range with the old store."""
        if self.lineage.can_split_at(split.first_hash):
            self._begin_split(split)
            self.write_batch_now()
            self._start_children()

    def _begin_split(self, split: log_pb2.Split) -> None:
        split.index, split.hybrid_time = self._index, self._hybrid_time
        self.vector_blocks.note_change()
        creates_child = self.births is not None and self.births.begin(self.group_id, split)
        split_state(self._generation, self.history, self._shared, split, creates_child=creates_child)
        if creates_child:
            self._unstarted_children.append(split)

    def _start_children(self) -> None:
        while self.births is not None and self._unstarted_children:
            self.births.finish(self.group_id, self._unstarted_children.pop(0))

    def _mark_encrypted(self, entry: log_pb2.LogEntry) -> None:
        """Mark the tables that the entry encrypts, and all other rows that belong to an encrypted table."""
        marks = self.encryption
        if entry.version == ENCRYPTION_ENTRY_VERSION:
            marks.start()
        for command in entry.encrypt_tables:
            if command.table_id not in self.dropped_tables:
                marks.mark_table(command)
                for index in self.indexes.get(command.table_id, ()):
                    marks.mark_index(command.table_id, index)
        if marks.is_started:
            for stream_id, outbox in self.history.all_outboxes.items():
                # The versions of a global table's items are stored under the id of its outbox.
                marks.mark_like_table(outbox.stored.table_id, stream_id)

    @property
    def written_index(self) -> int:
        """The index of the last entry with mutations, or 0 if there was none since this state was loaded."""
        return self._applier.written_index

    def recover_from_quorum_loss(self) -> int:
        """Accept this state although later entries were lost. Return the time of the last applied entry, in ms."""
        return self._hybrid_time >> 16

    def note_applied(self, index: int) -> None:
        """Advance the applied index past an entry that has no effect."""
        self._index = index

    def release_entries(self, last_index: int) -> None:
        """Store the stream rows that exist only in log entries up to `last_index`, so that the log can be truncated."""
        # If the prefixes differ, the history belongs to a generation that a snapshot has just replaced.
        if self._read_prefix is self._prefix:
            self.history.release_entries(last_index)

    def flush(self) -> None:
        """Add the applied index to the batch that holds the effects, if the index has changed."""
        if self._index != self._recorded_index:
            self._record_applied()

    def _record_applied(self) -> None:
        self._recorded_index = self._index
        record = keyspace.encode_applied((self._index, self._hybrid_time, self._generation.number))
        self._store.put(_META, self._applied_key, record)

    def snapshot(self) -> Iterator[tuple[bytes, bytes]]:
        """All pairs as of the last `write_batch`, by logical key. The first pair holds the hybrid time."""
        return self._generation.snapshot(self._hybrid_time, self.history.deferred_pairs())

    def delete(self) -> None:
        """Add the deletion of all generations to the batch. The state must not be used afterwards."""
        self.is_deleted = True
        self.vector_blocks.note_change()
        self.history.release_snapshots()
        if self.lineage.is_shared:
            self.flush()
            self.write_batch_now()
            self._delete_generation()
        for start, end in ranges_around(self.group_id, self._shared.in_range_of(self.group_id)):
            for family in STATE_FAMILIES:
                self._store.delete_range(family, start, end)
        self._store.delete(Family.META, self._applied_key)

    def _delete_generation(self) -> None:
        """The batch must hold no rows under a shared prefix, because this partition's part is found by a scan."""
        if self.lineage.is_shared and self._shared.remove(self.group_id):
            self._generation.delete_own_share()
        else:
            self._generation.delete()

    def begin_install(self) -> Installer:
        """Start staging a snapshot as the next generation."""
        number = self._shared.free_generation(self.group_id, self.generation + 1)
        return Installer(Generation(self._store, self.group_id, number), self._switch_generation, self._finish_install)

    def _finish_install(self) -> None:
        if self._unstarted_children:
            self.write_batch_now()
            self._start_children()

    def _switch_generation(self, staged: Generation, own: dict[bytes, bytes], index: int, hybrid_time: int) -> None:
        missed: list[log_pb2.Split] = []
        if self.births is not None:
            for split in staged.lineage.record.children:
                if self.births.catch_up(self.group_id, split, index):
                    missed.append(copy(split))
                # A message may open the child later in this turn, and it then reads its rebuild mark from the store.
                self.write_batch_now()
        if self.lineage.is_shared:
            self.write_batch_now()
        # These splits are not in the log. They share the batch of the switch, so that no crash preserves the old state
        # with a range that its log cannot explain.
        for split in missed:
            if self.lineage.can_split_at(split.first_hash):
                self._begin_split(split)
        self._delete_generation()
        self.vector_blocks.note_change()
        self._use_generation(staged, own)
        self._index, self._hybrid_time = index, hybrid_time
        self._hybrid_clock.observe(hybrid_time)
        self._record_applied()

    @property
    def generation(self) -> int:
        return self._generation.number

    # ------------------------------------------------------------------ reads
    def get(self, logical_key: bytes) -> bytes | None:
        return self._store.get(_DATA, self._read_rows_prefix + logical_key)

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield this partition's pairs with logical keys in [start, end). The range must lie within one table.

        The yielded keys are physical. Strip the first keyspace.PREFIX_BYTES to get a logical key.
        """
        start, end = self.lineage.clamp(start, end)
        return self._store.scan(_DATA, self._read_rows_prefix + start, self._read_rows_prefix + end)

    def get_cached(self, logical_key: bytes) -> bytes | None:
        """Like `get`, but raises NotCached instead of waiting for the disk."""
        return self._store.get_cached(_DATA, self._read_rows_prefix + logical_key)

    def scan_cached(self, start: bytes, end: bytes, *, backward: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """Like `scan`, but the call or its iterator raises NotCached instead of waiting for the disk."""
        start, end = self.lineage.clamp(start, end)
        return self._store.scan_cached(_DATA, self._read_rows_prefix + start, self._read_rows_prefix + end, backward)

    def get_catalog(self, _since_version: int, /) -> bytes:
        """The serialized catalog, or its changes since a version. Empty except on the catalog's partition."""
        return b""

    def batch_written(self) -> None:
        """Note that the batch was written, which makes the applied entries readable."""
        if self._read_prefix is not self._prefix:
            self._read_prefix, self._read_rows_prefix = self._prefix, self.lineage.rows_prefix
            self.history.release_snapshots()
            self.history = History(self._store, self._prefix, self.lineage)
            self._applier = self._new_applier()
        self.history.batch_written(self._hybrid_time)
        self.vector_blocks.has_unwritten = False

    # ------------------------------------------------------------------ indexes
    @property
    def outbox_count(self) -> int:
        return self._index_records.outbox_count

    @property
    def outbox_bytes(self) -> int:
        return self._index_records.outbox_bytes

    def has_index(self, index_id: int) -> bool:
        return self._index_records.has(index_id)

    def table_of_index(self, index_id: int) -> int:
        return self._index_records.table_of(index_id)

    def is_backfilled(self, index_id: int) -> bool:
        """Whether every item is in the index and no change from its backfill is left in the outbox."""
        return self._index_records.is_backfilled(index_id)

    def has_delivered_for(self, child: int) -> bool:
        """Whether all index changes from before the split that created `child` are in their indexes."""
        split = self.lineage.split_of(child)
        return split is not None and self._index_records.has_delivered(split.index << SEQUENCE_OFFSET_BITS)

    def feed_position(self, source: int) -> int:
        """The last sequence number applied here from the outbox of partition `source`."""
        return self._index_records.feed_positions.get(source, 0)

    def waiting_change(self, target: int, sequence: int) -> bytes:
        """Return the serialized IndexChange that waits in the outbox for `target`. Raises KeyError if there is none."""
        key = keyspace.outbox_key(self.feed_targets.founder_of(target), sequence)
        value = self._store.get(Family.OUTBOX, self._read_prefix + key)
        if value is None:
            raise KeyError(f"partition {self.group_id}: the outbox has no record {sequence} for partition {target}")
        return change_in(value)

    def rows_after(self, table_id: int, key: bytes, *, cached: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """The rows of a table after `key`, in order. The keys do not include the table id. See `scan_cached`."""
        start = keyspace.item_key(table_id, key + b"\x00" if key else b"")
        _, end = keyspace.table_range(table_id)
        for physical_key, value in self.scan_cached(start, end) if cached else self.scan(start, end):
            yield physical_key[keyspace.ITEM_HEAD_BYTES :], value

    # ------------------------------------------------------------------ request ids
    def stored_response(self, request_id: bytes) -> data_pb2.Result | None:
        """The response to an applied write, without the operation id, or None if the request is not remembered."""
        return self._requests.response(self._read_prefix, request_id)

    @property
    def forgotten_time(self) -> int:
        return self._requests.forgotten_time

    # ------------------------------------------------------------------ transactions
    def transaction_response(self, transaction_id: bytes) -> data_pb2.TransactionAnswer | None:
        return self.transactions.response(self._read_prefix, transaction_id)

    def token(self, key: bytes, hybrid_time: int) -> log_pb2.TokenRow | None:
        return self.transactions.token(self._read_rows_prefix, key, hybrid_time)
