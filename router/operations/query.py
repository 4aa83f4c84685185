"""Query: reads a page of one item collection of a table or index, in sort key order.

A collection is stored in a single partition, so each page takes one range read.
"""

from typing import Any

import orjson

from dynamo.errors import DynamoError, validation
from dynamo.limits import PAGE_BYTES_MAX
from dynamo.queries.filters import check_filter_is_projected
from dynamo.queries.key_conditions import KeyConditions
from dynamo.queries.legacy import key_conditions_of_parameter
from dynamo.queries.start_keys import query_range
from dynamo.wording import reworded
from router.capacity.gate import Access
from router.operations.call import Call, Services, operation_of
from router.operations.items import ItemPending
from router.operations.parameters import ParameterNames
from router.operations.range_pages import Page, RangePlan
from router.operations.range_request import RangeRequest
from router.operations.tables import denied, find_active
from router.routing.partition_map import PartitionMap, RangeSlice
from router.routing.pending import Failure
from wire import data_pb2

_PARAMETERS = ParameterNames(
    ("ProjectionExpression", "FilterExpression", "KeyConditionExpression"),
    ("AttributesToGet", "QueryFilter", "ConditionalOperator", "KeyConditions"),
)


class _QueryPending(ItemPending):
    __slots__ = ("access", "plan")

    access: Access
    plan: RangePlan

    def give_up(self, failure: Failure) -> None:
        """Fail the call, or after a split resend the read to the partition that now owns the collection."""
        if failure is not Failure.MOVED:
            super().give_up(failure)
            return
        services, partition_map = self.services, self.services.copy.partition_map
        assert partition_map is not None, "a table and the map come from the same catalog"
        access = self.access._replace(partition=partition_map.locate(self.access.key))
        assert self.range is not None
        again = _page_read(services, self.call, self.plan, access, self.range)
        # The request has already been admitted.
        again.ticket, again.deadline_s, again.follows_read = self.ticket, self.deadline_s, True
        services.port.submit(again)

    def count(self, result: data_pb2.Result) -> None:
        if result.status == data_pb2.OK:
            units = self.plan.units(result.bytes_read, result.fetched_units)
            self.services.capacity.count(self.access, units, self.ticket, is_write=False)
        else:
            self.services.capacity.count_refusal(self, result)

    def render(self, result: data_pb2.Result) -> bytes:
        page = Page()
        page.add(result)
        return self.plan.render(self.call, page)


def query(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Validate a Query request and submit the read, which responds to `call`. Raises DynamoError."""
    try:
        _PARAMETERS.check_combination(request)
        read = RangeRequest(request)
        conditions = _read(read, len(call.body))
    except DynamoError as error:
        raise reworded(error, call.target) from None
    table = find_active(services, call, request["TableName"])
    if table is None:
        raise denied(call)
    layout = read.layout(call, table)
    backward = request.get("ScanIndexForward") is False
    key_range = query_range(conditions, layout, read.start_key, backward=backward)
    plan = read.plan(table, layout, filters_keys=False, backward=backward)
    # PartiQL has its own rule, which considers all the queries of a statement together.
    if read.filter is not None and not plan.fetch and operation_of(call) == "Query":
        check_filter_is_projected(read.filter, read.names, layout)
    partition_map = services.copy.partition_map
    assert isinstance(partition_map, PartitionMap), "a table and the map come from the same catalog"
    part = RangeSlice(partition_map.locate(key_range.start[:16]), key_range.start, key_range.end)
    partition_key = orjson.dumps({one.name: conditions[one.name].values[0] for one in layout.partition})
    access = Access(table.table_id, plan.entries_id, part.partition, key_range.start[:16], partition_key)
    pending = _page_read(services, call, plan, access, plan.range_read(part, plan.limit, PAGE_BYTES_MAX))
    services.capacity.submit_page(pending, access)


def _page_read(
    services: Services, call: Call, plan: RangePlan, access: Access, keys: data_pb2.RangeRead
) -> _QueryPending:
    pending = _QueryPending(plan.kind, access.partition, plan.entries_id)
    pending.range = keys
    pending.prefers_leader = plan.reads_global_index
    pending.expressions = plan.expressions
    pending.services = services
    pending.call = call
    pending.request = plan.request
    pending.plan = plan
    pending.access = access
    return pending


def _read(read: RangeRequest, body_bytes: int) -> KeyConditions:
    """Parse a Query in DynamoDB's order, without its table, and return its key conditions. Raises DynamoError."""
    request = read.request
    read.read_legacy_filter("QueryFilter")
    read.read_legacy_projection()
    read.read_start_key()
    legacy = request.get("KeyConditions")
    if legacy is None and "KeyConditionExpression" not in request:
        raise validation(
            "Either the KeyConditions or KeyConditionExpression parameter must be specified in the request."
        )
    read.read_expressions(body_bytes)
    conditions = read.key_conditions
    if conditions is None:
        assert legacy is not None, "one of both is given"
        return key_conditions_of_parameter(legacy)
    return conditions
