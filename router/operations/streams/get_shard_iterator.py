"""GetShardIterator: resolves a position in a shard.

It queries the partition's leader behind a read barrier. Otherwise LATEST could return writes from before the call.
"""

import math
from typing import Any, Final

import orjson

from dynamo.errors import DynamoError, invalid_parameter, resource_not_found, trimmed_data_access, validation
from dynamo.streams.iterators import ShardIterator, encode_iterator
from dynamo.streams.names import PLACES, partition_of, shard_id
from router.operations.call import Call, Services
from router.operations.streams.partitions import children_of, fetch_shards, find_stream, with_partition
from router.operations.streams.shards import ShardsByPartition
from wire import data_pb2

_NOT_IN_SHARD: Final = "Invalid SequenceNumber for the shard"
# Parameters that are required for the listed iterator types, and forbidden for all others.
_TYPES_WITH: Final = {
    "SequenceNumber": ("AT_SEQUENCE_NUMBER", "AFTER_SEQUENCE_NUMBER"),
    "Timestamp": ("AT_TIMESTAMP",),
}


def get_shard_iterator(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Validate a GetShardIterator request, fetch the partition's shards and respond with an iterator."""
    _check(request, services.clock.wall_ms())
    not_found = resource_not_found("Requested resource not found: Stream does not exist")
    stream = find_stream(services, call, request["StreamArn"], not_found)
    partition = partition_of(request["ShardId"])
    if partition is None:
        raise _no_shard()

    def succeed(iterator: ShardIterator, *, has_branches: bool) -> None:
        text = encode_iterator(iterator, services.clock.wall_ms(), has_branches=has_branches)
        call.succeed(orjson.dumps({"ShardIterator": text}))

    def on_results(results: ShardsByPartition) -> None:
        stored = results[partition]
        shard = next((one for one in stored.shards if shard_id(one.start, partition) == request["ShardId"]), None)
        if shard is None:
            raise _no_shard()
        skips_trimmed = request["ShardIteratorType"] in ("TRIM_HORIZON", "AT_TIMESTAMP")
        position, place = _start(request, stored, shard)
        iterator = ShardIterator(stream.arn, partition, shard.start >> 16, position, place, skips_trimmed)
        if request["ShardIteratorType"] == "LATEST" and shard.end and (children := children_of(services, partition)):
            fetch_shards(
                services, call, stream, children, lambda found: succeed(iterator, has_branches=_branches(shard, found))
            )
        else:
            succeed(iterator, has_branches=False)

    with_partition(
        services,
        call,
        stream,
        partition,
        _no_shard,
        lambda: fetch_shards(services, call, stream, [partition], on_results),
    )


def _branches(shard: data_pb2.Shard, children: ShardsByPartition) -> bool:
    """Whether a split has closed this shard or one of its descendants."""
    return any(child.parent_shard_start >= shard.start for child in children.values())


def _check(request: dict[str, Any], now_ms: int) -> None:
    kind = request["ShardIteratorType"]
    for member, kinds in _TYPES_WITH.items():
        if (member in request) != (kind in kinds):
            fault = "cannot be null" if kind in kinds else "should not be passed for this iterator type"
            raise invalid_parameter(f"{member} {fault}")
    number = request.get("SequenceNumber", "0")
    if not (number.isascii() and number.isdigit()):
        raise validation(_NOT_IN_SHARD)
    # Allow one extra millisecond, because a client's timestamp has a finer resolution than `now_ms`.
    if request.get("Timestamp", 0) > (now_ms + 1) / 1000:
        raise validation("Timestamp must not be in the future")


def _start(request: dict[str, Any], stored: data_pb2.StreamShards, shard: data_pb2.Shard) -> tuple[int, int]:
    """Return the stream position at which to start reading, and the index of the first record at that position."""
    # Use the leader's trim point, because a lagging replica may still have older records.
    horizon = (stored.trimmed_position, stored.trimmed_changes)
    match request["ShardIteratorType"]:
        case "TRIM_HORIZON":
            return max(horizon, (shard.start, 0))
        case "LATEST":
            return stored.last_position + 1, 0
        case "AT_TIMESTAMP":
            # Round up, because records are matched by ApproximateCreationDateTime, which is rounded down to seconds.
            return max(horizon, (shard.start, 0), (math.ceil(request["Timestamp"]) * 1000 << 16, 0))
    position, place = divmod(int(request["SequenceNumber"]), PLACES)
    if not shard.start <= position <= (shard.end or stored.last_position):
        raise validation(_NOT_IN_SHARD)
    place += request["ShardIteratorType"] == "AFTER_SEQUENCE_NUMBER"
    if (position, place) < horizon:
        raise trimmed_data_access()
    return position, place


def _no_shard() -> DynamoError:
    return resource_not_found("Requested resource not found: Shard does not exist")
