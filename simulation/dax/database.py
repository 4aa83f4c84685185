"""What a DAX run needs of its database, which is either a model or a simulated storage cluster."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from dax.attribute_lists import ListStore
from dax.cache.record import RecordStore
from dax.operations.tables import Tables
from dynamo.values import Item
from simulation.clock import DriftingClock
from simulation.incarnation import Incarnation
from topology.catalog.tables import TableInfo
from topology.settings.cluster import ClusterSettings

# The only table. Its partition key is `k`, and the attribute `v` identifies the write.
TABLE = "cached"


@dataclass(frozen=True, slots=True)
class Host:
    """A new process, and its access to the database."""

    life: Incarnation
    clock: DriftingClock
    record: RecordStore
    tables: Tables
    lists: ListStore


class Database(Protocol):
    """It reports each change of the table, in order, to the callback that it was created with."""

    settings: ClusterSettings
    table: TableInfo
    # A table with multi-region strong consistency has none.
    has_transactions: bool

    def start(self) -> None:
        """Run the world until the table exists. Raises Violation."""
        ...

    def start_process(self, node_id: str) -> Host: ...

    def end_process(self, host: Host) -> None: ...

    def put(self, item: Item) -> None:
        """Start a write that bypasses DAX."""
        ...

    def begin_faults(self) -> None: ...

    def end_faults(self) -> None:
        """Run the world until the database works again. Raises Violation."""
        ...
