"""Schedules range reads in short slices, so that they share the event loop with other work.

An eventually consistent read is added on arrival, and a strongly consistent read after its read barrier. The first
slice runs immediately if the current callback has budget left. Longer reads continue round-robin in later callbacks.
Filters and items that are too expensive for one slice are evaluated in a thread, between two slices. Rows that are not
cached are loaded between two slices too.

Invariants: no callback does much more than CALLBACK_UNITS of work or takes much longer than CALLBACK_S. The number of
reads is bounded; excess reads are rejected as OVERLOADED, and the router retries. A read holds no items before its
first slice. Nothing is read for a router that has disconnected, is not consuming its responses or has timed out.
On a busy node, a vector search may exceed the budget by a few milliseconds (node.evaluation.search_pages).
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

from dynamo.errors import DynamoError
from node.base.interfaces import Compute
from node.evaluation.range_pages import RangeReader, Rows, TableGone
from node.evaluation.raw_pages import read_base_page, read_versioned_page
from node.evaluation.search_pages import SearchReader
from node.evaluation.split_ranges import is_moved
from node.evaluation.stream_pages import read_page
from node.evaluation.writes import Decision
from node.machine.vector_cache import VectorCache
from node.sessions.router import QUEUED_BYTES_MAX, RouterSession
from node.storage.errors import StoreError
from replication.ports import Miss, NotCached
from runtime.logs import get_logger
from wire import data_pb2

log = get_logger()

# The work budget of one callback, in units of about half a microsecond (node.evaluation.range_pages).
CALLBACK_UNITS: Final = 1024
# The time budget of one callback, because work units do not include the cost of filters.
CALLBACK_S: Final = 0.001
# Older reads are abandoned, since the router has timed out (timeouts.operation_ms, 3 s by default). Otherwise a client
# that keeps retrying would pile up pages that are never used.
READ_S_MAX: Final = 3.0
# The limit on reads that have not started. Each holds only its operation.
READS_WAITING_MAX: Final = 1024
# The limit on reads that have started, if memory allows that many. Each holds up to a page of items.
READS_OPEN_MAX: Final = 128
# The cost per row of a stream page or base page. Such a page is read in one slice, as its rows are not decoded.
_UNITS_PER_STREAM_ROW: Final = 4


class _Read:
    __slots__ = ("arrived_s", "error", "operation", "reader", "rows", "session")

    def __init__(self, rows: Rows, session: RouterSession, operation: data_pb2.Operation, arrived_s: float) -> None:
        self.rows = rows
        self.session = session
        self.operation = operation
        self.arrived_s = arrived_s
        self.reader: RangeReader | SearchReader | None = None
        # The exception that the evaluation in the thread raised.
        self.error: Exception | None = None


class RangeSlices:
    """The scheduler for all range reads of a node."""

    def __init__(
        self,
        wants_callback: Callable[[], object],
        monotonic: Callable[[], float],
        compute: Compute,
        try_load: Callable[[list[Miss], Callable[[], None]], bool],
        pages_max: int = READS_OPEN_MAX,
        vector_cache_bytes: int = 0,
    ) -> None:
        """`wants_callback` schedules a call of `run`. `pages_max` is the number of started reads that fit in memory."""
        self._pages_max = pages_max
        self.vector_cache = VectorCache(vector_cache_bytes)
        self._wants_callback = wants_callback
        self._monotonic = monotonic
        self._compute = compute
        self._try_load = try_load
        self._is_called_back = False
        # The remaining budget. Reads that arrive before the next callback use it too.
        self._units_left = CALLBACK_UNITS
        self._seconds_left = CALLBACK_S
        self._waiting: deque[_Read] = deque()
        self._open: deque[_Read] = deque()
        self._in_thread: deque[_Read] = deque()
        # Reads that wait for the disk and hold no items yet. They do not keep other reads from starting.
        self._loading: deque[_Read] = deque()

    @property
    def in_flight(self) -> int:
        return len(self._waiting) + len(self._open) + len(self._in_thread) + len(self._loading)

    def read(self, rows: Rows, session: RouterSession, operation: data_pb2.Operation) -> None:
        """Accept a range read. Its first slice runs now if there is budget and capacity and no other read is queued."""
        read = _Read(rows, session, operation, self._monotonic())
        if self._has_budget() and self._may_begin() and not self._waiting:
            self._give_slice(read)
        elif len(self._waiting) < READS_WAITING_MAX:
            self._waiting.append(read)
        else:
            session.refuse(operation.id, data_pb2.OVERLOADED)
        self._call_back()

    def run(self) -> None:
        """Run reads until this callback's budget is spent.

        New reads go first, because most are short. Half of the budget is reserved for the reads that have already
        started.
        """
        self._is_called_back = False
        self._units_left, self._seconds_left = CALLBACK_UNITS, CALLBACK_S
        waiting, opened = self._waiting, self._open
        reserved = 0.5 if opened else 0.0
        while waiting and self._may_begin() and self._has_budget(reserved):
            self._give_slice(waiting.popleft(), reserved)
        while opened and self._has_budget():
            self._give_slice(opened.popleft())
        # Schedule a callback even if all reads are done, to refill the budget for new arrivals.
        if self._units_left < CALLBACK_UNITS or opened or (waiting and self._may_begin()):
            self._call_back()

    def drop(self, rows: Rows) -> None:
        """Reject the reads of a replica that is being deleted. Otherwise they would return partial pages as
        complete.
        """
        for reads in (self._waiting, self._open, self._in_thread, self._loading):
            dropped = [read for read in reads if read.rows is rows]
            for read in dropped:
                reads.remove(read)
                read.session.refuse(read.operation.id, data_pb2.WRONG_PARTITION)
        if self._waiting:
            self._call_back()

    def _may_begin(self) -> bool:
        """Whether there is memory for one more started read."""
        return len(self._open) + len(self._in_thread) < min(READS_OPEN_MAX, self._pages_max)

    def _has_budget(self, reserved: float = 0.0) -> bool:
        """Whether more than the fraction `reserved` of this callback's budget is left."""
        return self._units_left > CALLBACK_UNITS * reserved and self._seconds_left > CALLBACK_S * reserved

    def _call_back(self) -> None:
        if not self._is_called_back:
            self._is_called_back = True
            self._wants_callback()

    def _give_slice(self, read: _Read, reserved: float = 0.0) -> None:
        """Run one slice of a read, leaving the fraction `reserved` of the budget. Then respond, or requeue the read."""
        session, operation = read.session, read.operation
        if session.closed:
            return
        started_s = self._monotonic()
        if session.queued_bytes >= QUEUED_BYTES_MAX or started_s - read.arrived_s > READ_S_MAX:
            session.refuse(operation.id, data_pb2.OVERLOADED)
            return
        lineage = read.rows.lineage
        if is_moved(lineage, operation):
            session.respond(operation.id, data_pb2.MOVED, lineage.moved)
            return
        try:
            self._continue_read(read, int(self._units_left - CALLBACK_UNITS * reserved), started_s, reserved)
        except NotCached as missed:
            self._wait_for_disk(read, missed.misses)
        except TimeoutError:
            session.refuse(operation.id, data_pb2.OVERLOADED)
        except TableGone:
            session.refuse(operation.id, data_pb2.TABLE_GONE)
        except DynamoError as error:
            session.respond_to_write(operation.id, Decision(data_pb2.VALIDATION_FAILED, message=error.message))
        except StoreError:
            raise
        except Exception as error:
            # A bug in one read must not stop the process, because the client's retry would stop the next node too.
            log.error("range_not_read", table=operation.table_id, exc_info=error)
            session.refuse(operation.id, data_pb2.UNAVAILABLE)
        self._seconds_left -= self._monotonic() - started_s

    def _continue_read(self, read: _Read, units: int, started_s: float, reserved: float) -> None:
        operation = read.operation
        if operation.kind == data_pb2.STREAM_READ:
            stream = read.rows.history.streams.get(operation.table_id)
            if stream is not None:
                read.rows.history.read_at_s[operation.table_id] = started_s
            page = read_page(stream, data_pb2.StreamRead.FromString(operation.item))
            self._units_left -= _UNITS_PER_STREAM_ROW * (1 + len(page.rows))
            read.session.respond(operation.id, data_pb2.OK, page.SerializeToString())
            return
        if operation.kind in (data_pb2.BASE_READ, data_pb2.VERSIONS_READ):
            read_rows = read_base_page if operation.kind == data_pb2.BASE_READ else read_versioned_page
            base = read_rows(read.rows, operation.table_id, data_pb2.BaseRead.FromString(operation.item))
            # A replica that has not applied a split yet would include outdated rows of the child.
            if base is None or operation.splits > read.rows.lineage.splits:
                read.session.refuse(operation.id, data_pb2.UNAVAILABLE)
            else:
                self._units_left -= _UNITS_PER_STREAM_ROW * (1 + len(base.rows.keys))
                read.session.respond(operation.id, data_pb2.OK, base.SerializeToString())
            return
        reader = read.reader
        if reader is None:
            if operation.range.HasField("search"):
                reader = read.reader = SearchReader(read.rows, operation, self._monotonic, self.vector_cache)
            else:
                reader = read.reader = RangeReader(read.rows, operation, self._monotonic)
        if read.error is not None:
            raise read.error
        if not reader.is_done:
            self._units_left -= reader.step(units, started_s + self._seconds_left - CALLBACK_S * reserved)
        if reader.is_expensive:
            self._in_thread.append(read)
            self._compute(partial(reader.evaluate, read.arrived_s + READ_S_MAX), partial(self._evaluated, read))
        elif reader.is_done:
            read.session.respond_to_range(read.operation.id, reader.page())
        else:
            self._open.append(read)

    def _wait_for_disk(self, read: _Read, misses: list[Miss]) -> None:
        has_entries = read.reader is not None and read.reader.has_entries
        if has_entries and self._try_load(misses, partial(self._evaluated, read, None)):
            self._in_thread.append(read)
        elif len(self._loading) < READS_WAITING_MAX and self._try_load(misses, partial(self._loaded, read)):
            self._loading.append(read)
        else:
            read.session.refuse(read.operation.id, data_pb2.OVERLOADED)

    def _loaded(self, read: _Read) -> None:
        if read in self._loading:
            self._loading.remove(read)
            self._waiting.append(read)
            self._call_back()

    def _evaluated(self, read: _Read, outcome: object) -> None:
        if read in self._in_thread:
            self._in_thread.remove(read)
            read.error = outcome if isinstance(outcome, Exception) else None
            self._open.append(read)
            self._call_back()
