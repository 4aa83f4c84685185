"""Reads one page of a table's stored rows, undecoded, for the archive or for another region.

Invariant: a page for the archive (a base page) carries the time of the table state that it was read from, so the reader
never mistakes its rows for an older state.
"""

import heapq
from collections.abc import Iterator
from itertools import groupby
from typing import Final

from node.evaluation.range_pages import Rows
from node.storage import keyspace
from wire import data_pb2

# Limits a page to about a millisecond on the event loop.
PAGE_ITEMS_MAX: Final = 512
PAGE_BYTES_MAX: Final = 256 * 1024


def read_base_page(rows: Rows, stream_id: int, request: data_pb2.BaseRead) -> data_pb2.BasePage | None:
    """Return the next page of the stream's table, or None if this replica cannot serve the requested time."""
    stream = rows.history.streams.get(stream_id)
    if stream is None or not stream.is_open or stream.stored.table_id in rows.dropped_tables:
        return None
    table_id, time = stream.stored.table_id, stream.stored.shards[0].start
    start, end = _range_after(table_id, request.after)
    if stream.snapshot is not None and time >= request.time_min:
        pairs = stream.snapshot(*rows.lineage.clamp(start, end))
    elif not request.needs_snapshot and rows.history.written_time >= request.time_min:
        pairs, time = rows.scan_cached(start, end), rows.history.written_time
    else:
        return None
    keys, items, size_bytes = [], [], 0
    for key, item in pairs:
        keys.append(key[keyspace.ITEM_HEAD_BYTES :])
        items.append(item)
        size_bytes += len(item)
        if size_bytes >= PAGE_BYTES_MAX or len(keys) >= PAGE_ITEMS_MAX:
            break
    return data_pb2.BasePage(rows=data_pb2.Rows(keys=keys, items=items), time=time)


def read_versioned_page(rows: Rows, outbox_id: int, request: data_pb2.BaseRead) -> data_pb2.VersionedPage | None:
    """Return the next page of item versions, including deleted items, or None if this replica cannot serve it."""
    outbox = rows.history.open_outbox(outbox_id)
    if outbox is None or outbox.stored.table_id in rows.dropped_tables or rows.history.written_time < request.time_min:
        return None
    table_id, unversioned = outbox.stored.table_id, outbox.implied_version
    keys, items, versions, size_bytes = [], [], [], 0
    both = heapq.merge(_rows_after(rows, table_id, request.after), _rows_after(rows, outbox_id, request.after))
    for key, found in groupby(both, key=lambda row: row[0]):
        values = {owner_id: value for _, owner_id, value in found}
        keys.append(key)
        items.append(values.get(table_id, b""))
        versions.append(values.get(outbox_id, unversioned))
        size_bytes += len(key) + len(items[-1])
        if size_bytes >= PAGE_BYTES_MAX or len(keys) >= PAGE_ITEMS_MAX:
            break
    return data_pb2.VersionedPage(rows=data_pb2.VersionedRows(keys=keys, items=items, versions=versions))


def _range_after(table_id: int, key: bytes) -> tuple[bytes, bytes]:
    return keyspace.item_key(table_id, key + b"\x00"), keyspace.table_range(table_id)[1]


def _rows_after(rows: Rows, table_id: int, after: bytes) -> Iterator[tuple[bytes, int, bytes]]:
    for key, value in rows.scan_cached(*_range_after(table_id, after)):
        yield key[keyspace.ITEM_HEAD_BYTES :], table_id, value
