"""The marks that say which rows of a partition are encrypted. node.encryption.store acts on them.

Marks are replicated like all other state, and come first in a snapshot. Invariant: when a table or index is marked, the
write batch holds none of its rows that contain a partition key. A new table or index has no rows yet. For an existing
one, the batch is written to the store before the mark is added.
"""

from typing import Final

from dynamo.indexes import IndexDefinition, IndexKind
from node.storage import keyspace
from replication.ports import Family, Store
from wire import catalog_pb2, log_pb2

_OWN_RECORDS_ID: Final = 0


class EncryptionMarks:
    """The marks that record which of a partition's tables, indexes and region outboxes are encrypted.

    A mark is stored under the id of what it marks. Its value is two bytes: the layout of the rows, and `is_final`.
    """

    def __init__(self, store: Store, prefix: bytes, rows_prefix: bytes) -> None:
        self._store = store
        self._prefix = prefix
        self._other_prefix = b"" if rows_prefix == prefix else rows_prefix
        self._layouts: dict[int, int] = {}
        # By id, whether the mark is final (EncryptTable.is_final).
        self.tables: dict[int, bool] = {}
        # Not replicated: the tables whose final mark this replica has applied since its node last purged its files.
        self.to_purge: set[int] = set()

    def load(self, own: dict[bytes, bytes]) -> None:
        """Load the marks from the partition's own records, which are keyed by logical key."""
        for key, value in own.items():
            if key.startswith(keyspace.ENCRYPTION_MARK):
                marked = keyspace.last_number(key)
                self._layouts[marked], self.tables[marked] = value[0], bool(value[1])

    @property
    def is_started(self) -> bool:
        return _OWN_RECORDS_ID in self.tables

    def start(self) -> None:
        """Mark the partition's own records as encrypted.

        This mark is never removed, so a replica that installs any later snapshot enables encryption too.
        """
        self.mark_values(_OWN_RECORDS_ID)

    def mark_table(self, command: log_pb2.EncryptTable) -> None:
        is_number = command.partition_key_type == catalog_pb2.KEY_N
        layout = keyspace.NUMBER_KEYED_ROWS if is_number else keyspace.BYTES_KEYED_ROWS
        self._mark(command.table_id, layout, is_final=command.is_final)
        if command.is_final:
            self.to_purge.add(command.table_id)

    def mark_index(self, table_id: int, index: IndexDefinition) -> None:
        """Give an index an encryption mark if its table has one."""
        if index.kind is not IndexKind.GLOBAL:
            self.mark_like_table(table_id, index.index_id)
        elif table_id in self.tables:
            self.mark_values(index.index_id)

    def mark_like_table(self, table_id: int, rows_id: int) -> None:
        """If the table is marked as encrypted, mark the rows under `rows_id` too, with the table's key layout.

        `rows_id` identifies a local index of the table, or the outbox under which a global table stores item versions.
        """
        if table_id in self.tables:
            self._mark(rows_id, self._layouts[table_id], is_final=False)

    def mark_values(self, rows_id: int) -> None:
        """Mark the rows under `rows_id` as having encrypted values. Their keys are stored unchanged."""
        self._mark(rows_id, keyspace.OPAQUE_ROWS, is_final=False)

    def _mark(self, rows_id: int, layout: int, *, is_final: bool) -> None:
        if rows_id not in self.tables or (is_final and not self.tables[rows_id]):
            self._layouts[rows_id], self.tables[rows_id] = layout, is_final
            mark = bytes([layout, is_final]) + (b"" if rows_id == _OWN_RECORDS_ID else self._other_prefix)
            self._store.put(Family.DATA, self._prefix + keyspace.encryption_mark_key(rows_id), mark)

    def drop(self, rows_id: int) -> None:
        """Remove the mark for rows that have been deleted."""
        if self.tables.pop(rows_id, None) is not None:
            del self._layouts[rows_id]
            self._store.delete(Family.DATA, self._prefix + keyspace.encryption_mark_key(rows_id))
