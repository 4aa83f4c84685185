"""Caches the rows that gets and queries have decrypted recently. RocksDB's block cache holds only ciphertext.

Invariant: a row is found only by its exact stored key and value, so an entry is never stale and never hides damage.
"""

from typing import Final

from node.encryption.rows import RowCipher

# Larger rows would displace many others, and cost little to decrypt for their size.
_ROW_BYTES_MAX: Final = 2048
# The overhead per cached row: four bytes objects, two tuples and a dictionary slot.
_ENTRY_BYTES: Final = 360


class RowCache:
    """A cache of decrypted rows, which is cleared completely when it is full."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self.size_bytes = 0
        self._rows: dict[bytes, tuple[bytes, tuple[bytes, bytes]]] = {}

    def decrypt_row(self, cipher: RowCipher, stored_key: bytes, stored: bytes) -> tuple[bytes, bytes]:
        """Return the plaintext key and value of a stored pair, from the cache if possible. Raises NotAuthentic."""
        if len(stored) > _ROW_BYTES_MAX:
            return cipher.decrypt_row(stored_key, stored)
        found = self._rows.get(stored)
        if found is not None and found[0] == stored_key:
            return found[1]
        row = cipher.decrypt_row(stored_key, stored)
        self._rows[stored] = (stored_key, row)
        self.size_bytes += _ENTRY_BYTES + 2 * (len(stored_key) + len(stored))
        if self.size_bytes > self._bytes_max:
            self._rows.clear()
            self.size_bytes = 0
        return row
