"""The console's one-time links and browser sessions. Thread-safe, and in memory only.

Invariants: a link starts at most one session; only digests of codes and cookies are kept; one principal cannot end the
links or sessions of another.
"""

import secrets
import threading
from collections.abc import Callable
from dataclasses import dataclass
from hashlib import sha256

_SECRET_BYTES = 32


class StoreFull(Exception):
    """The store is full of other principals' entries."""


@dataclass(frozen=True, slots=True)
class _Entry[T]:
    owner: str
    value: T
    expires_s: float


class SecretStore[T]:
    """Values that can be looked up by a random secret until they expire."""

    def __init__(self, now_s: Callable[[], float], lifetime_s: float, *, total_max: int, per_owner_max: int) -> None:
        self._now_s = now_s
        self._lifetime_s = lifetime_s
        self._total_max = total_max
        self._per_owner_max = per_owner_max
        self._lock = threading.Lock()
        self._entries: dict[bytes, _Entry[T]] = {}

    def add(self, owner: str, value: T) -> str:
        """Return a new secret for `value`. An owner at its limit loses its oldest entry. Raises StoreFull."""
        secret, now_s = secrets.token_urlsafe(_SECRET_BYTES), self._now_s()
        with self._lock:
            self._entries = {digest: one for digest, one in self._entries.items() if one.expires_s > now_s}
            own = [digest for digest, one in self._entries.items() if one.owner == owner]
            if len(own) >= self._per_owner_max:
                del self._entries[own[0]]
            if len(self._entries) >= self._total_max:
                raise StoreFull
            self._entries[_digest(secret)] = _Entry(owner, value, now_s + self._lifetime_s)
        return secret

    def get(self, secret: str) -> T | None:
        with self._lock:
            return self._unexpired(self._entries.get(_digest(secret)))

    def take(self, secret: str) -> T | None:
        """Return the value and invalidate its secret. Returns None if the secret is unknown or has expired."""
        with self._lock:
            return self._unexpired(self._entries.pop(_digest(secret), None))

    def _unexpired(self, entry: _Entry[T] | None) -> T | None:
        return entry.value if entry is not None and entry.expires_s > self._now_s() else None


def _digest(secret: str) -> bytes:
    return sha256(secret.encode(errors="replace")).digest()
