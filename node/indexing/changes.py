"""Computes the effects of one write on the indexes of its table. Pure.

Invariant: the changes depend only on the old item, the new item and the index definitions. Local index entries and item
collection sizes are stored with the item. Global index changes are addressed to the partition of the index key.
"""

import struct
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from dynamo.capacity import index_write_units
from dynamo.indexes import IndexDefinition, IndexKind, partition_end, vector_dimensions
from dynamo.json_pieces import loads_any_size
from dynamo.keys import partition_hash
from dynamo.limits import ITEM_COLLECTION_BYTES_MAX, VECTOR_REQUEST_BYTES_MIN
from dynamo.records import encode_record, record_json, record_size
from dynamo.values import Item, encode_item, item_size
from dynamo.vectors import VectorDefinition, encode_entry, packed_item_size
from wire import data_pb2, log_pb2

# Maps a 16-byte ring hash to a partition id.
Locate = Callable[[bytes], int]
_ENTRY_SIZE: Final = struct.Struct(">I")
_COLLECTION_SIZE: Final = struct.Struct(">Q")


class CollectionTooLarge(Exception):
    """The write would grow its item collection past ITEM_COLLECTION_BYTES_MAX."""


class ItemVersion(NamedTuple):
    """An item before or after a write."""

    item: Item
    size: int  # the item size as DynamoDB defines it
    record: bytes = b""  # the stored form, if available


class Effects(NamedTuple):
    """The index effects of a write, for its log entry and its response."""

    local_writes: list[log_pb2.LocalWrite]
    changes: list[log_pb2.IndexChange]
    units: list[data_pb2.IndexUnits]
    # The id of the hidden index of collection sizes, the collection's key and its new size. None without local indexes.
    collection: tuple[int, bytes, int] | None

    @property
    def size(self) -> int:
        """The approximate size in the log entry, in bytes."""
        rows = sum([len(write.key) + len(write.value) for write in self.local_writes])
        return rows + sum([len(change.key) + len(change.item) for change in self.changes])


class Changes(NamedTuple):
    """The part of Effects that depends only on the old and new item, and is expensive to compute."""

    local_writes: list[log_pb2.LocalWrite]
    # `target` is not set yet in these changes.
    changes: list[log_pb2.IndexChange]
    units: list[data_pb2.IndexUnits]
    # Like Effects.collection, but with the growth in bytes instead of the new size.
    collection: tuple[int, bytes, int] | None
    # With vector indexes, the sizes of the old and new item for which the table is charged.
    packed_sizes: tuple[int, int] | None = None


class _Entry(NamedTuple):
    key: bytes
    projected: Item
    size: int
    # The stored value, if it is already known. An index that projects all attributes reuses the item's own record.
    record: bytes = b""
    # The packed vector, in a vector index. Comparing it ignores changes that are too small for a 32-bit float.
    vector: bytes = b""


def version_of(record: bytes | None) -> ItemVersion | None:
    return ItemVersion(loads_any_size(record_json(record)), record_size(record), record) if record is not None else None


def collection_bytes(row: bytes | None) -> int:
    """Decode the item collection size in a row of the hidden index. A missing row means 0."""
    size: int = _COLLECTION_SIZE.unpack(row)[0] if row is not None else 0
    return size


def collection_row(size: int) -> bytes:
    return _COLLECTION_SIZE.pack(size)


def changes_of_records(
    indexes: Sequence[IndexDefinition], item_key: bytes, old: bytes | None, new: bytes | None
) -> Changes:
    before = version_of(old)
    return changes_of(indexes, item_key, before, before if new is old else version_of(new))


def changes_of(
    indexes: Sequence[IndexDefinition], item_key: bytes, old: ItemVersion | None, new: ItemVersion | None
) -> Changes:
    """Compute the changes to `indexes` when `old` becomes `new`. One of the two may be None, for no item."""
    local_writes: list[log_pb2.LocalWrite] = []
    changes: list[log_pb2.IndexChange] = []
    units: list[data_pb2.IndexUnits] = []
    sizes: IndexDefinition | None = None
    packed_sizes: tuple[int, int] | None = None
    growth = (new.size if new is not None else 0) - (old.size if old is not None else 0)
    for index in indexes:
        if index.kind is IndexKind.COLLECTION_SIZES:
            sizes = index
            continue
        before, after = _entry(index, item_key, old), _entry(index, item_key, new)
        if index.kind is IndexKind.LOCAL:
            growth += (after.size if after is not None else 0) - (before.size if before is not None else 0)
            local_writes += _local_writes(index.index_id, item_key, before, after)
        else:
            changes += _global_changes(index.index_id, before, after)
        if index.vector is not None:
            units += _vector_charges(index.index_id, before, after)
            packed_sizes = packed_sizes or (_packed_size(old, indexes), _packed_size(new, indexes))
        elif (taken := _units(before, after)) and (entry := after or before) is not None:
            units.append(_charged(index, entry, taken))
    if sizes is None:
        return Changes(local_writes, changes, units, None, packed_sizes)
    version = new or old
    assert version is not None, "a write that neither finds nor leaves an item has no effects"
    key = item_key[: partition_end(sizes.table_key, version.item, item_key)]
    return Changes(local_writes, changes, units, (sizes.index_id, key, growth), packed_sizes)


def effects_of_changes(
    found: Changes, *, locate: Locate, collection_bytes_before: Callable[[int, bytes], int], may_exceed: bool = False
) -> Effects:
    """Set the targets of the global index changes, and add the new size of the item collection.

    `collection_bytes_before` returns a collection's latest size, given the hidden index's id and the key. Raises
    CollectionTooLarge, unless `may_exceed` is set because the write was already accepted.
    """
    for change in found.changes:
        change.target = locate(partition_hash(change.key))
    if found.collection is None:
        return Effects(found.local_writes, found.changes, found.units, None)
    index_id, key, growth = found.collection
    total = collection_bytes_before(index_id, key) + growth
    if growth > 0 and total > ITEM_COLLECTION_BYTES_MAX and not may_exceed:
        raise CollectionTooLarge
    local_writes = [*found.local_writes, _row(index_id, key, collection_row(total) if total else None)]
    return Effects(local_writes, found.changes, found.units, (index_id, key, total))


def put_of(index: IndexDefinition, item_key: bytes, version: ItemVersion, locate: Locate) -> log_pb2.IndexChange | None:
    """Return the change that adds an existing item to a global index, or None if the item has no entry in it."""
    entry = _entry(index, item_key, version)
    if entry is None:
        return None
    change = _put(index.index_id, entry)
    change.target = locate(partition_hash(entry.key))
    return change


def _entry(index: IndexDefinition, item_key: bytes, version: ItemVersion | None) -> _Entry | None:
    if version is None:
        return None
    key = index.entry_key(version.item, item_key)
    if key is None:
        return None
    if index.vector is not None:
        return _vector_entry(index, index.vector, key, version.item)
    if index.projected_names is None:
        return _Entry(key, version.item, version.size, version.record)
    projected = index.projected(version.item)
    return _Entry(key, projected, item_size(projected))


def _vector_entry(index: IndexDefinition, vector: VectorDefinition, key: bytes, item: Item) -> _Entry | None:
    packed = vector.packed(item)
    if packed is None:
        return None
    projected = {name: value for name, value in index.projected(item).items() if name != vector.attribute}
    record = encode_entry(projected, vector.attribute, packed)
    return _Entry(key, projected, record_size(record), record, packed)


def _packed_size(version: ItemVersion | None, indexes: Sequence[IndexDefinition]) -> int:
    return 0 if version is None else packed_item_size(version.item, vector_dimensions(indexes))


def _differ(before: _Entry, after: _Entry) -> bool:
    return before.projected != after.projected or before.vector != after.vector


def _vector_charges(index_id: int, before: _Entry | None, after: _Entry | None) -> Iterator[data_pb2.IndexUnits]:
    """Charge for each entry that is added or deleted, or for the larger version of an entry that changes."""
    entries = [entry for entry in (before, after) if entry is not None]
    if before is not None and after is not None and before.key == after.key:
        entries = [max(entries, key=lambda entry: entry.size)] if _differ(before, after) else []
    for entry in entries:
        size = max(VECTOR_REQUEST_BYTES_MIN, entry.size)
        yield data_pb2.IndexUnits(index_id=index_id, ring_hash=partition_hash(entry.key), vector_bytes=size)


def _units(before: _Entry | None, after: _Entry | None) -> int:
    if before is None and after is None:
        return 0
    return index_write_units(
        before.size if before is not None else None,
        after.size if after is not None else None,
        same_key=before is not None and after is not None and before.key == after.key,
        changed=before is None or after is None or _differ(before, after),
    )


def _charged(index: IndexDefinition, entry: _Entry, units: int) -> data_pb2.IndexUnits:
    if index.kind is IndexKind.LOCAL:
        return data_pb2.IndexUnits(index_id=index.index_id, units=units)
    key_json = encode_item({one.name: entry.projected[one.name] for one in (*index.partition, *index.sort)})
    ring_hash = partition_hash(entry.key)
    return data_pb2.IndexUnits(index_id=index.index_id, units=units, ring_hash=ring_hash, key_json=key_json)


def _local_writes(
    index_id: int, item_key: bytes, before: _Entry | None, after: _Entry | None
) -> Iterator[log_pb2.LocalWrite]:
    """Yield the row changes for a local index. An entry only points to its item, so only key and size can change."""
    moves = before is not None and (after is None or before.key != after.key)
    if before is not None and moves:
        yield _row(index_id, before.key, None)
    if after is not None and (before is None or moves or before.size != after.size):
        yield _row(index_id, after.key, _ENTRY_SIZE.pack(after.size) + item_key)


def _row(index_id: int, key: bytes, value: bytes | None) -> log_pb2.LocalWrite:
    if value is None:
        return log_pb2.LocalWrite(index_id=index_id, key=key, deleted=True)
    return log_pb2.LocalWrite(index_id=index_id, key=key, value=value)


def _global_changes(index_id: int, before: _Entry | None, after: _Entry | None) -> Iterator[log_pb2.IndexChange]:
    moves = before is not None and (after is None or before.key != after.key)
    if before is not None and moves:
        yield log_pb2.IndexChange(index_id=index_id, key=before.key, deleted=True)
    if after is not None and (before is None or moves or _differ(before, after)):
        yield _put(index_id, after)


def _put(index_id: int, entry: _Entry) -> log_pb2.IndexChange:
    record = entry.record or encode_record(entry.projected, entry.size)
    return log_pb2.IndexChange(index_id=index_id, key=entry.key, item=record)
