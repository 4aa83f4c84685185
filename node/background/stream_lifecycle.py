"""Decides the next commands for streams, in a partition's log and in the catalog. Reads the store but never writes.

Invariant: every command is idempotent and derived from the catalog, the time and the applied state, so a new leader
continues where the old one stopped.
"""

from collections.abc import Iterable, Iterator

from node.machine.history import History
from node.machine.stream import StreamRecords
from topology.catalog.stream_changes import RECORDING
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, data_pb2, log_pb2

# Records may outlive the retention period by 1/96 (15 minutes in 24 hours), so that each trim deletes many records.
TRIM_SLACK = 96
# Per stream and partition. At this limit, the open shard does not roll over until old shards are trimmed.
SHARDS_MAX = 1000
# A history that exceeds its size limit is trimmed to this fraction of the limit.
TRIMMED_TO = 0.9
# The outboxes of global tables get extra space on top of the history's size limit: this fraction of that limit.
OUTBOX_SHARE = 0.25


def matches_catalog(stream: catalog_pb2.Stream, applied: StreamRecords | None) -> bool:
    """Whether a partition has opened or closed the stream as the catalog requires."""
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
    """Return the command that a partition's leader should propose for a stream, or None.

    A trim never goes beyond `aged_position` (node.background.stream_ages).
    """
    stream_id = stream.stream_id
    if applied is None or not matches_catalog(stream, applied):
        if stream.state not in RECORDING:
            return log_pb2.StreamCommand(stream_id=stream_id, close=True)
        first = data_pb2.StreamShards(table_id=stream.table_id, view=stream.view, rollovers=stream.rollovers)
        return log_pb2.StreamCommand(stream_id=stream_id, open=first)
    if applied.for_archive:
        return None  # the archive worker decides what may be trimmed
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
    """Yield trims that bring an oversized history below its limit, starting with the largest streams."""
    excess = history.size_bytes - history.outbox_bytes - int(bytes_max * TRIMMED_TO)
    for stream in sorted(history.streams.values(), key=lambda stream: -stream.counted_bytes):
        if excess <= 0 or not stream.counted_bytes:
            return
        if not stream.for_archive and not stream.stored.view.member_id:
            yield log_pb2.StreamCommand(stream_id=stream.stream_id, trim=stream.position_freeing(excess))
            excess -= stream.size_bytes


def trim_of_outboxes(history: History, bytes_max: int) -> log_pb2.StreamCommand | None:
    """Return a command that trims the largest outbox if all outboxes together exceed their size limit, else None.

    Writes never wait for outbox space. A region that misses trimmed changes receives a full copy of the table instead.
    """
    if history.outbox_bytes <= bytes_max * OUTBOX_SHARE:
        return None
    largest = max(history.outboxes.values(), key=lambda outbox: outbox.size_bytes)
    # Trim only half, so that a region that keeps up does not need a copy because another region is down.
    return log_pb2.StreamCommand(stream_id=largest.stream_id, trim=largest.position_freeing(largest.size_bytes // 2))


def settled_streams(
    catalog: catalog_pb2.Catalog, unsettled: Iterable[catalog_pb2.Stream], reports: Iterable[data_pb2.NodeReport]
) -> list[catalog_pb2.Stream]:
    """Return the unsettled streams that every partition's leader reports as opened or closed."""
    done = {(one.stream_id, one.state, one.partition) for report in reports for one in report.streams}
    partitions = [partition.id for partition in catalog.partitions if partition.id != CATALOG_PARTITION]
    return [
        stream
        for stream in unsettled
        if all((stream.stream_id, stream.state, partition) in done for partition in partitions)
    ]
