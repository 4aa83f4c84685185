"""Applies catalog commands to streams. The functions modify the catalog that they are given.

Invariant: a stream's state only moves forward and its id is never reused, so a late command or a lagging partition
cannot bring a stream back.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from wire import catalog_pb2 as pb

RECORDING: Final = (pb.STREAM_ENABLING, pb.STREAM_ENABLED)
UNSETTLED: Final = (pb.STREAM_ENABLING, pb.STREAM_DISABLING)


def recording_ids(catalog: pb.Catalog, table_id: int) -> set[int]:
    """Return the ids of the table's streams that are ENABLING or ENABLED."""
    return {one.stream_id for one in catalog.streams if one.table_id == table_id and one.state in RECORDING}


def are_settled(catalog: pb.Catalog, table_id: int) -> bool:
    """Whether none of the table's streams is ENABLING or DISABLING, ignoring archive streams."""
    return not any(one.table_id == table_id and one.state in UNSETTLED and not one.job_json for one in catalog.streams)


def enable(catalog: pb.Catalog, table: pb.Table, wanted: Iterable[pb.Stream]) -> None:
    """Add the wanted streams to the catalog in the state ENABLING, each with a new id."""
    for stream in wanted:
        catalog.streams.add(
            stream_id=catalog.next_table_id,
            table_id=table.table_id,
            table_name=table.name,
            region=table.region,
            partition_key=table.partition_key,
            sort_key=table.sort_key if table.HasField("sort_key") else None,
            view=stream.view,
            created_at_ms=stream.created_at_ms,
            state=pb.STREAM_ENABLING,
            consumer=stream.consumer,
            job_json=stream.job_json,
        )
        catalog.next_table_id += 1


def disable(catalog: pb.Catalog, stream_ids: Collection[int]) -> None:
    for stream in catalog.streams:
        if stream.stream_id in stream_ids:
            stream.state = pb.STREAM_DISABLING


def disable_for_deleted_table(catalog: pb.Catalog, table: pb.Table) -> None:
    """Disable the streams of a deleted table. They stay readable, unless the table's KMS key was unusable."""
    disable(catalog, recording_ids(catalog, table.table_id))
    if table.HasField("key_problem"):
        for stream in catalog.streams:
            stream.is_unreadable |= stream.table_id == table.table_id


def advance(catalog: pb.Catalog, command: pb.AdvanceStream) -> int:
    """Advance a stream to its next state. Returns the id of its table, or 0 if nothing changed."""
    for place, stream in enumerate(catalog.streams):
        if stream.stream_id != command.stream_id or stream.state != command.left:
            continue
        table_id = stream.table_id
        match stream.state:
            case pb.STREAM_ENABLING:
                stream.state = pb.STREAM_ENABLED
            case pb.STREAM_DISABLING:
                stream.state, stream.disabled_at_ms = pb.STREAM_DISABLED, command.now_ms
            case pb.STREAM_DISABLED:
                del catalog.streams[place]
            case _:
                return 0
        return table_id
    return 0


def remove_recording(catalog: pb.Catalog, stream_id: int) -> pb.Stream | None:
    """Remove an archive stream from the catalog and return it, or return None if it does not exist."""
    for place, stream in enumerate(catalog.streams):
        if stream.stream_id == stream_id and stream.job_json:
            return catalog.streams.pop(place)
    return None


def roll_over(catalog: pb.Catalog, command: pb.RollOverStream) -> bool:
    """Request a shard rollover of a table's public stream. Returns False if the table has no enabled stream."""
    for stream in catalog.streams:
        is_of_table = (stream.region, stream.table_name) == (command.region, command.table_name)
        if is_of_table and stream.state in RECORDING and not stream.consumer:
            stream.rollovers += 1
            return True
    return False
