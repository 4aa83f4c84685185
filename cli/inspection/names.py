"""What the numbers in a store stand for: tables, indexes, and the keys of their rows.

Made from a catalog, used by everything of `trizone inspect` that shows rows or log entries. Invariant: what has no name
any more (a deleted table) or is no key keeps its number or its bytes; nothing is guessed.
"""

from __future__ import annotations

from typing import Final

from dynamo.indexes import IndexDefinition
from dynamo.keys import key_text
from dynamo.streams.names import stream_label
from dynamo.values import Item
from topology.catalog.tables import CAPACITY_TABLE, SYSTEM_REGION, TableInfo, TablesByName, tables_of
from wire import catalog_pb2

_CAPACITY_HISTORY: Final = SYSTEM_REGION, CAPACITY_TABLE


def hidden_index_name(index: catalog_pb2.Index) -> str:
    """What to call an index that has no name. Global indexes are replaced by copies when a table is encrypted."""
    if index.kind == catalog_pb2.INDEX_COLLECTION_SIZES:
        return "(item collection sizes)"
    return f"(hidden index {index.index_id})"


class Names:
    """The tables and indexes of one catalog."""

    def __init__(self, catalog: catalog_pb2.Catalog) -> None:
        self.catalog = catalog
        self._tables: TablesByName = tables_of(catalog)
        self._indexes = {
            index.index_id: (table, index) for table in self._tables.by_id.values() for index in table.indexes
        }
        self._streams = {
            stream.stream_id: f"{stream.table_name}/stream/{stream_label(stream.created_at_ms)}"
            for stream in catalog.streams
        }
        self._hidden = {
            index.index_id: f"{table.name}/{hidden_index_name(index)}"
            for table in catalog.tables
            for index in table.indexes
            if not index.name
        }

    def of(self, table_id: int) -> str:
        """The name of a table, an index or a stream."""
        table = self._tables.by_id.get(table_id)
        if table is not None:
            return table.name
        if table_id in self._indexes:
            owner, index = self._indexes[table_id]
            return f"{owner.name}/{index.name}"
        if table_id in self._streams:
            return self._streams[table_id]
        if table_id in self._hidden:
            return self._hidden[table_id]
        return f"table {table_id} (deleted)" if self.catalog.version else f"table {table_id}"

    def tables(self, name: str = "") -> list[TableInfo]:
        """The tables of this name, one for each region; all without a name. The capacity history is left out."""
        tables = (one for one in self._tables.by_id.values() if (one.region, one.name) != _CAPACITY_HISTORY)
        return [table for table in tables if name in ("", table.name)]

    def table(self, table_id: int) -> TableInfo | None:
        return self._tables.by_id.get(table_id)

    def index(self, index_id: int) -> IndexDefinition | None:
        known = self._indexes.get(index_id)
        return None if known is None else known[1]

    def key(self, table_id: int, item_key: bytes) -> Item | None:
        """The key attributes of a table's row; None for a row of anything else, or when it cannot be read."""
        table = self.table(table_id)
        try:
            return None if table is None else table.key_schema.key_of_item_key(item_key)
        except ValueError:
            return None

    def row_text(self, table_id: int, item_key: bytes) -> str:
        """A row for people: `Music artist="Nina Simone" year=1965`."""
        key = self.key(table_id, item_key)
        return f"{self.of(table_id)} {key_text(key) if key else item_key.hex()}"
