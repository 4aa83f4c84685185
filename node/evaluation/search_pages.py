"""Evaluates one page of a vector search in one partition. Reads the store but never writes.

Short slices on the event loop gather the page's entries, as in node.evaluation.range_pages. A thread then scores and
filters them. The router requests one page after another, so a node keeps no state between the pages of a search.
"""

from __future__ import annotations

import math
import os
from collections.abc import Callable
from typing import Final

from dynamo.expressions import Bindings, parse_projection, project
from dynamo.json_pieces import loads_any_size
from dynamo.limits import PAGE_BYTES_MAX
from dynamo.queries.search_filters import entry_filter
from dynamo.queries.selection import projection_heads
from dynamo.records import record_size
from dynamo.values import encode_item
from dynamo.vectors import split_entry
from node.evaluation.range_pages import Page, Rows, TableGone, logical_range
from node.storage import keyspace
from wire import data_pb2

PAGE_ENTRIES_MAX = 2048
# These overstate the work several times. A search runs for much longer than a Query, so it gets shorter slices.
_UNITS_PER_ENTRY: Final = 16
_BYTES_PER_UNIT: Final = 32
# On a busy node, such slices would not finish a page in time. A slice may therefore also last for a share of the time
# that it has waited, up to a limit.
_WAIT_SHARE: Final = 0.25
_SLICE_S_MAX: Final = 0.004


class SearchReader:
    """Reads one page of a search. It is used in the same way as a RangeReader."""

    def __init__(self, rows: Rows, operation: data_pb2.Operation, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._paused_at_s = monotonic()
        self._rows = rows
        self._index_id = operation.table_id
        self._search = operation.range.search
        self._expressions = operation.expressions
        self._start, self._end = logical_range(operation.table_id, operation.range)
        self._entries: list[bytes] = []
        self._stored_bytes = 0
        self._bytes_read = 0
        self._last_key = b""
        self._matches = b""
        self.is_done = False
        self.is_expensive = False

    @property
    def has_entries(self) -> bool:
        return bool(self._entries)

    def step(self, units: int, _until_s: float = math.inf) -> int:
        """Gather entries for about `units` of work, and return the units used. Raises TableGone and NotCached."""
        if self._index_id in self._rows.dropped_tables:
            raise TableGone
        taken, now_s = _UNITS_PER_ENTRY, self._monotonic()
        until_s = now_s + min(_SLICE_S_MAX, _WAIT_SHARE * (now_s - self._paused_at_s))
        for key, value in self._rows.scan_cached(self._start, self._end):
            self._start = key[keyspace.PREFIX_BYTES :] + b"\x00"
            self._entries.append(value)
            self._stored_bytes += len(value)
            self._bytes_read += record_size(value)
            taken += _UNITS_PER_ENTRY + len(value) // _BYTES_PER_UNIT
            if self._stored_bytes >= PAGE_BYTES_MAX or len(self._entries) >= PAGE_ENTRIES_MAX:
                self._last_key = key[keyspace.ITEM_HEAD_BYTES :]
                break
            if taken >= units and (now_s := self._monotonic()) >= until_s:
                self._paused_at_s = now_s
                return taken
        self.is_done, self.is_expensive = True, bool(self._entries)
        return taken

    def evaluate(self, until_s: float = math.inf) -> None:
        """Find the best matches among the gathered entries, in a thread. Raises TimeoutError after `until_s`."""
        if self._monotonic() > until_s:
            raise TimeoutError
        # Otherwise, importing NumPy starts a thread for each core.
        os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
        from node.evaluation.vector_scores import closest, unpacked

        search, found, texts = self._search, data_pb2.VectorMatches(), loads_any_size(self._expressions)
        projection = parse_projection(texts["projection"]) if texts["projection"] else None
        bindings = Bindings(texts["names"], None)
        wants_vector = search.attribute in (projection_heads(projection, texts["names"]) or ())
        width, is_wanted = len(search.vector), entry_filter(texts)
        vectors = [entry[-width:] for entry in self._entries]
        for distance, position in closest(search.distance, search.vector, vectors, search.below):
            item = loads_any_size(split_entry(self._entries[position])[0])
            if is_wanted(item):
                if wants_vector:
                    item[search.attribute] = unpacked(vectors[position])
                found.distances.append(distance)
                found.items.append(encode_item(item if projection is None else project(projection, item, bindings)))
                if len(found.items) == search.top_k:
                    break
        self._matches, self.is_expensive = found.SerializeToString(), False

    def page(self) -> Page:
        return Page(self._matches, 0, len(self._entries), self._bytes_read, 0, self._last_key)
