"""Applies the Reset command to the catalog. Routers also use this module to skip a reset that would change nothing.

A table is emptied by giving it new ids. Its items, index entries, stream records, budgets and metrics are all stored by
id, so none of them is reachable afterwards. Invariant: an id stays in the catalog until every partition has dropped its
rows, either in `retired_ids` or as part of a DELETING table.
"""

from typing import Final

from topology.base import tunables
from topology.catalog import encryption, global_tables, table_changes
from topology.catalog.records import CatalogRecords
from topology.catalog.stream_changes import RECORDING, new_stream
from topology.catalog.tables import SYSTEM_REGION
from wire import catalog_pb2 as pb

# Once there are this many `retired_ids`, tables are deleted in the usual way, which waits for the partitions.
RETIRED_IDS_MAX: Final = 1024


def is_needed(records: CatalogRecords) -> bool:
    """Whether the catalog has anything that a reset removes."""
    catalog = records.head
    return (
        any(table.region != SYSTEM_REGION for table in records.tables.by_id.values())
        # A table that was created and deleted again may have left idempotency tokens.
        or catalog.next_table_id > catalog.last_reset_id + 1
        or bool(records.streams.by_id or catalog.region_links or catalog.index_delay_ms or catalog.throttling)
        or any(catalog.HasField(name) for name in tunables.FIELDS.values())
    )


def after_reset(catalog: pb.Catalog, command: pb.Reset) -> pb.Catalog:
    """Return a copy of the catalog with the reset applied. The caller increments the version."""
    result = pb.Catalog()
    result.CopyFrom(catalog)
    result.resets, result.last_reset_id = command.number, max(0, catalog.next_table_id - 1)
    for name in tunables.FIELDS.values():
        result.ClearField(name)
    result.index_delay_ms = 0
    del result.region_links[:]
    del result.throttling[:]
    del result.streams[:]
    if command.keeps_backups:
        result.streams.extend(stream for stream in catalog.streams if stream.view.for_archive)
    recordings = {stream.consumer for stream in result.streams}
    own_streams: dict[int, list[pb.Stream]] = {}
    for stream in catalog.streams:
        if stream.state in RECORDING and not stream.consumer:
            own_streams.setdefault(stream.table_id, []).append(stream)
    del result.tables[:]
    for table in catalog.tables:
        is_kept = command.kept.get(table.table_id) == table.revision
        if table.region == SYSTEM_REGION:
            result.tables.append(table)
        elif (is_kept or command.has_one_router) and retire(result, table):
            if is_kept:
                _add_emptied(result, table, own_streams.get(table.table_id, []), command)
        else:
            _end_members(result, table.global_table)
            deleting = table_changes.in_state(table, pb.TABLE_DELETING)
            deleting.recordings[:] = [name for name in table.recordings if name in recordings]
            deleting.load_job_json, deleting.has_unsettled_stream = b"", False
            deleting.ClearField("global_table")
            result.tables.append(deleting)
    return result


def forget_retired(catalog: pb.Catalog, command: pb.ForgetRetired) -> bool:
    """Remove the command's ids from `catalog.retired_ids`, and return whether the catalog changed."""
    dropped = set(command.ids)
    if dropped.isdisjoint(catalog.retired_ids):
        return False
    catalog.retired_ids[:] = [one for one in catalog.retired_ids if one not in dropped]
    catalog.cleanups += 1
    return True


def can_retire(table: pb.Table) -> bool:
    """Whether a table has no change in progress, and no job, region or KMS key that must be told of its deletion."""
    is_settled = table.state == pb.TABLE_ACTIVE and all(index.state == pb.INDEX_ACTIVE for index in table.indexes)
    is_shared = table.recordings or table.HasField("global_table") or table.HasField("key")
    return is_settled and not is_shared and not encryption.is_encrypting(table)


def retire(catalog: pb.Catalog, table: pb.Table) -> bool:
    """Add the ids of a table that is about to be removed to `retired_ids`, and return whether that was possible."""
    if not can_retire(table) or len(catalog.retired_ids) >= RETIRED_IDS_MAX:
        return False
    catalog.retired_ids.extend([table.table_id, *(index.index_id for index in table.indexes)])
    return True


def _add_emptied(catalog: pb.Catalog, old: pb.Table, streams: list[pb.Stream], command: pb.Reset) -> None:
    """Add a table like `old` with new ids. Its stream keeps its ARN."""
    creation = pb.CreateTable(
        name=old.name,
        region=old.region,
        partition_key=old.partition_key,
        sort_key=old.sort_key if old.HasField("sort_key") else None,
        created_at_ms=command.now_ms,
        uuid=old.uuid,
        settings_json=old.settings_json,
        indexes=old.indexes,
        streams=streams,
    )
    table = table_changes.new_table(creation, catalog.next_table_id)
    catalog.next_table_id += 1 + len(table.indexes)
    catalog.streams.extend([new_stream(catalog, table, stream) for stream in streams])
    if old.encryption:
        encryption.start_new(catalog.encryption, table)
    if command.has_one_router and table_changes.needs_no_preparation(table):
        # No other router can still be using the old id.
        table.state = pb.TABLE_ACTIVE
    catalog.tables.append(table)


def _end_members(catalog: pb.Catalog, group: pb.GlobalTable) -> None:
    """Record the departure of every member, so that a message in flight cannot create a replica afterwards."""
    ended = pb.GlobalTable()
    ended.CopyFrom(group)
    for member in ended.members:
        member.state, member.keeps_table = pb.MEMBER_GONE, False
    for member in ended.members:
        if global_tables.find_departure(catalog.departures, member.id) is None:
            ended.own_id = member.id
            global_tables.add_departure(catalog, ended)
