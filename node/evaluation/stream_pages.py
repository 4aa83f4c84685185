"""Reads one page of a stream shard from a replica's applied state.

Applied records are committed and equal on all replicas, so no quorum is needed. Invariant: a lagging replica returns
fewer rows, but reports a shard as ended or trimmed only after the end or trim is committed.
"""

from dynamo.limits import STREAM_PAGE_BYTES_MAX, STREAM_RECORDS_MAX
from node.machine.stream import StreamRecords
from wire import data_pb2


def read_page(stream: StreamRecords | None, query: data_pb2.StreamRead) -> data_pb2.StreamPage:
    """Return the rows from the reader's position onward. `stream` is None if this replica has not opened it yet."""
    page = data_pb2.StreamPage()
    if stream is None:
        return page
    stored = stream.stored
    if not query.skips_trimmed and (query.position, query.place) < (stored.trimmed_position, stored.trimmed_changes):
        page.is_trimmed = True
        return page
    shard = next((shard for shard in reversed(stored.shards) if shard.start >> 16 == query.shard_ms), None)
    if shard is None:
        page.ends_shard = query.shard_ms <= stored.trimmed_shard_start >> 16
        return page
    first, until, end = query.position, query.until, shard.end
    changes_left, bytes_left = min(query.limit, STREAM_RECORDS_MAX), STREAM_PAGE_BYTES_MAX
    for position, changes, row in stream.rows_from(max(first, shard.start), cached=True):
        if end and position > end:
            break
        if changes_left <= 0 or bytes_left <= 0 or (until and position > until):
            return page
        unread = changes - query.place if position == first else changes
        # A deferred row may turn out to have no changes. Return it anyway, so that the reader advances past it.
        if unread > 0 or not changes:
            page.positions.append(position)
            page.rows.append(row)
            changes_left -= unread
            bytes_left -= len(row)
    page.ends_shard = bool(end)
    return page
