"""Applies catalog commands to the encryption state of the cluster and its tables (docs/decisions/0037).

The functions modify the message that they are given, so callers pass a copy. Invariant: a table reaches the state
ENCRYPTED only when none of its global indexes has plaintext partition key values in its stored keys.
"""

from collections.abc import Iterable
from typing import Final

from runtime.ciphers import derive_key
from topology.catalog.tables import CAPACITY_TABLE, JOBS_TABLE, SYSTEM_REGION
from wire import catalog_pb2 as pb

_HASH_KEY_BYTES: Final = 16


def confirm(cluster: pb.ClusterEncryption, command: pb.ConfirmEncryption) -> bool:
    """Complete the pending encryption request. Returns False, and changes nothing, if the command does not match it."""
    if not cluster.HasField("request") or cluster.request.root_key_id != command.root_key_id:
        return False
    cluster.nodes_without_key[:] = command.nodes_without_key
    if not command.nodes_without_key:
        cluster.root_key_id = command.root_key_id
        cluster.encrypts_all |= cluster.request.encrypts_all
        cluster.secret = cluster.secret or command.secret
    cluster.ClearField("request")
    return True


def must_encrypt(cluster: pb.ClusterEncryption, table: pb.Table) -> bool:
    """Whether an unencrypted table must be encrypted. Internal tables must, because they hold other tables' data."""
    if table.encryption != pb.NOT_ENCRYPTED or not cluster.root_key_id:
        return False
    return table.HasField("key") or cluster.encrypts_all or table.region == SYSTEM_REGION


def start_new(cluster: pb.ClusterEncryption, table: pb.Table) -> None:
    """Encrypt a table that is being added to the catalog."""
    table.encryption = pb.ENCRYPTION_STARTING
    # System tables get no hash key, because nodes compute the journal keys in the jobs table without the catalog.
    if table.region != SYSTEM_REGION:
        table.hash_key = _hash_key(cluster, table.table_id)
    give_hash_keys(cluster, table, table.table_id)


def start_existing(cluster: pb.ClusterEncryption, table: pb.Table, *, has_jobs: bool) -> None:
    """Start encrypting an existing table. `has_jobs` is False without a jobs table, when nothing is archived yet."""
    table.encryption = pb.ENCRYPTION_STARTING
    # With `encrypts_all`, the jobs table is not done until the backups of deleted tables are encrypted.
    has_backups = table.region != SYSTEM_REGION or (table.name == JOBS_TABLE and cluster.encrypts_all)
    table.has_plaintext_archive = has_jobs and has_backups and table.state != pb.TABLE_CREATING


def give_hash_keys(cluster: pb.ClusterEncryption, table: pb.Table, first_id: int) -> None:
    """Give hash keys to the new global indexes of an encrypted table, which have ids from `first_id` on."""
    for index in table.indexes:
        if index.kind == pb.INDEX_GLOBAL and index.index_id >= first_id and table.encryption != pb.NOT_ENCRYPTED:
            index.hash_key = _hash_key(cluster, index.index_id)


def _hash_key(cluster: pb.ClusterEncryption, owner_id: int) -> bytes:
    return derive_key(cluster.secret, owner_id.to_bytes(8, "big"))[:_HASH_KEY_BYTES]


def is_encrypting(table: pb.Table) -> bool:
    """Whether the table's encryption has started but not finished."""
    return table.encryption not in (pb.NOT_ENCRYPTED, pb.ENCRYPTED) and table.state != pb.TABLE_DELETING


def has_replaced_indexes(table: pb.Table) -> bool:
    """Whether the table's next step is to delete global indexes that have been replaced."""
    return any(index.kind == pb.INDEX_GLOBAL and not index.name and not index.replaces for index in table.indexes)


def can_reindex(table: pb.Table) -> bool:
    """Whether a table in the state REINDEXING is ready for its next step."""
    return table.state == pb.TABLE_ACTIVE and all(index.state == pb.INDEX_ACTIVE for index in table.indexes)


def can_finish(table: pb.Table) -> bool:
    """Whether the archive is free of the table's plaintext, which is required to go from PURGING to ENCRYPTED."""
    return not table.has_plaintext_archive


def awaits_hot_keys(table: pb.Table, tables: Iterable[pb.Table]) -> bool:
    """Whether encrypting `table` must wait until the capacity history, which holds its hot keys, is encrypted."""
    return table.region != SYSTEM_REGION and any(
        (one.region, one.name) == (SYSTEM_REGION, CAPACITY_TABLE) and one.encryption != pb.ENCRYPTED for one in tables
    )


def advance(cluster: pb.ClusterEncryption, table: pb.Table, next_id: int) -> None:
    """Advance the table's encryption by one step. Added indexes get ids from `next_id` on."""
    if table.encryption == pb.ENCRYPTION_STARTING:
        # A table that is created encrypted accepts no writes before this step, so it has nothing to rewrite.
        is_new = bool(table.hash_key) or (table.region == SYSTEM_REGION and table.state == pb.TABLE_CREATING)
        table.encryption = pb.ENCRYPTED if is_new else pb.ENCRYPTION_REINDEXING
    elif table.encryption == pb.ENCRYPTION_PURGING:
        if can_finish(table):
            table.encryption = pb.ENCRYPTED
    elif can_reindex(table):
        _reindex(table, next_id)
        give_hash_keys(cluster, table, next_id)


def _reindex(table: pb.Table, next_id: int) -> None:
    """Replace global indexes that have no hash key, in three steps: add hidden copies, swap, delete the old ones."""
    indexes = {index.index_id: index for index in table.indexes if index.kind == pb.INDEX_GLOBAL}
    if copies := [index for index in indexes.values() if index.replaces]:
        for copy in copies:
            _swap(indexes.get(copy.replaces), copy)
    # The replaced indexes were maintained until now, for routers that had not yet seen the swap.
    elif replaced := [index for index in indexes.values() if not index.name]:
        for index in replaced:
            index.state = pb.INDEX_DELETING
    elif readable := [index for index in indexes.values() if not index.hash_key]:
        for index_id, index in enumerate(readable, start=next_id):
            index.keeps_ring_hash = True
            copy = table.indexes.add()
            copy.CopyFrom(index)
            copy.index_id, copy.replaces, copy.name, copy.state = index_id, index.index_id, "", pb.INDEX_CREATING
    else:
        table.encryption = pb.ENCRYPTION_PURGING


def _swap(index: pb.Index | None, copy: pb.Index) -> None:
    """Swap the ids and hash keys of an index and its copy, so that the index keeps its position in DescribeTable."""
    copy.replaces = 0
    # If a client has deleted the index in the meantime, the copy is deleted in the next step.
    if index is not None:
        index.index_id, copy.index_id = copy.index_id, index.index_id
        index.hash_key, copy.hash_key = copy.hash_key, index.hash_key
