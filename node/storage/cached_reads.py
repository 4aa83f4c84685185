"""The reads of node.storage.rocks that never wait for the disk, and the loads that they ask for."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from node.storage.read_ahead import DISK_PROBE, ReadAhead
from node.storage.recent_loads import RecentLoads
from replication.ports import Family, Miss, Pairs, StoreReader


class CachedReads:
    def __init__(
        self, store: StoreReader, families: list[Any], read_ahead: ReadAhead, wall_ms: Callable[[], int]
    ) -> None:
        """`families` is the store's own list of column families, which it empties when it is closed."""
        self._store = store
        self._families = families
        self._read_ahead = read_ahead
        self._recent = RecentLoads(wall_ms)

    def get(self, family: Family, key: bytes) -> bytes | None:
        # This is a get that searches only the memtables and the block cache.
        found = self._families[family].key_may_exist(key, True)
        value: bytes | None = found[1]
        # An empty value proves nothing: RocksDB also returns one if an index block is not cached.
        if value:
            return value
        # RocksDB reports an error as an absent key. A get tells them apart, and needs no more than the cached blocks.
        return self._recent.get(self._store, family, key) if found[0] else self._store.get(family, key)

    def scan(self, family: Family, start: bytes, end: bytes, backward: bool) -> Pairs:
        return self._recent.scan(self._store, family, start, end, backward)

    def load(self, misses: list[Miss]) -> None:
        keys: dict[Family, list[bytes]] = {}
        for miss in misses:
            if miss.end:
                self._recent.add_range(miss.family, *self._read_ahead.load(miss))
            elif miss == DISK_PROBE:
                self._read_ahead.probe()
            else:
                keys.setdefault(miss.family, []).append(miss.key)
        for family, of_family in keys.items():
            # If the multi-get fails, the repeated read fails too, and reports that on the event loop.
            with suppress(Exception):
                self._families[family].get(of_family)
            self._recent.add_keys(family, of_family)
