"""The fast path: a getItem for a whole item, answered from the item cache without a task or a CBOR decoder.

Invariant: this only answers, and only what the general path would answer. Everything else goes there, also all errors.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from dax.cache.lru import Caches
from dax.protocol.errors import ProtocolError
from dax.protocol.methods import Method
from dax.protocol.reader import Frame
from dax.protocol.replies import item_reply
from dax.protocol.requests import plain_get
from router.routing.catalog_copy import CatalogCopy
from topology.tables import TablesByName

TABLES_PER_CONNECTION_MAX: Final = 64

_GET_ITEM: Final = Method.GET_ITEM
# The service id and the method id.
_GET_ITEM_START: Final = bytes.fromhex("01 1a0fb0cc6a")
_GET_ITEM_START_BYTES: Final = 6


class HitPath:
    """The tables whose cached items one connection may read without further checks.

    `permit` takes a table name and the time. It returns the prefix of the table's cache keys and until when the
    permission lasts, or None.
    """

    def __init__(
        self, caches: Caches, copy: CatalogCopy, permit: Callable[[str, float], tuple[bytes, float] | None]
    ) -> None:
        self._caches = caches
        self._copy = copy
        self._permit = permit
        self._catalog: TablesByName | None = None
        self._permits: dict[str, tuple[bytes, float]] = {}

    def forget(self) -> None:
        """The credentials or the access file have changed."""
        self._catalog = None

    def reply_to_bytes(self, data: bytes, now_s: float) -> bytes | None:
        """The reply, if `data` is exactly one request, as a read from a socket nearly always is. Hot path."""
        if not data.startswith(_GET_ITEM_START):
            return None
        try:
            return self.reply(Frame(_GET_ITEM, data[_GET_ITEM_START_BYTES:]), now_s)
        except ProtocolError:
            return None

    def reply(self, frame: Frame, now_s: float) -> bytes | None:
        """The reply, if the request is a permitted hit. Hot path."""
        if (request := plain_get(frame)) is None:
            return None
        table_name, key = request
        if self._catalog is not self._copy.tables:
            self._catalog = self._copy.tables
            self._permits.clear()
        permit = self._permits.get(table_name)
        if permit is None or now_s >= permit[1]:
            permit = self._renew(table_name, now_s)
        if permit is None or (item := self._caches.hit(permit[0] + key, now_s)) is None:
            return None
        return item_reply(item)

    def _renew(self, table_name: str, now_s: float) -> tuple[bytes, float] | None:
        permit = self._permit(table_name, now_s)
        if permit is not None:
            if len(self._permits) >= TABLES_PER_CONNECTION_MAX:
                self._permits.clear()
            self._permits[table_name] = permit
        return permit
