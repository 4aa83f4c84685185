"""The state machine of the catalog group, whose log entries hold catalog commands instead of items.

Invariant: the whole catalog is one record, written in the same batch as the applied index. The rules are in
topology.catalog.state_machine, which is pure and total.
"""

from __future__ import annotations

from collections.abc import Callable

from node.machine.applier import EntryApplier
from node.machine.generation import Generation
from node.machine.history import History
from node.machine.state import PartitionState
from node.storage import keyspace
from replication.ports import Family, Store
from runtime.hybrid_clock import HybridClock
from topology.catalog.state_machine import CatalogState
from wire import catalog_pb2, log_pb2


class CatalogPartitionState(PartitionState):
    def __init__(
        self,
        store: Store,
        group_id: int,
        hybrid_clock: HybridClock,
        changed: Callable[[], None],
        newest: Callable[[], catalog_pb2.Catalog | None],
    ) -> None:
        self.catalog = CatalogState()
        self._changed = changed
        self._newest = newest
        super().__init__(store, group_id, hybrid_clock)

    def _use_generation(self, generation: Generation, own: dict[bytes, bytes], /) -> None:
        super()._use_generation(generation, own)
        self.catalog = CatalogState()
        record = own.get(keyspace.CATALOG)
        if record is not None:
            self.catalog.restore(record)
        self._changed()

    def _new_applier(self) -> EntryApplier:
        return _CatalogApplier(self._generation, self.history, self._apply_commands)

    def _apply_commands(self, entry: log_pb2.LogEntry) -> list[catalog_pb2.CatalogResult]:
        results = [self.catalog.apply(command) for command in entry.catalog_commands]
        self._save()
        return results

    def recover_from_quorum_loss(self) -> int:
        """Skip the table ids and catalog versions that lost log entries may have used.

        An id must not be reused, because partitions may still hold rows of a table that the catalog has lost.
        """
        self.catalog.skip_forgotten(self._newest())
        self._save()
        return super().recover_from_quorum_loss()

    def _save(self) -> None:
        self._store.put(Family.DATA, self._prefix + keyspace.CATALOG, self.catalog.snapshot())
        self._changed()


class _CatalogApplier(EntryApplier):
    def __init__(
        self, generation: Generation, history: History, commands: Callable[[log_pb2.LogEntry], object]
    ) -> None:
        super().__init__(generation, history)
        self._commands = commands

    def apply(self, entry: log_pb2.LogEntry, _index: int, _hybrid_time: int, /) -> object:
        return self._commands(entry)
