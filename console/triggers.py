"""Reports on triggers and streams for the web console.

Invariant: only the admin port's thread blocks while it waits for a result. The event loop never blocks.
"""

import asyncio
from collections import Counter
from collections.abc import Iterable, Sequence
from http import HTTPStatus
from typing import Any

import orjson

from console.replies import Refusal
from dynamo.errors import DynamoError
from services.triggers.mappings import Mappings
from topology.catalog.streams import StreamInfo
from topology.placement.assignment import CATALOG_PARTITION
from topology.status.stream_readers import partial_read_warning, unread_partitions
from wire import data_pb2

STREAMS_SHOWN_MAX = 100


def trigger_status(mappings: Mappings, loop: asyncio.AbstractEventLoop, wait_s: float) -> bytes:
    """Return the report that `trizone trigger --json` prints. Raises Refusal."""
    try:
        return orjson.dumps(asyncio.run_coroutine_threadsafe(mappings.status(), loop).result(wait_s))
    except (DynamoError, TimeoutError) as error:
        raise Refusal(HTTPStatus.SERVICE_UNAVAILABLE, "trigger status is temporarily unavailable") from error


def stream_sizes(streams: Iterable[StreamInfo], nodes: Sequence[data_pb2.NodeStatus]) -> dict[str, Any]:
    """Report the largest streams with their size (one copy) and unread shards, and each node's stream bytes."""
    by_partition: dict[int, Counter[str]] = {}
    held = {}
    for node in nodes:
        held[node.node_id] = sum(replica.history_bytes for replica in node.replicas)
        for replica in node.replicas:
            largest = by_partition.setdefault(replica.partition, Counter())
            largest |= Counter(dict(replica.stream_bytes))
    sizes: Counter[str] = sum(by_partition.values(), Counter())
    rows = [
        {
            "table": one.table_name,
            "region": one.region,
            "label": one.label,
            "view": one.consumer or one.view_type,
            "status": one.status,
            "size_bytes": sizes[one.arn],
            **_readers(one, nodes),
        }
        for one in sorted(streams, key=lambda one: -sizes[one.arn])[:STREAMS_SHOWN_MAX]
    ]
    return {"largest": rows, "node_bytes": held}


def _readers(stream: StreamInfo, nodes: Sequence[data_pb2.NodeStatus]) -> dict[str, Any]:
    if not stream.is_recording:
        return {"open_shards": 0, "unread_partitions": [], "warning": ""}
    shards = len({replica.partition for node in nodes for replica in node.replicas} - {CATALOG_PARTITION})
    unread = unread_partitions(stream.arn, nodes)
    # A Kinesis destination has a stream of its own, which only the cluster reads.
    warning = "" if stream.consumer else partial_read_warning(stream.table_name, len(unread), shards)
    return {"open_shards": shards, "unread_partitions": unread, "warning": warning}
