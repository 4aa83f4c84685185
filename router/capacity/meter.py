"""Accumulates this process's consumed capacity and request metrics until services.capacity drains them.

Invariant: the meter reads no clock and has no timer, so an idle process stays idle.
"""

from collections.abc import Callable
from typing import Final

from dynamo.throttling import THROTTLING_CODES
from router.capacity.usage import Summary, Usage
from router.counts import Subject
from router.routing.catalog_copy import CatalogCopy
from topology.catalog.capacity import account_id, capacity_of, rules_of
from topology.catalog.tables import SYSTEM_REGION
from topology.settings.capacity import CapacitySettings

# Usage records between two drains. Further tables and indexes are not counted.
USAGES_MAX: Final = 20_000
# Series of request metrics between two drains. Further series are not counted.
SUMMARIES_MAX: Final = 50_000
_REGION_CHARACTERS_MAX: Final = 64
_SYSTEM_ERROR_CODES: Final = frozenset({"InternalServerError", "ServiceUnavailable"})


class Meter:
    def __init__(self, copy: CatalogCopy, settings: CapacitySettings, random: Callable[[], float]) -> None:
        self._copy = copy
        self._settings = settings
        self._random = random
        # Keyed by the id of the table or global index.
        self._reads: dict[int, Usage] = {}
        self._writes: dict[int, Usage] = {}
        # Keyed by (table id, metric name, operation). UserErrors has the region in place of the operation.
        self._summaries: dict[tuple[int, str, str], Summary] = {}
        # Called just before the first event after a drain is counted. It must not drain the meter itself.
        self.on_first_event: Callable[[], None] | None = None

    def usage(self, table_id: int, resource_id: int, is_write: bool) -> Usage | None:
        """Return the record to count an event in, or None for an internal or deleted table or index. Hot path."""
        usage = (self._writes if is_write else self._reads).get(resource_id)
        return usage if usage is not None else self._new_usage(table_id, resource_id, is_write)

    def drain(self) -> list[Usage]:
        """Return and reset the consumed capacity."""
        drained = [*self._reads.values(), *self._writes.values()]
        self._reads, self._writes = {}, {}
        return drained

    def count_request(self, operation: str, subject: Subject, error_code: str, elapsed_s: float) -> None:
        """Record the metrics of a completed client request. `error_code` is empty on success. Hot path."""
        operation += subject.dimension
        if not error_code:
            for table_id in subject.table_ids:
                self.sample(table_id, "SuccessfulRequestLatency", operation, elapsed_s * 1000.0)
                for name, amount in subject.returned:
                    self.sample(table_id, name, operation, float(amount))
        elif error_code in _SYSTEM_ERROR_CODES:
            for table_id in subject.table_ids:
                self.sample(table_id, "SystemErrors", operation, 1.0)
        elif error_code != "ConditionalCheckFailedException" and error_code not in THROTTLING_CODES:
            self.sample(account_id(self._copy.catalog), "UserErrors", subject.region[:_REGION_CHARACTERS_MAX], 1.0)

    def sample(self, table_id: int, name: str, operation: str, value: float) -> None:
        """Add a value to a request metric, unless the table is an internal one. Hot path."""
        summary = self._summaries.get((table_id, name, operation))
        if summary is not None:
            summary.add(value)
            return
        table = self._copy.tables.by_id.get(table_id)
        is_internal = table is not None and table.region == SYSTEM_REGION
        if not is_internal and len(self._summaries) < SUMMARIES_MAX:
            self._before_event()
            self._summaries[table_id, name, operation] = Summary(value)

    def drain_requests(self) -> dict[tuple[int, str, str], Summary]:
        """Return and reset the request metrics."""
        drained, self._summaries = self._summaries, {}
        return drained

    def _before_event(self) -> None:
        if not (self._reads or self._writes or self._summaries) and self.on_first_event is not None:
            self.on_first_event()

    def _new_usage(self, table_id: int, resource_id: int, is_write: bool) -> Usage | None:
        table, partition_map = self._copy.tables.by_id.get(table_id), self._copy.partition_map
        count = len(self._reads) + len(self._writes)
        if table is None or partition_map is None or table.region == SYSTEM_REGION or count >= USAGES_MAX:
            return None
        index = next((index for index in table.global_indexes if index.index_id == resource_id), None)
        if index is None and resource_id != table_id:
            return None
        rules = rules_of(capacity_of(table, index, is_write=is_write), self._settings, partition_map.founding_count)
        self._before_event()
        usage = Usage(table_id, resource_id, is_write, rules.slices, self._random)
        (self._writes if is_write else self._reads)[resource_id] = usage
        return usage
