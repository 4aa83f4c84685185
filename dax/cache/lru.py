"""A node's item cache and query cache: entries with a time to live, evicted in LRU order. Pure.

Invariant: a cache counts the memory of its entries, not just their content, and never holds more than its limit.
"""

from collections import OrderedDict
from struct import Struct
from typing import Final
from zlib import crc32

# The first byte of a key selects its cache.
ITEM_PREFIX: Final = b"i"
QUERY_PREFIX: Final = b"q"
# Two object headers, the allocator's rounding, a list node, and a share of the hash table. `make bench-dax` compares
# the counted size with the process's memory.
ENTRY_OVERHEAD_BYTES: Final = 400
FOREVER: Final = float("inf")
# A larger cache is divided by the hash of the key, because rebuilding one large hash table would block the event loop.
SHARD_BYTES: Final = 32 * 1024 * 1024

# An entry starts with the time at which it was stored. A tuple and a float would take 80 bytes more.
_STORED_AT: Final = Struct("d")
_STORED_AT_BYTES: Final = 8
_ITEM_BYTE: Final = ITEM_PREFIX[0]
# Python keeps objects of up to 512 bytes in pools that larger objects cannot reuse. Large entries are therefore stored
# in pieces. Otherwise, a cache could take twice its limit after the typical size of its entries has changed.
_PIECE_BYTES: Final = 479
# Freed pools are rarely returned to the system. Pieces count extra, to allow for the hash tables of later entries.
_PIECE_WEIGHT_PERCENT: Final = 160

_Entry = bytes | tuple[bytes, ...]


def _size_of(key: bytes, entry: _Entry) -> int:
    if isinstance(entry, bytes):
        return len(key) + len(entry) + ENTRY_OVERHEAD_BYTES
    whole_bytes = (len(entry) - 1) * _PIECE_BYTES + len(entry[-1])
    return len(key) + whole_bytes * _PIECE_WEIGHT_PERCENT // 100 + ENTRY_OVERHEAD_BYTES


class _Shard:
    def __init__(self) -> None:
        self.entries: OrderedDict[bytes, _Entry] = OrderedDict()
        self.size_bytes = 0
        self.entries_peak = 0


class Lru:
    """An LRU cache with a TTL and a memory limit. Callers update `hits` and `misses`."""

    def __init__(self, bytes_max: int, ttl_s: float) -> None:
        self.bytes_max = bytes_max
        self.ttl_s = ttl_s
        self.hits = 0
        self.misses = 0
        self.evictions = 0
        self._shards = [_Shard() for _ in range(max(1, bytes_max // SHARD_BYTES))]
        self._shard_bytes_max = bytes_max // len(self._shards)
        # Shards that `clear` removed. Freeing a million entries at once would block the event loop.
        self._discarded: list[_Shard] = []

    def __len__(self) -> int:
        return sum(len(shard.entries) for shard in self._shards)

    @property
    def size_bytes(self) -> int:
        return sum(shard.size_bytes for shard in self._shards)

    def _shard_of(self, key: bytes) -> _Shard:
        return self._shards[crc32(key) % len(self._shards)]

    def get(self, key: bytes, now_s: float) -> bytes | None:
        """The value, unless it is missing or expired. Hot path."""
        entries = self._shard_of(key).entries
        entry = entries.get(key)
        if entry is None:
            return None
        whole = entry if isinstance(entry, bytes) else b"".join(entry)
        stored_at_s: float = _STORED_AT.unpack_from(whole)[0]
        if now_s - stored_at_s >= self.ttl_s:
            self.drop(key)
            return None
        entries.move_to_end(key)
        return whole[_STORED_AT_BYTES:]

    def stored_at_s(self, key: bytes) -> float:
        """When an existing entry was stored."""
        entry = self._shard_of(key).entries[key]
        stored_at_s: float = _STORED_AT.unpack_from(entry if isinstance(entry, bytes) else entry[0])[0]
        return stored_at_s

    def put(self, key: bytes, value: bytes, stored_at_s: float) -> None:
        """Store a value. If it is too large for the cache, the old entry is removed and nothing is stored."""
        self.drop(key)
        whole = _STORED_AT.pack(stored_at_s) + value
        entry: _Entry = whole
        if len(whole) > _PIECE_BYTES:
            entry = tuple([whole[at : at + _PIECE_BYTES] for at in range(0, len(whole), _PIECE_BYTES)])
        shard, size_bytes = self._shard_of(key), _size_of(key, entry)
        if size_bytes > self._shard_bytes_max or not self.ttl_s:
            return
        while shard.size_bytes + size_bytes > self._shard_bytes_max:
            oldest_key, oldest = shard.entries.popitem(last=False)
            shard.size_bytes -= _size_of(oldest_key, oldest)
            self.evictions += 1
        shard.entries[key] = entry
        shard.size_bytes += size_bytes
        shard.entries_peak = max(shard.entries_peak, len(shard.entries))
        if len(shard.entries) < shard.entries_peak // 2:
            # A dict does not shrink when entries are deleted, so copy it.
            shard.entries, shard.entries_peak = shard.entries.copy(), len(shard.entries)

    def drop(self, key: bytes) -> None:
        shard = self._shard_of(key)
        entry = shard.entries.pop(key, None)
        if entry is not None:
            shard.size_bytes -= _size_of(key, entry)

    def clear(self) -> None:
        """Remove all entries. Calls of `free_some` release their memory."""
        self._discarded += [shard for shard in self._shards if shard.entries]
        self._shards = [_Shard() if shard.entries else shard for shard in self._shards]

    def free_some(self) -> bool:
        """Free one of the shards that `clear` removed. Returns whether any are left."""
        if self._discarded:
            self._discarded.pop()
        return bool(self._discarded)


class Caches:
    def __init__(self, item_bytes_max: int, query_bytes_max: int) -> None:
        self.items = Lru(item_bytes_max, FOREVER)
        self.queries = Lru(query_bytes_max, 0.0)
        # Until this time, no write can be acknowledged before this node has invalidated its keys.
        self.lease_until_s = 0.0

    def of(self, key: bytes) -> Lru:
        return self.items if key[0] == _ITEM_BYTE else self.queries

    def hit(self, key: bytes, now_s: float) -> bytes | None:
        """Return a cached value if this node holds a lease, or else None. Counts hits but not misses. Hot path."""
        if now_s >= self.lease_until_s:
            return None
        cache = self.of(key)
        value = cache.get(key, now_s)
        if value is not None:
            cache.hits += 1
        return value

    def set_ttls(self, item_ttl_ms: int, query_ttl_ms: int) -> None:
        """Set the TTLs, also for existing entries. As on AWS, 0 keeps items forever, but disables the query cache."""
        self.items.ttl_s = item_ttl_ms / 1000 if item_ttl_ms else FOREVER
        self.queries.ttl_s = query_ttl_ms / 1000
        if not query_ttl_ms:
            self.queries.clear()

    def clear(self) -> None:
        self.items.clear()
        self.queries.clear()
