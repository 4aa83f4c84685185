"""The latest value of each key on a leader: the value in flight if there is one, and otherwise the stored value.

Writes are evaluated against these values, so many entries can be in flight without locking items. Invariant: a key
stays in the overlay until the last entry that writes it has ended.
"""

from collections.abc import Callable

from node.indexing.changes import Effects, collection_bytes, collection_row
from node.leader.proposals import Proposal
from node.storage import keyspace


class PendingValues:
    __slots__ = ("_stored", "in_flight")

    def __init__(self, stored: Callable[[bytes], bytes | None]) -> None:
        self._stored = stored
        # By logical key: the unapplied value (None or empty for a delete), and the last entry that writes the key.
        self.in_flight: dict[bytes, tuple[bytes | None, Proposal]] = {}

    def newest(self, key: bytes) -> bytes | None:
        """Return the latest value at a logical key, or None if there is no row. Raises NotCached."""
        pending = self.in_flight.get(key)
        return (pending[0] or None) if pending is not None else self._stored(key)

    def newest_or(self, key: bytes, stored: bytes | None) -> bytes | None:
        """Return the value in flight at a logical key if there is one, and otherwise `stored`."""
        pending = self.in_flight.get(key)
        return (pending[0] or None) if pending is not None else stored

    def entry_ended(self, proposal: Proposal) -> None:
        """Remove the values of an entry that was applied or abandoned, unless a later entry has replaced them."""
        in_flight = self.in_flight
        for key in proposal.keys:
            pending = in_flight.get(key)
            if pending is not None and pending[1] is proposal:
                del in_flight[key]


class Draft:
    """Item collection sizes as changed by the writes of one operation, before they are added to the pending values."""

    __slots__ = ("_pending", "_sizes")

    def __init__(self, pending: PendingValues) -> None:
        self._pending = pending
        self._sizes: dict[bytes, bytes | None] = {}

    def newest(self, key: bytes) -> bytes | None:
        return self._sizes[key] if key in self._sizes else self._pending.newest(key)

    def collection_bytes(self, index_id: int, key: bytes) -> int:
        """Return the size of an item collection, as recorded in the hidden index `index_id`."""
        return collection_bytes(self.newest(keyspace.item_key(index_id, key)))

    def add(self, effects: Effects) -> None:
        """Record the collection size that results from a write."""
        if effects.collection is not None:
            index_id, key, size = effects.collection
            self._sizes[keyspace.item_key(index_id, key)] = collection_row(size) if size else None
