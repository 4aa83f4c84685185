"""Recomputes the expected rows of an index from the items of all partitions and the index definition.

The code that maintains indexes is deliberately not used here, so that its bugs cannot affect the expected rows.
"""

import struct
from collections.abc import Iterable
from dataclasses import replace

from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import KeySchema
from dynamo.records import encode_record, record_json, record_size
from dynamo.values import Item, decode_item, item_size
from node.machine.state import PartitionState
from simulation.base.table import TABLE_ID, TABLE_KEY, ring_over
from topology.base.ring import PartitionRing
from topology.catalog.tables import definition_of
from wire import catalog_pb2, log_pb2

Rows = dict[bytes, bytes]


def schema_of(table: catalog_pb2.Table) -> KeySchema:
    """Return the key schema of a workload's table, including its secret hash key if it was created encrypted."""
    return replace(TABLE_KEY, hash_key=table.hash_key)


def differences_in(table: catalog_pb2.Table, states: dict[int, PartitionState]) -> list[str]:
    return differences_of(table.indexes, states, table.table_id, schema_of(table))


def missing_entries(
    described: catalog_pb2.Index, states: dict[int, PartitionState], table: catalog_pb2.Table
) -> list[bytes]:
    """Return the keys of the index entries that the items require but that are missing or have another value."""
    items: dict[int, Rows] = {
        group_id: dict(state.rows_after(table.table_id, b"")) for group_id, state in states.items()
    }
    expected = _expected(definition_of(described, schema_of(table)), items, _ring_of(states))
    return [
        key
        for group_id, state in states.items()
        for key in _different(expected[group_id], dict(state.rows_after(described.index_id, b"")))
    ]


def pending_entries(states: Iterable[PartitionState], index_id: int) -> set[bytes]:
    """Return the keys of the index entries with a change that was queued after the backfill and is still in an
    outbox.
    """
    changes = [
        log_pb2.IndexChange.FromString(state.waiting_change(target, record.sequence))
        for state in states
        for target, waiting in state.outbox.items()
        for record in waiting
        if record.sequence > state.backfills[index_id].done_sequence
    ]
    return {change.key for change in changes if change.index_id == index_id}


def differences_of(
    indexes: Iterable[catalog_pb2.Index],
    states: dict[int, PartitionState],
    table_id: int = TABLE_ID,
    schema: KeySchema = TABLE_KEY,
) -> list[str]:
    """Compare the rows of `indexes` with the items, and describe each difference.

    `states` holds one replica's state for every partition.
    """
    items: dict[int, Rows] = {group_id: dict(state.rows_after(table_id, b"")) for group_id, state in states.items()}
    differences = []
    for described in indexes:
        index = definition_of(described, schema)
        expected = _expected(index, items, _ring_of(states))
        for group_id, state in states.items():
            found = dict(state.rows_after(index.index_id, b""))
            if found != expected[group_id]:
                differences.append(
                    f"index {index.name!r} in group {group_id} differs from the items: "
                    f"unexpected {_difference(found, expected[group_id])}, "
                    f"missing {_difference(expected[group_id], found)}"
                )
    return differences


def stale_blocks(state: PartitionState) -> list[bytes]:
    """Return the first key of each cached block of vectors that differs from a scan of its range."""
    stale = []
    for block in state.vector_blocks.blocks:
        values = [value for _, value in state.scan(block.start, block.end)]
        entries = [record_json(value).split(b"\x00", 1) for value in values]
        scanned = [one[0] for one in entries], b"".join(one[1] for one in entries), sum(map(record_size, values))
        if (block.attributes, block.vectors, block.bytes_read) != scanned:
            stale.append(block.start)
    return stale


def _ring_of(states: dict[int, PartitionState]) -> PartitionRing:
    founding = ring_over(tuple(sorted(group_id for group_id, state in states.items() if not state.lineage.parent)))
    slices = sorted((state.lineage.first_hash or founding.range_of(one)[0], one) for one, state in states.items())
    return PartitionRing([first_hash for first_hash, _ in slices], [group_id for _, group_id in slices])


def _expected(index: IndexDefinition, items: dict[int, Rows], ring: PartitionRing) -> dict[int, Rows]:
    rows: dict[int, Rows] = {group_id: {} for group_id in items}
    for group_id, records in items.items():
        for item_key, record in records.items():
            if index.kind is IndexKind.COLLECTION_SIZES:
                _add_size(rows[group_id], record, index.table_key)
                continue
            item = decode_item(record_json(record))
            entry_key = index.entry_key(item, item_key)
            if entry_key is None:
                continue
            projected = index.projected(item)
            if index.kind is IndexKind.LOCAL:
                rows[group_id][entry_key] = item_size(projected).to_bytes(4, "big") + item_key
            elif index.vector is None:
                rows[ring.locate(entry_key[:16])][entry_key] = encode_record(projected)
            elif index.vector.attribute in item:
                rows[ring.locate(entry_key[:16])][entry_key] = _vector_entry(item, projected, index.vector.attribute)
    return rows


def _vector_entry(item: Item, projected: Item, attribute: str) -> bytes:
    packed = b"".join(struct.pack("<f", float(element["N"])) for element in item[attribute]["L"])
    others = {name: value for name, value in projected.items() if name != attribute}
    return encode_record(others, item_size(others) + len(attribute) + len(packed)) + b"\x00" + packed


def _add_size(rows: Rows, record: bytes, schema: KeySchema) -> None:
    item: Item = decode_item(record_json(record))
    collection = schema.item_key_of_key({"g": item["g"], "k": {"S": "?"}})[:-1]
    size = record_size(record)
    if "v" in item:
        size += item_size({name: item[name] for name in ("g", "k", "v")})
    rows[collection] = (int.from_bytes(rows.get(collection, b""), "big") + size).to_bytes(8, "big")


def _difference(one: Rows, other: Rows) -> list[tuple[bytes, bytes]]:
    return [(key, one[key]) for key in _different(one, other)][:5]


def _different(one: Rows, other: Rows) -> list[bytes]:
    return [key for key, value in one.items() if other.get(key) != value]
