"""Evaluates one page of a Query or Scan in one partition, in slices. Reads the store but never writes.

A slice is a short stretch of work on the event loop. Each slice starts a new scan where the previous slice ended. No
iterator outlives a slice, so none pins memory or files, and a read simply continues after a snapshot is installed. Each
slice sees one consistent state, which is never older than that of the previous slice.

A slice has two limits. The limit on work units also applies in the simulation's virtual time. The time limit, which is
checked between entries, is needed because the cost of a filter is unpredictable. If one entry or the expressions
themselves would take too long, slices only gather records, and `evaluate` filters them in a thread.

Invariant: entries are evaluated in key order, each is counted before it is filtered, and the entry that fills the page
is included. `last_key` is set exactly when the item or byte limit ended the page, even if no entry follows. There is
one exception: if no key could follow the last entry within the range, `last_key` is omitted. DynamoDB omits it too, and
rejects such a key as a start key (dynamo.queries.start_keys).
"""

import math
import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Final, Protocol

import orjson

from dynamo.expressions import Bindings, Condition, Projection, matches, parse_condition, parse_projection, project
from dynamo.json_pieces import loads_any_size
from dynamo.limits import PAGE_BYTES_MAX
from dynamo.records import RECORD_HEAD_BYTES, record_json, record_size
from dynamo.values import Item, encode_item
from dynamo.vectors import billed_size, split_entry
from node.evaluation.cost import INLINE_WORK_MAX, expression_work, json_work
from node.machine.history import History
from node.machine.lineage import Lineage
from node.machine.vector_cache import ReplicaBlocks
from node.storage import keyspace
from replication.ports import NotCached, misses_of
from wire import data_pb2

# A work unit is about half a microsecond, which is the cost of copying one entry without decoding it.
_UNITS_PER_SLICE: Final = 16
_UNITS_PER_POINTER: Final = 4
_UNITS_PER_DECODE: Final = 3
_DECODED_BYTES_PER_UNIT_LOG2: Final = 7
# One read capacity unit. Fetching attributes that a local index does not project is charged in these units.
_FETCHED_UNIT_BYTES: Final = 4096
_FILTER: Final = "FilterExpression"
# A record starts with its item's size, and a local index entry with the size of the projected item.
_SIZE: Final = struct.Struct(">I")
_NO_ENTRY: Final = (b"", b"")
# If an item of a local index is not cached, the items of this many further entries are loaded with it.
_POINTERS_AHEAD: Final = 64


class Rows(Protocol):
    """The part of a partition's state (node.machine.state) that range reads use."""

    dropped_tables: set[int]
    history: History
    lineage: Lineage
    vector_blocks: ReplicaBlocks

    def get_cached(self, logical_key: bytes) -> bytes | None: ...

    def scan_cached(self, start: bytes, end: bytes, *, backward: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """Yield the rows with logical keys in [start, end). Yielded keys include keyspace.PREFIX_BYTES of prefix."""
        ...


class TableGone(Exception):
    """The table or index was dropped."""


@dataclass(frozen=True, slots=True)
class Page:
    """The result of a range read. The fields are described in data_pb2.Result."""

    items: bytes
    count: int
    scanned: int
    bytes_read: int
    fetched_units: int
    last_key: bytes
    packing_bytes: int = 0


def logical_range(entries_id: int, request: data_pb2.RangeRead) -> tuple[bytes, bytes]:
    """Return the logical keys at which a range read of a table or index starts and ends."""
    end = keyspace.item_key(entries_id, request.end) if request.end else keyspace.table_range(entries_id)[1]
    return keyspace.item_key(entries_id, request.start), end


class RangeReader:
    """Reads one page of a range. Call `step` until `is_done`, then `page`.

    If `is_expensive` is set after a step, call `evaluate` before the next step. `evaluate` does not use the store, so
    it can run in any thread. Raises ValidationException for expressions that the router should have rejected.
    """

    def __init__(self, rows: Rows, operation: data_pb2.Operation, monotonic: Callable[[], float]) -> None:
        request = operation.range
        self._rows = rows
        self._monotonic = monotonic
        self._table_id = operation.table_id
        self._entries_id = request.index_id or operation.table_id
        self._has_pointers = bool(request.index_id)
        self._start, self._end = logical_range(self._entries_id, request)
        self._backward = request.backward
        self._limit = request.limit
        # Enforce the page size limit even if the router requests more.
        self._bytes_max = min(request.bytes_max or PAGE_BYTES_MAX, PAGE_BYTES_MAX)
        self._keeps_items = not request.count_only
        self._vector_dimensions = dict(request.vector_dimensions) if request.vector_dimensions else None
        self._key_names = request.key_names
        self._fetches = self._has_pointers and request.fetch
        self._projected = () if request.fetch or not request.index_id else tuple(request.projected)
        self._filter: Condition | None = None
        self._projection: Projection | None = None
        self._bindings = Bindings(None, None)
        expressions = operation.expressions
        work, self._passes = expression_work(expressions) if expressions else (0, 1)
        # Expressions that are too expensive for the event loop are parsed and evaluated only in `evaluate`.
        self._defers_all = work > INLINE_WORK_MAX
        self._unparsed = expressions if self._defers_all else b""
        if expressions and not self._defers_all:
            self._read_expressions(expressions)
        self._decodes = (
            self._defers_all
            or self._filter is not None
            or bool(self._vector_dimensions)
            or (self._keeps_items and (self._projection is not None or bool(self._projected)))
        )
        self._reads_items = self._decodes or self._keeps_items or self._fetches
        # Records that wait for `evaluate`, in order.
        self._deferred: list[bytes] = []
        self._deferred_bytes = 0
        self._items: list[bytes] = []
        self._count = 0
        self._scanned = 0
        self._bytes_read = 0
        # How much counting vectors as packed floats changes `_bytes_read`. It does not affect where the page ends.
        self._packing_bytes = 0
        self._fetched_units = 0
        # The record whose key ends the page. `evaluate` extracts the key and clears this.
        self._last_record = b""
        self._last_key = b""
        self.is_done = False

    def _read_expressions(self, expressions: bytes) -> None:
        texts = loads_any_size(expressions)
        self._bindings = Bindings(texts.get("names"), texts.get("values"))
        if "filter" in texts:
            self._filter = parse_condition(texts["filter"], _FILTER, may_be_translated=True)
        if "projection" in texts:
            self._projection = parse_projection(texts["projection"], may_be_translated=True)

    # ------------------------------------------------------------------ evaluation
    def step(self, units: int, until_s: float = math.inf) -> int:
        """Read at least one entry, and continue for about `units` of work or until `until_s`. Return the units used.

        Raises TableGone, or ValidationException if the filter is invalid for an item. After NotCached, the entries
        that were read so far are kept, and the next step continues behind them.
        """
        dropped = self._rows.dropped_tables
        if dropped and (self._table_id in dropped or self._entries_id in dropped):
            raise TableGone
        entries = self._rows.scan_cached(self._start, self._end, backward=self._backward)
        if self._decodes or self._has_pointers:
            return self._step_evaluating(entries, units, until_s)
        return self._step_copying(entries, units)

    def _step_copying(self, entries: Iterator[tuple[bytes, bytes]], units: int) -> int:
        """Run a slice that copies records to the page without decoding them."""
        size_of, bytes_max, bytes_read, items = _SIZE.unpack_from, self._bytes_max, self._bytes_read, self._items
        keeps_items = self._keeps_items
        entries_max = max(1, min(units, self._limit - self._scanned) if self._limit else units)
        evaluated, entry = 0, _NO_ENTRY
        try:
            for entry in entries:
                record = entry[1]
                bytes_read += size_of(record)[0]
                if keeps_items:
                    items.append(record[RECORD_HEAD_BYTES:])
                evaluated += 1
                if evaluated == entries_max or bytes_read >= bytes_max:
                    break
            else:
                self.is_done = True
        finally:
            self._bytes_read = bytes_read
            self._scanned += evaluated
            self._count += evaluated
            self._slice_ended(*entry)
        return _UNITS_PER_SLICE + evaluated

    def _step_evaluating(self, entries: Iterator[tuple[bytes, bytes]], units: int, until_s: float) -> int:
        """Run a slice in which each entry is evaluated: it points from a local index to an item, or must be decoded."""
        size_of, last, taken, monotonic = _SIZE.unpack_from, _NO_ENTRY, _UNITS_PER_SLICE, self._monotonic
        try:
            for key, value in entries:
                bytes_read, scanned = self._bytes_read + size_of(value)[0], self._scanned + 1
                fills_page = bytes_read >= self._bytes_max or scanned == self._limit
                # Follow the pointer before the entry is counted, because the item may not be cached.
                needs_item = self._has_pointers and (self._reads_items or fills_page)
                record = self._item_of(value, entries) if needs_item else value
                self._bytes_read, self._scanned, last = bytes_read, scanned, (key, record)
                taken += self._evaluate_entry(record)
                if taken >= units or fills_page or monotonic() >= until_s or self._deferred_bytes >= PAGE_BYTES_MAX:
                    break
            else:
                self.is_done = True
        finally:
            self._slice_ended(*last)
        return taken

    def _evaluate_entry(self, record: bytes) -> int:
        """Filter one entry and add it to the page, or defer it to `evaluate`. Return the work units used."""
        if not self._reads_items:
            self._count += 1
            return 1
        taken = _UNITS_PER_POINTER
        if self._fetches:
            self._fetched_units += -(-record_size(record) // _FETCHED_UNIT_BYTES)
        if not self._decodes:
            self._count += 1
            if self._keeps_items:
                self._items.append(record_json(record))
            return taken
        if self._defers_all or self._deferred or self._needs_thread(record):
            self._deferred.append(record)
            self._deferred_bytes += len(record)
        else:
            self._filter_and_keep(record)
        return taken + _UNITS_PER_DECODE + (len(record) >> _DECODED_BYTES_PER_UNIT_LOG2)

    def _needs_thread(self, record: bytes) -> bool:
        return self._passes * len(record) > INLINE_WORK_MAX and self._passes * json_work(record) > INLINE_WORK_MAX

    @property
    def has_entries(self) -> bool:
        return self._scanned > 0

    @property
    def is_expensive(self) -> bool:
        """Whether the caller must now run `evaluate` in a thread, because the pending work is too slow for a slice."""
        if self.is_done:
            return bool(self._deferred) or self._needs_thread(self._last_record)
        return self._deferred_bytes >= PAGE_BYTES_MAX

    def evaluate(self, until_s: float = math.inf) -> None:
        """Filter the records that `step` deferred. Raises ValidationException, or TimeoutError after `until_s`."""
        deferred, self._deferred, self._deferred_bytes = self._deferred, [], 0
        for record in deferred:
            if self._monotonic() > until_s:
                raise TimeoutError
            if self._unparsed:
                self._read_expressions(self._unparsed)
                self._unparsed = b""
            self._filter_and_keep(record)
        if self._last_record:
            item = loads_any_size(split_entry(self._last_record)[0])
            self._last_key, self._last_record = orjson.dumps({name: item[name] for name in self._key_names}), b""

    def _filter_and_keep(self, record: bytes) -> None:
        if self._vector_dimensions:
            self._packing_bytes += billed_size(record, self._vector_dimensions) - record_size(record)
        needs_item = self._filter is not None or self._projection is not None or self._projected
        item = loads_any_size(record_json(record)) if needs_item else {}
        shown = {name: item[name] for name in self._projected if name in item} if self._projected else item
        if self._filter is None or matches(self._filter, shown, self._bindings):
            self._count += 1
            if self._keeps_items:
                self._items.append(self._encode_output(shown, record))

    def _encode_output(self, shown: Item, record: bytes) -> bytes:
        if self._projection is not None:
            return encode_item(project(self._projection, shown, self._bindings))
        return encode_item(shown) if self._projected else record_json(record)

    def _item_of(self, pointer: bytes, following: Iterator[tuple[bytes, bytes]]) -> bytes:
        """Return the record that a local index entry points to. A miss includes the items of the next entries."""
        try:
            record = self._follow(pointer)
        except NotCached as error:
            count = min(_POINTERS_AHEAD, self._limit - self._scanned - 1) if self._limit else _POINTERS_AHEAD
            try:
                for _, later in islice(following, count if self._reads_items else 0):
                    error.misses.extend(misses_of(self._follow, [later]))
            except NotCached as end:
                error.misses.extend(end.misses)
            raise
        # An index entry and its item are written in one batch, so a missing item means that the store is corrupt.
        if record is None:
            raise LookupError(f"index {self._entries_id} points to an item that is missing from table {self._table_id}")
        return record

    def _follow(self, pointer: bytes) -> bytes | None:
        return self._rows.get_cached(keyspace.item_key(self._table_id, pointer[_SIZE.size :]))

    def _slice_ended(self, last_key: bytes, last_record: bytes) -> None:
        """Save the position for the next slice, and finish the page if it has reached a limit."""
        if not last_key:
            return
        position = last_key[keyspace.PREFIX_BYTES :]
        if self._backward:
            self._end = position
        else:
            self._start = position + b"\x00"
        if self._bytes_read >= self._bytes_max or self._scanned == self._limit:
            self.is_done = True
            if self._start < self._end:
                self._last_record = last_record

    # ------------------------------------------------------------------ the result
    def page(self) -> Page:
        """Return the finished page. Call it only when `is_done` is set."""
        self.evaluate()
        return Page(
            b",".join(self._items),
            self._count,
            self._scanned,
            self._bytes_read + self._packing_bytes,
            self._fetched_units,
            self._last_key,
            self._packing_bytes,
        )
