"""GetRecords: reads stream rows from the nearest replica and encodes them as JSON.

The next iterator points just past the last record returned, so reading from a lagging replica never skips records.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

import orjson

from dynamo.errors import DynamoError, invalid_parameter, trimmed_data_access, validation
from dynamo.limits import STREAM_PAGE_BYTES_MAX, STREAM_RECORDS_MAX
from dynamo.streams import records
from dynamo.streams.iterators import ShardIterator, decode_iterator, encode_iterator
from router import limits
from router.operations.call import Call, Services
from router.operations.streams.partitions import FanOut, find_stream, with_partition
from router.operations.tables import check_access
from topology.catalog.streams import StreamInfo
from wire import changes, data_pb2

_EVENTS: Final = {
    changes.INSERT: records.INSERT,
    changes.MODIFY: records.MODIFY,
    changes.REMOVE: records.REMOVE,
    changes.EXPIRE: records.EXPIRE,
}


def limit_of(request: dict[str, Any]) -> int:
    """Return the number of records requested. Raises ValidationException if it is above the maximum."""
    limit: int = request.get("Limit", STREAM_RECORDS_MAX)
    if limit > STREAM_RECORDS_MAX:
        raise invalid_parameter(f"Limit should be less than or equal to {STREAM_RECORDS_MAX}")
    return limit


def get_records(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Validate a GetRecords request and read one page from the shard's partition. Raises DynamoError."""
    limit = limit_of(request)
    now_ms, delay_ms = services.clock.wall_ms(), services.copy.stream_delay_ms
    iterator = decode_iterator(request["ShardIterator"], now_ms)
    stream = find_stream(services, call, iterator.stream_arn)
    if (table := services.copy.tables.by_id.get(stream.table_id)) is not None:
        check_access(call, table)
    call.subject.table_ids, call.subject.dimension = (stream.table_id,), f" StreamLabel={stream.label}"
    stream_read = data_pb2.StreamRead(
        shard_ms=iterator.shard_ms,
        position=iterator.position,
        place=iterator.place,
        skips_trimmed=iterator.skips_trimmed,
        limit=limit,
        until=(now_ms - delay_ms) << 16 if delay_ms else 0,
    )

    def on_results(results: dict[int, bytes]) -> None:
        page = data_pb2.StreamPage.FromString(results[iterator.partition])
        if page.is_trimmed:
            raise trimmed_data_access()
        _Response(services, call, stream, iterator, page, limit).write_slice()

    def send() -> None:
        # A shard's records stay in its partition, no matter how often that partition splits.
        fan_out = FanOut(services, call, on_results)
        fan_out.send(data_pb2.STREAM_READ, stream, {iterator.partition: 0}, stream_read.SerializeToString())

    with_partition(services, call, stream, iterator.partition, _unknown_partition, send)


def _unknown_partition() -> DynamoError:
    return validation("Invalid ShardIterator")


class _Response:
    """Encodes a page of records in slices, so that a large page does not delay writes on the event loop."""

    def __init__(
        self,
        services: Services,
        call: Call,
        stream: StreamInfo,
        iterator: ShardIterator,
        page: data_pb2.StreamPage,
        limit: int,
    ) -> None:
        self._services = services
        self._call = call
        self._next: ShardIterator | None = iterator
        self._written: list[bytes] = []
        self._unwritten = self._records(stream, iterator, page, limit)

    def write_slice(self) -> None:
        """Encode one slice of records, then schedule the next slice or send the response."""
        services = self._services
        part = list(islice(self._unwritten, limits.STREAM_RECORDS_PER_SLICE))
        self._written += part
        if len(part) == limits.STREAM_RECORDS_PER_SLICE:
            services.port.call_later(0, lambda: services.run_guarded(self._call, self.write_slice))
            return
        end = b""
        if self._next is not None:
            end = b',"NextShardIterator":' + orjson.dumps(encode_iterator(self._next, services.clock.wall_ms()))
        listed = b",".join(self._written)
        self._call.subject.returned = (("ReturnedRecordsCount", len(self._written)), ("ReturnedBytes", len(listed)))
        self._call.succeed(b'{"Records":[%b]%b}' % (listed, end))

    def _records(self, stream: StreamInfo, at: ShardIterator, page: data_pb2.StreamPage, limit: int) -> Iterator[bytes]:
        """Yield the encoded records that fit in the page, then set `_next` to the position after the last one."""
        source, has_ms = f"{stream.arn}/{at.partition}/", bool(stream.consumer)
        writer = records.RecordWriter(source, stream.region, stream.view_type, stream.key_schema, has_ms=has_ms)
        count = 0
        for position, row in zip(page.positions, page.rows, strict=True):
            first = at.place if position == at.position else 0
            for place, (kind, key, new, old) in enumerate(changes.decode_changes(row)[first:], first):
                record = writer.record(_EVENTS[kind], position, place, key, new, old)
                if count == limit or (count and writer.size_bytes > STREAM_PAGE_BYTES_MAX):
                    self._next = at._replace(position=position, place=place, skips_trimmed=False)
                    return
                count += 1
                yield record
        if page.ends_shard:
            self._next = None
        elif count:
            self._next = at._replace(position=page.positions[-1] + 1, place=0, skips_trimmed=False)
