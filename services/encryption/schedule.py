"""Decides when the key of each table is checked, and when a table is due for archival. Pure.

Invariant: only the time between two consecutive checks in which the KMS refused the key counts toward archival. This
excludes time in which the KMS did not respond or the cluster was stopped, and jumps of the wall clock.
"""

from collections.abc import Iterable
from typing import Final

from topology.catalog.tables import TableInfo
from topology.settings.security import KmsSettings

# How soon a table is checked again if it is due for archival, but could not be archived yet.
OVERDUE_MS: Final = 1000


def _name(table: TableInfo) -> str:
    """Return a table's name in the schedule. The name changes when the table's KMS key fails or recovers.

    Each outage of the key is therefore timed anew.
    """
    return f"{table.table_id} {0 if table.key_problem is None else table.key_problem.since_ms}"


def _may_be_archived(table: TableInfo) -> bool:
    # Nothing could decrypt the backup of a table whose key is unknown.
    if table.key_problem is None or table.has_unknown_key:
        return False
    # A replica must leave its global table first, and a strongly consistent replica cannot leave on its own.
    return table.global_table is None or not table.global_table.is_strong


class CheckSchedule:
    """Tracks the next check of each table's key, in monotonic time. Updates the job's `refused_ms` in place."""

    def __init__(self, settings: KmsSettings, refused_ms: dict[str, int]) -> None:
        self._settings = settings
        self._refused_ms = refused_ms
        self._due_ms: dict[str, int] = {}
        self._last_refusal_ms: dict[str, int] = {}

    def due(self, tables: Iterable[TableInfo], now_ms: int) -> list[TableInfo]:
        """Return the tables to check now. Drops the state of any table that is not in `tables`."""
        by_name = {_name(table): table for table in tables}
        for known in (self._refused_ms, self._due_ms, self._last_refusal_ms):
            for name in known.keys() - by_name.keys():
                del known[name]
        return [table for name, table in by_name.items() if self._due_ms.get(name, now_ms) <= now_ms]

    def wait_ms(self, now_ms: int) -> int:
        return max(0, min(self._due_ms.values(), default=now_ms + self._settings.check_interval_ms) - now_ms)

    def postpone(self, table: TableInfo, now_ms: int) -> None:
        """Schedule the next key check after one that does not count toward archiving the table, such as a timeout."""
        self._last_refusal_ms.pop(_name(table), None)
        self._due_ms[_name(table)] = now_ms + self._settings.check_interval_ms

    def confirmed(self, table: TableInfo, now_ms: int) -> bool:
        """Record that the KMS has confirmed the state of a table's key. Returns whether to archive the table."""
        if not _may_be_archived(table):
            self.postpone(table, now_ms)
            return False
        name, interval_ms = _name(table), self._settings.check_interval_ms
        self._refused_ms[name] = self._refused_ms.get(name, 0) + now_ms - self._last_refusal_ms.get(name, now_ms)
        self._last_refusal_ms[name] = now_ms
        left_ms = self._settings.archive_after_ms - self._refused_ms[name]
        self._due_ms[name] = now_ms + min(interval_ms, left_ms if left_ms > 0 else OVERDUE_MS)
        return left_ms <= 0
