"""Encrypts objects whole, and lets encrypted and plaintext objects share an archive (docs/decisions/0033). Blocking.

    `TZE` | format(1) | header length(2) | header | salt(32) | nonce(12) | AES-256-GCM ciphertext | checksum(4)

The JSON header names a root key version ({"root_key": version}) or a table's data key (the members of a WrappedKey).
The object is encrypted with a key derived from the header's key and the salt. The object's name and all bytes before
the nonce are authenticated. The checksum is the CRC-32 of the name and all other bytes. Invariant: only an object with
a correct checksum can raise KeyUnavailable, and only an altered one can raise Damaged.
"""

import base64
import hashlib
import io
import struct
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, BinaryIO, Final

import orjson

from runtime import ciphers
from runtime.root_key import RootKey, RootKeyUnavailable
from services.archive.runs import Damaged
from services.archive.stores import ObjectMissing, ObjectStore, StoreUnavailable

FORMAT: Final = 1
_MAGIC: Final = b"TZE"
_START: Final = struct.Struct(">3sBH")
_SALT_BYTES: Final = 32
_CHECKSUM_BYTES: Final = 4
_ROOT_KEY: Final = "root_key"


class KeyUnavailable(StoreUnavailable):
    """The key that an object needs is unavailable. This does not imply that the data is damaged."""


@dataclass(frozen=True, slots=True)
class WrappedKey:
    """A table's data key, encrypted by its KMS, with everything that the KMS needs to decrypt it. Not secret."""

    arn: str
    # Base64-encoded.
    ciphertext: str
    context: dict[str, str]

    @staticmethod
    def of(arn: str, ciphertext: bytes, context: dict[str, str]) -> WrappedKey:
        return WrappedKey(arn, base64.b64encode(ciphertext).decode(), context)

    @property
    def blob(self) -> bytes:
        """The ciphertext as raw bytes, which is the form that the KMS accepts."""
        return base64.b64decode(self.ciphertext)

    @property
    def id(self) -> str:
        return hashlib.sha256(self.ciphertext.encode()).hexdigest()[:32]


@dataclass(frozen=True, slots=True)
class UsableKey:
    """A table's data key, both wrapped and in plaintext."""

    wrapped: WrappedKey
    plaintext: bytes = field(repr=False)


# A data key, or the id of a version of the root key.
ObjectKey = UsableKey | str


def is_encrypted(data: bytes) -> bool:
    return data.startswith(_MAGIC)


@contextmanager
def needing_root_key() -> Iterator[None]:
    """Convert RootKeyUnavailable into KeyUnavailable."""
    try:
        yield
    except RootKeyUnavailable as error:
        raise KeyUnavailable(str(error)) from error


def _checksum(name: str, data: bytes) -> bytes:
    return zlib.crc32(data, zlib.crc32(name.encode())).to_bytes(_CHECKSUM_BYTES, "big")


def _split(name: str, data: bytes) -> tuple[WrappedKey | str, bytes, bytes]:
    """Split an encrypted object into its key reference, its bytes before the nonce, and its nonce and ciphertext."""
    body = data[:-_CHECKSUM_BYTES]
    if _checksum(name, body) != data[-_CHECKSUM_BYTES:]:
        raise Damaged(f"{name} is damaged")
    try:
        _, version, header_bytes = _START.unpack_from(body)
        if version > FORMAT:
            raise KeyUnavailable(f"{name} has encryption format {version}, which requires a newer version of Trizone")
        end = _START.size + header_bytes
        header: dict[str, Any] = orjson.loads(body[_START.size : end])
        key = str(header[_ROOT_KEY]) if _ROOT_KEY in header else WrappedKey(**header)
    except struct.error, ValueError, TypeError:
        raise Damaged(f"{name} is damaged") from None
    return key, body[: end + _SALT_BYTES], body[end + _SALT_BYTES :]


class EncryptedArchive:
    """An ObjectStore that encrypts the objects of another store. It uses the root key only when an object needs it."""

    def __init__(
        self,
        store: ObjectStore,
        root_key: RootKey,
        data_keys: Iterable[UsableKey] = (),
        *,
        write_key: ObjectKey | None = None,
        accepts_plaintext: bool = True,
        find_key: Callable[[WrappedKey], UsableKey | None] = lambda _key: None,
    ) -> None:
        """Decrypt with the root key, `data_keys` or `find_key`. Without `write_key`, store new objects as plaintext."""
        self.list, self.delete = store.list, store.delete
        self._store = store
        self._root_key = root_key
        self._data_keys = {key.wrapped.id: key for key in data_keys}
        self._find_key = find_key
        self._write_key = write_key
        self._accepts_plaintext = accepts_plaintext

    def put(self, name: str, data: bytes) -> None:
        """Store an object, encrypted with the write key if there is one. Raises KeyUnavailable."""
        self._store.put(name, data if self._write_key is None else self._encrypt(name, data, self._write_key))

    def get(self, name: str) -> bytes:
        """Return the decrypted content of an object. Raises KeyUnavailable and Damaged."""
        data = self._store.get(name)
        if not is_encrypted(data) and not self._accepts_plaintext:
            raise Damaged(f"{name} is damaged: it is not encrypted")
        return self.decrypt(name, data)

    def open(self, name: str) -> BinaryIO:
        return io.BytesIO(self.get(name))

    def decrypt(self, name: str, data: bytes) -> bytes:
        """Return the content of an object that is stored as `data`. Raises KeyUnavailable and Damaged."""
        if not is_encrypted(data):
            return data
        named, head, encrypted = _split(name, data)
        key = named if isinstance(named, str) else self._data_keys.get(named.id) or self._find_key(named)
        if key is None:
            assert isinstance(named, WrappedKey)
            raise KeyUnavailable(f"{name} is encrypted with a data key under {named.arn}, which is not available")
        try:
            return ciphers.decrypt(self._object_key(key, head), encrypted, head + name.encode())
        except ciphers.NotAuthentic:
            raise Damaged(f"{name} is damaged") from None

    def encrypt_in_place(self, name: str) -> None:
        """Re-encrypt an object with the write key unless it already uses that key. Skips missing or damaged objects."""
        wanted = self._write_key
        assert wanted is not None
        try:
            data = self._store.get(name)
            if is_encrypted(data):
                key = _split(name, data)[0]
                if isinstance(key, str) if isinstance(wanted, str) else key == wanted.wrapped:
                    return
                data = self.decrypt(name, data)
            elif not self._accepts_plaintext:
                # This plaintext object may be forged, and encrypting it would make it look authentic.
                return
        except ObjectMissing, Damaged:
            return
        self.put(name, data)

    def _encrypt(self, name: str, data: bytes, key: ObjectKey) -> bytes:
        header = orjson.dumps({_ROOT_KEY: key} if isinstance(key, str) else key.wrapped)
        random_bytes = self._root_key.random_bytes
        head = _START.pack(_MAGIC, FORMAT, len(header)) + header + random_bytes(_SALT_BYTES)
        body = head + ciphers.encrypt(self._object_key(key, head), data, head + name.encode(), random_bytes)
        return body + _checksum(name, body)

    def _object_key(self, key: ObjectKey, head: bytes) -> bytes:
        with needing_root_key():
            parent = self._root_key.derive(key, b"archive") if isinstance(key, str) else key.plaintext
        return ciphers.derive_key(parent, b"archive object " + head[-_SALT_BYTES:])
