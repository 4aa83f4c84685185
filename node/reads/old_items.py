"""Finds the stored items that a write depends on, so that they can be loaded from disk before they are needed.

A leader needs them to evaluate a write. If the table has a stream, every replica also needs them to apply the write.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from dynamo.indexes import IndexKind
from dynamo.keys import PARTITION_HASH_BYTES, delimited_end
from node.evaluation.split_ranges import batch_keys
from node.evaluation.writes import depends_on_item
from node.machine.state import PartitionState
from node.reads.disk_reads import DiskReads
from node.storage import keyspace
from replication.log.records import REGULAR
from replication.ports import Miss, misses_of
from replication.raft.replica import RaftReplica
from wire import data_pb2, log_pb2
from wire.operation_kinds import KEYED

# A follower that is catching up queues about this many misses at a time, so that those of clients get a turn.
_MISSES_AT_ONCE: Final = 128


def keys_read_by(operation: data_pb2.Operation, state: PartitionState) -> list[bytes]:
    """Return the logical keys of the items that an operation is likely to read."""
    kind, table_id = operation.kind, operation.table_id
    if kind in (data_pb2.TRANSACT, data_pb2.READ_TOGETHER):
        return [
            keyspace.item_key(action.table_id, action.key)
            for action in data_pb2.Transaction.FromString(operation.item).actions
            if kind == data_pb2.READ_TOGETHER or _reads_item(action, state)
        ]
    if kind == data_pb2.MERGE and (outbox := state.history.open_outbox(table_id)) is not None:
        keys = data_pb2.Merge.FromString(operation.item).rows.keys
        # The versions of the items are stored under the id of the outbox.
        return _in_table(table_id, keys) + _in_table(outbox.stored.table_id, keys)
    return _in_table(table_id, [operation.key] if kind in KEYED else batch_keys(operation))


def collection_keys(keys: list[bytes], state: PartitionState) -> list[bytes]:
    """Return the keys of the rows that hold the sizes of these items' collections, in tables with local indexes."""
    found = []
    for key in keys:
        (table_id,), item_key = keyspace.table_ids_of([key]), keyspace.without_table(key)
        for index in state.indexes.get(table_id, ()):
            if index.kind is IndexKind.COLLECTION_SIZES:
                end = delimited_end(index.table_key.partition.type == "N", item_key, PARTITION_HASH_BYTES)
                found.append(keyspace.item_key(index.index_id, item_key[:end]))
    return found


def _reads_item(action: data_pb2.Operation, state: PartitionState) -> bool:
    return depends_on_item(action) or action.table_id in state.indexes or state.history.reads_old_items(action.table_id)


def _in_table(table_id: int, keys: Iterable[bytes]) -> list[bytes]:
    return [keyspace.item_key(table_id, key) for key in keys]


class ApplyGate:
    """Holds back a follower's committed entries until the old items for their stream records are cached."""

    def __init__(
        self, group: RaftReplica, state: PartitionState, disk_reads: DiskReads, wake: Callable[[], None]
    ) -> None:
        self._group = group
        self._state = state
        self._disk_reads = disk_reads
        self._wake = wake
        self._loaded_index = 0
        self._is_loading = False

    def last_ready_index(self) -> int:
        """Return the last index that can be applied without the disk, and start loading for the entries after it."""
        group, commit_index = self._group, self._group.commit_index
        if not self._state.history.reading_old_items:
            return commit_index
        ready = max(group.applied_index, self._loaded_index)
        if self._is_loading:
            return ready
        misses: list[Miss] = []
        index = ready
        while index < commit_index and len(misses) < _MISSES_AT_ONCE:
            index += 1
            command, _, _ = group.journal.entries[index - group.journal.first_index]
            if command[:1] == REGULAR:
                mutations = log_pb2.LogEntry.FromString(command[1:]).mutations[:]
                misses += misses_of(self._state.get_cached, self._keys_of(mutations))
            if not misses:
                ready = index
        if misses:
            self._is_loading = True
            self._disk_reads.load(misses, partial(self._loaded, index))
        return ready

    def _keys_of(self, mutations: list[log_pb2.Mutation]) -> list[bytes]:
        keys: list[bytes] = []
        for mutation in mutations:
            table_id = mutation.table_id
            if not table_id:
                keys += self._keys_of(mutation.vote.writes[:])
            elif self._state.history.reads_old_items(table_id):
                key = mutation.key
                keys += _in_table(table_id, [key] if key else mutation.rows.keys or mutation.merge.rows.keys)
        return keys

    def _loaded(self, index: int) -> None:
        self._loaded_index, self._is_loading = index, False
        self._wake()
