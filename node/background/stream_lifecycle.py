"""What streams need next: commands in a partition's log, and in the catalog. Pure but for the store that it reads.

Called by node.background.streams. Invariant: everything is derived anew from the catalog, the time and what a partition
has applied, so that a new leader goes on where the old one stopped; saying anything twice does no harm.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from node.machine.history import History
from node.machine.stream import StreamRecords
from topology.catalog.stream_changes import RECORDING
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, data_pb2, log_pb2

# Records may outlive their retention by this part of it, 15 minutes of 24 hours: then one trim deletes many.
TRIM_SLACK = 96
# Of one stream in one partition. With so many a shard stays open until old ones are trimmed.
SHARDS_MAX = 1000
# A history that is trimmed for room is brought to this part of its limit.
TRIMMED_TO = 0.9
# The outboxes of global tables may take this part of that limit on top of it.
OUTBOX_SHARE = 0.25


def matches_catalog(stream: catalog_pb2.Stream, applied: StreamRecords | None) -> bool:
    """Whether a partition has opened or closed the stream, as the catalog wants it."""
    return applied is not None and (stream.state in RECORDING or not applied.is_open)


def next_command(
    stream: catalog_pb2.Stream,
    applied: StreamRecords | None,
    *,
    now_ms: int,
    retention_ms: int,
    shard_ms: int,
    aged_position: int,
) -> log_pb2.StreamCommand | None:
    """What the leader of a partition is to propose for one stream of the catalog.

    No trim goes beyond `aged_position` (node.background.stream_ages).
    """
    stream_id = stream.stream_id
    if applied is None or not matches_catalog(stream, applied):
        if stream.state not in RECORDING:
            return log_pb2.StreamCommand(stream_id=stream_id, close=True)
        first = data_pb2.StreamShards(table_id=stream.table_id, view=stream.view, rollovers=stream.rollovers)
        return log_pb2.StreamCommand(stream_id=stream_id, open=first)
    if applied.for_archive:
        return None  # its worker says what may go
    shards = applied.stored.shards
    if applied.is_open and len(shards) < SHARDS_MAX and not stream.view.member_id:
        start = shards[-1].start
        if stream.rollovers > applied.stored.rollovers or now_ms - (start >> 16) >= shard_ms:
            return log_pb2.StreamCommand(stream_id=stream_id, roll_over=stream.rollovers, shard_start=start)
    overdue = min((now_ms - retention_ms - retention_ms // TRIM_SLACK) << 16, aged_position + 1)
    if 0 < applied.oldest < overdue or (len(shards) > 1 and shards[0].end < overdue):
        return log_pb2.StreamCommand(stream_id=stream_id, trim=min((now_ms - retention_ms) << 16, aged_position))
    return None


def trims_for_space(history: History, bytes_max: int) -> Iterator[log_pb2.StreamCommand]:
    """What brings a history that is too large below its limit: the oldest records of the largest streams go."""
    excess = history.size_bytes - history.outbox_bytes - int(bytes_max * TRIMMED_TO)
    for stream in sorted(history.streams.values(), key=lambda stream: -stream.size_bytes):
        if excess <= 0:
            return
        if stream.size_bytes and not stream.for_archive and not stream.stored.view.member_id:
            yield log_pb2.StreamCommand(stream_id=stream.stream_id, trim=stream.position_freeing(excess))
            excess -= stream.size_bytes


def trim_of_outboxes(history: History, bytes_max: int) -> log_pb2.StreamCommand | None:
    """Outboxes never make writes wait: the largest loses old rows, and whoever has not got them gets a copy."""
    if history.outbox_bytes <= bytes_max * OUTBOX_SHARE:
        return None
    largest = max(history.outboxes.values(), key=lambda outbox: outbox.size_bytes)
    # Half: a region that keeps up must not need a copy because another one is away.
    return log_pb2.StreamCommand(stream_id=largest.stream_id, trim=largest.position_freeing(largest.size_bytes // 2))


def settled_streams(
    catalog: catalog_pb2.Catalog, unsettled: Iterable[catalog_pb2.Stream], reports: Iterable[data_pb2.NodeReport]
) -> list[catalog_pb2.Stream]:
    """Those that all partitions have opened or closed, by what their leaders say."""
    done = {(one.stream_id, one.state, one.partition) for report in reports for one in report.streams}
    partitions = [partition.id for partition in catalog.partitions if partition.id != CATALOG_PARTITION]
    return [
        stream
        for stream in unsettled
        if all((stream.stream_id, stream.state, partition) in done for partition in partitions)
    ]
