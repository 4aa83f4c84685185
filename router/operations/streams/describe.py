"""ListStreams and DescribeStream.

Both start with a strong catalog read, and shards are fetched from the partition leaders, so that a reader that has
finished a shard always finds its children. Shards are sorted by ID, which puts a parent before its children.
"""

import heapq
from operator import itemgetter
from typing import Any

import orjson

from dynamo.errors import invalid_parameter, validation
from dynamo.limits import STREAM_LIST_MAX
from router.operations.call import Call, NeedsCatalog, Services
from router.operations.streams.partitions import fetch_shards, find_stream, stream_arn_in
from router.operations.streams.shards import ShardsByPartition, listed_shards
from runtime.pages import page_after
from topology.catalog.streams import StreamInfo


def list_streams(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Respond with a page of streams. The list is empty if TableName has no streams or does not exist."""
    _check_limit(request)
    if (start := request.get("ExclusiveStartStreamArn")) is not None:
        request["ExclusiveStartStreamArn"] = stream_arn_in(call, start)
    if not call.catalog_confirmed:
        raise NeedsCatalog
    name = request.get("TableName")
    after, known = request.get("ExclusiveStartStreamArn") or "", services.copy.streams
    listed = (
        arn
        for arn, stream in known.items()
        if arn > after and stream.region == call.region and not stream.consumer and name in (None, stream.table_name)
    )
    streams = [
        {"StreamArn": arn, "TableName": known[arn].table_name, "StreamLabel": known[arn].label}
        for arn in heapq.nsmallest(STREAM_LIST_MAX + 1, listed)
    ]
    call.succeed(orjson.dumps(_page(request, "Streams", "StreamArn", streams)))


def describe_stream(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Fetch a stream's shards from all partitions, and respond with one page of them."""
    _check_limit(request)
    if "ShardFilter" in request and "ShardId" not in request["ShardFilter"]:
        raise validation("ShardId is required for a ShardFilter of type CHILD_SHARDS")
    stream = find_stream(services, call, request["StreamArn"])
    if not call.catalog_confirmed:
        raise NeedsCatalog
    fetch_shards(services, call, stream, None, lambda stored: call.succeed(_description(stream, request, stored)))


def _check_limit(request: dict[str, Any]) -> None:
    if request.get("Limit", 0) > STREAM_LIST_MAX:
        raise invalid_parameter(f"Limit cannot be greater than the maximum allowed size: {STREAM_LIST_MAX}")


def _description(stream: StreamInfo, request: dict[str, Any], stored: ShardsByPartition) -> bytes:
    shards = listed_shards(stored)
    if "ShardFilter" in request:
        shards = [shard for shard in shards if shard.get("ParentShardId") == request["ShardFilter"]["ShardId"]]
    description = {
        "StreamArn": stream.arn,
        "StreamLabel": stream.label,
        "StreamStatus": stream.status,
        "StreamViewType": stream.view_type,
        "CreationRequestDateTime": stream.created_at_ms / 1000,
        "TableName": stream.table_name,
        "KeySchema": stream.key_schema.key_schema_json(),
    }
    return orjson.dumps({"StreamDescription": description | _page(request, "Shards", "ShardId", shards)})


def _page(request: dict[str, Any], member: str, key: str, listed: list[dict[str, Any]]) -> dict[str, Any]:
    """Return the requested page of `listed`, sorted by `key`, with a LastEvaluated member if there is more."""
    after, limit = request.get(f"ExclusiveStart{key}"), request.get("Limit", STREAM_LIST_MAX)
    page, has_more = page_after(listed, itemgetter(key), after, limit)
    return {member: page, f"LastEvaluated{key}": page[-1][key]} if has_more else {member: page}
