"""SearchVectors: examines the entries of a vector index page by page, in key order, and keeps the best matches.

Invariant: the pages cover the key range without gaps or overlaps, whichever partition or replica serves each of them.
An item has only one possible key in that range, so a split, move or failover can neither repeat nor skip it.
"""

import math
from operator import itemgetter
from typing import Any, Final, NoReturn

import orjson

from dynamo.errors import service_unavailable, validation
from dynamo.expressions import check_substitutions_size
from dynamo.indexes import IndexDefinition, IndexState
from dynamo.limits import SEARCH_RESPONSE_BYTES_MAX, VECTOR_REQUEST_BYTES_MIN
from dynamo.queries.search_filters import SEARCH_CONDITION
from dynamo.queries.searches import Search, parse_search, search_range
from router.capacity.gate import Access, Metered
from router.capacity.tickets import Ticket
from router.limits import SEARCH_S_MAX
from router.operations.call import Call, Services
from router.operations.items import failure_error, result_error
from router.operations.metering import CAPACITY_MODES
from router.operations.parameters import ParameterNames, canonical_values
from router.operations.range_pages import eventual_read_kind
from router.operations.search_limit import SizeSamples
from router.operations.tables import denied, find_active
from router.routing.partition_map import RangeSlice
from router.routing.pending import Failure
from topology.catalog.tables import TableInfo
from wire import data_pb2

_PARAMETERS: Final = ParameterNames(("ProjectionExpression", SEARCH_CONDITION), ())


def search_vectors(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Validate a SearchVectors request and start its reads. The response is sent after the last page."""
    _PARAMETERS.check_combination(request)
    values = canonical_values(request)
    check_substitutions_size(request.get("ExpressionAttributeNames"), values)
    search = parse_search(request, values)
    table = find_active(services, call, request["TableName"])
    if table is None:
        raise denied(call)
    name = request["IndexName"]
    index = table.index(name)
    if index is None or index.vector is None or index.state in (IndexState.CREATING, IndexState.DELETING):
        raise denied(call, validation(f"The table does not have the specified index: {name}"))
    if index.state is IndexState.BACKFILLING:
        raise denied(call, validation(f"Cannot search backfilling vector index: {name}"))
    _SearchRun(services, call, request, search, table, index).begin()


def _expressions(request: dict[str, Any], search: Search) -> bytes:
    """Return the JSON that is sent with each page."""
    texts = {"projection": request.get("ProjectionExpression"), "names": request.get("ExpressionAttributeNames")}
    return orjson.dumps({**texts, "filter": request.get(SEARCH_CONDITION), "values": search.values})


class _PagePending(Metered):
    __slots__ = ("part", "run")

    def __init__(self, run: _SearchRun, kind: int, index_id: int, part: RangeSlice) -> None:
        super().__init__(kind, part.partition, index_id)
        # Changes to an index reach the partition's leader first, and its followers one commit later.
        self.prefers_leader = True
        self.run = run
        self.part = part

    def complete(self, result: data_pb2.Result) -> None:
        self.run.services.run_guarded(self.run.call, lambda: self.run.received(self, result))

    def give_up(self, failure: Failure) -> None:
        if failure is Failure.MOVED:
            self.run.continue_at(self.part.start, self.ticket)
        else:
            self.run.call.fail(failure_error(failure))


class _SearchRun:
    """One search in flight. It reads one page at a time, which leaves the other cores to other requests."""

    def __init__(
        self,
        services: Services,
        call: Call,
        request: dict[str, Any],
        search: Search,
        table: TableInfo,
        index: IndexDefinition,
    ) -> None:
        assert index.vector is not None
        self.services, self.call = services, call
        self._table, self._index = table, index
        self._wants_capacity = request.get("ReturnConsumedCapacity") in CAPACITY_MODES
        self._range = search_range(search, index)
        self._limit, self._range_id = services.search_limit, (index.index_id, self._range.start)
        self._search = data_pb2.VectorSearch(
            attribute=index.vector.attribute,
            distance=index.vector.distance,
            vector=search.vector,
            top_k=request["TopK"],
            below=math.inf,
        )
        self._expressions = _expressions(request, search)
        # The distance and item JSON of the best matches so far, best first. Items beyond the response limit are empty.
        self._best: list[tuple[float, bytes]] = []
        self._entries_read = self._bytes_read = 0
        # Set once the index looks too large. The next page then waits until the samples are done.
        self._samples: SizeSamples | None = None
        self._next_start = b""
        self._began_s = services.clock.monotonic()

    def begin(self) -> None:
        if self._limit.was_exceeded(self._range_id, self._began_s):
            raise self._limit.error(self._index.name)
        first = self._page_at(self._range.start)
        access = Access(self._table.table_id, self._index.index_id, first.partition, self._range.start, None)
        self.services.capacity.submit_page(first, access)

    def continue_at(self, start: bytes, ticket: Ticket | None) -> None:
        """Request another page under the first page's ticket, so that a search is never throttled halfway."""
        samples = self._samples
        if samples is None or samples.is_done:
            pending = self._page_at(start)
        else:
            pending = self._read_of(*samples.draw_range())
            pending.range = data_pb2.RangeRead(start=pending.part.start, end=pending.part.end, count_only=True)
        pending.ticket = ticket
        self.services.port.submit(pending)

    def _page_at(self, start: bytes) -> _PagePending:
        pending = self._read_of(start, self._range.end)
        pending.range = data_pb2.RangeRead(start=pending.part.start, end=pending.part.end, search=self._search)
        pending.expressions = self._expressions
        return pending

    def _read_of(self, start: bytes, end: bytes) -> _PagePending:
        """Prepare a read of the part of a range that is in the first of its partitions."""
        partition_map = self.services.copy.partition_map
        assert partition_map is not None, "a table and the map come from the same catalog"
        part = partition_map.slices(start, end)[0]
        return _PagePending(self, eventual_read_kind(self._table, self._index), self._index.index_id, part)

    def received(self, pending: _PagePending, result: data_pb2.Result) -> None:
        """Add a page, and then request the next one or respond. Raises DynamoError."""
        if result.status == data_pb2.TABLE_GONE and (not self.call.catalog_confirmed or self._has_table_changed()):
            # The index was deleted, or replaced because its table is being encrypted.
            self.services.retry(self.call)
            return
        if result.status == data_pb2.THROTTLED:
            raise self.services.capacity.throttled_request("SearchVectors", [pending])
        if result.status != data_pb2.OK:
            raise result_error(result)
        if self.services.clock.monotonic() > self._began_s + SEARCH_S_MAX:
            raise service_unavailable(f"The search did not finish within Trizone's limit of {SEARCH_S_MAX} seconds")
        if self._samples is not None and not self._samples.is_done:
            self._samples.add(result.scanned, result.bytes_read)
            if self._samples.is_exceeded:
                self._refuse(pending.ticket)
            self.continue_at(self._next_start, pending.ticket)
            return
        self._count(result, pending.ticket)
        if result.item:
            self._merge(data_pb2.VectorMatches.FromString(result.item))
        if result.last_key:
            # Only the keys of an index without a HASH attribute are spread over the ring.
            if self._samples is None and not self._range.start:
                self._samples = self._limit.samples_if_suspect(self._entries_read, self._bytes_read, result.last_key)
            self._next_start = result.last_key + b"\x00"
            self.continue_at(self._next_start, pending.ticket)
        elif pending.part.end != self._range.end:
            self.continue_at(pending.part.end, pending.ticket)
        else:
            self._respond(self._charge(pending.ticket))

    def _merge(self, found: data_pb2.VectorMatches) -> None:
        # The sort is stable, so equal scores stay in key order.
        ranked = sorted([*self._best, *zip(found.distances, found.items, strict=True)], key=itemgetter(0))
        self._best, size = [], 0
        for distance, item in ranked[: self._search.top_k]:
            size += len(item)
            # Later pages can only push an item further down, so one that does not fit now never will.
            self._best.append((distance, item if size <= SEARCH_RESPONSE_BYTES_MAX else b""))
        if len(self._best) == self._search.top_k:
            self._search.below = self._best[-1][0]

    def _has_table_changed(self) -> bool:
        return self.services.copy.tables.by_id.get(self._table.table_id) is not self._table

    def _count(self, page: data_pb2.Result, ticket: Ticket | None) -> None:
        self._entries_read += page.scanned
        self._bytes_read += page.bytes_read
        if self._limit.is_exceeded(self._entries_read, self._bytes_read):
            self._refuse(ticket)

    def _refuse(self, ticket: Ticket | None) -> NoReturn:
        self._charge(ticket)
        self._limit.remember(self._range_id, self._began_s, self.services.clock.monotonic())
        raise self._limit.error(self._index.name)

    def _charge(self, ticket: Ticket | None) -> float:
        """Charge for the vectors examined and the results, even if the search is then refused. Returns the bytes."""
        # Without its punctuation, an item's JSON is about as long as the item, and takes far less time to measure.
        returned_bytes = sum(len(item.translate(None, b'{}[]":,')) for _, item in self._best)
        examined_bytes = self._entries_read * len(self._search.vector)
        size_bytes = float(max(VECTOR_REQUEST_BYTES_MIN, examined_bytes + returned_bytes))
        self.services.capacity.count_search(self._table.table_id, self._index.name, size_bytes, ticket)
        return size_bytes

    def _respond(self, charged_bytes: float) -> None:
        if not all(item for _, item in self._best):
            raise validation(
                f"The search results exceed the limit of {SEARCH_RESPONSE_BYTES_MAX >> 20} MB. "
                "Use a smaller TopK or a ProjectionExpression"
            )
        sign = -1.0 if self._search.distance == "DOT_PRODUCT" else 1.0
        results = [{"Item": orjson.Fragment(item), "Score": sign * distance} for distance, item in self._best]
        consumed = {"VectorSearchRequestBytes": charged_bytes}
        if (notes := self.call.subject.notes) is not None:
            notes.items_read += self._entries_read
        capacity = {"ConsumedCapacity": consumed} if self._wants_capacity else {}
        self.call.succeed(orjson.dumps({**capacity, "SearchResults": results}))
