"""Looks up the stream that a request names, and queries its partitions.

A stream is reported as missing only after a catalog read that began after the request arrived. A partition is reported
as missing only after all known partitions have reported their children.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from dynamo.errors import DynamoError, resource_not_found, validation
from router.operations.call import Call, Services
from router.operations.items import failure_error, result_error
from router.operations.streams.shards import ShardsByPartition
from router.operations.tables import denied, own_arn
from router.routing.partition_map import PartitionMap
from router.routing.pending import Failure, Pending
from topology.catalog.streams import StreamInfo
from topology.placement.assignment import CATALOG_PARTITION
from wire import data_pb2

_STREAM_ARN: Final = re.compile(r"arn:[^:]+:dynamodb:[^:]*:[^:]*:table/[a-zA-Z0-9_.-]+/stream/.+")


def stream_arn_in(call: Call, given: str) -> str:
    """Return the canonical form of a stream ARN. Raises ValidationException or AccessDeniedException."""
    if not _STREAM_ARN.fullmatch(given):
        raise validation("Invalid StreamArn")
    return own_arn(call, given)


def find_stream(services: Services, call: Call, arn: str, not_found: DynamoError | None = None) -> StreamInfo:
    """Look up a stream. Raises ResourceNotFoundException (or `not_found`), NeedsCatalog, or an invalid ARN's error."""
    streams = services.copy.streams
    stream = streams.get(arn) or streams.get(stream_arn_in(call, arn))
    # A Kinesis destination's hidden stream has no resource policy, so reading it would bypass the visible stream's.
    if stream is None or (stream.consumer and call.caller.is_checked):
        raise denied(call, not_found or resource_not_found(f"Requested resource not found: Stream: {arn} not found"))
    return stream


def children_of(services: Services, partition: int) -> list[int]:
    """Return the partitions that were split from `partition`, according to the router's map."""
    return [child for child, parent in _map(services).parents.items() if parent == partition]


def with_partition(
    services: Services,
    call: Call,
    stream: StreamInfo,
    partition: int,
    unknown: Callable[[], DynamoError],
    then: Callable[[], None],
) -> None:
    """Call `then` once the router's map contains `partition`. Raises NeedsCatalog, or `unknown()` if there is none."""
    if partition in _map(services).splits:
        then()
        return
    if partition == CATALOG_PARTITION or not call.catalog_confirmed:
        raise denied(call, unknown())

    def on_results(_shards: ShardsByPartition) -> None:
        if partition not in _map(services).splits:
            raise unknown()
        then()

    # The catalog records a split some time after it happens. Until then, only the parent can report the child.
    fetch_shards(services, call, stream, None, on_results)


def fetch_shards(
    services: Services,
    call: Call,
    stream: StreamInfo,
    partitions: Sequence[int] | None,
    on_results: Callable[[ShardsByPartition], None],
) -> None:
    """Fetch shards from the leaders of `partitions` (None for all). Splits that they report update the partition
    map.
    """
    splits = _map(services).splits

    def decode(results: dict[int, bytes]) -> None:
        on_results({partition: data_pb2.StreamShards.FromString(encoded) for partition, encoded in results.items()})

    # The retries are bounded: each one follows a split, and the number of partitions is limited.
    fan_out = FanOut(services, call, decode, lambda: fetch_shards(services, call, stream, partitions, on_results))
    fan_out.send(data_pb2.STREAM_SHARDS, stream, splits if partitions is None else {p: splits[p] for p in partitions})


def _map(services: Services) -> PartitionMap:
    partition_map = services.copy.partition_map
    assert partition_map is not None, "a stream and the map come from the same catalog"
    return partition_map


class FanOut:
    """Sends one operation to several partitions. Passes all results to `on_results`, or fails on the first error."""

    def __init__(
        self,
        services: Services,
        call: Call,
        on_results: Callable[[dict[int, bytes]], None],
        on_split: Callable[[], None] | None = None,
    ) -> None:
        """`on_split` is called instead of `on_results` if a partition has more children than the map showed."""
        self._services = services
        self._call = call
        self._on_results = on_results
        self._on_split = on_split
        self._results: dict[int, bytes] = {}
        self._expected = 0
        self._has_failed = False

    def send(self, kind: int, stream: StreamInfo, partitions: Mapping[int, int], item: bytes = b"") -> None:
        """Send the operation. `partitions` maps each partition ID to its `Pending.splits`."""
        self._expected = len(partitions)
        for partition, splits in partitions.items():
            part = _Part(kind, partition, stream.stream_id)
            part.item, part.splits, part.fan_out = item, splits, self
            self._services.port.submit(part)

    def add_result(self, partition: int, encoded: bytes) -> None:
        self._results[partition] = encoded
        if len(self._results) == self._expected:
            self._services.run_guarded(self._call, lambda: self._on_results(self._results))

    def fail(self, error: DynamoError, *, has_split: bool = False) -> None:
        """Handle a partition's error or split. Only the first failure has an effect."""
        if self._has_failed:
            return
        self._has_failed = True
        if has_split and self._on_split is not None:
            self._services.run_guarded(self._call, self._on_split)
        else:
            self._call.fail(error)


class _Part(Pending):
    __slots__ = ("fan_out",)

    fan_out: FanOut

    def complete(self, result: data_pb2.Result) -> None:
        if result.status == data_pb2.OK:
            self.fan_out.add_result(self.partition, result.item)
        else:
            self.fan_out.fail(result_error(result))

    def give_up(self, failure: Failure) -> None:
        self.fan_out.fail(failure_error(failure), has_split=failure is Failure.MOVED)
