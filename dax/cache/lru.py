"""A node's item cache and query cache: entries with a time to live, evicted in LRU order. Pure.

Invariant: a cache counts the memory of its entries, not just their content, and never holds more than its limit.
"""

from __future__ import annotations

from collections import OrderedDict
from struct import Struct
from typing import Final

# The first byte of a key selects its cache.
ITEM_PREFIX: Final = b"i"
QUERY_PREFIX: Final = b"q"
# Two object headers, the allocator's rounding, a list node, and a share of the old and the new hash table while it is
# rebuilt. `make bench-dax` compares the counted size with the process's memory.
ENTRY_OVERHEAD_BYTES: Final = 400
FOREVER: Final = float("inf")

# An entry starts with the time at which it was stored. A tuple and a float would take 80 bytes more.
_STORED_AT: Final = Struct("d")
_STORED_AT_BYTES: Final = 8
_ITEM_BYTE: Final = ITEM_PREFIX[0]
_FREED_AT_ONCE_MAX: Final = 50_000
# Larger objects come from the C heap, where evictions leave gaps. They count a quarter more.
_POOLED_BYTES_MAX: Final = 512


class Lru:
    """One cache. Its users count the hits and misses."""

    def __init__(self, bytes_max: int, ttl_s: float) -> None:
        self.bytes_max = bytes_max
        self.ttl_s = ttl_s
        self.size_bytes = 0
        self.hits = 0
        self.misses = 0
        self.evictions = 0
        self._entries: OrderedDict[bytes, bytes] = OrderedDict()
        # Freeing a million entries at once would block the event loop.
        self._discarded: list[OrderedDict[bytes, bytes]] = []

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, key: bytes, now_s: float) -> bytes | None:
        """The value, unless it is missing or expired. Hot path."""
        entry = self._entries.get(key)
        if entry is None:
            return None
        stored_at_s: float = _STORED_AT.unpack_from(entry)[0]
        if now_s - stored_at_s >= self.ttl_s:
            self.drop(key)
            return None
        self._entries.move_to_end(key)
        return entry[_STORED_AT_BYTES:]

    def stored_at_s(self, key: bytes) -> float:
        """When an existing entry was stored."""
        stored_at_s: float = _STORED_AT.unpack_from(self._entries[key])[0]
        return stored_at_s

    def put(self, key: bytes, value: bytes, stored_at_s: float) -> None:
        """Replace the entry. A value that is larger than the whole cache only removes it."""
        self.drop(key)
        entry = _STORED_AT.pack(stored_at_s) + value
        size_bytes = _size_of(key, entry)
        if size_bytes > self.bytes_max or not self.ttl_s:
            return
        while self.size_bytes + size_bytes > self.bytes_max:
            oldest_key, oldest = self._entries.popitem(last=False)
            self.size_bytes -= _size_of(oldest_key, oldest)
            self.evictions += 1
        self._entries[key] = entry
        self.size_bytes += size_bytes

    def drop(self, key: bytes) -> None:
        entry = self._entries.pop(key, None)
        if entry is not None:
            self.size_bytes -= _size_of(key, entry)

    def clear(self) -> None:
        """Remove all entries. Calls of `free_some` release their memory."""
        if self._entries:
            self._discarded.append(self._entries)
            self._entries, self.size_bytes = OrderedDict(), 0

    def free_some(self) -> bool:
        """Free some of the entries that `clear` removed. Returns whether any are left."""
        if self._discarded:
            entries = self._discarded[-1]
            for _ in range(min(len(entries), _FREED_AT_ONCE_MAX)):
                entries.popitem()
            if not entries:
                self._discarded.pop()
        return bool(self._discarded)


def _size_of(key: bytes, entry: bytes) -> int:
    content_bytes = len(key) + len(entry)
    gap_bytes = content_bytes // 4 if content_bytes > _POOLED_BYTES_MAX else 0
    return content_bytes + gap_bytes + ENTRY_OVERHEAD_BYTES


class Caches:
    """Both caches of a node."""

    def __init__(self, item_bytes_max: int, query_bytes_max: int) -> None:
        self.items = Lru(item_bytes_max, FOREVER)
        self.queries = Lru(query_bytes_max, 0.0)
        # Until this time, no write can be acknowledged without this node's knowledge.
        self.lease_until_s = 0.0

    def of(self, key: bytes) -> Lru:
        return self.items if key[0] == _ITEM_BYTE else self.queries

    def hit(self, key: bytes, now_s: float) -> bytes | None:
        """The value, if this node may serve it by itself. A hit is counted, but a miss is not. Hot path."""
        if now_s >= self.lease_until_s:
            return None
        cache = self.of(key)
        value = cache.get(key, now_s)
        if value is not None:
            cache.hits += 1
        return value

    def set_ttls(self, item_ttl_ms: int, query_ttl_ms: int) -> None:
        """Applies to existing entries too. As on AWS, 0 keeps items forever, but turns the query cache off."""
        self.items.ttl_s = item_ttl_ms / 1000 if item_ttl_ms else FOREVER
        self.queries.ttl_s = query_ttl_ms / 1000
        if not query_ttl_ms:
            self.queries.clear()

    def clear(self) -> None:
        self.items.clear()
        self.queries.clear()
