"""Counts the items and bytes of tables and their indexes on demand, by scanning them.

Counts are not persisted, and writes do not update them, so restarts, failovers, moves and the age of the data do not
affect their accuracy. Replicas return pages without items, as for Select=COUNT. A table is counted only on request, and
a large one only for a small fraction of the time. If counting is slow, the caller gets the previous counts.

Invariant: the counts of a small table include every write that was acknowledged before the request, unless counting is
slow or fails, or a replica delay makes eventually consistent reads stale.
"""

from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

import orjson

from dynamo.indexes import IndexDefinition, IndexState
from dynamo.limits import PAGE_BYTES_MAX
from dynamo.queries.layout import KeyLayout, index_layout, table_layout
from dynamo.queries.ranges import KeyRange, start_after
from dynamo.queries.start_keys import entry_key_of
from router import limits
from router.operations.call import Counts, ItemCounts
from router.operations.range_pages import RangePlan
from router.routing.catalog_copy import CatalogCopy
from router.routing.partition_map import PartitionMap, RangeSlice
from router.routing.pending import Failure, Pending
from router.routing.port import SubmitPort
from runtime.clock import Clock
from topology.catalog.tables import TableInfo
from wire import data_pb2

_NOTHING: Final = ItemCounts(0, 0)
OnCounts = Callable[[Counts], None]


class _LastCount(NamedTuple):
    counts: Counts
    begun_s: float
    took_s: float
    is_small: bool = False

    def is_due(self, now_s: float) -> bool:
        """Whether enough time has passed to start another count."""
        rest_s = max(limits.COUNT_INTERVAL_MS_MIN / 1000, self.took_s * limits.COUNT_REST_FACTOR)
        return self.is_small or now_s - self.begun_s >= rest_s

    def rest_ms(self, now_s: float) -> int:
        """Return how much longer the next count of a small table must wait."""
        rest_ms = sum(
            items / limits.SMALL_COUNT_ITEMS_PER_MS + size_bytes / limits.SMALL_COUNT_BYTES_PER_MS
            for items, size_bytes in self.counts.values()
        )
        return max(0, int(rest_ms - (now_s - self.begun_s - self.took_s) * 1000)) if self.is_small else 0

    @property
    def takes_too_long(self) -> bool:
        return not self.is_small and self.took_s * 1000 >= limits.COUNT_WAIT_MS_MAX


class _Part(NamedTuple):
    """The key range of a table or index that remains to be counted in one partition."""

    counted_id: int
    plan: RangePlan
    layout: KeyLayout
    slice: RangeSlice


class _Run:
    __slots__ = ("begun_s", "counts", "failures", "in_flight", "latecomers", "pages", "parts", "table", "waiters")

    def __init__(self, table: TableInfo, partitions: PartitionMap, now_s: float) -> None:
        self.table = table
        self.begun_s = now_s
        # The key ranges that have not been requested yet.
        self.parts = deque(_parts_of(table, partitions))
        self.in_flight = 0
        self.pages = 0
        self.failures = 0
        self.counts: dict[int, ItemCounts] = {}
        self.waiters: list[OnCounts] = []
        # Callers that arrived during this run, which may have missed their writes.
        self.latecomers: list[OnCounts] = []

    @property
    def is_small(self) -> bool:
        """Whether the part that has been counted so far is small."""
        return (
            self.pages + self.in_flight + len(self.parts) <= limits.SMALL_COUNT_PAGES_MAX
            and sum(items for items, _ in self.counts.values()) <= limits.SMALL_COUNT_ITEMS_MAX
            and sum(size_bytes for _, size_bytes in self.counts.values()) <= limits.SMALL_COUNT_BYTES_MAX
        )

    def add(self, part: _Part, result: data_pb2.Result) -> None:
        """Add one page of `part` to the counts, and queue the rest of its range."""
        items, size_bytes = self.counts.get(part.counted_id, _NOTHING)
        self.counts[part.counted_id] = ItemCounts(items + result.scanned, size_bytes + result.bytes_read)
        self.pages += 1
        if result.last_key:
            self.parts.append(_rest_of(part, result.last_key))


class _PagePending(Pending):
    __slots__ = ("_counts", "_part", "_run", "_submitted_s")

    def __init__(self, counts: TableCounts, run: _Run, part: _Part, now_s: float) -> None:
        super().__init__(data_pb2.RANGE_EVENTUAL, part.slice.partition, part.plan.entries_id)
        self.range = part.plan.range_read(part.slice, 0, PAGE_BYTES_MAX)
        # A follower may lack the latest writes. The rest of a large table is left to the nearest replicas.
        self.prefers_leader = run.is_small
        self._counts = counts
        self._run = run
        self._part = part
        self._submitted_s = now_s

    def complete(self, result: data_pb2.Result) -> None:
        self._counts.received(self._run, self._part, result, self._submitted_s)

    def give_up(self, failure: Failure) -> None:
        if failure is Failure.MOVED:
            self._counts.moved(self._run, self._part)
        else:
            self._counts.failed(self._run, self._part)


class TableCounts:
    """Caches the last count of each table, and runs new counts round-robin, one page at a time."""

    def __init__(self, port: SubmitPort, copy: CatalogCopy, clock: Clock) -> None:
        self._port = port
        self._copy = copy
        self._clock = clock
        # Keyed by table ID, with the oldest count first.
        self._known: dict[int, _LastCount] = {}
        self._runs: dict[int, _Run] = {}
        # The runs that have a range to request, in round-robin order.
        self._turns: deque[_Run] = deque()
        # The number of pages that are in flight or in the cooldown that follows them.
        self._busy = 0

    def known(self, table_id: int) -> Counts:
        """Return the last counts, without starting a new count."""
        known = self._known.get(table_id)
        return {} if known is None else known.counts

    def refresh(self, table: TableInfo, callback: OnCounts) -> None:
        """Recount the table unless it is large and was counted recently. Pass the newest counts to `callback`.

        The wait is at most COUNT_WAIT_MS_MAX. If the table's first count takes longer, the counts are partial.
        """
        known = self._known.get(table.table_id)
        if known is not None and not known.is_due(self._clock.monotonic()):
            callback(known.counts)
            return
        waiters = None
        if (run := self._runs.get(table.table_id)) is not None:
            run.table, waiters = table, run.latecomers if run.pages or run.in_flight else run.waiters
        elif (run := self._begin(table)) is not None:
            waiters = run.waiters
        if waiters is None or len(waiters) >= limits.COUNT_WAITERS_MAX or (known is not None and known.takes_too_long):
            callback(self.known(table.table_id))
        else:
            waiters.append(callback)
            self._port.call_later(limits.COUNT_WAIT_MS_MAX, lambda: self._time_up(table.table_id, waiters, callback))
        self._submit_pages()

    def received(self, run: _Run, part: _Part, result: data_pb2.Result, submitted_s: float) -> None:
        """Handle the result of one page, and schedule the next."""
        if result.status != data_pb2.OK:
            # The table or index was deleted, so abandon this count.
            run.parts.clear()
            run.failures = limits.COUNT_FAILURES_MAX
        elif run.failures < limits.COUNT_FAILURES_MAX:
            run.add(part, result)
        self._page_ended(run)
        if run.pages < limits.COUNT_PAGES_UNPACED_MAX:
            self._cooldown_ended()
        else:
            # Clients take priority: on a large table, pause as long as the page took, which grows with node load.
            took_ms = (self._clock.monotonic() - submitted_s) * 1000
            self._port.call_later(max(1, int(took_ms)), self._cooldown_ended)

    def moved(self, run: _Run, part: _Part) -> None:
        """Handle a split by dividing the uncounted range of `part` among the partitions that now own that range."""
        partitions = self._copy.partition_map
        assert partitions is not None, "the count began with a map"
        if run.failures < limits.COUNT_FAILURES_MAX:
            run.parts.extend(part._replace(slice=one) for one in partitions.slices(part.slice.start, part.slice.end))
        self._page_ended(run)
        self._cooldown_ended()

    def failed(self, run: _Run, part: _Part) -> None:
        """Retry a page that got no result after a delay. Abandon the count after COUNT_FAILURES_MAX failures."""
        run.failures += 1
        if run.failures < limits.COUNT_FAILURES_MAX:
            run.parts.append(part)
        else:
            run.parts.clear()
        self._page_ended(run)
        self._port.call_later(limits.RETRY_MS_MAX, self._cooldown_ended)

    def _begin(self, table: TableInfo) -> _Run | None:
        partitions = self._copy.partition_map
        if partitions is None or len(self._runs) >= limits.COUNTED_TABLES_MAX:
            return None
        now_s, known = self._clock.monotonic(), self._known.get(table.table_id)
        rest_ms = 0 if known is None else known.rest_ms(now_s)
        run = self._runs[table.table_id] = _Run(table, partitions, now_s + rest_ms / 1000)
        if rest_ms:
            self._port.call_later(rest_ms, lambda: self._rest_ended(run))
        else:
            self._turns.append(run)
        return run

    def _rest_ended(self, run: _Run) -> None:
        self._turns.append(run)
        self._submit_pages()

    def _submit_pages(self) -> None:
        while self._turns and self._busy < limits.COUNT_PAGES_AT_ONCE_MAX:
            run = self._turns.popleft()
            part = run.parts.popleft()
            if run.parts:
                self._turns.append(run)
            self._busy += 1
            run.in_flight += 1
            self._port.submit(_PagePending(self, run, part, self._clock.monotonic()))

    def _cooldown_ended(self) -> None:
        self._busy -= 1
        self._submit_pages()

    def _page_ended(self, run: _Run) -> None:
        run.in_flight -= 1
        if not run.parts:
            if run in self._turns:
                self._turns.remove(run)
            if not run.in_flight:
                self._end(run)
        elif run not in self._turns:
            self._turns.append(run)

    def _end(self, run: _Run) -> None:
        table_id, now_s = run.table.table_id, self._clock.monotonic()
        del self._runs[table_id]
        before = self._known.pop(table_id, None)
        if run.failures < limits.COUNT_FAILURES_MAX:
            known = _LastCount(run.counts, run.begun_s, now_s - run.begun_s, run.is_small)
        else:
            # The count failed. A duration of 0 allows a retry soon, and previous counts are kept if there are any.
            known = _LastCount(run.counts if before is None else before.counts, now_s, 0.0)
        self._known[table_id] = known
        if len(self._known) > limits.COUNTED_TABLES_MAX:
            del self._known[next(iter(self._known))]
        finished = [run.waiters, run.latecomers]
        if run.latecomers and known.is_small and (following := self._begin(run.table)) is not None:
            following.waiters = finished.pop()
        for waiters in finished:
            while waiters:
                waiters.pop(0)(known.counts)

    def _time_up(self, table_id: int, waiters: list[OnCounts], callback: OnCounts) -> None:
        if callback in waiters:
            waiters.remove(callback)
            callback(self.known(table_id) or dict(self._runs[table_id].counts))


def _parts_of(table: TableInfo, partitions: PartitionMap) -> list[_Part]:
    """Return the ranges to count: the table's first, then those of its active indexes."""
    whole: list[IndexDefinition | None] = [None]
    whole += [index for index in table.indexes if index.state is IndexState.ACTIVE]
    parts = []
    for index in whole:
        layout = table_layout(table.key_schema) if index is None else index_layout(index)
        plan = RangePlan(
            request={},
            table=table,
            index=index,
            key_names=layout.key_names,
            expressions=b"",
            is_consistent=False,
            count_only=True,
            projected=(),
            fetch=False,
        )
        counted_id = table.table_id if index is None else index.index_id
        parts += [_Part(counted_id, plan, layout, part) for part in partitions.slices(b"", b"")]
    return parts


def _rest_of(part: _Part, last_key: bytes) -> _Part:
    partition, start, end = part.slice
    entry_key = entry_key_of(part.layout, orjson.loads(last_key))
    rest = start_after(KeyRange(start, end), entry_key, backward=False)
    return part._replace(slice=RangeSlice(partition, rest.start, rest.end))
