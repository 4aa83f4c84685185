"""What the Reset command does to the catalog. Pure.

Called by topology.catalog, and by routers to skip a reset that would change nothing. Invariant: a table is only marked
DELETING here. It disappears like any other, after every partition has dropped its rows.
"""

from __future__ import annotations

from topology import members, table_changes, tunables
from topology.tables import SYSTEM_REGION
from wire import catalog_pb2 as pb


def is_needed(catalog: pb.Catalog) -> bool:
    """Whether the catalog has anything that a reset removes."""
    return (
        any(table.region != SYSTEM_REGION for table in catalog.tables)
        # A table that came and went may have left idempotency tokens.
        or catalog.next_table_id > catalog.last_reset_id + 1
        or bool(catalog.streams or catalog.region_links or catalog.index_delay_ms or catalog.throttling)
        or any(catalog.HasField(name) for name in tunables.FIELDS.values())
    )


def after_reset(catalog: pb.Catalog, command: pb.Reset) -> pb.Catalog:
    """A copy of the catalog with the command applied. The version is left to the caller."""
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
    for table in result.tables:
        if table.region != SYSTEM_REGION:
            _end_members(result, table.global_table)
            table.CopyFrom(table_changes.in_state(table, pb.TABLE_DELETING))
            table.recordings[:] = [name for name in table.recordings if name in recordings]
            table.load_job_json, table.has_unsettled_stream = b"", False
            table.ClearField("global_table")
    return result


def _end_members(catalog: pb.Catalog, group: pb.GlobalTable) -> None:
    """Record the departure of every member, so that a message in flight cannot create a replica afterwards."""
    ended = pb.GlobalTable()
    ended.CopyFrom(group)
    for member in ended.members:
        member.state, member.keeps_table = pb.MEMBER_GONE, False
    for member in ended.members:
        if members.find_departure(catalog.departures, member.id) is None:
            ended.own_id = member.id
            members.add_departure(catalog, ended)
