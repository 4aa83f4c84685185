"""The fast path: a getItem for a whole item, served from the item cache without a task or a CBOR decoder.

Invariant: this path returns only replies that the general path would return too. All other requests, including all that
fail, take the general path.
"""

from collections.abc import Callable
from typing import Final

from dax.cache.lru import Caches
from dax.protocol.methods import Method
from dax.protocol.reader import Frame
from dax.protocol.replies import item_reply
from router.routing.catalog_copy import CatalogCopy
from topology.catalog.tables import TablesByName

TABLES_PER_CONNECTION_MAX: Final = 64

# The service id and the method id.
_GET_ITEM_START: Final = bytes.fromhex("01 1a0fb0cc6a")
_GET_ITEM_START_BYTES: Final = 6
# The first byte of a CBOR byte string: with a length below 24, and with a length in the next one or two bytes.
_BYTES: Final = 0x40
_BYTES_8: Final = 0x58
_BYTES_16: Final = 0x59


def _plain_options() -> frozenset[bytes]:
    """Return the encodings of the options that do not affect a hit. A hit never reports consumed capacity."""
    consistent_read, capacity = ("", "02f4"), ("", "0300", "0301", "0302")
    members = [pair for one in consistent_read for other in capacity for pair in (one + other, other + one)]
    return frozenset([bytes.fromhex(text) for text in ["f6", "a0", *[f"bf{one}ff" for one in members]]])


_PLAIN_OPTIONS: Final = _plain_options()


def _string_at(data: bytes, at: int) -> tuple[int, int]:
    """Return the start and end offsets of the content of the CBOR byte string at offset `at`.

    Both are `len(data)` if there is no complete byte string at `at`, or if no data follows it.
    """
    start = end = size = len(data)
    if at + 2 < size:
        first = data[at]
        if _BYTES <= first < _BYTES_8:
            start, end = at + 1, at + 1 + first - _BYTES
        elif first == _BYTES_8:
            start, end = at + 2, at + 2 + data[at + 1]
        elif first == _BYTES_16:
            start, end = at + 3, at + 3 + (data[at + 1] << 8 | data[at + 2])
    return (start, end) if end < size else (size, size)


class HitPath:
    """Serves one connection's cache hits, and caches which tables it may read without further checks.

    `permit` takes a table name and the time. It returns the prefix of the table's cache keys and the expiry time of the
    permission, or None.
    """

    def __init__(
        self, caches: Caches, copy: CatalogCopy, permit: Callable[[str, float], tuple[bytes, float] | None]
    ) -> None:
        self._caches = caches
        self._copy = copy
        self._permit = permit
        self._catalog: TablesByName | None = None
        self._permits: dict[bytes, tuple[bytes, float]] = {}

    def forget(self) -> None:
        """Discard the cached permissions, because the credentials or the access file have changed."""
        self._catalog = None

    def reply_to_bytes(self, data: bytes, now_s: float) -> bytes | None:
        """Return the reply if `data` is exactly one GetItem that is permitted and cached, otherwise None. Hot path.

        `data` comes from one socket read, which nearly always holds exactly one request.
        """
        return self._reply(data, _GET_ITEM_START_BYTES, now_s) if data.startswith(_GET_ITEM_START) else None

    def reply(self, frame: Frame, now_s: float) -> bytes | None:
        """Return the reply to a GetItem if the item is cached and the client may read it, and otherwise None."""
        return self._reply(frame.payload, 0, now_s) if frame.method is Method.GET_ITEM else None

    def _reply(self, data: bytes, arguments_at: int, now_s: float) -> bytes | None:
        table_start, table_end = _string_at(data, arguments_at)
        key_start, key_end = _string_at(data, table_end)
        if data[key_end:] not in _PLAIN_OPTIONS:
            return None
        table_name = data[table_start:table_end]
        if self._catalog is not self._copy.tables:
            self._catalog = self._copy.tables
            self._permits.clear()
        permit = self._permits.get(table_name)
        if permit is None or now_s >= permit[1]:
            permit = self._renew(table_name, now_s)
        if permit is None or (item := self._caches.hit(permit[0] + data[key_start:key_end], now_s)) is None:
            return None
        return item_reply(item)

    def _renew(self, table_name: bytes, now_s: float) -> tuple[bytes, float] | None:
        permit = self._permit(table_name.decode("latin-1"), now_s)
        if permit is not None:
            if len(self._permits) >= TABLES_PER_CONNECTION_MAX:
                self._permits.clear()
            self._permits[table_name] = permit
        return permit
