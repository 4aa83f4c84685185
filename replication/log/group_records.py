"""The stored records of which groups a node has a replica of, and the tombstones of deleted replicas.

Invariant: deleting a replica removes its log, but keeps its term, its vote, its last log position and any rebuild mark.
If the node rejoins the group, it must not vote twice in a term, or for a log that lacks entries it had acknowledged.

Records in META:
- `m group(4)` -> `version(1) crc(4) state(1) Membership`: the membership at the base of the log. State 1 is a
  tombstone, which keeps the initial placement from recreating the replica.
- `f group(4)` -> `version(1) crc(4) term(8) index(8)`: the floor, which is the last log position of a deleted replica.
- `k group(4)` -> `version(1) crc(4) Membership`: the newest membership that this node has seen in the catalog.
"""

import struct

from google.protobuf.message import DecodeError

from replication.log.records import (
    JournalCorrupt,
    base_key,
    floor_key,
    group_of,
    known_membership_key,
    log_range,
    membership_key,
    membership_keys,
    seal,
    unseal,
)
from replication.membership import Membership, from_wire, to_wire
from replication.ports import Family, Store, StoreReader
from wire import replication_pb2

_POSITION = struct.Struct("<QQ")
_HERE, _GONE = b"\x00", b"\x01"


def read_membership(store: StoreReader, group_id: int) -> Membership | None:
    """The membership at the base of a group's log, or None if this node has no replica. Raises JournalCorrupt."""
    record = store.get(Family.META, membership_key(group_id))
    if record is None:
        return None
    content = unseal(membership_key(group_id), record)
    if content[:1] == _GONE:
        return None
    try:
        return from_wire(replication_pb2.Membership.FromString(content[1:]))
    except DecodeError as error:
        raise JournalCorrupt(f"group {group_id}: cannot read the membership record") from error


def put_membership(store: Store, group_id: int, membership: Membership) -> None:
    """Add the membership at the base of a group's log to the write batch."""
    content = _HERE + to_wire(membership).SerializeToString(deterministic=True)
    store.put(Family.META, membership_key(group_id), seal(membership_key(group_id), content))


def read_known_membership(store: StoreReader, group_id: int) -> Membership:
    """The newest membership that this node has seen in the catalog, or an empty one if none is stored."""
    key = known_membership_key(group_id)
    record = store.get(Family.META, key)
    return Membership() if record is None else from_wire(replication_pb2.Membership.FromString(unseal(key, record)))


def put_known_membership(store: Store, group_id: int, membership: Membership) -> None:
    key = known_membership_key(group_id)
    store.put(Family.META, key, seal(key, to_wire(membership).SerializeToString(deterministic=True)))


def stored_groups(store: StoreReader) -> set[int]:
    return {group_id for group_id, is_here in _records(store) if is_here}


def retired_groups(store: StoreReader) -> set[int]:
    """The groups whose replica has been deleted from this store."""
    return {group_id for group_id, is_here in _records(store) if not is_here}


def _records(store: StoreReader) -> list[tuple[int, bool]]:
    return [
        (group_of(key), unseal(key, record)[:1] == _HERE) for key, record in store.scan(Family.META, *membership_keys())
    ]


def read_floor(store: StoreReader, group_id: int) -> tuple[int, int]:
    """Return the last term and index of the group's deleted replica, or (0, 0) if none. Raises JournalCorrupt."""
    record = store.get(Family.META, floor_key(group_id))
    if record is None:
        return 0, 0
    term, index = _POSITION.unpack(unseal(floor_key(group_id), record))
    return int(term), int(index)


def retire(store: Store, group_id: int, floor: tuple[int, int]) -> None:
    """Add the deletion of a replica's log to the write batch, and keep its term and vote.

    `floor` is the term and index of the newest entry that the replica ever had. The caller deletes the replica's rows.
    """
    store.put(Family.META, floor_key(group_id), seal(floor_key(group_id), _POSITION.pack(*floor)))
    store.delete_range(Family.LOG, *log_range(group_id))
    store.delete(Family.META, base_key(group_id))
    store.put(Family.META, membership_key(group_id), seal(membership_key(group_id), _GONE))
