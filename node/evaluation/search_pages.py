"""Evaluates one page of a vector search in one partition. Reads the store but never writes.

A page is either a run of cached blocks (node.machine.vector_cache), or one block that short slices on the event loop
read from the store, as in node.evaluation.range_pages. A thread then scores and filters its entries. The router
requests one page after another, so a node keeps no state for a search between its pages.
"""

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
from node.machine.vector_cache import Block, VectorCache
from node.storage import keyspace
from wire import data_pb2

BLOCK_ENTRIES_MAX = 2048
# Cached blocks are added to a page up to this size of vectors. Its attributes are limited like any page's, because they
# may have to be parsed and returned.
_PAGE_VECTOR_BYTES_MAX: Final = 16 << 20
# These overstate the work several times. A search runs for much longer than a Query, so it gets shorter slices.
_UNITS_PER_ENTRY: Final = 16
_BYTES_PER_UNIT: Final = 32
# On a busy node, such slices would not finish a page in time. A slice may therefore also last for a share of the time
# that it has waited, up to a limit.
_WAIT_SHARE: Final = 0.25
_SLICE_S_MAX: Final = 0.004


class SearchReader:
    """Reads one page of a search. It is used in the same way as a RangeReader."""

    def __init__(
        self, rows: Rows, operation: data_pb2.Operation, monotonic: Callable[[], float], cache: VectorCache
    ) -> None:
        self._monotonic = monotonic
        self._paused_at_s = monotonic()
        self._rows = rows
        self._cache = cache
        self._index_id = operation.table_id
        self._search = operation.range.search
        self._expressions = operation.expressions
        self._start, self._end = logical_range(operation.table_id, operation.range)
        self._blocks: list[Block] = []
        # The vectors and stored bytes of the block that is being read from the store.
        self._vectors: list[bytes] = []
        self._stored_bytes = 0
        self._matches = b""
        self.is_done = False
        self.is_expensive = False

    @property
    def has_entries(self) -> bool:
        return any(block.attributes for block in self._blocks)

    def step(self, units: int, _until_s: float = math.inf) -> int:
        """Gather entries for about `units` of work, and return the units used. Raises TableGone and NotCached."""
        if self._index_id in self._rows.dropped_tables:
            raise TableGone
        now_s, taken = self._monotonic(), _UNITS_PER_ENTRY
        if not self._blocks:
            self._blocks = self._cached_blocks(now_s)
            self.is_done = bool(self._blocks)
        if not self._blocks:
            self._blocks = [self._rows.vector_blocks.begin(self._start, self._end)]
        if not self.is_done:
            taken += self._fill(self._blocks[0], units - taken, now_s)
        self.is_expensive = self.is_done and self.has_entries
        return taken

    def _cached_blocks(self, now_s: float) -> list[Block]:
        blocks: list[Block] = []
        start, entries, attribute_bytes, vector_bytes = self._start, 0, 0, 0
        while block := self._rows.vector_blocks.find(start, self._end, now_s):
            entries += len(block.attributes)
            attribute_bytes += block.attribute_bytes
            vector_bytes += len(block.vectors)
            is_full = attribute_bytes > PAGE_BYTES_MAX or vector_bytes > _PAGE_VECTOR_BYTES_MAX
            if blocks and (is_full or entries > 2 * BLOCK_ENTRIES_MAX):
                break
            blocks.append(block)
            start = block.end
        return blocks

    def _fill(self, block: Block, units: int, now_s: float) -> int:
        """Read entries into the block for one slice, and return the units used."""
        taken, until_s = 0, now_s + min(_SLICE_S_MAX, _WAIT_SHARE * (now_s - self._paused_at_s))
        for key, value in self._rows.scan_cached(self._start, block.end):
            self._start = key[keyspace.PREFIX_BYTES :] + b"\x00"
            attributes, vector = split_entry(value)
            block.attributes.append(attributes)
            block.attribute_bytes += len(attributes)
            block.bytes_read += record_size(value)
            self._vectors.append(vector)
            self._stored_bytes += len(value)
            taken += _UNITS_PER_ENTRY + len(value) // _BYTES_PER_UNIT
            if self._stored_bytes >= PAGE_BYTES_MAX or len(self._vectors) >= BLOCK_ENTRIES_MAX:
                block.end = self._start
                break
            if taken >= units and (now_s := self._monotonic()) >= until_s:
                self._paused_at_s = now_s
                return taken
        block.is_small = 2 * self._stored_bytes < PAGE_BYTES_MAX and 2 * len(self._vectors) < BLOCK_ENTRIES_MAX
        block.vectors, self._vectors = b"".join(self._vectors), []
        self._rows.vector_blocks.keep(block, self._cache, now_s)
        self.is_done = True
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
        bindings, is_wanted = Bindings(texts["names"], None), entry_filter(texts)
        wants_vector = search.attribute in (projection_heads(projection, texts["names"]) or ())
        for match in closest(search, self._blocks, lambda attributes: is_wanted(loads_any_size(attributes))):
            item = loads_any_size(match.attributes)
            if wants_vector:
                item[search.attribute] = unpacked(match.vector)
            found.distances.append(match.distance)
            found.items.append(encode_item(item if projection is None else project(projection, item, bindings)))
        self._matches, self.is_expensive = found.SerializeToString(), False

    def page(self) -> Page:
        blocks, end = self._blocks, self._blocks[-1].end
        last_key = keyspace.without_table(end)[:-1] if end < self._end else b""
        entries = sum([len(block.attributes) for block in blocks])
        return Page(self._matches, 0, entries, sum([block.bytes_read for block in blocks]), 0, last_key)
