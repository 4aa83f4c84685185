"""What commands make of the catalog's streams.

Called by topology.catalog.state_machine, on the catalog that it owns. Invariant: a stream's state only moves on, and
its id is never used again, so that a command or a partition that is late cannot bring one back.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from wire import catalog_pb2 as pb

RECORDING: Final = (pb.STREAM_ENABLING, pb.STREAM_ENABLED)
UNSETTLED: Final = (pb.STREAM_ENABLING, pb.STREAM_DISABLING)


def recording_ids(catalog: pb.Catalog, table_id: int) -> set[int]:
    """The streams of a table that nobody has disabled."""
    return {one.stream_id for one in catalog.streams if one.table_id == table_id and one.state in RECORDING}


def are_settled(catalog: pb.Catalog, table_id: int) -> bool:
    """Whether no stream of a table comes or goes, those for the archive aside."""
    return not any(one.table_id == table_id and one.state in UNSETTLED and not one.job_json for one in catalog.streams)


def enable(catalog: pb.Catalog, table: pb.Table, wanted: Iterable[pb.Stream]) -> None:
    """Add streams of `table`."""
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
    """Let streams that record begin to end."""
    for stream in catalog.streams:
        if stream.stream_id in stream_ids:
            stream.state = pb.STREAM_DISABLING


def disable_for_deleted_table(catalog: pb.Catalog, table: pb.Table) -> None:
    """Disable the streams of a table that is gone. They stay readable, unless the table's KMS key was unusable."""
    disable(catalog, recording_ids(catalog, table.table_id))
    if table.HasField("key_problem"):
        for stream in catalog.streams:
            stream.is_unreadable |= stream.table_id == table.table_id


def advance(catalog: pb.Catalog, command: pb.AdvanceStream) -> int:
    """Take a stream to its next state; the id of its table, 0 when nothing changed."""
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
    """Take a stream for the archive out; None: there is none."""
    for place, stream in enumerate(catalog.streams):
        if stream.stream_id == stream_id and stream.job_json:
            return catalog.streams.pop(place)
    return None


def roll_over(catalog: pb.Catalog, command: pb.RollOverStream) -> bool:
    """Ask for new shards of a table's own stream; false: it has none."""
    for stream in catalog.streams:
        is_of_table = (stream.region, stream.table_name) == (command.region, command.table_name)
        if is_of_table and stream.state in RECORDING and not stream.consumer:
            stream.rollovers += 1
            return True
    return False
