"""A wrapper around the node's real store that encrypts the rows that replicas have marked (docs/decisions/0037).

It passes everything through unchanged until the first log entry or record that requires encryption. It does not rely on
the catalog, because a node that was down may receive a table's entries and snapshots before its catalog lists the
table.

Invariant: the record of an encrypted area (node.encryption.areas) is written in the same batch as the area's rows.
"""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from node.encryption.areas import END, FAMILY_NAMES, NOT_STARTED, RECORDS_START, WHOLE_FAMILIES, Area, range_of
from node.encryption.keys import StoreKeys, keys_in
from node.encryption.reader import DecryptingReader
from node.encryption.rows import RowCipher, hidden_key, partition_key_end
from node.machine.entries import calls_for_encryption
from node.storage import keyspace
from replication.log.records import payload_start
from replication.ports import Family, FrozenScan, Miss, Pairs, Store, StoreReader
from runtime.root_key import RootKey

_DATA: Final = Family.DATA
_LOG: Final = Family.LOG
_META: Final = Family.META
_HEAD: Final[int] = keyspace.ITEM_HEAD_BYTES
# One step of rewriting takes two or three milliseconds of the event loop.
# Not Final, which would compile the value in: the simulation lowers it.
STEP_ROWS_MAX = 256
STEP_BYTES_MAX: Final = 1024 * 1024


def open_reader(view: StoreReader, folder: Path, root_key: RootKey) -> StoreReader:
    """Return a decrypting reader for inspecting the store in `folder`. Raises RootKeyUnavailable and StoreError."""
    return DecryptingReader(view, keys_in(folder, root_key))


class EncryptedStore(DecryptingReader):
    """Implements replication.ports.Store. `put` raises RootKeyUnavailable if encryption starts without a root key."""

    def __init__(self, inner: Store, keys: StoreKeys, cache_bytes: int = 1 << 20) -> None:
        super().__init__(inner, keys, cache_bytes)
        self._inner = inner
        self._put = inner.put
        self._write_batch = inner.write_batch
        # The areas as they will be after the current batch. `_changed` names the areas that the batch changes.
        self._next_areas = dict(self.areas)
        self._changed: list[bytes] = []
        # The ranges of DATA that the batch deletes.
        self._cleared: list[tuple[bytes, bytes]] = []
        # By area, the key from which its rows still have to be rewritten.
        self.to_rewrite: dict[bytes, bytes] = {
            name: area.done_to for name, area in self.areas.items() if area.done_to != END
        }
        self._step_ended: Callable[[], None] | None = None
        if self.cipher is not None:
            self._add_families(self.cipher)
        if len(keys.keys) > 1:
            self.rewrite_all()

    # ------------------------------------------------------------------ replication.ports.Store
    def get_cached(self, family: Family, key: bytes) -> bytes | None:
        # Not bound in advance, because fault injection replaces this method (node.faults.store).
        return self._get_with(self._inner.get_cached, family, key)

    def scan_cached(self, family: Family, start: bytes, end: bytes, backward: bool) -> Pairs:
        if self.cipher is None:
            return self._inner.scan_cached(family, start, end, backward)
        return self._scan(self.cipher, partial(self._inner.scan_cached, backward=backward), family, start, end)

    def load(self, misses: list[Miss]) -> None:
        """Misses come from the inner store, so their keys are already in their stored form."""
        self._inner.load(misses)

    def freeze(self, family: Family) -> FrozenScan:
        return self.frozen(family, self._inner.freeze(family))

    def put(self, family: Family, key: bytes, value: bytes) -> None:
        cipher = self.cipher
        if family is _DATA:
            if keyspace.is_encryption_mark(key):
                cipher = cipher or self._start()
                self._add_table(cipher, keyspace.marked_rows(key, value), value[0])
            if cipher is not None and (area := self._next_areas.get(key[:_HEAD])) is not None:
                end = partition_key_end(area.layout, key) if key < area.done_to else -1
                key, value = cipher.encrypt_row(key, end, value)
        elif family is not _META:
            if cipher is None and family is _LOG and calls_for_encryption(payload_start(value)):
                cipher = self._start()
            if cipher is not None:
                value = cipher.encrypt(key, value)
        self._put(family, key, value)

    def delete(self, family: Family, key: bytes) -> None:
        area = self._next_areas.get(key[:_HEAD]) if self.cipher is not None and family is _DATA else None
        if area is not None and key < area.done_to and (end := partition_key_end(area.layout, key)) >= 0:
            key = hidden_key(key, end)
        self._inner.delete(family, key)

    def delete_range(self, family: Family, start: bytes, end: bytes) -> None:
        """Delete a key range. In DATA, it must cover whole tables, or whole ring hashes within one table."""
        if family is _DATA:
            self._cleared.append((start, end))
            for name in [name for name in self._next_areas if len(name) == _HEAD and start <= name < end]:
                del self._next_areas[name]
                self.to_rewrite.pop(name, None)
                self._changed.append(name)
                self._inner.delete(_META, RECORDS_START + name)
        self._inner.delete_range(family, start, end)

    def write_batch(self) -> bool:
        is_written = self._write_batch()
        if self._changed or self._cleared:
            self._batch_written()
        ended, cipher = self._step_ended, self.cipher
        if ended is not None and cipher is not None:
            self._step_ended = None
            self._rewrite_step(cipher)
            self._write_batch()
            self._batch_written()
            ended()
        return is_written

    def sync(self) -> None:
        self._inner.sync()

    # ------------------------------------------------------------------ areas
    def _batch_written(self) -> None:
        for name in self._changed:
            area = self._next_areas.get(name)
            if area is None:
                self.areas.pop(name, None)
            else:
                self.areas[name] = area
        self._changed.clear()
        self._cleared.clear()

    def _start(self) -> RowCipher:
        """Start encrypting. Creating the key file blocks on the disk, but that happens only once per store."""
        self.keys.add()
        cipher = self.use_keys()
        self._add_families(cipher)
        return cipher

    def _add_families(self, cipher: RowCipher) -> None:
        for family in WHOLE_FAMILIES:
            if FAMILY_NAMES[family] not in self._next_areas:
                self._set_area(cipher, FAMILY_NAMES[family], NOT_STARTED)
                self.to_rewrite[FAMILY_NAMES[family]] = b""

    def _add_table(self, cipher: RowCipher, name: bytes, layout: int) -> None:
        if name in self._next_areas:
            return
        # The batch never holds a table's keyed rows when its mark arrives (node.machine.encryption). It may hold opaque
        # rows, which `_is_empty` cannot see.
        if layout != keyspace.OPAQUE_ROWS and self._is_empty(name):
            self._set_area(cipher, name, Area(layout, END))
        else:
            self._set_area(cipher, name, Area(layout, b""))
            self.to_rewrite[name] = b""

    def _is_empty(self, name: bytes) -> bool:
        if any(start <= name < end for start, end in self._cleared):
            return True
        family, start, end = range_of(name)
        return next(self._inner.scan(family, start, end), None) is None

    def _set_area(self, cipher: RowCipher, name: bytes, area: Area) -> None:
        self._next_areas[name] = area
        self._changed.append(name)
        self._put(_META, RECORDS_START + name, cipher.encrypt(RECORDS_START + name, area.encode()))

    # ------------------------------------------------------------------ rewriting
    def rewrite_all(self) -> None:
        """Schedule every area for rewriting with a new key."""
        self.to_rewrite = dict.fromkeys(self._next_areas, b"")

    def request_step(self, ended: Callable[[], None]) -> None:
        """Request that some rows are re-encrypted right after the next write batch, and that `ended` is then called.

        At that moment no row has a newer value waiting in the batch.
        """
        self._step_ended = ended

    def _rewrite_step(self, cipher: RowCipher) -> None:
        budget = STEP_ROWS_MAX
        while self.to_rewrite and budget > 0:
            name = next(iter(self.to_rewrite))
            area = self.areas[name]
            position, budget = self._rewrite_rows(cipher, name, area, budget)
            self._set_area(cipher, name, Area(area.layout, max(area.done_to, position)))
            if position == END:
                del self.to_rewrite[name]
            else:
                self.to_rewrite[name] = position

    def _rewrite_rows(self, cipher: RowCipher, name: bytes, area: Area, budget: int) -> tuple[bytes, int]:
        """Re-encrypt an area's rows. Returns the key at which to continue, and the remaining budget in rows."""
        family, start, end = range_of(name)
        # Opening a scan costs about as much as a few rows.
        budget -= 4
        for stored_key, stored in self._inner.scan(family, max(start, area.stored_bound(self.to_rewrite[name])), end):
            key, value = self.plain_row(cipher, area, stored_key, stored)
            if budget <= 0:
                return key, 0
            budget -= 1 + len(stored) * STEP_ROWS_MAX // STEP_BYTES_MAX
            key_end = partition_key_end(area.layout, key)
            if not cipher.is_current(stored, hides_key=key_end >= 0):
                new_key, new_value = cipher.encrypt_row(key, key_end, value)
                if new_key != stored_key:
                    self._inner.delete(family, stored_key)
                self._put(family, new_key, new_value)
        return END, budget
