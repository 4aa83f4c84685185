"""Remembers the keys and ranges that threads have just read from disk, and that the page cache therefore holds. Pure.

The record only decides where a read runs, never what it returns. If it is wrong, a read blocks the event loop or takes
a needless detour through a thread.
"""

import threading
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from typing import Final

from replication.ports import Family, Miss, NotCached, Pairs, StoreReader

# Everything is forgotten after this time or this many bytes, because the page cache may have dropped it by then.
KEPT_MS: Final = 30_000
LOADED_BYTES_MAX: Final = 256 * 1024 * 1024
# A request that needs several loads must not lose the first ones, however busy the disk is.
KEPT_MS_MIN: Final = 3000
# Each load counts as at least this much, which bounds the number of keys and ranges.
_LOAD_BYTES_MIN: Final = 16 * 1024


class RecentLoads:
    """Thread-safe."""

    def __init__(self, wall_ms: Callable[[], int], kept_ms: int = KEPT_MS) -> None:
        self._wall_ms = wall_ms
        self._kept_ms = kept_ms
        self._lock = threading.Lock()
        self._since_ms = 0
        self._loaded_bytes = 0
        self._keys: set[tuple[Family, bytes]] = set()
        # By family, the starts and ends of disjoint ranges in turn, in ascending order.
        self._bounds: dict[Family, list[bytes]] = {}

    def _is_current(self) -> bool:
        return 0 <= self._wall_ms() - self._since_ms < self._kept_ms

    def _count(self, size_bytes: int) -> None:
        is_full = self._loaded_bytes >= LOADED_BYTES_MAX and self._wall_ms() - self._since_ms >= KEPT_MS_MIN
        if is_full or not self._is_current():
            self._keys, self._bounds = set(), {}
            self._since_ms, self._loaded_bytes = self._wall_ms(), 0
        self._loaded_bytes += max(size_bytes, _LOAD_BYTES_MIN)

    def add_keys(self, family: Family, keys: list[bytes]) -> None:
        with self._lock:
            self._count(len(keys) * _LOAD_BYTES_MIN)
            self._keys.update([(family, key) for key in keys])

    def add_range(self, family: Family, start: bytes, end: bytes, size_bytes: int = 0) -> None:
        """Record that the keys in [start, end) were loaded. Ranges that overlap or touch are merged."""
        with self._lock:
            self._count(size_bytes)
            bounds = self._bounds.setdefault(family, [])
            first, last = bisect_left(bounds, start), bisect_right(bounds, end)
            bounds[first:last] = ([] if first % 2 else [start]) + ([] if last % 2 else [end])

    def get(self, store: StoreReader, family: Family, key: bytes) -> bytes | None:
        """Read a key from `store` if it was loaded. Raises NotCached otherwise."""
        if (family, key) in self._keys and self._is_current():
            return store.get(family, key)
        raise NotCached([Miss(family, key)])

    def scan(self, store: StoreReader, family: Family, start: bytes, end: bytes, backward: bool) -> Pairs:
        """Scan `store` as far as the range was loaded. This call or the iterator raises NotCached there."""
        if start >= end:
            return iter(())
        with self._lock:
            bounds = self._bounds.get(family, [])
            at = bisect_left(bounds, end) if backward else bisect_right(bounds, start)
            if not (at % 2 and self._is_current()):
                raise NotCached([Miss(family, start, end, backward)])
            first, last = bounds[at - 1], bounds[at]
        pairs = store.scan_back(family, start, end) if backward else store.scan(family, start, end)
        if first <= start and end <= last:
            return pairs
        return self._within(pairs, first, last, Miss(family, start, end, backward))

    def _within(self, pairs: Pairs, first: bytes, last: bytes, whole: Miss) -> Pairs:
        """Yield the pairs in [first, last), and the next one, which the iterator reads anyway.

        It may skip many deleted rows to find that pair, and must not have to do so again after each load.
        """
        for pair in pairs:
            yield pair
            key = pair[0]
            if not first <= key < last:
                self.add_range(whole.family, min(key, last), max(key + b"\0", first))
                start, end = (whole.key, key) if whole.backward else (key + b"\0", whole.end)
                if start < end:
                    raise NotCached([Miss(whole.family, start, end, whole.backward)])
