"""Authenticated encryption with AES-256-GCM.

`cryptography` is imported on first use, so that a process that encrypts nothing does not pay for it.
"""

import hmac
from collections.abc import Callable
from typing import Final, Protocol

KEY_BYTES: Final = 32
NONCE_BYTES: Final = 12

# Returns the given number of unpredictable bytes: os.urandom, or a seeded source in the simulation.
RandomBytes = Callable[[int], bytes]


class NotAuthentic(Exception):
    """A ciphertext was altered, or belongs to another key or context."""


class Aead(Protocol):
    def encrypt(self, nonce: bytes, data: bytes, associated_data: bytes, /) -> bytes: ...

    def decrypt(self, nonce: bytes, data: bytes, associated_data: bytes, /) -> bytes: ...


def aes_gcm(key: bytes) -> Aead:
    """Return the raw cipher, for hot paths. Never reuse a nonce. Treat any error from `decrypt` as NotAuthentic."""
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    return AESGCM(key)


def encrypt(key: bytes, plaintext: bytes, context: bytes, random_bytes: RandomBytes) -> bytes:
    """Return a random nonce followed by the ciphertext. `context` is authenticated, and is needed to decrypt."""
    nonce = random_bytes(NONCE_BYTES)
    return nonce + aes_gcm(key).encrypt(nonce, plaintext, context)


def decrypt(key: bytes, encrypted: bytes, context: bytes) -> bytes:
    """Decrypt the output of `encrypt`. Raises NotAuthentic."""
    from cryptography.exceptions import InvalidTag

    try:
        return aes_gcm(key).decrypt(encrypted[:NONCE_BYTES], encrypted[NONCE_BYTES:], context)
    except (InvalidTag, ValueError) as error:
        raise NotAuthentic("the ciphertext was altered or belongs to another key") from error


def derive_key(key: bytes, purpose: bytes) -> bytes:
    """Derive an independent key for one purpose, with HMAC-SHA-256."""
    return hmac.digest(key, purpose, "sha256")
