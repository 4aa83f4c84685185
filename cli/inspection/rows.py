"""Reads a table's rows from the store of a stopped node, for `trizone inspect items`.

Invariants: items are shown as stored, in canonical DynamoDB JSON. An unreadable row is reported at its position.
"""

import struct
from array import array
from collections.abc import Iterator
from dataclasses import dataclass

import orjson

from cli.inspection.names import Names
from cli.inspection.reading import Gap, SalvageReader
from cli.inspection.replicas import read_location
from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.records import record_json, record_size
from dynamo.values import Item
from dynamo.vectors import split_entry
from node.storage import keyspace
from node.storage.shared_rows import span
from replication.ports import Family


@dataclass(frozen=True, slots=True)
class Row:
    """An item, or an entry of a global or vector index."""

    item: Item
    size_bytes: int


def read_rows(
    store: SalvageReader, partition: int, table_id: int, index: IndexDefinition | None = None
) -> Iterator[Row | str]:
    """Yield the rows of a table or global index in key order, with an error message for each damaged part."""
    location = read_location(store, partition)
    head = location.rows_prefix + keyspace.item_key(table_id, b"")
    for one in store.scan_with_gaps(Family.DATA, *span(head, location.first_hash, location.end)):
        if isinstance(one, Gap):
            yield f"cannot read {'some' if one.before else 'the remaining'} rows: {one.reason}"
            continue
        key, record = one
        try:
            yield Row(_item_of(record, index), record_size(record))
        except (ValueError, struct.error) as error:
            yield f"row {key[keyspace.PREFIX_BYTES :].hex()} is not a valid item: {error}"


def _item_of(record: bytes, index: IndexDefinition | None) -> Item:
    if index is None or index.vector is None:
        item: Item = orjson.loads(record_json(record))
        return item
    attributes, packed = split_entry(record)
    elements = [{"N": _float_text(one)} for one in struct.unpack(f"<{index.vector.dimensions}f", packed)]
    return {**orjson.loads(attributes), index.vector.attribute: {"L": elements}}


def _float_text(value: float) -> str:
    """Format a 32-bit float with no more digits than it needs. Nine are always enough."""
    texts = (f"{value:.{digits}g}" for digits in (6, 7, 8))
    return next((text for text in texts if array("f", [float(text)])[0] == value), f"{value:.9g}")


def ids_of(names: Names, wanted: str) -> dict[str, int]:
    """Map labels such as `Music in us-east-1` to ids. `wanted` is `TABLE`, `TABLE/INDEX`, or "" for all tables."""
    table_name, _, index_name = wanted.partition("/")
    found = {}
    for table in names.tables(table_name):
        title = f"{table.name} in {table.region}"
        if not index_name:
            found[title] = table.table_id
        else:
            found |= {
                f"{table.name}/{index.name} in {table.region}": index.index_id
                for index in table.indexes
                if index.name == index_name and index.kind is IndexKind.GLOBAL
            }
    return found
