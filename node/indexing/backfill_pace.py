"""Limits the backfill of a new global index to the index's write capacity, if its table is throttled. Pure.

Invariants: each partition takes an equal share of the capacity, without coordination. No state is kept for a backfill
that is not paced. A waiting backfill picks up a change of capacity or of the throttling switch within CHECK_S.
"""

import math
from collections.abc import Callable
from typing import Final

from topology.catalog.capacity import capacity_of, rules_of
from topology.catalog.records import CatalogRecords
from topology.catalog.tables import tables_of
from topology.catalog.throttling import Switches
from topology.placement.assignment import CATALOG_PARTITION
from topology.settings.capacity import CapacitySettings
from wire import catalog_pb2 as pb

# A step writes as much as the capacity allows in this time, but at least one item.
STEP_S: Final = 0.25
CHECK_S: Final = 0.25


def _builds_index(table: pb.Table) -> bool:
    return table.state == pb.TABLE_ACTIVE and any(index.state != pb.INDEX_ACTIVE for index in table.indexes)


def backfill_rates(records: CatalogRecords, settings: CapacitySettings) -> dict[int, float]:
    """Return the write units per second that a backfill may use in one partition, by the id of each paced index.

    The indexes of a restore or an import are not paced, because their table is not ACTIVE yet. Neither are the unnamed
    indexes that encryption rebuilds, or vector indexes.
    """
    catalog = records.head
    switches = Switches(catalog, setting=settings.throttling)
    if not switches.is_any_on:
        return {}
    building = records.tables.where(_builds_index).values()
    partitions = sum(partition.id != CATALOG_PARTITION for partition in catalog.partitions)
    rates = {}
    for table in tables_of(pb.Catalog(tables=building)).by_id.values():
        switch = switches.of(table)
        if switch is not None and not switch.is_frozen:
            for index in table.global_indexes:
                rules = rules_of(capacity_of(table, index, is_write=True), settings, partitions)
                rates[index.index_id] = min(rule.rate for rule in rules.whole) / partitions
    return rates


class BackfillDebts:
    """The write units that each backfill has used beyond its rate during this term."""

    def __init__(self, rate_of: Callable[[int], float | None]) -> None:
        """`rate_of` returns the units per second for an index id, or None if it is not paced."""
        self._rate_of = rate_of
        # The debt by index id. A backfill waits until its debt is repaid.
        self.units: dict[int, float] = {}
        self._repaid_at: dict[int, float] = {}
        self.next_event_at = math.inf

    def repay(self, now: float) -> bool:
        """Reduce each debt by its rate times the elapsed time. Return whether a backfill may now continue."""
        waiting = len(self.units)
        self.next_event_at = math.inf
        for index_id, units in list(self.units.items()):
            rate, elapsed_s = self._rate_of(index_id), now - self._repaid_at.pop(index_id, now)
            if rate is None or units <= rate * elapsed_s:
                del self.units[index_id]
                continue
            self.units[index_id], self._repaid_at[index_id] = units - rate * elapsed_s, now
            self.next_event_at = min(self.next_event_at, now + min(CHECK_S, self.units[index_id] / rate))
        return len(self.units) < waiting
