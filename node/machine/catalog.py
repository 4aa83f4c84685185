"""The state machine of the catalog group, whose log entries hold catalog commands instead of items.

The rules are in topology.catalog.state_machine, which is pure and total. Below CATALOG_CHANGES_LEVEL, the catalog is
stored as one record. From then on, each table and stream is a Catalog message of its own, and the concatenation of all
records is the whole catalog. Invariant: a change is written in the same batch as the applied index.
"""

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
from wire.levels import CATALOG_CHANGES_LEVEL

_NO_HEAD = catalog_pb2.Catalog()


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
        self._is_one_record = False
        self._changed = changed
        self._newest = newest
        super().__init__(store, group_id, hybrid_clock)

    def _use_generation(self, generation: Generation, own: dict[bytes, bytes], /) -> None:
        super()._use_generation(generation, own)
        self.catalog = CatalogState()
        self.catalog.restore(b"".join(own[key] for key in sorted(own) if key.startswith(keyspace.CATALOG)))
        self.catalog.records.end_update()
        head = catalog_pb2.Catalog.FromString(own.get(keyspace.CATALOG, b""))
        self._is_one_record = head.level < CATALOG_CHANGES_LEVEL or bool(head.tables or head.streams)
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

    def get_catalog(self, since_version: int, /) -> bytes:
        return self.catalog.records.update_for(since_version).SerializeToString()

    def _save(self) -> None:
        records, key = self.catalog.records, self._prefix + keyspace.CATALOG
        replaced = records.end_update()
        was_one_record, self._is_one_record = self._is_one_record, records.head.level < CATALOG_CHANGES_LEVEL
        if self._is_one_record:
            self._store.put(Family.DATA, key, self.catalog.snapshot())
        else:
            self._store.put(Family.DATA, key, records.head.SerializeToString(deterministic=True))
            for record_id in records.ids() if was_one_record else [*replaced.tables, *replaced.streams]:
                if value := records.with_records(_NO_HEAD, [record_id]).SerializeToString(deterministic=True):
                    self._store.put(Family.DATA, key + record_id.to_bytes(8), value)
                else:
                    self._store.delete(Family.DATA, key + record_id.to_bytes(8))
        self._changed()


class _CatalogApplier(EntryApplier):
    def __init__(
        self, generation: Generation, history: History, commands: Callable[[log_pb2.LogEntry], object]
    ) -> None:
        super().__init__(generation, history)
        self._commands = commands

    def apply(self, entry: log_pb2.LogEntry, _index: int, _hybrid_time: int, /) -> object:
        return self._commands(entry)
