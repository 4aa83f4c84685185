"""The keys that must not be cached, because a write with an unknown outcome may still reach the table. Pure."""

from collections import OrderedDict
from collections.abc import Iterable
from typing import Final

# How long a key stays in doubt. This is far longer than a router retries a write.
DOUBT_S: Final = 60.0
# With more keys than this, all keys are in doubt.
KEYS_MAX: Final = 100_000
KEY_BYTES_MAX: Final = 16 * 1024 * 1024


class Doubts:
    """The keys that must not be cached for now, because a write to them may still reach the table.

    The leader adds a key when a write's outcome is unknown. A replica adds a key as soon as a write begins.
    """

    def __init__(self) -> None:
        self.all_until_s = 0.0
        # Each key's expiry time, earliest first.
        self._until_s: OrderedDict[bytes, float] = OrderedDict()
        self._key_bytes = 0

    def add(self, keys: Iterable[bytes], now_s: float) -> None:
        for key in keys:
            self.remove(key)
            self._until_s[key] = now_s + DOUBT_S
            self._key_bytes += len(key)
        self._expire(now_s)
        if len(self._until_s) > KEYS_MAX or self._key_bytes > KEY_BYTES_MAX:
            self._until_s.clear()
            self._key_bytes = 0
            self.add_all(now_s + DOUBT_S)

    def add_all(self, until_s: float) -> None:
        self.all_until_s = max(self.all_until_s, until_s)

    def remove(self, key: bytes) -> None:
        if self._until_s.pop(key, None) is not None:
            self._key_bytes -= len(key)

    def has(self, key: bytes, now_s: float) -> bool:
        return now_s < self.all_until_s or now_s < self._until_s.get(key, 0.0)

    def listed(self, now_s: float) -> list[bytes]:
        """Return the keys that were added one by one and are still in doubt. `add_all` does not affect this list."""
        self._expire(now_s)
        return list(self._until_s)

    def _expire(self, now_s: float) -> None:
        while self._until_s:
            key, until_s = next(iter(self._until_s.items()))
            if until_s > now_s:
                return
            self.remove(key)
