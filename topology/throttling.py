"""Which tables are throttled, as set by `trizone throttle` and recorded in the catalog. Pure."""

from __future__ import annotations

from typing import NamedTuple

from topology.tables import SYSTEM_REGION, TableInfo
from wire import catalog_pb2 as pb


class Switch(NamedTuple):
    """How a table is throttled."""

    # The buckets start anew whenever this grows.
    number: int
    # When the buckets started.
    since_ms: int
    # The units that the read bucket and the write bucket each started with. None: the usual initial level.
    left: float | None = None
    # The buckets with `left` never refill, and no other limit applies to the table or its indexes.
    is_frozen: bool = False
    # The global index that `left` applies to; 0: the table.
    index_id: int = 0


class Switches:
    """The switches of one catalog version. A table's own switch overrides the cluster's, and that the setting."""

    def __init__(self, catalog: pb.Catalog, *, setting: bool) -> None:
        self._entries = {entry.table_id: entry for entry in catalog.throttling}
        self._default = self._entries.get(0, pb.Throttling(is_on=setting))
        self.is_any_on = self._default.is_on or any(entry.is_on for entry in self._entries.values())

    def of(self, table: TableInfo) -> Switch | None:
        """None if the table is not throttled."""
        entry = self._entries.get(table.table_id, self._default)
        if not entry.is_on or table.region == SYSTEM_REGION:
            return None
        left = entry.left if entry.HasField("left") else None
        return Switch(entry.number, max(entry.since_ms, table.created_at_ms), left, entry.is_frozen, entry.index_id)
