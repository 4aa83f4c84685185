"""Scan: reads a page of a table or index, or of one segment, in hash ring order.

`ScanMerge` decides which partitions to read and when. At most one result per partition is held in memory, and none
after the response is sent.
"""

from typing import Any

from dynamo.errors import DynamoError
from dynamo.limits import PAGE_BYTES_MAX
from dynamo.queries.start_keys import check_segments, scan_range
from dynamo.wording import reworded
from router.capacity.gate import Access, Metered
from router.capacity.tickets import Ticket
from router.operations.call import Call, Services, operation_of
from router.operations.items import failure_error, result_error
from router.operations.parameters import ParameterNames
from router.operations.range_pages import Page, RangePlan
from router.operations.range_request import RangeRequest
from router.operations.scan_merge import ScanMerge, SliceRead
from router.operations.tables import denied, find_active
from router.routing.partition_map import PartitionMap, RangeSlice
from router.routing.pending import Failure
from wire import data_pb2

_PARAMETERS = ParameterNames(
    ("ProjectionExpression", "FilterExpression"), ("AttributesToGet", "ScanFilter", "ConditionalOperator")
)


class _SlicePending(Metered):
    __slots__ = ("read", "run")

    def __init__(self, run: _ScanRun, read: SliceRead, plan: RangePlan, part: RangeSlice) -> None:
        super().__init__(plan.kind, part.partition, plan.entries_id)
        self.range = plan.range_read(part, read.limit, read.bytes_max)
        self.prefers_leader = plan.reads_global_index
        self.expressions = plan.expressions
        self.run = run
        self.read = read

    def complete(self, result: data_pb2.Result) -> None:
        self.run.received(self, result)

    def give_up(self, failure: Failure) -> None:
        self.run.failed(self, failure)


class _ScanRun:
    """One Scan page in flight. Responds to its call exactly once, and ignores results that arrive later."""

    __slots__ = ("_access", "_call", "_deadline_s", "_ended", "_merge", "_plan", "_services", "_ticket")

    def __init__(self, services: Services, call: Call, plan: RangePlan, slices: list[RangeSlice]) -> None:
        self._services = services
        self._call = call
        self._plan = plan
        self._merge = ScanMerge(slices, plan.limit, PAGE_BYTES_MAX)
        self._deadline_s = services.port.new_deadline_s()
        self._ended = False
        # The whole page is charged to the key range in which it starts.
        self._access = Access(plan.table.table_id, plan.entries_id, slices[0].partition, slices[0].start, None)
        self._ticket: Ticket | None = None

    def begin(self) -> None:
        (read,) = self._merge.begin()
        self._services.capacity.submit_page(self._pending_for(read, follows_read=False), self._access)

    def received(self, pending: _SlicePending, result: data_pb2.Result) -> None:
        if self._ended:
            return
        self._ticket = pending.ticket
        if result.status == data_pb2.OK:
            self._services.run_guarded(self._call, lambda: self._merge_in(pending.read, result))
            return
        self._abandon(pending)
        if result.status == data_pb2.THROTTLED:
            self._call.fail(self._services.capacity.throttled_request(operation_of(self._call), [pending]))
        elif result.status == data_pb2.TABLE_GONE and not self._call.catalog_confirmed:
            # The name may now belong to a newer table.
            self._services.retry(self._call)
        else:
            self._call.fail(result_error(result))

    def failed(self, pending: _SlicePending, failure: Failure) -> None:
        """Handle a read without a result: slice the range again after a split, otherwise fail the call."""
        if self._ended:
            return
        if failure is Failure.MOVED:
            partition_map = self._services.copy.partition_map
            assert partition_map is not None, "a table and the map come from the same catalog"
            self._ticket = pending.ticket
            self._submit(self._merge.moved(pending.read, partition_map.slices))
        else:
            self._abandon(pending)
            self._call.fail(failure_error(failure))

    def _abandon(self, pending: _SlicePending) -> None:
        self._ended = True
        if pending.ticket is not None:
            pending.ticket.release()

    def _merge_in(self, read: SliceRead, result: data_pb2.Result) -> None:
        try:
            reads = self._merge.received(read, result)
            if self._merge.ended:
                self._ended = True
                page = self._merge.page
                units = self._plan.units(page.bytes_read, page.fetched_units)
                self._services.capacity.count(self._access, units, self._ticket, is_write=False)
                self._call.succeed(self._plan.render(self._call, page))
            else:
                self._submit(reads)
        except Exception:
            self._ended = True
            raise

    def _pending_for(self, read: SliceRead, *, follows_read: bool) -> _SlicePending:
        pending = _SlicePending(self, read, self._plan, self._merge.slices[read.position])
        pending.deadline_s, pending.follows_read, pending.ticket = self._deadline_s, follows_read, self._ticket
        return pending

    def _submit(self, reads: list[SliceRead]) -> None:
        for read in reads:
            self._services.port.submit(self._pending_for(read, follows_read=True))
            if self._ended:
                # The read failed immediately and ended the call, so the remaining reads would be wasted.
                return


def scan(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Validate a Scan request and start its reads. The response is sent when the page is complete."""
    segment, total_segments = request.get("Segment"), request.get("TotalSegments")
    try:
        _PARAMETERS.check_combination(request)
    except DynamoError as error:
        # A Scan's other errors still have their older messages.
        raise reworded(error, call.target) from None
    read = RangeRequest(request)
    read.read_legacy_projection()
    read.read_legacy_filter("ScanFilter")
    read.read_start_key()
    check_segments(segment, total_segments)
    read.read_expressions(len(call.body))
    table = find_active(services, call, request["TableName"])
    if table is None:
        raise denied(call)
    layout = read.layout(call, table)
    key_range = scan_range(
        layout,
        read.start_key,
        segment=segment,
        total_segments=total_segments,
        select=request.get("Select"),
        indexes=table.indexes,
    )
    plan = read.plan(table, layout, filters_keys=True)
    partition_map = services.copy.partition_map
    assert isinstance(partition_map, PartitionMap), "a table and the map come from the same catalog"
    slices = [] if key_range.is_empty else partition_map.slices(key_range.start, key_range.end)
    if not slices:
        # The segment covers no hashes, or the start key is at its end.
        call.succeed(plan.render(call, Page()))
        return
    _ScanRun(services, call, plan, slices).begin()
