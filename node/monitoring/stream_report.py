"""The sizes and the recent reads of a replica's streams, for the status of its node."""

import heapq

from node.machine.history import History
from topology.catalog.streams import arn_of
from topology.status.stream_readers import READ_STREAMS_MAX, READS_REMEMBERED_S
from wire import catalog_pb2

# The most streams that the status lists for one replica.
STREAMS_SHOWN_MAX = 50


def largest_streams(history: History, known: dict[int, catalog_pb2.Stream]) -> dict[str, int]:
    largest = history.largest(STREAMS_SHOWN_MAX)
    return {arn_of(known[stream.stream_id]): stream.size_bytes for stream in largest if stream.stream_id in known}


def recent_reads(history: History, known: dict[int, catalog_pb2.Stream], now_s: float) -> dict[str, int]:
    ago_s = {
        stream_id: max(0.0, now_s - at_s)
        for stream_id, at_s in history.read_at_s.items()
        if now_s - at_s < READS_REMEMBERED_S and stream_id in known
    }
    return {arn_of(known[one]): round(1000 * ago_s[one]) for one in heapq.nsmallest(READ_STREAMS_MAX, ago_s)}
