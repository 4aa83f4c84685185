"""Items that a leader keeps others from writing, and items that reads watch. Pure.

Owned by node.leader.transactions, asked by node.leader.handlers for every write. Invariant: a key is guarded from the
turn in which the vote or the read is judged; without transactions there is nothing here, and a write pays for one look
at an empty dictionary.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from node.storage import keyspace

# Reads whose second round does not come, since their router is gone.
WATCH_MS_MAX: Final = 5000
WATCHES_MAX: Final = 8192


class _Guard:
    __slots__ = ("holder", "watches")

    def __init__(self) -> None:
        # The id of the transaction that has locked it; empty: none.
        self.holder = b""
        # Ids of reads.
        self.watches: set[bytes] = set()


class Locks:
    """Those of one leadership, by logical key."""

    __slots__ = ("_watches", "guards")

    def __init__(self) -> None:
        # Only to be tested for a key; what a hit means says `announce_write`.
        self.guards: dict[bytes, _Guard] = {}
        # By the id of a read: since which hybrid time it watches, and what; nothing when a key has changed.
        self._watches: dict[bytes, tuple[int, list[bytes]]] = {}

    def announce_write(self, key: bytes) -> bool:
        """Whether a transaction has locked a key; reads that watch it are told that it changes."""
        guard = self.guards.get(key)
        if guard is None:
            return False
        for read_id in tuple(guard.watches):
            time = self._end_watch(read_id)
            # Remembered, for a late copy of the request must not begin to watch anew what its router has seen before.
            self._watches[read_id] = time, []
        return bool(guard.holder)

    def has_holder(self, key: bytes) -> bool:
        """Whether a transaction has locked a key that is only read."""
        guard = self.guards.get(key)
        return guard is not None and bool(guard.holder)

    def hold(self, keys: Iterable[bytes], transaction_id: bytes) -> None:
        """Lock keys that nobody holds."""
        for key in keys:
            self.announce_write(key)
            self.guards.setdefault(key, _Guard()).holder = transaction_id

    def release(self, keys: Iterable[bytes]) -> None:
        """Unlock keys."""
        for key in keys:
            self._drop_if_free(key, holder=b"")

    def watch(self, read_id: bytes, keys: list[bytes], time: int) -> int:
        """Note whether any of these keys changes from now on; returns since which hybrid time none has."""
        watches = self._watches
        while watches:
            oldest = next(iter(watches))
            if (time - watches[oldest][0]) >> 16 <= WATCH_MS_MAX and len(watches) < WATCHES_MAX:
                break
            self._end_watch(oldest)
        if read_id in watches:
            return watches[read_id][0]
        watches[read_id] = time, keys
        for key in keys:
            self.guards.setdefault(key, _Guard()).watches.add(read_id)
        return time

    def end_watches_from(self, first_hash: bytes) -> None:
        """Tell the reads that watch an item from this hash on that it has changed."""
        for key in [key for key in self.guards if keyspace.without_table(key) >= first_hash]:
            self.announce_write(key)

    def watched_by(self, read_id: bytes) -> list[bytes]:
        """The keys that a read watches; none when one has changed."""
        return self._watches.get(read_id, (0, []))[1]

    def end_watch(self, read_id: bytes, time: int) -> bool:
        """Whether none of its keys has changed since that time, which `watch` gave."""
        since, keys = self._watches.get(read_id, (0, []))
        if keys:
            self._end_watch(read_id)
        return bool(keys) and since == time

    def _end_watch(self, read_id: bytes) -> int:
        time, keys = self._watches.pop(read_id)
        for key in keys:
            self.guards[key].watches.discard(read_id)
            self._drop_if_free(key)
        return time

    def _drop_if_free(self, key: bytes, holder: bytes | None = None) -> None:
        guard = self.guards[key]
        if holder is not None:
            guard.holder = holder
        if not guard.holder and not guard.watches:
            del self.guards[key]
