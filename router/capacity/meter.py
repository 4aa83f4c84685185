"""The consumption of this process, by table and global index, until services.capacity drains it.

Invariant: it reads no clock and has no timer, so an idle process stays idle.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from router.capacity.usage import Usage
from router.routing.catalog_copy import CatalogCopy
from topology.capacity import capacity_of, rules_of
from topology.capacity_settings import CapacitySettings
from topology.tables import SYSTEM_REGION

# Between two drains. Beyond this, further tables and indexes are not counted.
USAGES_MAX: Final = 20_000


class Meter:
    def __init__(self, copy: CatalogCopy, settings: CapacitySettings, random: Callable[[], float]) -> None:
        self._copy = copy
        self._settings = settings
        self._random = random
        # By the id of the table or global index.
        self._reads: dict[int, Usage] = {}
        self._writes: dict[int, Usage] = {}
        # Called just before the first event after a drain is counted. It must not drain the meter itself.
        self.on_first_event: Callable[[], None] | None = None

    def usage(self, table_id: int, resource_id: int, is_write: bool) -> Usage | None:
        """Where to count an event. None for internal tables, and for tables and indexes that are gone. Hot path."""
        usage = (self._writes if is_write else self._reads).get(resource_id)
        return usage if usage is not None else self._new_usage(table_id, resource_id, is_write)

    def drain(self) -> list[Usage]:
        """Everything that was counted since the last call."""
        drained = [*self._reads.values(), *self._writes.values()]
        self._reads, self._writes = {}, {}
        return drained

    def _new_usage(self, table_id: int, resource_id: int, is_write: bool) -> Usage | None:
        table, partition_map = self._copy.tables.by_id.get(table_id), self._copy.partition_map
        count = len(self._reads) + len(self._writes)
        if table is None or partition_map is None or table.region == SYSTEM_REGION or count >= USAGES_MAX:
            return None
        index = next((index for index in table.global_indexes if index.index_id == resource_id), None)
        if index is None and resource_id != table_id:
            return None
        rules = rules_of(capacity_of(table, index, is_write=is_write), self._settings, partition_map.founding_count)
        if not count and self.on_first_event is not None:
            self.on_first_event()
        usage = Usage(table_id, resource_id, is_write, rules.slices, self._random)
        (self._writes if is_write else self._reads)[resource_id] = usage
        return usage
