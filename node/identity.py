"""Whose data a folder holds: checked before a replica says a word.

Called by node.process on the opened store. Invariant: a folder belongs to one node of one cluster, and the members with
which a group begins never change behind its back: two sets of them for one group could both elect a leader. Who came
and went later is in the group's own log.
"""

from __future__ import annotations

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
# What lies in the folder: 2 is records (docs/decisions/0010), 3 the request ids of applied writes beside the outbox
# (docs/decisions/0018), 4 journal records with checksums (docs/decisions/0017), 5 who belongs to a group, in its log
# and beside it (docs/decisions/0013), 6 the cluster's level in the catalog and its log (docs/decisions/0027): a program
# for less would misread them. A folder from before has no number.
STORAGE_FORMAT = storage_format(LEVEL)
# Nothing to convert: the memory of request ids is empty and fills, records without a checksum are read as they are, a
# group without a record of its members has those of the placement, a catalog without a level is at level 0, and where
# nothing was kept of transactions or streams there were none.
READABLE_FORMATS = (2, 3, 4, *STORAGE_FORMATS.values())
# What every program of a cluster that is being upgraded reads. A folder gets a newer format with the cluster's level.
_FIRST_FORMAT = storage_format(0)


class DataMismatch(Exception):
    """The folder belongs to another node or cluster, or the settings place its replicas elsewhere."""


def identity_in(store: StoreReader) -> dict[str, Any] | None:
    """Whose data a store holds: `node`, `cluster`, `groups`, `format`; None for a store that nobody claimed yet."""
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
    """Mark an empty store as this node's, or check that it is. `partitions`: the first members of each group.

    With `rebuild_nonce` (64 random bits) the node lost what it had: the empty store is marked so that none of its
    replicas votes before it is rebuilt, in the same write as the claim. Nobody knows which replicas had moved here, so
    every group that can exist is marked: the mark of one that is not here costs nothing, and one that comes later is
    rebuilt then. A store that is marked already is taken as it is. With `cut_nonce` the store forgot the end of what it
    had: it is marked in the same way, and keeps the rest. Raises DataMismatch with what differs and what to do.
    """
    hosted = {str(group_id): list(members) for group_id, members in sorted(partitions.items()) if node_id in members}
    wanted = {"node": node_id, "cluster": cluster_id, "groups": hosted, "format": _FIRST_FORMAT}
    stored = identity_in(store)
    if stored is None:
        if rebuild_nonce is not None:
            mark_rebuilding(store, _ALL_GROUPS, rebuild_nonce)
        elif cut_nonce is not None:
            # Nothing of it ever reached the disk, not even whose it is.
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
        # A group that is not here counts too: its replica may have arrived during the time that is missing.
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


def raise_format(store: Store, level: int) -> None:
    """Collect the format of a cluster at `level`: it is on disk no later than the first record that needs it."""
    stored = identity_in(store)
    if stored is not None and stored["format"] < storage_format(level):
        store.put(Family.META, _KEY, orjson.dumps(stored | {"format": storage_format(level)}))
