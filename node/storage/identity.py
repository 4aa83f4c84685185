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
from wire.levels import LEVEL, STORAGE_FORMATS, storage_format

_KEY = b"identity"
_ALL_GROUPS = range(PARTITIONS_MAX + 1)
# The storage format, which keeps an older release from misreading a directory. A directory without a number is format
# 1. Format 2 added sized records (docs/decisions/0010), 3 the request ids of applied writes (docs/decisions/0018), 4
# journal checksums (docs/decisions/0017), 5 group membership in and next to the log (docs/decisions/0013), and 6 the
# cluster level in the catalog (docs/decisions/0027).
STORAGE_FORMAT = storage_format(LEVEL)
# These formats need no conversion. Request ids start out empty, records without a checksum are read unchecked, a group
# without a membership record uses the initial placement, a catalog without a level is at level 0, and missing
# transaction or stream records mean that there were none.
READABLE_FORMATS = (2, 3, 4, *STORAGE_FORMATS.values())
# The format of a new store, which every release in a rolling upgrade can read. `raise_format` raises it later.
_FIRST_FORMAT = storage_format(0)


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

    `partitions` holds each group's initial members.

    A `rebuild_nonce` (64 random bits) means that the node has lost all its data. The write that claims the empty store
    then also adds rebuild marks, so that no replica votes before it is rebuilt. Every possible group gets a mark,
    because it is unknown which replicas had moved to this node. A mark for a group without a replica here costs
    nothing, and takes effect if a replica arrives later. A store that already has rebuild marks is left unchanged.

    A `cut_nonce` means that the store has lost its latest writes. Its groups get marks too, but keep their data.

    Raises DataMismatch with a message that explains the difference and the remedy.
    """
    hosted = {str(group_id): list(members) for group_id, members in sorted(partitions.items()) if node_id in members}
    wanted = {"node": node_id, "cluster": cluster_id, "groups": hosted, "format": _FIRST_FORMAT}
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
    if stored["format"] < _FIRST_FORMAT:
        store.put(Family.META, _KEY, orjson.dumps(wanted))
        store.write_batch()
        store.sync()


def has_format_of(store: StoreReader, level: int) -> bool:
    """Whether the store's format shows that the cluster has reached `level`."""
    stored = identity_in(store)
    return stored is not None and stored["format"] >= storage_format(level)


def raise_format(store: Store, level: int) -> None:
    """Add the storage format for `level` to the batch, so that it is on disk no later than any record that needs it."""
    stored = identity_in(store)
    if stored is not None and stored["format"] < storage_format(level):
        store.put(Family.META, _KEY, orjson.dumps(stored | {"format": storage_format(level)}))
