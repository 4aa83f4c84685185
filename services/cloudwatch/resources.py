"""The tables and global indexes that CloudWatch reports on. Pure."""

from __future__ import annotations

from typing import NamedTuple

from dynamo.indexes import IndexDefinition
from topology.catalog.tables import DELETING, TableInfo, TablesByName


class Resource(NamedTuple):
    table: TableInfo
    # None: the table itself.
    global_index: IndexDefinition | None = None

    @property
    def resource_id(self) -> int:
        """It is never reused, not even by a table or index of the same name."""
        return self.table.table_id if self.global_index is None else self.global_index.index_id

    @property
    def names(self) -> tuple[str, str]:
        """The name of the table, and that of the index or an empty string."""
        return self.table.name, "" if self.global_index is None else self.global_index.name


def resources_of(table: TableInfo) -> list[Resource]:
    """The table, and then its global indexes by name."""
    indexes = sorted(table.global_indexes, key=lambda index: index.name)
    return [Resource(table), *(Resource(table, index) for index in indexes)]


def tables_in(tables: TablesByName, region: str) -> list[TableInfo]:
    """The region's tables by name, except those that are being deleted."""
    found = (tables.by_name[region, name] for name in tables.names(region))
    return [table for table in found if table.state != DELETING]
