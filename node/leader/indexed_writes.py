"""Evaluates a write to a table that has indexes, and computes its effects on them.

Invariants: the set of indexes comes from this partition's log, never from the catalog, so a leader with a stale catalog
misses no index. Any rejection happens before the write is added to the log entry.
"""

from collections.abc import Callable, Sequence

from dynamo.indexes import IndexDefinition, IndexKind
from node.evaluation.writes import OK, Decision
from node.indexing.changes import (
    Changes,
    CollectionTooLarge,
    Effects,
    Locate,
    collection_bytes,
    effects_of_changes,
)
from node.indexing.partition_map import CatalogUnknown
from node.leader.evaluator import Evaluator
from node.storage import keyspace
from topology.catalog.capacity import key_range_of, vector_range_of
from wire import data_pb2

# A write counts as large if its global index changes may reach this size. Twenty copies of a 400 KB item keep the disks
# of all nodes as busy as thousands of ordinary writes.
LARGE_CHANGES_BYTES = 4 * 1024 * 1024

# Returns the latest row at a logical key.
ReadNewest = Callable[[bytes], bytes | None]


def evaluate_indexed(
    operation: data_pb2.Operation,
    old: bytes | None,
    indexes: Sequence[IndexDefinition],
    evaluator: Evaluator,
    *,
    newest: ReadNewest,
    locate: Locate,
    is_overloaded: bool,
    is_behind: bool = False,
    owner_of: Locate | None = None,
) -> tuple[Decision, Effects | None]:
    """Evaluate a write against the item's record `old`. The effects are None unless the write changes the item.

    If `is_overloaded` (the outbox is full), every write to a table with global indexes is rejected. If `is_behind`,
    only writes with large index changes are rejected. `locate` maps a hash to the partition that owned it before any
    split, and `owner_of` maps it to the current owner (see ClusterView).
    """
    if is_overloaded or is_behind:
        copies = sum(index.kind is IndexKind.GLOBAL for index in indexes)
        size = copies * (len(old or b"") + len(operation.item))
        if copies and (is_overloaded or size >= LARGE_CHANGES_BYTES):
            return Decision(data_pb2.OVERLOADED), None
    decision = evaluator.decide(operation, old, indexes)

    def bytes_before(index_id: int, key: bytes) -> int:
        return collection_bytes(newest(keyspace.item_key(index_id, key)))

    if not decision.changes:
        if decision.status == OK and old is not None and operation.flags & data_pb2.RETURN_COLLECTION_SIZE:
            sizes = [index for index in indexes if index.kind is IndexKind.COLLECTION_SIZES]
            collection = evaluator.changes(sizes, operation.key, old, old).collection if sizes else None
            decision.collection_bytes = 0 if collection is None else bytes_before(collection[0], collection[1])
        measure_unchanged(decision, operation.key, old, indexes, evaluator)
        return decision, None
    changes = evaluator.changes(indexes, operation.key, old, decision.item)
    _use_packed_sizes(decision, changes)
    try:
        effects = effects_of_changes(changes, locate=locate, collection_bytes_before=bytes_before)
    except CollectionTooLarge:
        return Decision(data_pb2.COLLECTION_TOO_LARGE), None
    except CatalogUnknown:
        return Decision(data_pb2.UNAVAILABLE), None
    if operation.flags and (throttled := _throttled_indexes(operation, effects, owner_of or locate)):
        return Decision(data_pb2.THROTTLED, index_units=throttled), None
    decision.index_units, decision.collection_bytes = (
        tuple(effects.units),
        _reported_collection_bytes(operation, effects),
    )
    return decision, effects


def measure_unchanged(
    decision: Decision, key: bytes, old: bytes | None, indexes: Sequence[IndexDefinition], evaluator: Evaluator
) -> None:
    """Count vectors as packed floats in the sizes of a decision that leaves the record `old` unchanged."""
    if decision.old_size and (vectors := [index for index in indexes if index.vector is not None]):
        _use_packed_sizes(decision, evaluator.changes(vectors, key, old, old))


def _use_packed_sizes(decision: Decision, changes: Changes) -> None:
    if changes.packed_sizes is not None:
        decision.old_size, decision.new_size = changes.packed_sizes


def _throttled_indexes(
    operation: data_pb2.Operation, effects: Effects, locate: Locate
) -> tuple[data_pb2.IndexUnits, ...]:
    """Return the capacity units that the write needs in global indexes that the router has marked as exhausted."""
    return tuple(
        taken
        for index in operation.exhausted_indexes
        for taken in effects.units
        if taken.index_id == index.index_id
        and (not index.key_ranges or _key_range(taken, index.slices, locate) in index.key_ranges)
    )


def _key_range(taken: data_pb2.IndexUnits, slices: int, locate: Locate) -> int:
    ring_hash = taken.ring_hash
    return vector_range_of(ring_hash) if taken.vector_bytes else key_range_of(locate(ring_hash), ring_hash, slices)


def _reported_collection_bytes(operation: data_pb2.Operation, effects: Effects) -> int:
    if effects.collection is None or not operation.flags & data_pb2.RETURN_COLLECTION_SIZE:
        return 0
    return effects.collection[2]
