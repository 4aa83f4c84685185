"""The database interface of a DAX run, implemented by a model and by a simulated storage cluster."""

from dataclasses import dataclass
from typing import Protocol

from dax.attribute_lists import ListStore
from dax.cache.record import RecordStore
from dax.operations.tables import Tables
from dynamo.values import Item
from simulation.base.clock import DriftingClock
from simulation.base.incarnation import Incarnation
from topology.catalog.tables import TableInfo
from topology.settings.cluster import ClusterSettings

# The only table. Its partition key is `k`, and the attribute `v` identifies the write.
TABLE = "cached"


@dataclass(frozen=True, slots=True)
class Host:
    """A newly started cache process, with its clock and its clients of the database."""

    life: Incarnation
    clock: DriftingClock
    record: RecordStore
    tables: Tables
    lists: ListStore


class Database(Protocol):
    """The database behind the cache. It reports every change of the table, in order, to a callback."""

    settings: ClusterSettings
    table: TableInfo
    # False for a table with multi-region strong consistency.
    has_transactions: bool

    def start(self) -> None:
        """Run the simulation until the table exists. Raises Violation."""
        ...

    def start_process(self, node_id: str) -> Host: ...

    def end_process(self, host: Host) -> None: ...

    def put(self, item: Item) -> None:
        """Start a write that bypasses DAX."""
        ...

    def begin_faults(self) -> None: ...

    def end_faults(self) -> None:
        """Run the simulation until the database is available again. Raises Violation."""
        ...
