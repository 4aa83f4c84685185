"""Applies a Split entry: the partition keeps the lower part of its range, and its child starts with the upper part.

The write batch must hold no rows, and no row is copied. The child gets a copy of the partition's own records (table 0)
and of each stream's shard record. Request ids, votes, the index outbox and stream records stay with the parent.
"""

from node.machine.generation import Generation
from node.machine.history import History
from node.storage import keyspace
from node.storage.shared_prefixes import SharedPrefixes
from node.storage.shared_rows import delete_share
from replication.ports import Family
from wire import data_pb2, log_pb2


def split_state(
    generation: Generation, history: History, shared: SharedPrefixes, split: log_pb2.Split, *, creates_child: bool
) -> None:
    """Add the effects of a split to the batch. Without `creates_child`, the child's rows are deleted on this node."""
    lineage = generation.lineage
    streams = history.split(generation.group_id, split.hybrid_time, split.index)
    if creates_child:
        _create_child(generation, split, streams)
        for group_id in (generation.group_id, split.child):
            shared.add(group_id, lineage.rows_prefix)
        lineage.is_shared = True
    else:
        delete_share(generation.store, lineage.rows_prefix, split.first_hash, split.end)
    record = lineage.record
    record.first_hash, record.end = split.parent_first_hash, split.first_hash
    record.children.append(split)
    lineage.save()


def _create_child(parent: Generation, split: log_pb2.Split, streams: dict[int, data_pb2.StreamShards]) -> None:
    store, prefix = parent.store, keyspace.prefix(split.child, keyspace.FIRST_GENERATION)
    own = parent.stored_records()
    own[keyspace.LINEAGE] = log_pb2.LineageRecord(
        first_hash=split.first_hash,
        end=split.end,
        parent=parent.group_id,
        birth_time=split.hybrid_time,
        waits_for_parent=parent.indexes.outbox_count > 0 or parent.lineage.waits_for_parent,
    ).SerializeToString()
    # The encryption marks come first, so that the other records are encrypted if they have to be.
    for key, value in own.items():
        if keyspace.is_encryption_mark(prefix + key) and keyspace.last_number(key):
            value = value[: keyspace.MARK_BYTES] + parent.lineage.rows_prefix
        store.put(Family.DATA, prefix + key, value)
    for stream_id, stream in streams.items():
        store.put(Family.HISTORY, prefix + keyspace.stream_shards_key(stream_id), stream.SerializeToString())
    applied = (split.index, split.hybrid_time, keyspace.FIRST_GENERATION)
    store.put(Family.META, keyspace.applied_key(split.child), keyspace.encode_applied(applied))
