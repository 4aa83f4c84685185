"""The newest value at every key of a partition: what its leader has under way, else what is stored.

Owned by node.leader.leadership. Writes are judged against it, so that many entries can be under way at once and no item
needs a lock. Invariant: a value stays until the last entry that holds it has ended.
"""

from __future__ import annotations

from collections.abc import Callable

from node.indexing.changes import Effects, collection_bytes, collection_row
from node.leader.proposals import Proposal
from node.storage import keyspace


class PendingValues:
    __slots__ = ("_stored", "in_flight")

    def __init__(self, stored: Callable[[bytes], bytes | None]) -> None:
        self._stored = stored
        # By logical key what is judged and not yet applied (nothing or no bytes: no row), and the last entry with it.
        self.in_flight: dict[bytes, tuple[bytes | None, Proposal]] = {}

    def newest(self, key: bytes) -> bytes | None:
        """What a logical key holds by now."""
        pending = self.in_flight.get(key)
        return (pending[0] or None) if pending is not None else self._stored(key)

    def newest_or(self, key: bytes, stored: bytes | None) -> bytes | None:
        """The same for who has read what the store holds."""
        pending = self.in_flight.get(key)
        return (pending[0] or None) if pending is not None else stored

    def entry_ended(self, proposal: Proposal) -> None:
        """What it held is stored by now, or will never be."""
        in_flight = self.in_flight
        for key in proposal.keys:
            pending = in_flight.get(key)
            if pending is not None and pending[1] is proposal:
                del in_flight[key]


class Draft:
    """Sizes of item collections as the writes of one operation leave them, before anything of it counts."""

    __slots__ = ("_pending", "_sizes")

    def __init__(self, pending: PendingValues) -> None:
        self._pending = pending
        self._sizes: dict[bytes, bytes | None] = {}

    def newest(self, key: bytes) -> bytes | None:
        """What a logical key holds behind the writes so far."""
        return self._sizes[key] if key in self._sizes else self._pending.newest(key)

    def collection_bytes(self, index_id: int, key: bytes) -> int:
        """The size in a row of a hidden index."""
        return collection_bytes(self.newest(keyspace.item_key(index_id, key)))

    def add(self, effects: Effects) -> None:
        """Another write has these."""
        if effects.collection is not None:
            index_id, key, size = effects.collection
            self._sizes[keyspace.item_key(index_id, key)] = collection_row(size) if size else None
