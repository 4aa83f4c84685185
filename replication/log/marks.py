"""The stored marks of a replica that has lost its disk, or the tail of its log (docs/decisions/0012).

Invariants: a marked replica does not vote in an ordinary election, and does not count towards a quorum. The mark is
durable before the replica sends its first message. It is removed only in the write batch that completes the rebuild
(replication.raft.rebuild), or that completes a recovery which this replica has won.

Records: META `r group(4)` -> `version(1) nonce(8)`: the rebuild mark. The nonce distinguishes successive losses.
         META `c group(4)` -> empty: in addition to the rebuild mark, if only the tail of the log was lost.
"""

import struct
from collections.abc import Container, Iterable

from replication.log.records import lost_tail_key, rebuild_key
from replication.ports import Family, Store, StoreReader

_MARK = struct.Struct("<BQ")
MARK_VERSION = 1


class UnreadableMark(Exception):
    """A rebuild mark has an unknown version, so it is unknown what the replica may safely do."""


def mark_rebuilding(store: Store, groups: Iterable[int], nonce: int) -> None:
    """Mark groups that have lost all their data. The marks must be synced before any of the groups is opened."""
    for group_id in groups:
        store.put(Family.META, rebuild_key(group_id), _MARK.pack(MARK_VERSION, nonce))


def mark_lost_tail(store: Store, groups: Iterable[int], stored: Container[int], nonce: int) -> None:
    """Mark `groups` for rebuild in a store that lost its latest writes.

    `stored` lists the groups of which the store still has an older state. These also get the lost-tail mark, except for
    those that were already marked for a full rebuild.
    """
    for group_id in groups:
        if group_id in stored and (read_mark(store, group_id) is None or has_lost_tail_mark(store, group_id)):
            store.put(Family.META, lost_tail_key(group_id), b"")
        store.put(Family.META, rebuild_key(group_id), _MARK.pack(MARK_VERSION, nonce))


def has_lost_tail_mark(store: StoreReader, group_id: int) -> bool:
    return store.get(Family.META, lost_tail_key(group_id)) is not None


def read_mark(store: StoreReader, group_id: int) -> int | None:
    """The nonce of a group that is being rebuilt, or None if the group is intact. Raises UnreadableMark."""
    record = store.get(Family.META, rebuild_key(group_id))
    if record is None:
        return None
    version, nonce = _MARK.unpack(record)
    if version != MARK_VERSION:
        raise UnreadableMark(f"group {group_id}: unsupported rebuild mark version {version}; expected {MARK_VERSION}")
    return int(nonce)


def clear_mark(store: Store, group_id: int) -> None:
    store.delete(Family.META, rebuild_key(group_id))
    store.delete(Family.META, lost_tail_key(group_id))
