"""Finds the shards of a stream that no consumer reads, from the replicas' statuses.

Used by `trizone stream list` and the console. A stream has one open shard in each partition, so a consumer that reads
only the first shard misses records without getting an error. Reads are not attributed to consumers, so a consumer that
reads all shards hides one that does not.
"""

from collections.abc import Iterable
from typing import Final

from topology.placement.assignment import CATALOG_PARTITION
from wire import data_pb2 as pb

# The lifetime of a shard iterator: a consumer that pauses for longer has stopped.
READS_REMEMBERED_S: Final = 15 * 60
# A replica reports the reads of at most this many streams.
READ_STREAMS_MAX: Final = 50
# A shard counts as unread when another shard of its stream was read this much more recently.
SKIPPED_AFTER_MS: Final = 60_000


def unread_partitions(arn: str, nodes: Iterable[pb.NodeStatus]) -> list[int]:
    """Return the partitions whose shard of the stream is not being read. Without a consumer, that is all of them."""
    replicas = [replica for node in nodes for replica in node.replicas if replica.partition != CATALOG_PARTITION]
    reads = [(one.partition, one.stream_read_ago_ms[arn]) for one in replicas if arn in one.stream_read_ago_ms]
    latest_ms = min((ago_ms for _, ago_ms in reads), default=0)
    read = {partition for partition, ago_ms in reads if ago_ms <= latest_ms + SKIPPED_AFTER_MS}
    # A report that has reached READ_STREAMS_MAX may have left this stream out.
    unknown = {
        one.partition
        for one in replicas
        if len(one.stream_read_ago_ms) >= READ_STREAMS_MAX and arn not in one.stream_read_ago_ms
    }
    return sorted({replica.partition for replica in replicas} - read - unknown)


def partial_read_warning(table: str, unread: int, open_shards: int) -> str:
    """The warning for a stream of which only some shards are read; empty if all or none are."""
    if not 0 < unread < open_shards:
        return ""
    return (
        f"no consumer reads {unread} of the {open_shards} open shards of {table}. A consumer that skips shards misses"
        " records. Read all shards, or use a cluster with partitions.count: 1"
    )
