"""One generation of a partition's state: a key range in the store, and the records from it that are cached in memory.

A replica has one current generation (node.machine.state), and stages an incoming snapshot as the next generation
(node.machine.installer). Generation numbers are local to the replica. A logical key omits the generation's prefix.
"""

import heapq
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

from node.machine.encryption import EncryptionMarks
from node.machine.indexes import IndexRecords, OutboxRecord, decode_outbox_record
from node.machine.lineage import Lineage
from node.machine.requests import RequestMemory, RequestRecord, decode_request_record
from node.machine.transactions import TransactionRecords
from node.storage import keyspace
from node.storage.shared_rows import Section, delete_share, share_of, tables_section, tokens_section
from replication.ports import Family, Store

# The column families that hold replicated state, in the order of their logical keys. All use the same prefix.
STATE_FAMILIES: Final = (Family.DATA, Family.HISTORY, Family.OUTBOX)


class Generation:
    """One complete copy of a partition's state. Its caches are empty until `load` or `load_stored` is called."""

    def __init__(self, store: Store, group_id: int, number: int, shared_prefix: bytes = b"") -> None:
        """`shared_prefix` is the prefix of the rows, if other partitions share it (node.storage.shared_prefixes)."""
        self.store = store
        self.group_id = group_id
        self.number = number
        self.prefix = keyspace.prefix(group_id, number)
        # The ids of tables and indexes whose rows have been deleted.
        self.dropped_tables: set[int] = set()
        self.lineage = Lineage(store, self.prefix, shared_prefix)
        self.encryption = EncryptionMarks(store, self.prefix, self.lineage.rows_prefix)
        self.indexes = IndexRecords(store, self.dropped_tables, self.encryption, self.lineage)
        self.requests = RequestMemory(store)
        self.transactions = TransactionRecords(store, group_id, self.lineage)

    def load(
        self,
        own: dict[bytes, bytes],
        outbox: list[tuple[int, OutboxRecord]],
        requests: list[RequestRecord | int],
        transactions: Iterable[tuple[bytes, bytes]],
    ) -> None:
        """Fill the caches. `own` holds the partition's own records (table 0), by logical key."""
        self.dropped_tables.update(
            [int.from_bytes(key[-8:], "big") for key in own if key.startswith(keyspace.DROPPED_TABLE)]
        )
        self.lineage.load(own)
        self.encryption.load(own)
        self.indexes.load(own)
        self.indexes.load_outbox(outbox)
        self.requests.load(requests)
        self.transactions.load(transactions)

    def load_stored(self) -> dict[bytes, bytes]:
        """Fill the caches from the store, and return the partition's own records."""
        own = self.stored_records()
        outbox = [decode_outbox_record(key, value) for key, value in self._scan_outbox_family(keyspace.OUTBOX)]
        requests = [decode_request_record(key, value) for key, value in self._scan_outbox_family(keyspace.REQUESTS)]
        self.load(own, outbox, requests, self._scan_outbox_family(keyspace.TRANSACTIONS))
        return own

    def stored_records(self) -> dict[bytes, bytes]:
        start = self.prefix + keyspace.OWN_RECORDS
        pairs = self.store.scan(Family.DATA, start, keyspace.after(start))
        return {key[keyspace.PREFIX_BYTES :]: value for key, value in pairs}

    def _scan_outbox_family(self, table: bytes) -> Iterator[tuple[bytes, bytes]]:
        """The records of a table in the OUTBOX column family, by logical key."""
        start = self.prefix + table
        _, end = keyspace.generation_range(self.group_id, self.number)
        for key, value in self.store.scan(Family.OUTBOX, start, end):
            if not key.startswith(start):
                return
            yield key[len(self.prefix) :], value

    def snapshot(self, hybrid_time: int, deferred: Iterator[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
        """Yield the hybrid time, then all pairs by logical key. `deferred` holds the stream rows not stored yet."""
        start, end = keyspace.generation_range(self.group_id, self.number)
        # Open the scans now, so that they show the current state no matter when they are read.
        items, history, outbox = [self.store.scan(family, start, end) for family in STATE_FAMILIES]
        if self.lineage.is_shared:
            items = chain(self._replicated_records(), self._share(tables_section(self.lineage.rows_prefix)))
            rest = self.store.scan(Family.OUTBOX, self.prefix + keyspace.TRANSACTIONS, end)
            outbox = chain(self._share(tokens_section(self.lineage.rows_prefix)), rest)
        return _snapshot_pairs(hybrid_time, len(start), chain(items, heapq.merge(history, deferred), outbox))

    def _replicated_records(self) -> list[tuple[bytes, bytes]]:
        pairs = [(self.prefix + key, value) for key, value in self.stored_records().items()]
        return [
            (key, value[: keyspace.MARK_BYTES] if keyspace.is_encryption_mark(key) else value) for key, value in pairs
        ]

    def _share(self, section: Section) -> Iterator[tuple[bytes, bytes]]:
        return share_of(self.store.freeze(section.family), section, self.lineage.first_hash, self.lineage.end)

    def delete(self) -> None:
        """Add the deletion of this generation to the batch. No other partition may be using the prefix of its rows."""
        for prefix in sorted({self.prefix, self.lineage.rows_prefix}):
            for family in STATE_FAMILIES:
                self.store.delete_range(family, prefix, keyspace.after(prefix))

    def delete_own_share(self) -> None:
        """Delete this generation except other partitions' rows. The batch must hold no rows of this partition."""
        store, prefix, lineage = self.store, self.prefix, self.lineage
        delete_share(store, lineage.rows_prefix, lineage.first_hash, lineage.end)
        store.delete_range(Family.DATA, prefix, prefix + keyspace.after(keyspace.OWN_RECORDS))
        store.delete_range(Family.HISTORY, prefix, keyspace.after(prefix))
        store.delete_range(Family.OUTBOX, prefix + keyspace.TRANSACTIONS, keyspace.after(prefix))


def ranges_around(group_id: int, kept: Iterable[bytes]) -> Iterator[tuple[bytes, bytes]]:
    """The key ranges of all generations of a group, except those with the `kept` prefixes."""
    start, end = keyspace.group_range(group_id)
    for prefix in sorted(set(kept)):
        if start < prefix:
            yield start, prefix
        start = keyspace.after(prefix)
    yield start, end


def _snapshot_pairs(
    hybrid_time: int, prefix_length: int, pairs: Iterator[tuple[bytes, bytes]]
) -> Iterator[tuple[bytes, bytes]]:
    yield b"", hybrid_time.to_bytes(8, "big")
    for key, value in pairs:
        yield key[prefix_length:], value
