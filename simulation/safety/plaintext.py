"""Checks that no disk and no archive object contains plaintext of a table that is reported as encrypted.

A row is attributed to a table by its key. Logs, outboxes, stream records, the catalog and the archive mix tables, so
they are checked only while every table that the cluster ever had is encrypted. One exception lasts until the first
purge: a log entry written before the cluster had a root key may hold plaintext, because the request in that entry
created no table. The checks share no code with the encryption.
"""

import re
import struct
from collections.abc import Callable, Mapping
from compression import zstd
from dataclasses import replace
from typing import Any

from dynamo.keys import PARTITION_HASH_BYTES, combined_hash, delimited_end
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from replication.ports import Family
from simulation.base.table import TABLE_KEY
from simulation.base.world import World
from wire import catalog_pb2 as pb

# The last elements of every vector that a workload writes.
VECTOR_MARKER = (0.7, -0.3)
_PACKED = re.escape(struct.pack("<2f", *VECTOR_MARKER))
# Matches the start of any item attribute, a key attribute in a table definition, or a packed vector.
_MARKER = re.compile(rb'\w":\{"[SN]":"|\x05\n\x01[gkv]\x10\x01|"AttributeName"|' + _PACKED)
_ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"
_ALL_KEYS = b"", b"\xff" * 64


def has_partition_key(item_key: bytes, hash_key: bytes) -> bool:
    """Whether the key of an item or index entry is a hash followed by the string that was hashed."""
    end = delimited_end(False, item_key, PARTITION_HASH_BYTES)
    if end < 0:
        return False
    of_global_index = combined_hash(item_key[PARTITION_HASH_BYTES:end])
    return item_key.startswith(of_global_index) or replace(TABLE_KEY, hash_key=hash_key).rehashed(item_key) == item_key


def _is_encrypted(table: pb.Table) -> bool:
    return table.encryption == pb.ENCRYPTED or bool(table.hash_key)


class WatchedStore:
    """Wraps a node's raw store, and passes every write to a check before applying it."""

    def __init__(self, store: MemoryStore, check: Callable[[Family, bytes, bytes], None]) -> None:
        self._store = store
        self._check = check

    def put(self, family: Family, key: bytes, value: bytes) -> None:
        self._check(family, key, value)
        self._store.put(family, key, value)

    def delete(self, family: Family, key: bytes) -> None:
        self._check(family, key, b"")
        self._store.delete(family, key)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)


class PlaintextChecks:
    """Searches stores and archive objects for plaintext. The check methods raise Violation."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._version = 0
        # The last known state of every table, including deleted ones.
        self._tables: dict[int, pb.Table] = {}
        # The table that each table, index or stream id belongs to, including those of replaced indexes.
        self._owners: dict[int, int] = {}
        self.is_all_encrypted = False
        self._has_root_key = False
        # Log entries from before the cluster had a root key. A purge must remove them, so its start clears this set.
        self._early_entries: set[bytes] = set()
        # The number of writes and stored rows that had to be encrypted.
        self.checked = 0

    def update_catalog(self, catalog: pb.Catalog) -> bool:
        """Record a committed catalog. Return whether a table has just become ENCRYPTED."""
        if catalog.version <= self._version:
            return False
        self._version = catalog.version
        self._has_root_key = bool(catalog.encryption.root_key_id)
        if any(table.encryption == pb.ENCRYPTION_PURGING for table in catalog.tables):
            self._early_entries.clear()
        before = {table_id for table_id, table in self._tables.items() if table.encryption == pb.ENCRYPTED}
        for table in catalog.tables:
            self._tables[table.table_id] = pb.Table(
                name=table.name, encryption=table.encryption, hash_key=table.hash_key
            )
            self._owners |= dict.fromkeys((table.table_id, *(one.index_id for one in table.indexes)), table.table_id)
        self._owners |= {stream.stream_id: stream.table_id for stream in catalog.streams}
        self.is_all_encrypted = bool(self._tables) and all(map(_is_encrypted, self._tables.values()))
        return any(table.encryption == pb.ENCRYPTED and table.table_id not in before for table in catalog.tables)

    def check_pair(self, where: str, family: Family, key: bytes, value: bytes) -> None:
        """Check a key and a value in the form in which the raw store holds them."""
        row_id = int.from_bytes(key[keyspace.PREFIX_BYTES : keyspace.ITEM_HEAD_BYTES], "big")
        table = self._tables.get(self._owners.get(row_id, 0)) if family is Family.DATA else None
        if table is not None and _is_encrypted(table):
            if has_partition_key(key[keyspace.ITEM_HEAD_BYTES :], table.hash_key):
                raise self._world.violation(f"{where} a partition key of the encrypted table {table.name}: {key!r}")
        elif not self.is_all_encrypted:
            if family is Family.LOG and not self._has_root_key:
                self._early_entries.add(value)
            return
        elif value in self._early_entries:
            return
        self.checked += 1
        if _MARKER.search(key) or _MARKER.search(value):
            raise self._world.violation(f"{where} plaintext in {family.name} under {key!r}: {value[:200]!r}")

    def check_stores(self, stores: Mapping[str, MemoryStore]) -> None:
        """Check the data that would survive a power loss on these nodes."""
        for node_id, store in stores.items():
            durable = store.crash()
            for family in Family:
                for key, value in durable.scan(family, *_ALL_KEYS):
                    self.check_pair(f"{node_id} still has", family, key, value)

    def check_object(self, name: str, data: bytes) -> None:
        if self.is_all_encrypted:
            self.checked += 1
            frame_at = data.find(_ZSTD_MAGIC, 0, 16)
            if _MARKER.search(data if frame_at < 0 else zstd.decompress(data[frame_at:])):
                raise self._world.violation(f"the archive has plaintext in {name}")
