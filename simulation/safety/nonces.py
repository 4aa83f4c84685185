"""Checks that no process ever reuses a nonce with the same key, even after a crash."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from runtime.ciphers import Aead
from simulation.base.world import World


class _WatchedCipher:
    """Implements runtime.ciphers.Aead."""

    def __init__(self, world: World, real: Any, used: dict[bytes, set[bytes]], key: bytes) -> None:
        self._world = world
        self._cipher: Aead = real(key)
        self._used = used.setdefault(key, set())
        self.decrypt = self._cipher.decrypt

    def encrypt(self, nonce: bytes, data: bytes, associated_data: bytes, /) -> bytes:
        if nonce in self._used:
            raise self._world.violation(f"the nonce {nonce.hex()} is used twice with the same key")
        self._used.add(nonce)
        return self._cipher.encrypt(nonce, data, associated_data)


@contextmanager
def unique_nonces(world: World) -> Iterator[None]:
    """Check every cipher that is created in this block. The library's class is patched, so no cipher is missed."""
    from cryptography.hazmat.primitives.ciphers import aead

    module: Any = aead
    real = module.AESGCM
    module.AESGCM = partial(_WatchedCipher, world, real, {})
    try:
        yield
    finally:
        module.AESGCM = real
