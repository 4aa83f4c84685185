"""Checks that a data directory belongs to this node and cluster, before any replica sends a message.

Invariant: a directory belongs to one node of one cluster, and a group's initial members never change. With two
different initial memberships, one group could elect two leaders. Later membership changes are in the group's log.
"""

from typing import Any

import orjson

from replication.log.group_records import retired_groups, stored_groups
from replication.log.marks import mark_lost_tail, mark_rebuilding, read_mark
from replication.ports import Family, Store, StoreReader
from topology.base.ring import PARTITIONS_MAX
from topology.settings.account import account_in
from wire.levels import FLOOR, LEVEL, STORAGE_FORMATS

_KEY = b"identity"
_ALL_GROUPS = range(PARTITIONS_MAX + 1)
# The storage format keeps an older release from misreading a directory (docs/decisions/0027).
STORAGE_FORMAT = STORAGE_FORMATS[LEVEL]
# These formats need no conversion. Request ids start out empty, records without a checksum are read unchecked, a group
# without a membership record uses the initial placement, a catalog without a level is at level 0, and missing
# transaction or stream records mean that there were none. A directory without a number is format 1.
READABLE_FORMATS = range(2, STORAGE_FORMAT + 1)


class DataMismatch(Exception):
    """The data directory belongs to another node or cluster, or does not match the settings."""


def identity_in(store: StoreReader) -> dict[str, Any] | None:
    """Return the store's `node`, `cluster`, `groups` and `format`, or None if no node has claimed it yet."""
    record = store.get(Family.META, _KEY)
    return None if record is None else {"format": 1} | orjson.loads(record)


def claim(
    store: Store,
    *,
    node_id: str,
    cluster_id: str,
    partitions: dict[int, tuple[str, ...]],
    rebuild_nonce: int | None = None,
    cut_nonce: int | None = None,
) -> None:
    """Record that an empty store belongs to this node, or check that a used store does.

    `partitions` holds each group's initial members. Afterwards no program below the floor can open the store.

    A `rebuild_nonce` (64 random bits) means that the node has lost all its data. The write that claims the empty store
    then also adds rebuild marks, so that no replica votes before it is rebuilt. Every possible group gets a mark,
    because it is unknown which replicas had moved to this node. A mark for a group without a replica here costs
    nothing, and takes effect if a replica arrives later. A store that already has rebuild marks is left unchanged.

    A `cut_nonce` means that the store has lost its latest writes. Its groups get marks too, but keep their data.

    Raises DataMismatch with a message that explains the difference and the remedy.
    """
    hosted = {str(group_id): list(members) for group_id, members in sorted(partitions.items()) if node_id in members}
    wanted = {"node": node_id, "cluster": cluster_id, "groups": hosted, "format": STORAGE_FORMATS[FLOOR]}
    stored = identity_in(store)
    if stored is None:
        if rebuild_nonce is not None:
            mark_rebuilding(store, _ALL_GROUPS, rebuild_nonce)
        elif cut_nonce is not None:
            # Every write was lost, including the identity record.
            mark_lost_tail(store, _ALL_GROUPS, {int(group_id) for group_id in hosted}, cut_nonce)
        store.put(Family.META, _KEY, orjson.dumps(wanted))
        store.write_batch()
        store.sync()
        return
    if stored["format"] not in READABLE_FORMATS:
        raise DataMismatch(
            f"the data has storage format {stored['format']}, but this version supports up to {STORAGE_FORMAT}; "
            "use the version of Trizone that wrote it, or start with an empty data directory"
        )
    if (account := account_in(stored["cluster"])) != account_in(cluster_id):
        raise DataMismatch(f"the data belongs to account {account}, but account_id is {account_in(cluster_id)}")
    if stored["cluster"] != cluster_id:
        raise DataMismatch(f"the data belongs to cluster {stored['cluster']}, not to {cluster_id}")
    if stored["node"] != node_id:
        raise DataMismatch(f"the data belongs to node {stored['node']}, not to {node_id}")
    if stored["groups"] != hosted:
        raise DataMismatch(
            "the nodes or partitions in the settings differ from those this cluster was created with; "
            "restore the original cluster.yaml, or start with an empty data directory"
        )
    placed = {group_id for group_id, members in partitions.items() if node_id in members}
    held = (placed - retired_groups(store)) | stored_groups(store)
    if cut_nonce is not None:
        # Mark absent groups too, because a replica may have arrived in the writes that were lost.
        mark_lost_tail(store, _ALL_GROUPS, _ALL_GROUPS, cut_nonce)
        store.write_batch()
        store.sync()
    elif rebuild_nonce is not None and all(read_mark(store, group_id) is None for group_id in held):
        raise DataMismatch(
            "cannot rebuild this node because its data is intact; "
            "start it without --rebuild, or move its data directory away first"
        )
    if has_old_format(store):
        raise_format(store, FLOOR)
        store.write_batch()
        store.sync()


def _format_of(store: StoreReader) -> int:
    return int((identity_in(store) or {}).get("format", 0))


def has_old_format(store: StoreReader) -> bool:
    """Whether the store has not been claimed at the floor's format, so that older programs may run in its cluster."""
    return _format_of(store) < STORAGE_FORMATS[FLOOR]


def stored_level(store: StoreReader) -> int:
    """Return the level that the store's format shows the cluster to have reached, and at least the floor."""
    return max((level for level, number in STORAGE_FORMATS.items() if number <= _format_of(store)), default=FLOOR)


def raise_format(store: Store, level: int) -> None:
    """Add the storage format for `level` to the batch, so that it is on disk no later than any record that needs it."""
    stored = identity_in(store)
    if stored is not None and stored["format"] < STORAGE_FORMATS.get(level, 0):
        store.put(Family.META, _KEY, orjson.dumps(stored | {"format": STORAGE_FORMATS[level]}))
