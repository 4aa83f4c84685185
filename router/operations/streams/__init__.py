"""The operations of DynamoDB Streams, by name."""

from typing import Final

from router.operations.streams.describe import describe_stream, list_streams
from router.operations.streams.get_records import get_records
from router.operations.streams.get_shard_iterator import get_shard_iterator

STREAM_OPERATIONS: Final = {
    "DescribeStream": describe_stream,
    "GetRecords": get_records,
    "GetShardIterator": get_shard_iterator,
    "ListStreams": list_streams,
}
