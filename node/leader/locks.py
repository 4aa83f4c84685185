"""The items that transactions have locked on a leader, and the items that multi-partition reads watch. Pure.

Invariant: a key is locked or watched as soon as the leader evaluates the vote or read, before any log entry commits.
Without transactions, `Locks.guards` is empty, and a write pays only for testing an empty dictionary.
"""

from collections.abc import Iterable
from typing import Final

from node.storage import keyspace

# Limits for watches whose second round never arrives because the router has died.
WATCH_MS_MAX: Final = 5000
WATCHES_MAX: Final = 8192


class _Guard:
    __slots__ = ("holder", "watches")

    def __init__(self) -> None:
        # The id of the transaction that holds the lock, or empty.
        self.holder = b""
        # The ids of the reads that watch the key.
        self.watches: set[bytes] = set()


class Locks:
    """The locks and watches of one term, by logical key."""

    __slots__ = ("_watches", "guards")

    def __init__(self) -> None:
        # A key is present if it is locked or watched. Other modules only test for presence, then call `announce_write`.
        self.guards: dict[bytes, _Guard] = {}
        # By read id: the hybrid time at which the watch began, and its keys. The list is empty once a key has changed.
        self._watches: dict[bytes, tuple[int, list[bytes]]] = {}

    def announce_write(self, key: bytes) -> bool:
        """Invalidate the watches on a key that is about to be written. Returns whether the key is locked."""
        guard = self.guards.get(key)
        if guard is None:
            return False
        for read_id in tuple(guard.watches):
            time = self._end_watch(read_id)
            # Keep the id, so that a late duplicate of the request cannot restart the watch and hide this write.
            self._watches[read_id] = time, []
        return bool(guard.holder)

    def has_holder(self, key: bytes) -> bool:
        """Whether a transaction has locked the key. Unlike `announce_write`, this invalidates no watch."""
        guard = self.guards.get(key)
        return guard is not None and bool(guard.holder)

    def hold(self, keys: Iterable[bytes], transaction_id: bytes) -> None:
        """Lock keys for a transaction and invalidate their watches. The keys must not be locked already."""
        for key in keys:
            self.announce_write(key)
            self.guards.setdefault(key, _Guard()).holder = transaction_id

    def release(self, keys: Iterable[bytes]) -> None:
        for key in keys:
            self._drop_if_free(key, holder=b"")

    def watch(self, read_id: bytes, keys: list[bytes], time: int) -> int:
        """Watch `keys` for changes, unless the read already has a watch. Return the hybrid time at which its watch
        began.
        """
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
        """Invalidate the watches on all items whose hash is `first_hash` or higher."""
        for key in [key for key in self.guards if keyspace.without_table(key) >= first_hash]:
            self.announce_write(key)

    def watched_by(self, read_id: bytes) -> list[bytes]:
        """Return the keys that a read watches, or an empty list if the watch is invalid or unknown."""
        return self._watches.get(read_id, (0, []))[1]

    def end_watch(self, read_id: bytes, time: int) -> bool:
        """Stop watching the keys of a transactional read.

        Returns True if none of the keys has changed, and `time` is the start time that `watch` returned.
        """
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
