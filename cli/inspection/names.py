"""Translates the ids and keys in a store into the names of tables, indexes and key attributes.

Invariant: nothing is guessed. The id of a deleted table is shown as a number, and an undecodable key as bytes.
"""

from typing import Final

from dynamo.indexes import IndexDefinition
from dynamo.keys import key_text
from dynamo.streams.names import stream_label
from dynamo.values import Item
from topology.catalog.tables import CAPACITY_TABLE, SYSTEM_REGION, TableInfo, TablesByName, tables_of
from wire import catalog_pb2

_CAPACITY_HISTORY: Final = SYSTEM_REGION, CAPACITY_TABLE


def hidden_index_name(index: catalog_pb2.Index) -> str:
    """Return a label for an index without a name, such as the copy of a global index that encryption builds."""
    if index.kind == catalog_pb2.INDEX_COLLECTION_SIZES:
        return "(item collection sizes)"
    return f"(hidden index {index.index_id})"


class Names:
    """Looks up the tables, indexes and streams of one catalog by id."""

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
        """Return the display name of the table, index or stream with this id."""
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
        """Return the tables called `name` in all regions, or all tables for "". Omit the capacity history table."""
        tables = (one for one in self._tables.by_id.values() if (one.region, one.name) != _CAPACITY_HISTORY)
        return [table for table in tables if name in ("", table.name)]

    def table(self, table_id: int) -> TableInfo | None:
        return self._tables.by_id.get(table_id)

    def index(self, index_id: int) -> IndexDefinition | None:
        known = self._indexes.get(index_id)
        return None if known is None else known[1]

    def key(self, table_id: int, item_key: bytes) -> Item | None:
        """Decode the key attributes of a table's row. Returns None if the id is not a table's or the key is invalid."""
        table = self.table(table_id)
        try:
            return None if table is None else table.key_schema.key_of_item_key(item_key)
        except ValueError:
            return None

    def row_text(self, table_id: int, item_key: bytes) -> str:
        """Format a row's table and key, for example `Music artist="Nina Simone" year=1965`."""
        key = self.key(table_id, item_key)
        return f"{self.of(table_id)} {key_text(key) if key else item_key.hex()}"
