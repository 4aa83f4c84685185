"""The encrypted form of one key-value pair. Pure, and on the hot path of encrypted tables.

    value      form(1) | key id(1) | nonce(12) | AES-256-GCM, with the stored key as associated data
    item key   group, generation and table(16) | ring hash(16) | 0x0000 | rest

In the form HIDDEN_KEY, two zero bytes take the place of the partition key, which moves into the ciphertext. The ring
hash alone determines the order of partition keys, so rows keep their order. No plaintext value starts with either form
byte, and no partition key starts with two zero bytes.
"""

from typing import Final

from dynamo.keys import PARTITION_HASH_BYTES, delimited_end
from node.storage import keyspace
from runtime.ciphers import NONCE_BYTES, Aead, NotAuthentic, RandomBytes, aes_gcm, derive_key

HIDDEN_KEY: Final = 0xFE
VISIBLE_KEY: Final = 0xFF
_HASH_END: Final[int] = keyspace.ITEM_HEAD_BYTES + PARTITION_HASH_BYTES
_PLACEHOLDER: Final = b"\x00\x00"
_AFTER_PLACEHOLDER: Final = b"\x00\x01"
_REST_START: Final[int] = _HASH_END + 2
_NONCE_END: Final[int] = 2 + NONCE_BYTES
# A nonce is a random number, chosen when the process starts, plus a counter. Usually only its low bytes change.
_LOW_BYTES: Final = 3
_LOW_COUNT: Final = 1 << 24
_HIGH_BYTES: Final[int] = NONCE_BYTES - _LOW_BYTES


def is_encrypted(stored: bytes) -> bool:
    return len(stored) > 0 and stored[0] >= HIDDEN_KEY


def partition_key_end(layout: int, key: bytes) -> int:
    """Return the offset at which the partition key ends in `key`, or -1 if there is no partition key to hide."""
    if layout == keyspace.OPAQUE_ROWS:
        return -1
    return delimited_end(layout == keyspace.NUMBER_KEYED_ROWS, key, _HASH_END)


def hidden_key(key: bytes, end: int) -> bytes:
    """The stored form of a key whose partition key ends at `end`."""
    return key[:_HASH_END] + _PLACEHOLDER + key[end:]


def hidden_bound(layout: int, bound: bytes) -> bytes:
    """Translate a scan's start or end key into the stored form in which partition keys are hidden."""
    if layout == keyspace.OPAQUE_ROWS or len(bound) <= _HASH_END:
        return bound
    end = partition_key_end(layout, bound)
    # An incomplete partition key is the successor of a complete one (dynamo.queries.ranges.prefix_end).
    return hidden_key(bound, end) if end >= 0 else bound[:_HASH_END] + _AFTER_PLACEHOLDER


class RowCipher:
    """Encrypts with the newest key that it was given. Only one thread may encrypt."""

    def __init__(self, random_bytes: RandomBytes) -> None:
        # Keyed by the first two bytes of a value. Each form has its own derived key, which authenticates the form byte.
        self._ciphers: dict[int, Aead] = {}
        self._key_id = -1
        self._visible_header = self._hidden_header = b""
        # The first nonce is random and never stored, so a crash or a restored disk cannot make the counter repeat.
        start = random_bytes(NONCE_BYTES)
        self._high = start[:_HIGH_BYTES]
        self._low = int.from_bytes(start[_HIGH_BYTES:], "big")

    def use_keys(self, keys: dict[int, bytes]) -> None:
        """Encrypt with the last of `keys` from now on. Older keys can still decrypt, for scans that are in progress."""
        for key_id, key in keys.items():
            for form in (HIDDEN_KEY, VISIBLE_KEY):
                self._ciphers[form << 8 | key_id] = aes_gcm(derive_key(key, bytes([form])))
            self._key_id = key_id
        self._visible_header = bytes([VISIBLE_KEY, self._key_id])
        self._hidden_header = bytes([HIDDEN_KEY, self._key_id])

    def is_current(self, stored: bytes, *, hides_key: bool) -> bool:
        """Whether a stored value is encrypted with the newest key, and hides its partition key exactly if
        `hides_key`.
        """
        return stored.startswith(self._hidden_header if hides_key else self._visible_header)

    def _next_nonce(self) -> bytes:
        self._low += 1
        if self._low == _LOW_COUNT:
            self._low = 0
            high = (int.from_bytes(self._high, "big") + 1) % (1 << 8 * _HIGH_BYTES)
            self._high = high.to_bytes(_HIGH_BYTES, "big")
        return self._high + self._low.to_bytes(_LOW_BYTES, "big")

    def encrypt(self, key: bytes, value: bytes) -> bytes:
        """Encrypt a value whose key is stored unchanged."""
        nonce = self._next_nonce()
        return self._visible_header + nonce + self._ciphers[VISIBLE_KEY << 8 | self._key_id].encrypt(nonce, value, key)

    def encrypt_row(self, key: bytes, end: int, value: bytes) -> tuple[bytes, bytes]:
        """Return the stored key and value of a row. `end` is where its partition key ends, or -1 to hide nothing."""
        if end < 0:
            return key, self.encrypt(key, value)
        nonce, stored_key = self._next_nonce(), hidden_key(key, end)
        plain = (end - _HASH_END).to_bytes(2, "big") + key[_HASH_END:end] + value
        cipher = self._ciphers[HIDDEN_KEY << 8 | self._key_id]
        return stored_key, self._hidden_header + nonce + cipher.encrypt(nonce, plain, stored_key)

    def decrypt_row(self, stored_key: bytes, stored: bytes) -> tuple[bytes, bytes]:
        """Return the plaintext key and value of an encrypted pair. Raises NotAuthentic."""
        try:
            cipher = self._ciphers[stored[0] << 8 | stored[1]]
            plain = cipher.decrypt(stored[2:_NONCE_END], stored[_NONCE_END:], stored_key)
        except MemoryError:
            raise
        except Exception as error:
            raise NotAuthentic from error
        if stored[0] != HIDDEN_KEY:
            return stored_key, plain
        end = 2 + (plain[0] << 8 | plain[1])
        return stored_key[:_HASH_END] + plain[2:end] + stored_key[_REST_START:], plain[end:]
