"""Finding the stream that a request names, and asking partitions about it.

Invariants: a stream is denied only on the word of a catalog read that began after the request did. A partition is
denied only after all known partitions have named their children.
"""

from __future__ import annotations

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
    """The canonical form of a stream's ARN. Raises ValidationException, AccessDeniedException."""
    if not _STREAM_ARN.fullmatch(given):
        raise validation("Invalid StreamArn")
    return own_arn(call, given)


def find_stream(services: Services, call: Call, arn: str, not_found: DynamoError | None = None) -> StreamInfo:
    """Raises as `stream_arn_in` does, and ResourceNotFoundException or `not_found` (NeedsCatalog before that)."""
    streams = services.copy.streams
    stream = streams.get(arn) or streams.get(stream_arn_in(call, arn))
    # A Kinesis destination's hidden stream has no resource policy, so it would bypass that of the table's stream.
    if stream is None or (stream.consumer and call.caller.is_checked):
        raise denied(call, not_found or resource_not_found(f"Requested resource not found: Stream: {arn} not found"))
    return stream


def children_of(services: Services, partition: int) -> list[int]:
    """The partitions that were split from this one, as far as the router knows."""
    return [child for child, parent in _map(services).parents.items() if parent == partition]


def with_partition(
    services: Services,
    call: Call,
    stream: StreamInfo,
    partition: int,
    unknown: Callable[[], DynamoError],
    then: Callable[[], None],
) -> None:
    """Call `then` once the router's map has a partition that a client has named. Raises NeedsCatalog, or `unknown`."""
    if partition in _map(services).splits:
        then()
        return
    if partition == CATALOG_PARTITION or not call.catalog_confirmed:
        raise denied(call, unknown())

    def on_results(_shards: ShardsByPartition) -> None:
        if partition not in _map(services).splits:
            raise unknown()
        then()

    # The catalog records a split some time after it has happened. Until then only the parent can name the child.
    fetch_shards(services, call, stream, None, on_results)


def fetch_shards(
    services: Services,
    call: Call,
    stream: StreamInfo,
    partitions: Sequence[int] | None,
    on_results: Callable[[ShardsByPartition], None],
) -> None:
    """Ask the leaders of some partitions (None: of all) for their shards. Afterwards the map has their children."""
    splits = _map(services).splits

    def decode(results: dict[int, bytes]) -> None:
        on_results({partition: data_pb2.StreamShards.FromString(encoded) for partition, encoded in results.items()})

    # Each further round follows a split, and the number of partitions is limited.
    fan_out = FanOut(services, call, decode, lambda: fetch_shards(services, call, stream, partitions, on_results))
    fan_out.send(data_pb2.STREAM_SHARDS, stream, splits if partitions is None else {p: splits[p] for p in partitions})


def _map(services: Services) -> PartitionMap:
    partition_map = services.copy.partition_map
    assert partition_map is not None, "a stream and the map come from the same catalog"
    return partition_map


class FanOut:
    """One operation for several partitions: `on_results` gets what each said, or the call gets the first error."""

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
        """`partitions` has the `Pending.splits` of each."""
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
        """A partition gives no answer. Only the first failure counts."""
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
        """Pass the answer on."""
        if result.status == data_pb2.OK:
            self.fan_out.add_result(self.partition, result.item)
        else:
            self.fan_out.fail(result_error(result))

    def give_up(self, failure: Failure) -> None:
        """Say that there is none."""
        self.fan_out.fail(failure_error(failure), has_split=failure is Failure.MOVED)
