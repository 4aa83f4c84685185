"""Computes the next revision of a table from a catalog command.

Invariant: a Table message is never modified. A change returns a new message whose revision is one higher. A function
returns the same message if there is nothing to change, and None if the command is invalid.
"""

from collections.abc import Iterable

from topology.catalog.global_tables import outbox_name
from wire import catalog_pb2 as pb

# How many of its last changes a table remembers, so that a retry of one of them is not applied again.
CHANGE_IDS_MAX = 4
_KEY_TYPES = frozenset((pb.KEY_S, pb.KEY_N, pb.KEY_B))
_PROJECTIONS = frozenset((pb.PROJECT_ALL, pb.PROJECT_KEYS_ONLY, pb.PROJECT_INCLUDE))
# An index only moves forward through these states.
_STATE_ORDER = {pb.INDEX_CREATING: 0, pb.INDEX_BACKFILLING: 1, pb.INDEX_ACTIVE: 2}
_DELETABLE = frozenset((pb.INDEX_BACKFILLING, pb.INDEX_ACTIVE))
_ATTRIBUTES_MAX = 4  # partition key attributes of a global index, and likewise sort key attributes


def is_valid_create(command: pb.CreateTable) -> bool:
    """Whether the command has a name, a region, and valid keys and indexes, as any router-validated request does."""
    if not command.name or not command.region or not _is_key(command.partition_key):
        return False
    if command.HasField("sort_key") and not _is_key(command.sort_key):
        return False
    recordings = [stream.consumer for stream in command.streams if stream.job_json]
    outboxes = [outbox_name(command.global_table)] if command.HasField("global_table") else []
    return _are_valid_indexes(command.indexes, []) and recordings == outboxes


def new_table(command: pb.CreateTable, table_id: int) -> pb.Table:
    """Build the CREATING table for a valid command. Its indexes get the ids that follow `table_id`, in order."""
    table = pb.Table(
        table_id=table_id,
        name=command.name,
        region=command.region,
        state=pb.TABLE_CREATING,
        partition_key=command.partition_key,
        sort_key=command.sort_key if command.HasField("sort_key") else None,
        created_at_ms=command.created_at_ms,
        uuid=command.uuid,
        settings_json=command.settings_json,
        revision=1,
        load_job_json=command.load_job_json,
        global_table=command.global_table if command.HasField("global_table") else None,
        recordings=[stream.consumer for stream in command.streams if stream.job_json],
        key=command.key if command.key.arn else None,
    )
    table.has_unsettled_stream = any(not stream.job_json for stream in command.streams)
    _add_indexes(table, command.indexes, table_id + 1)
    return table


def needs_no_preparation(table: pb.Table) -> bool:
    """Whether the partitions can serve a new table without first logging an index, a stream or its encryption."""
    has_job = table.recordings or table.load_job_json
    return not (table.indexes or table.has_unsettled_stream or table.encryption or has_job)


def has_settled_indexes(table: pb.Table) -> bool:
    """Whether all indexes that are visible to clients are ACTIVE."""
    return all(index.state == pb.INDEX_ACTIVE for index in table.indexes if index.name)


def is_deletable_by(table: pb.Table, command: pb.DeleteTable) -> bool:
    """Whether the table is still at the revision on which the sender checked deletion protection."""
    if not command.table_id:
        # This log entry predates these fields, and must be replayed with its original result.
        return True
    return (table.table_id, table.revision) == (command.table_id, command.if_revision)


def in_state(table: pb.Table, state: pb.TableState) -> pb.Table:
    """Return the table in a new state. When it becomes ACTIVE, so do the indexes that were created with it."""
    changed = next_revision(table)
    changed.state = state
    if state == pb.TABLE_ACTIVE:
        for index in changed.indexes:
            # The catalog leader has waited until the indexes contain all items.
            index.state = pb.INDEX_ACTIVE
    return changed


def changed(table: pb.Table, command: pb.ChangeTable, next_id: int) -> pb.Table | None:
    """Apply ChangeTable, giving added indexes ids from `next_id` on. Returns None if an index change is invalid."""
    by_id = {index.index_id: index for index in table.indexes}
    removed = set(command.delete_indexes)
    for index_id in removed:
        index = by_id.get(index_id)
        # As in DynamoDB, an index can be deleted during its backfill. Before that, some partitions may not have it yet.
        if index is None or index.kind != pb.INDEX_GLOBAL or index.state not in _DELETABLE:
            return None
    if any(settings.index_id not in by_id for settings in command.index_settings):
        return None
    if any(index.kind != pb.INDEX_GLOBAL for index in command.add_indexes):
        return None
    if not _are_valid_indexes(command.add_indexes, table.indexes):
        return None
    result = next_revision(table)
    if command.settings_json:
        result.settings_json = command.settings_json
    if command.HasField("global_table"):
        result.global_table.CopyFrom(command.global_table)
    if command.key.arn:
        result.key.CopyFrom(command.key)
    elif command.HasField("key"):
        result.ClearField("key")
    settings_by_id = {settings.index_id: settings.settings_json for settings in command.index_settings}
    for index in result.indexes:
        index.settings_json = settings_by_id.get(index.index_id, index.settings_json)
        if index.index_id in removed:
            index.state = pb.INDEX_DELETING
    _add_indexes(result, command.add_indexes, next_id)
    result.recordings.extend(stream.consumer for stream in command.enable_streams if stream.job_json)
    if command.disable_streams or any(not stream.job_json for stream in command.enable_streams):
        result.has_unsettled_stream = True
    elif not command.is_encrypted and not _differs(result, table):
        return table
    if command.change_id:
        result.change_ids[:] = [*table.change_ids, command.change_id][-CHANGE_IDS_MAX:]
    return result


def with_key_problem(table: pb.Table, command: pb.SetKeyProblem) -> pb.Table | None:
    """Apply SetKeyProblem. Returns None if the revision differs or the table has no KMS key.

    Also returns None if the archival would go back a stage, or would drop rows that are still needed.
    """
    archival = command.problem.archival
    if table.revision != command.if_revision or not table.HasField("key") or archival < table.key_problem.archival:
        return None
    if archival == pb.ARCHIVAL_DROPPING and not _may_drop_rows(table):
        return None
    result = next_revision(table)
    result.ClearField("key_problem")
    if command.HasField("problem"):
        result.key_problem.CopyFrom(command.problem)
    if archival >= pb.ARCHIVAL_DROPPING:
        # From here on, only the KMS key can decrypt the table's last backup.
        result.key.ClearField("data_key")
    return result


def _may_drop_rows(table: pb.Table) -> bool:
    """Whether an archived table's rows may be dropped: no encryption, index, stream or recording still needs them."""
    is_settled = table.encryption == pb.ENCRYPTED and has_settled_indexes(table) and not table.has_unsettled_stream
    return table.state == pb.TABLE_ACTIVE and is_settled and not table.recordings


def with_settled_streams(table: pb.Table) -> pb.Table:
    result = next_revision(table)
    result.has_unsettled_stream = False
    return result


def without_plaintext_archive(table: pb.Table) -> pb.Table:
    result = next_revision(table)
    result.has_plaintext_archive = False
    return result


def without_recording(table: pb.Table, name: str) -> pb.Table:
    result = next_revision(table)
    result.recordings[:] = [other for other in table.recordings if other != name]
    return result


def with_membership(table: pb.Table, command: pb.SetMembership, *, departs: bool) -> pb.Table:
    """Apply SetMembership. `departs` means that the local member leaves the global table."""
    if departs:
        result = without_recording(table, outbox_name(command.group))
        result.ClearField("global_table")
    else:
        result = next_revision(table)
        result.global_table.CopyFrom(command.group)
    result.settings_json = command.settings_json or table.settings_json
    if command.deletes_table:
        result.state = pb.TABLE_DELETING
    return result if _differs(result, table) else table


def is_loading(table: pb.Table) -> bool:
    """Whether the table is being filled by a restore, an import or another region."""
    return table.state == pb.TABLE_CREATING and bool(table.load_job_json)


def loaded(table: pb.Table) -> pb.Table:
    if not is_loading(table):
        return table
    result = next_revision(table)
    result.load_job_json, result.was_loaded = b"", True
    return result


def with_index_state(table: pb.Table, index_id: int, state: pb.IndexState) -> pb.Table | None:
    """Advance an index to `state`, unless it is already there or beyond. Returns None if it is missing or DELETING."""
    index = _index(table, index_id)
    if index is None or index.state not in _STATE_ORDER or state not in _STATE_ORDER:
        return None
    if _STATE_ORDER[state] <= _STATE_ORDER[index.state]:
        return table
    result = next_revision(table)
    found = _index(result, index_id)
    assert found is not None
    found.state = state
    return result


def without_index(table: pb.Table, index_id: int) -> pb.Table | None:
    """Remove a DELETING index, if it still exists. Returns None if the index is in any other state."""
    index = _index(table, index_id)
    if index is None:
        return table
    if index.state != pb.INDEX_DELETING:
        # Removing an index that is still maintained would orphan its entries.
        return None
    result = next_revision(table)
    del result.indexes[:]
    result.indexes.extend(index for index in table.indexes if index.index_id != index_id)
    return result


def _index(table: pb.Table, index_id: int) -> pb.Index | None:
    return next((index for index in table.indexes if index.index_id == index_id), None)


def next_revision(table: pb.Table) -> pb.Table:
    """Return a copy with the next revision. Copying keeps previously returned results and catalogs unchanged."""
    copy = pb.Table()
    copy.CopyFrom(table)
    copy.revision += 1
    return copy


def _differs(result: pb.Table, table: pb.Table) -> bool:
    before = pb.Table()
    before.CopyFrom(table)
    before.revision = result.revision
    return result != before


def _add_indexes(table: pb.Table, indexes: Iterable[pb.Index], first_id: int) -> None:
    for index_id, index in enumerate(indexes, start=first_id):
        added = table.indexes.add()
        added.CopyFrom(index)
        added.index_id = index_id
        added.state = pb.INDEX_CREATING


def _are_valid_indexes(added: Iterable[pb.Index], present: Iterable[pb.Index]) -> bool:
    names = {index.name for index in present}
    for index in added:
        if index.name in names or not _is_valid_index(index):
            return False
        names.add(index.name)
    return True


def _is_valid_index(index: pb.Index) -> bool:
    if index.kind == pb.INDEX_COLLECTION_SIZES:
        # This index is hidden from clients, so it must not have a name.
        return not index.name
    if not index.name or index.projection not in _PROJECTIONS:
        return False
    if not all(_is_key(attribute) for attribute in (*index.partition_keys, *index.sort_keys, *index.vector.schema)):
        return False
    partition_count, sort_count = len(index.partition_keys), len(index.sort_keys)
    if index.kind == pb.INDEX_LOCAL:
        return partition_count == 1 and sort_count == 1
    return index.kind == pb.INDEX_GLOBAL and 1 <= partition_count <= _ATTRIBUTES_MAX and sort_count <= _ATTRIBUTES_MAX


def _is_key(attribute: pb.KeyAttribute) -> bool:
    return bool(attribute.name) and attribute.type in _KEY_TYPES
