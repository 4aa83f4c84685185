"""Builds DescribeStream's list of shards from the shards that each partition has stored.

The shards of one partition form a chain. A split closes a shard and gives it two children, one in each partition.
Partitions trim independently, so two rules keep a reader from missing a branch or reading an item out of order:
- The ancestors of a trimmed shard count as trimmed.
- A child of a split has a ParentShardId only while the other child is listed too.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from dynamo.streams.names import sequence_number, shard_id
from wire import data_pb2

ShardsByPartition = Mapping[int, data_pb2.StreamShards]


def listed_shards(stored: ShardsByPartition) -> list[dict[str, Any]]:
    """Return the shards that have not been trimmed. `stored` must include every partition."""
    # The start of the last trimmed shard of each partition, or 0.
    trimmed = {partition: one.trimmed_shard_start for partition, one in stored.items()}
    # Shards that were closed by a split and have lost a child.
    incomplete: set[str] = set()
    # Children come first, because they branch from later shards than their parents did.
    for partition, one in sorted(stored.items(), key=lambda pair: -pair[1].parent_shard_start):
        if one.parent_shard_start and trimmed[partition]:
            trimmed[one.parent_partition] = max(trimmed[one.parent_partition], one.parent_shard_start)
    for partition, one in stored.items():
        if one.parent_shard_start and (trimmed[partition] or trimmed[one.parent_partition] > one.parent_shard_start):
            incomplete.add(shard_id(one.parent_shard_start, one.parent_partition))
    shards = [
        shard for partition, one in stored.items() for shard in _partition_shards(partition, one, trimmed[partition])
    ]
    for shard in shards:
        if shard.get("ParentShardId") in incomplete:
            del shard["ParentShardId"]
    return shards


def _partition_shards(partition: int, stored: data_pb2.StreamShards, trimmed_start: int) -> Iterator[dict[str, Any]]:
    parent = ""
    if trimmed_start:
        parent = shard_id(trimmed_start, partition)
    elif stored.parent_shard_start:
        parent = shard_id(stored.parent_shard_start, stored.parent_partition)
    # Consumers pass StartingSequenceNumber to AT_SEQUENCE_NUMBER, so it must not be before the trim point.
    horizon = sequence_number(stored.trimmed_position, stored.trimmed_changes)
    for shard in stored.shards:
        if shard.start <= trimmed_start:
            continue
        first = max(sequence_number(shard.start), horizon)
        numbers = {"StartingSequenceNumber": str(first)}
        if shard.end:
            last = sequence_number(shard.last_position, shard.last_place)
            numbers["EndingSequenceNumber"] = str(max(first, last))
        shown: dict[str, Any] = {"ShardId": shard_id(shard.start, partition), "SequenceNumberRange": numbers}
        if parent:
            shown["ParentShardId"] = parent
        parent = shown["ShardId"]
        yield shown
