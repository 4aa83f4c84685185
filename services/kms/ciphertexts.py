"""The ciphertexts of the built-in KMS. Pure.

    format (1 byte) | secret id (16) | generation (8) | nonce (12) | AES-256-GCM

Each generation has its own key material, derived from the key's secret. The header and the encryption context are
authenticated.
"""

import struct
import uuid
from collections.abc import Mapping
from hashlib import sha256
from typing import Final, NamedTuple

import orjson

from runtime import ciphers
from services.kms import errors

_FORMAT: Final = 1
_HEADER: Final = struct.Struct(">B16sQ")


class Material(NamedTuple):
    secret_id: str
    generation: int

    @property
    def header(self) -> bytes:
        return _HEADER.pack(_FORMAT, uuid.UUID(self.secret_id).bytes, self.generation)

    @property
    def id(self) -> str:
        return sha256(self.header).hexdigest()


def material_of(ciphertext: bytes) -> Material:
    """Parse a ciphertext's header, without authenticating it. Raises KmsRefused."""
    if len(ciphertext) < _HEADER.size or ciphertext[0] != _FORMAT:
        raise errors.invalid_ciphertext()
    _, secret_id, generation = _HEADER.unpack_from(ciphertext)
    return Material(str(uuid.UUID(bytes=secret_id)), generation)


def encrypt(
    secret: bytes, material: Material, plaintext: bytes, context: Mapping[str, str], random_bytes: ciphers.RandomBytes
) -> bytes:
    key = ciphers.derive_key(secret, material.header)
    return material.header + ciphers.encrypt(key, plaintext, _encoded(context), random_bytes)


def decrypt(secret: bytes, ciphertext: bytes, context: Mapping[str, str]) -> bytes:
    """Decrypt a ciphertext. Raises KmsRefused if it is malformed or fails authentication."""
    key = ciphers.derive_key(secret, material_of(ciphertext).header)
    try:
        return ciphers.decrypt(key, ciphertext[_HEADER.size :], _encoded(context))
    except ciphers.NotAuthentic as error:
        raise errors.invalid_ciphertext() from error


def _encoded(context: Mapping[str, str]) -> bytes:
    return orjson.dumps(sorted(context.items()))
