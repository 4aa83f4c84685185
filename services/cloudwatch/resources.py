"""The tables and global indexes that CloudWatch reports on. Pure."""

from typing import NamedTuple

from dynamo.indexes import IndexDefinition
from topology.catalog.tables import DELETING, TableInfo, TablesByName


class Resource(NamedTuple):
    table: TableInfo
    # None for the table itself.
    global_index: IndexDefinition | None = None

    @property
    def resource_id(self) -> int:
        """The id of the table or index. It is never reused, even for the same name."""
        return self.table.table_id if self.global_index is None else self.global_index.index_id

    @property
    def names(self) -> tuple[str, str]:
        """The table name and the index name, which is empty for the table itself."""
        return self.table.name, "" if self.global_index is None else self.global_index.name


def resources_of(table: TableInfo) -> list[Resource]:
    """Return the table, followed by its global indexes in name order."""
    indexes = sorted(table.global_indexes, key=lambda index: index.name)
    return [Resource(table), *(Resource(table, index) for index in indexes)]


def tables_in(tables: TablesByName, region: str) -> list[TableInfo]:
    """Return the region's tables in name order, except those being deleted."""
    found = (tables.by_name[region, name] for name in tables.names(region))
    return [table for table in found if table.state != DELETING]
