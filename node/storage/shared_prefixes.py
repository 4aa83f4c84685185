"""Records which replicas keep their rows under the same prefix, because one was split from the other.

Invariant: a prefix is deleted as a whole only by its last user, and is not given to a new generation before then.

    META `u group(4)`    the prefix of the group's rows, if it has shared a prefix since its last snapshot
"""

from typing import Final

from node.storage import keyspace
from replication.ports import Family, Store, StoreReader

_START: Final = b"u"
_END: Final = b"v"


def stored_prefixes(store: StoreReader) -> dict[int, bytes]:
    return {int.from_bytes(key[1:], "big"): prefix for key, prefix in store.scan(Family.META, _START, _END)}


class SharedPrefixes:
    """The shared prefixes of one store. Changes are visible here at once, before their batch is written."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self.by_group = stored_prefixes(store)

    def add(self, group_id: int, prefix: bytes) -> None:
        self.by_group[group_id] = prefix
        self._store.put(Family.META, _key(group_id), prefix)

    def remove(self, group_id: int) -> bool:
        """Remove a group from the users of its shared prefix. Returns whether another group still uses the prefix."""
        prefix = self.by_group.pop(group_id)
        self._store.delete(Family.META, _key(group_id))
        return prefix in self.by_group.values()

    def in_range_of(self, group_id: int) -> list[bytes]:
        """Return the shared prefixes in the group's key range, sorted. They can outlive the group's replica here."""
        start, end = keyspace.group_range(group_id)
        return sorted({prefix for prefix in self.by_group.values() if start <= prefix < end})

    def free_generation(self, group_id: int, first: int) -> int:
        """Return the group's lowest generation number, starting at `first`, whose prefix is not in use."""
        used = self.in_range_of(group_id)
        while keyspace.prefix(group_id, first) in used:
            first += 1
        return first


def _key(group_id: int) -> bytes:
    return _START + group_id.to_bytes(4, "big")
