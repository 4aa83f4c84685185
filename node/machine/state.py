"""The state of one partition: applies committed entries to the store.

Driven by replication.raft through node.host. Law: apply is total and deterministic (law 1): an entry that
cannot be read stops the process, every other entry has one effect, and the applied index is written in the same
batch.
"""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable, Iterator
from itertools import chain
from typing import Final, NamedTuple

from dynamo.indexes import IndexDefinition
from node.machine.deferred_rows import defer_again
from node.machine.history import BY_CLIENT, BY_EXPIRY, BY_LOAD, BY_OTHERS, History
from node.machine.indexes import SEQUENCE_PLACE_BITS, IndexRecords, Waiting, change_in, waiting_in
from node.machine.installer import Installer
from node.machine.requests import REQUEST_ID_BYTES, Remembered, RequestMemory, remembered_in
from node.machine.transactions import TransactionRecords
from node.storage import keyspace
from replication.ports import Family, Store
from runtime.hybrid_clock import HybridClock
from wire import data_pb2, log_pb2

# 3: a mutation may write several rows, which a program for less would take for none.
LOG_ENTRY_VERSION: Final = 3
# With a record of a transaction, which a program for less would take for a write of table 0.
TRANSACTION_ENTRY_VERSION: Final = 4
# With a command for a stream, which a program for less would ignore.
STREAM_ENTRY_VERSION: Final = 5
# Entries of version 1 are from before request ids were remembered: they are not, whoever applies them.
UNREMEMBERED_VERSION: Final = 1
_READABLE_VERSIONS: Final = (
    UNREMEMBERED_VERSION,
    2,
    LOG_ENTRY_VERSION,
    TRANSACTION_ENTRY_VERSION,
    STREAM_ENTRY_VERSION,
)
# Of an entry that a stream for the archive takes as one row.
_DEFERRABLE_BYTES_MAX: Final = 64 * 1024
_NO_PLACES: Final = frozenset[int]()
_DATA: Final = Family.DATA
_META: Final = Family.META
# Where the replicated state lies: the same prefix in each, one after the other in the order of logical keys.
STATE_FAMILIES: Final = (Family.DATA, Family.HISTORY, Family.OUTBOX)


class UnreadableEntry(Exception):
    """A committed entry written by a newer program: this one must stop rather than skip it."""


class WithoutEffect(NamedTuple):
    """Positions of an entry's mutations that were not applied."""

    gone: frozenset[int]  # their table is
    repeated: frozenset[int]  # an earlier entry, or an earlier place of this one, applied their request


def _is_deferrable(version: int, payload: bytes) -> bool:
    """What transactions write cannot be read from an entry alone, and stream commands change who records."""
    return version == LOG_ENTRY_VERSION and len(payload) <= _DEFERRABLE_BYTES_MAX


def _answers_of(entry: log_pb2.LogEntry, without_effect: set[int]) -> dict[bytes, data_pb2.Result]:
    """By request id. Total: whatever an entry claims to have answered, only what it has just applied is remembered."""
    mutations = entry.mutations
    return {
        mutations[answer.place].request_id: answer.answer
        for answer in entry.answers
        if answer.place < len(mutations)
        and answer.place not in without_effect
        and len(mutations[answer.place].request_id) == REQUEST_ID_BYTES
    }


class PartitionState:
    """One replica's items of one partition."""

    def __init__(self, store: Store, group_id: int, hybrid_clock: HybridClock) -> None:
        self._store = store
        self._group_id = group_id
        self._hybrid_clock = hybrid_clock
        # All states on this store: a batch that is written before the end of a turn must be whole for each of them.
        self.sharing_batch: Callable[[], list[PartitionState]] = lambda: [self]
        self._applied_key = keyspace.applied_key(group_id)
        applied = keyspace.decode_applied(store.get(Family.META, self._applied_key))
        self._index = self._recorded_index = applied.applied_index
        self._hybrid_time = applied.hybrid_time
        # Not replicated: of the entries that were applied since this was made.
        self.applied_bytes = 0
        self._generation = applied.generation
        self._prefix = keyspace.prefix(group_id, self._generation)
        # Reads go on in the old state until the batch that switches to an installed one is written.
        self._read_prefix = self._prefix
        # Ids of tables and indexes whose rows are gone.
        self.dropped_tables: set[int] = set()
        self._take_index_records({})
        self._requests = RequestMemory(store)
        self.transactions = TransactionRecords(store, group_id)
        self.history = History(store, self._prefix)
        self.history.batch_written(self._hybrid_time)
        defer_again(self.history.deferring, store, group_id, self._index, _is_deferrable)
        hybrid_clock.observe(self._hybrid_time)
        self._drop_leftovers()
        start, end = keyspace.table_range(0)
        own = store.scan(Family.DATA, self._prefix + start, self._prefix + end)
        self._load_own_records({key[len(self._prefix) :]: value for key, value in own})
        self._index_records.load_outbox([waiting_in(key, value) for key, value in self._scan_beside(keyspace.OUTBOX)])
        self._requests.load([remembered_in(key, value) for key, value in self._scan_beside(keyspace.REQUESTS)])
        self.transactions.load(self._scan_beside(keyspace.TRANSACTIONS))

    def _scan_beside(self, table: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Records of a table that lies in OUTBOX, by logical key."""
        start = self._prefix + table
        _, end = keyspace.generation_range(self._group_id, self._generation)
        for key, value in self._store.scan(Family.OUTBOX, start, end):
            if not key.startswith(start):
                return
            yield key[len(self._prefix) :], value

    def _drop_leftovers(self) -> None:
        """Delete states that are not current: a snapshot that was being staged when the process died."""
        start, end = keyspace.group_range(self._group_id)
        current_start, current_end = keyspace.generation_range(self._group_id, self._generation)
        for family in STATE_FAMILIES:
            for low, high in ((start, current_start), (current_end, end)):
                if next(self._store.scan(family, low, high), None) is not None:
                    self._store.delete_range(family, low, high)

    def _load_own_records(self, records: dict[bytes, bytes]) -> None:
        """Take over what is kept in memory beside the store, by logical key."""
        self.dropped_tables = {
            int.from_bytes(key[-8:], "big") for key in records if key.startswith(keyspace.DROPPED_TABLE)
        }
        self._take_index_records(records)

    def _take_index_records(self, own: dict[bytes, bytes]) -> None:
        self._index_records = records = IndexRecords(self._store, self.dropped_tables)
        records.load(own)
        # Each is asked for several times a turn. None of them is to be modified but by their owner.
        # By table id, what writes of it maintain, the hidden index of collection sizes too:
        self.indexes: dict[int, tuple[IndexDefinition, ...]] = records.definitions
        # By index id, how far its backfill is; nothing for an index that needed none:
        self.backfills: dict[int, log_pb2.Backfill] = records.backfills
        # Ids of indexes whose backfill is not done:
        self.unfinished_backfills: set[int] = records.unfinished
        # By target partition, the changes that wait for it, oldest first:
        self.outbox: dict[int, deque[Waiting]] = records.outbox

    # ------------------------------------------------------------------ replication.ports.StateMachine
    @property
    def applied_index(self) -> int:
        """The last index applied (written to the store by the next write_batch)."""
        return self._index

    @property
    def applied_time(self) -> int:
        """The hybrid time of the last entry applied."""
        return self._hybrid_time

    def apply(self, index: int, payload: bytes) -> object:
        """Collect the effect of one committed entry."""
        entry = log_pb2.LogEntry.FromString(payload)
        version = entry.version
        if version not in _READABLE_VERSIONS:
            raise UnreadableEntry(f"partition {self._group_id} index {index}: entry version {version}")
        if version == STREAM_ENTRY_VERSION or self._read_prefix is not self._prefix:
            # The history reads the store: what a snapshot brought and what was applied before must be there.
            for state in self.sharing_batch():
                state.flush()
            self._store.write_batch()
            for state in self.sharing_batch():
                state.batch_written()
            were_strong = set(self.history.strong_tables)
            for command in entry.stream_commands:
                self.history.apply(command, entry.hybrid_time)
            if were_strong - self.history.strong_tables:
                # The request ids of its writes have ended with its journal.
                self._requests.doubt_until(self._prefix, entry.hybrid_time)
        self._index = index
        self.applied_bytes += len(payload)
        self._hybrid_time = entry.hybrid_time
        self._hybrid_clock.observe(self._hybrid_time)
        self.history.begin_entry(payload if _is_deferrable(version, payload) else b"")
        result = self._apply_entry(entry)
        skipped = result.gone | result.repeated if isinstance(result, WithoutEffect) else _NO_PLACES
        self.history.end_entry(self._hybrid_time, index, skipped)
        return result

    def _apply_entry(self, entry: log_pb2.LogEntry) -> object:
        """Returns WithoutEffect, None when there is nothing without."""
        prefix, dropped = self._prefix, self.dropped_tables
        indexes = self._index_records
        indexed = indexes.definitions
        sequence = self._index << SEQUENCE_PLACE_BITS
        gone: set[int] = set()
        repeated: set[int] = set()
        applied = self._requests.applied
        remembers = entry.version != UNREMEMBERED_VERSION
        remembered = Remembered(self._index, self._hybrid_time, [])
        request_ids = remembered.request_ids
        head, head_table, met_table = b"", -1, -1
        for position, mutation in enumerate(entry.mutations[:]):
            table_id = mutation.table_id
            if table_id != met_table:
                met_table = table_id
                if table_id in self.history.deferring:
                    self.history.meet_table(table_id)
            # A write that lost the race against DropTable must not bring a row of a dead table back.
            if dropped and table_id in dropped:
                gone.add(position)
                continue
            request_id = mutation.request_id
            if len(request_id) == REQUEST_ID_BYTES and remembers:
                # Leaders see to it; but a write that happens twice is what nobody could mend.
                if request_id in applied:
                    repeated.add(position)
                    continue
                applied[request_id] = remembered
                request_ids.append(request_id)
            if table_id != head_table:
                if not table_id:
                    sequence = self._apply_transaction(mutation, sequence)
                    continue
                head, head_table = prefix + keyspace.item_key(table_id, b""), table_id
            self._apply_write(table_id, head, mutation)
            # Without a definition left, all that the write may carry is of indexes that were dropped meanwhile.
            if table_id in indexed:
                indexes.write_rows(prefix, mutation.local_writes)
                sequence = indexes.put_in_outbox(prefix, mutation.index_changes, sequence, self._hybrid_time)
        is_plain = entry.is_plain
        if request_ids:
            self._requests.remember(prefix, remembered, {} if is_plain else _answers_of(entry, gone | repeated))
        if not is_plain:
            self._drop(entry)
            self._apply_index_records(entry, sequence)
        return WithoutEffect(frozenset(gone), frozenset(repeated)) if gone or repeated else None

    def _apply_write(self, table_id: int, head: bytes, mutation: log_pb2.Mutation) -> None:
        """The items of a mutation; `head` is what their keys begin with in the store."""
        item = mutation.item
        origin = BY_OTHERS if self.history.outboxes and mutation.is_verdict else BY_CLIENT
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
        rows, outbox, origin = merge.rows, self.history.outboxes.get(table_id), BY_LOAD if merge.is_load else BY_OTHERS
        keys, items, time = rows.keys[:], rows.items[:], self._hybrid_time
        if table_id in self.history.told:
            for key, item in zip(keys, items, strict=False):
                self.history.record(table_id, head + key, item, time, time, origin)
        # A merge has a fifth of a second of writes, so many of a hot item: streams get each, the store the last.
        for key, item in dict(zip(keys, items, strict=False)).items():
            self._store_item(head + key, item)
        if outbox is not None:
            for key, version in dict(zip(keys, rows.versions[:], strict=False)).items():
                outbox.put_version(key, version)
            outbox.observe(merge.clock, merge.epoch, self._hybrid_time)

    def _write(self, table_id: int, key: bytes, item: bytes, origin: int = BY_CLIENT, commit_time: int = 0) -> None:
        """Store an item at a physical key; none deletes. `commit_time`: of its transaction, if not the entry's."""
        if table_id in self.history.told:
            self.history.record(table_id, key, item, self._hybrid_time, commit_time or self._hybrid_time, origin)
        self._store_item(key, item)

    def _store_item(self, key: bytes, item: bytes) -> None:
        if item:
            self._store.put(_DATA, key, item)
        else:
            self._store.delete(_DATA, key)

    def _apply_transaction(self, mutation: log_pb2.Mutation, sequence: int) -> int:
        """A record of a transaction, with the writes of one that it commits; returns the next outbox sequence."""
        prefix, indexes = self._prefix, self._index_records
        for write, effects in self.transactions.apply(prefix, mutation, self._hybrid_time):
            table_id = write.table_id
            # Dropped meanwhile: its items are gone as if that had been just after.
            if table_id in self.dropped_tables:
                continue
            key = prefix + keyspace.item_key(table_id, write.key)
            commit_time = mutation.end.time if table_id in self.history.told else 0
            self._write(table_id, key, b"" if write.deleted else write.item, commit_time=commit_time)
            if effects is not None and table_id in indexes.definitions:
                indexes.write_rows(prefix, effects.local_writes)
                sequence = indexes.put_in_outbox(prefix, effects.index_changes, sequence, self._hybrid_time)
        return sequence

    def _drop(self, entry: log_pb2.LogEntry) -> None:
        store, prefix = self._store, self._prefix
        for drop in entry.drop_tables:
            start, end = keyspace.table_range(drop.table_id)
            store.delete_range(Family.DATA, prefix + start, prefix + end)
            store.put(Family.DATA, prefix + keyspace.dropped_table_key(drop.table_id), b"")
            self.dropped_tables.add(drop.table_id)
            self._index_records.drop(prefix, drop.table_id)

    def _apply_index_records(self, entry: log_pb2.LogEntry, sequence: int) -> None:
        """Everything of an entry that is not a write of an item; `sequence`: of its next change for an outbox."""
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

    def revive(self) -> int:
        """Go on from here, though more was applied once; when the last write that is left was made."""
        return self._hybrid_time >> 16

    def note_applied(self, index: int) -> None:
        """An entry without effect."""
        self._index = index

    def release_entries(self, last_index: int) -> None:
        """Collect what the history still needs of the log up to this entry."""
        # Else that is the history of a state which a snapshot has just replaced.
        if self._read_prefix is self._prefix:
            self.history.release_entries(last_index)

    def flush(self) -> None:
        """Collect the applied record when it moved; in the same batch as the effects."""
        if self._index != self._recorded_index:
            self._record_applied()

    def _record_applied(self) -> None:
        self._recorded_index = self._index
        record = keyspace.encode_applied((self._index, self._hybrid_time, self._generation))
        self._store.put(_META, self._applied_key, record)

    def snapshot(self) -> Iterator[tuple[bytes, bytes]]:
        """All pairs as of the last write_batch, by logical key; the first is the hybrid time."""
        start, end = keyspace.generation_range(self._group_id, self._generation)
        # All views are of this moment, whenever they are read.
        items, history, beside = [self._store.scan(family, start, end) for family in STATE_FAMILIES]
        pairs = chain(items, heapq.merge(history, self.history.deferred_pairs()), beside)
        return self._snapshot_pairs(self._hybrid_time, len(start), pairs)

    @staticmethod
    def _snapshot_pairs(
        hybrid_time: int, prefix_length: int, pairs: Iterator[tuple[bytes, bytes]]
    ) -> Iterator[tuple[bytes, bytes]]:
        yield b"", hybrid_time.to_bytes(8, "big")
        for key, value in pairs:
            yield key[prefix_length:], value

    def delete(self) -> None:
        """Collect the deletion of everything of this replica, of a snapshot being staged, too. Nothing may follow."""
        start, end = keyspace.group_range(self._group_id)
        for family in STATE_FAMILIES:
            self._store.delete_range(family, start, end)
        self._store.delete(Family.META, self._applied_key)

    def begin_install(self) -> Installer:
        """Stage a new state under the next generation."""
        return Installer(self)

    # ------------------------------------------------------------------ reads
    def get(self, logical_key: bytes) -> bytes | None:
        """The item JSON at a logical key as of the last write_batch."""
        return self._store.get(_DATA, self._read_prefix + logical_key)

    def scan(self, start: bytes, end: bytes, *, backward: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """Pairs with logical keys in [start, end) as of the last write_batch. Their keys are physical ones: what is
        below keyspace.PREFIX_BYTES is the logical key, cut off only where somebody needs it."""
        scan = self._store.scan_back if backward else self._store.scan
        return scan(_DATA, self._read_prefix + start, self._read_prefix + end)

    def get_catalog(self) -> bytes:
        """The serialized catalog; empty on any partition but the catalog's."""
        return self.get(keyspace.CATALOG) or b""

    def batch_written(self) -> None:
        """What was collected is readable now."""
        if self._read_prefix is not self._prefix:
            self._read_prefix = self._prefix
            self.history = History(self._store, self._prefix)
        self.history.batch_written(self._hybrid_time)

    # ------------------------------------------------------------------ indexes
    @property
    def outbox_count(self) -> int:
        """Changes that wait, for all targets together."""
        return self._index_records.outbox_count

    @property
    def outbox_bytes(self) -> int:
        """The size of their stored records."""
        return self._index_records.outbox_bytes

    def has_index(self, index_id: int) -> bool:
        """Whether writes maintain the index."""
        return self._index_records.has(index_id)

    def table_of_index(self, index_id: int) -> int:
        """The table of an index. Raises KeyError for one that is not maintained."""
        return self._index_records.table_of(index_id)

    def is_backfilled(self, index_id: int) -> bool:
        """Whether every item is in the index and nothing of its backfill waits in the outbox."""
        return self._index_records.is_backfilled(index_id)

    def feed_position(self, source: int) -> int:
        """The last sequence of another partition's outbox that is applied here."""
        return self._index_records.feed_positions.get(source, 0)

    def waiting_change(self, target: int, sequence: int) -> bytes:
        """The serialized IndexChange of the outbox, as of the last write_batch. Raises KeyError if absent."""
        value = self._store.get(Family.OUTBOX, self._read_prefix + keyspace.outbox_key(target, sequence))
        if value is None:
            raise KeyError(f"partition {self._group_id}: no record {sequence} for {target} in the outbox")
        return change_in(value)

    def rows_after(self, table_id: int, key: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Rows of a table behind `key` in order, their keys below the table id, as of the last write_batch."""
        start = keyspace.item_key(table_id, key + b"\x00" if key else b"")
        _, end = keyspace.table_range(table_id)
        for physical_key, value in self.scan(start, end):
            yield physical_key[keyspace.ITEM_HEAD_BYTES :], value

    # ------------------------------------------------------------------ request ids
    def answer_again(self, request_id: bytes) -> data_pb2.Result | None:
        """What an applied write was answered, without id; None: it is not remembered as applied."""
        return self._requests.answer(self._read_prefix, request_id)

    @property
    def forgotten_time(self) -> int:
        """The hybrid time up to which applied writes are not remembered any more; 0: all are."""
        return self._requests.forgotten_time

    # ------------------------------------------------------------------ transactions
    def transaction_answer(self, transaction_id: bytes) -> data_pb2.TransactionAnswer | None:
        """What this partition says of a transaction now; None: it has not voted, or has forgotten."""
        return self.transactions.answer(self._read_prefix, transaction_id)

    def token(self, key: bytes, hybrid_time: int) -> log_pb2.TokenRow | None:
        """The transaction that a token stands for at `hybrid_time`."""
        return self.transactions.token(self._read_prefix, key, hybrid_time)

    # ------------------------------------------------------------------ generations
    def delete_generation(self, generation: int) -> None:
        """Collect the deletion of a whole state."""
        start, end = keyspace.generation_range(self._group_id, generation)
        for family in STATE_FAMILIES:
            self._store.delete_range(family, start, end)

    def switch_generation(
        self,
        generation: int,
        index: int,
        hybrid_time: int,
        own: dict[bytes, bytes],
        outbox: list[tuple[int, Waiting]],
        requests: list[Remembered | int],
        transactions: list[tuple[bytes, bytes]],
    ) -> None:
        """Called by Installer.commit: make the staged state the current one."""
        self.delete_generation(self._generation)
        self._generation = generation
        self._prefix = keyspace.prefix(self._group_id, generation)
        self._load_own_records(own)
        self._index_records.load_outbox(outbox)
        self._requests = RequestMemory(self._store)
        self._requests.load(requests)
        self.transactions = TransactionRecords(self._store, self._group_id)
        self.transactions.load(transactions)
        self._index, self._hybrid_time = index, hybrid_time
        self._hybrid_clock.observe(hybrid_time)
        self._record_applied()

    @property
    def generation(self) -> int:
        """The local number of the current state."""
        return self._generation

    @property
    def group_id(self) -> int:
        """The partition."""
        return self._group_id

    @property
    def store(self) -> Store:
        """Where the state lies."""
        return self._store
