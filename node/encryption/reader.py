"""Reads a store of which some areas are encrypted, and returns plaintext keys and values in their usual order.

Invariant: a row that fails authentication, or that is plaintext where it must be encrypted, is reported as damage and
never returned.
"""

from collections.abc import Callable
from typing import Final

from node.encryption.areas import (
    END,
    FAMILY_NAMES,
    NOT_STARTED,
    RECORDS_END,
    RECORDS_START,
    Area,
    decode_area,
    range_of,
)
from node.encryption.cache import RowCache
from node.encryption.keys import StoreKeys
from node.encryption.rows import RowCipher, hidden_key, is_encrypted, partition_key_end
from node.storage import keyspace
from node.storage.errors import StoreDamaged
from replication.ports import Family, FrozenScan, Pairs, StoreReader
from runtime.ciphers import NotAuthentic
from runtime.root_key import RootKeyUnavailable

_DATA: Final = Family.DATA
_META: Final = Family.META
_HEAD: Final[int] = keyspace.ITEM_HEAD_BYTES
# The start and end of a Query have the same ring hash, except perhaps for its last bytes.
_QUERY_PREFIX_BYTES: Final[int] = _HEAD + 8


class DecryptingReader:
    """Implements replication.ports.StoreReader. Raises StoreDamaged."""

    def __init__(self, inner: StoreReader, keys: StoreKeys, cache_bytes: int = 1 << 20) -> None:
        """Raises RootKeyUnavailable if the store is encrypted and its key file is missing or outdated."""
        self._reader = inner
        self._get = inner.get
        self.keys = keys
        self.cache = RowCache(cache_bytes)
        # Called before a read raises StoreDamaged.
        self.on_damage: Callable[[StoreDamaged], None] = lambda _: None
        # None as long as nothing is encrypted.
        self.cipher: RowCipher | None = RowCipher(keys.root_key.random_bytes) if keys.keys else None
        # The areas by name, as of the last written batch.
        self.areas: dict[bytes, Area] = {}
        if self.cipher is not None:
            self.cipher.use_keys(keys.keys)
        for key, stored in inner.scan(_META, RECORDS_START, RECORDS_END):
            if self.cipher is None or (is_encrypted(stored) and not any(one in keys.keys for one in stored[1:2])):
                raise RootKeyUnavailable(
                    f"the store is encrypted, but its key file {keys.file.name} is missing or outdated; restore that "
                    "file, or rebuild the node from its peers with --rebuild and an empty data directory"
                )
            self.areas[key[1:]] = decode_area(self._decrypted(self.cipher, key, stored)[1])

    def use_keys(self) -> RowCipher:
        """Load the current store keys into the cipher, and return it."""
        cipher = self.cipher or RowCipher(self.keys.root_key.random_bytes)
        cipher.use_keys(self.keys.keys)
        self.cipher = cipher
        return cipher

    def get(self, family: Family, key: bytes) -> bytes | None:
        return self._get_with(self._get, family, key)

    def _get_with(self, get: Callable[[Family, bytes], bytes | None], family: Family, key: bytes) -> bytes | None:
        cipher = self.cipher
        area = None if cipher is None else self._area_at(self.areas, family, key)
        if cipher is None or area is None:
            return get(family, key)
        is_done = key < area.done_to
        if is_done and (end := partition_key_end(area.layout, key)) >= 0:
            key = hidden_key(key, end)
        stored = get(family, key)
        if stored is None or not (is_done or is_encrypted(stored)):
            return stored
        try:
            return self.cache.decrypt_row(cipher, key, stored)[1]
        except NotAuthentic as error:
            raise self._damage(key) from error

    def scan(self, family: Family, start: bytes, end: bytes) -> Pairs:
        if self.cipher is None:
            return self._reader.scan(family, start, end)
        return self._scan(self.cipher, self._reader.scan, family, start, end)

    def scan_back(self, family: Family, start: bytes, end: bytes) -> Pairs:
        if self.cipher is None:
            return self._reader.scan_back(family, start, end)
        return self._scan(self.cipher, self._reader.scan_back, family, start, end)

    def close(self) -> None:
        self._reader.close()

    def frozen(self, family: Family, scan: FrozenScan) -> FrozenScan:
        """Wrap a frozen scan of the underlying store so that it decrypts. The scan must have just been created."""
        cipher, areas = self.cipher, dict(self.areas)
        if cipher is None:
            return scan

        def decrypting(start: bytes, end: bytes) -> Pairs:
            pairs = scan(self._bound(areas, family, start), self._bound(areas, family, end))
            return self._across_areas(cipher, areas, family, pairs)

        return decrypting

    @staticmethod
    def _area_at(areas: dict[bytes, Area], family: Family, key: bytes) -> Area | None:
        if family is _DATA:
            return areas.get(key[:_HEAD])
        return None if family is _META else areas.get(FAMILY_NAMES[family], NOT_STARTED)

    def _bound(self, areas: dict[bytes, Area], family: Family, bound: bytes) -> bytes:
        area = self._area_at(areas, family, bound)
        return bound if area is None else area.stored_bound(bound)

    def _scan(
        self, cipher: RowCipher, scan: Callable[[Family, bytes, bytes], Pairs], family: Family, start: bytes, end: bytes
    ) -> Pairs:
        areas = self.areas
        pairs = scan(family, self._bound(areas, family, start), self._bound(areas, family, end))
        if family is _DATA and not _is_one_table(start, end):
            return self._across_areas(cipher, dict(areas), family, pairs)
        area = self._area_at(areas, family, start)
        if area is None:
            return pairs
        # Only queries use the cache. A scan of several partition keys would evict rows that are read repeatedly.
        if family is _DATA and area.done_to == END and _is_query(start, end):
            return self._through_cache(cipher, pairs)
        return self._within_area(cipher, area, pairs)

    def _within_area(self, cipher: RowCipher, area: Area, pairs: Pairs) -> Pairs:
        for key, stored in pairs:
            yield self.plain_row(cipher, area, key, stored)

    def _through_cache(self, cipher: RowCipher, pairs: Pairs) -> Pairs:
        cache, key = self.cache, b""
        try:
            for key, stored in pairs:
                yield cache.decrypt_row(cipher, key, stored)
        except NotAuthentic as error:
            raise self._damage(key) from error

    def _across_areas(self, cipher: RowCipher, areas: dict[bytes, Area], family: Family, pairs: Pairs) -> Pairs:
        for key, stored in pairs:
            area = self._area_at(areas, family, key)
            yield (key, stored) if area is None else self.plain_row(cipher, area, key, stored)

    def plain_row(self, cipher: RowCipher, area: Area, key: bytes, stored: bytes) -> tuple[bytes, bytes]:
        if is_encrypted(stored) or key < area.done_to:
            return self._decrypted(cipher, key, stored)
        return key, stored

    def _decrypted(self, cipher: RowCipher, key: bytes, stored: bytes) -> tuple[bytes, bytes]:
        try:
            return cipher.decrypt_row(key, stored)
        except NotAuthentic as error:
            raise self._damage(key) from error

    def _damage(self, key: bytes) -> StoreDamaged:
        damage = StoreDamaged(f"an encrypted row was altered (its key starts with {key[:_HEAD].hex()})")
        self.on_damage(damage)
        return damage


def _is_query(start: bytes, end: bytes) -> bool:
    return len(start) >= _QUERY_PREFIX_BYTES and end.startswith(start[:_QUERY_PREFIX_BYTES])


def _is_one_table(start: bytes, end: bytes) -> bool:
    """Whether all DATA keys in [start, end) belong to the table or index of `start`."""
    if len(start) < _HEAD or len(end) < _HEAD:
        return False
    head = start[:_HEAD]
    return end.startswith(head) or end == range_of(head)[2]
