"""Shared by the single-item operations: submitting them, counting capacity, and turning results into responses.

An unknown outcome becomes a 500, and an operation that could not be run becomes a 503. Neither is ever reported as a
success or as a failed condition.
"""

from hashlib import blake2b
from typing import Any

import orjson
from mypy_extensions import mypyc_attr

from dynamo.capacity import consumed_capacity_json
from dynamo.errors import (
    DynamoError,
    conditional_check_failed,
    history_full,
    internal_server_error,
    item_collection_too_large,
    replicated_write_conflict,
    resource_not_found,
    service_unavailable,
    transaction_conflict,
    validation,
)
from dynamo.wording import reworded
from router.capacity.gate import Metered
from router.operations.call import Call, Services, note_stored, note_units, operation_of, owner_of
from router.operations.metering import (
    CAPACITY_MODES,
    Consumed,
    collection_metrics_json,
    wants_collection_metrics,
)
from router.operations.parameters import Expressions
from router.operations.tables import denied, find_active
from router.routing.pending import Failure
from topology.catalog.tables import TableInfo
from wire import data_pb2

WRITE_TOO_OLD = "The write was issued too long ago for the cluster to detect a duplicate. This attempt had no effect"


def failure_error(failure: Failure) -> DynamoError:
    """Return the client error for an operation that ended without a result from a node."""
    if failure is Failure.UNKNOWN:
        return internal_server_error()
    if failure is Failure.OVERLOADED:
        return service_unavailable(
            "The cluster is overloaded. The request had no effect; reduce the request rate and retry"
        )
    return service_unavailable(WRITE_TOO_OLD) if failure is Failure.FORGOTTEN else service_unavailable()


def result_error(result: data_pb2.Result) -> DynamoError:
    """Return the client error for a node's result whose status is not OK."""
    status = result.status
    if status == data_pb2.CONDITION_FAILED:
        return conditional_check_failed(result.item)
    if status == data_pb2.VALIDATION_FAILED:
        return validation(result.message)
    if status == data_pb2.TABLE_GONE:
        return resource_not_found()
    if status == data_pb2.COLLECTION_TOO_LARGE:
        return item_collection_too_large()
    if status == data_pb2.TRANSACTION_CONFLICT:
        return transaction_conflict()
    if status == data_pb2.REPLICATED_CONFLICT:
        return replicated_write_conflict()
    if status == data_pb2.HISTORY_FULL:
        return history_full()
    return internal_server_error()


def capacity_member(request: dict[str, Any], units: float) -> bytes:
    """Return the ConsumedCapacity JSON. As in DynamoDB, it repeats the table name or ARN from the request."""
    return orjson.dumps(consumed_capacity_json(request["ReturnConsumedCapacity"], request["TableName"], units))


@mypyc_attr(allow_interpreted_subclasses=True)
class ItemPending(Metered):
    """An operation in flight that responds to `call` when it ends."""

    __slots__ = ("call", "request", "services")

    services: Services
    call: Call
    request: dict[str, Any]

    def complete(self, result: data_pb2.Result) -> None:
        """Respond to the call with the node's result, or retry the call if the catalog copy may be stale."""
        status = result.status
        self.count(result)
        if status == data_pb2.OK:
            try:
                body = self.render(result)
            except Exception:
                # Rendering fails the same way again, this time inside `run_guarded`, which sends the error response.
                self.services.run_guarded(self.call, lambda: self.call.succeed(self.render(result)))
                return
            self.call.succeed(body)
        elif status == data_pb2.TABLE_GONE and not self.call.catalog_confirmed:
            # The operation had no effect, and the name may now belong to a newer table.
            self.services.retry(self.call)
        elif status == data_pb2.THROTTLED:
            self.call.fail(self.services.capacity.throttled_request(operation_of(self.call), [self]))
        else:
            self.call.fail(result_error(result))

    def give_up(self, failure: Failure) -> None:
        self.services.capacity.count_failure(self, failure)
        self.call.fail(failure_error(failure))

    def count(self, result: data_pb2.Result) -> None:
        raise NotImplementedError

    def render(self, result: data_pb2.Result) -> bytes:
        raise NotImplementedError


class WritePending(ItemPending):
    """A PutItem, UpdateItem or DeleteItem in flight. For collection metrics, `request["Key"]` must hold the key."""

    __slots__ = ("table",)

    table: TableInfo

    def count(self, result: data_pb2.Result) -> None:
        note_units(self.call, self.services.capacity.count_write(self, self.table, result))
        if self.expressions:
            note_stored(self.call, result, common_flags(self.request))

    def render(self, result: data_pb2.Result) -> bytes:
        """Return a body with the Attributes, ConsumedCapacity and ItemCollectionMetrics that were requested."""
        item = result.item
        flags = self.flags & ~data_pb2.MEASURE
        if not flags and not item:
            return b"{}"
        request = self.request
        wants_capacity = request.get("ReturnConsumedCapacity") in CAPACITY_MODES
        wants_metrics = flags & data_pb2.RETURN_COLLECTION_SIZE
        members = []
        if item and item != b"{}":
            members.append(b'"Attributes":' + item)
        if wants_capacity:
            consumed = Consumed()
            consumed.add_write(self.table, result)
            consumed_json = consumed.as_json(request["ReturnConsumedCapacity"], request["TableName"])
            members.append(b'"ConsumedCapacity":' + orjson.dumps(consumed_json))
        if wants_metrics:
            metrics = collection_metrics_json(self.table, request["Key"], result.collection_bytes)
            members.append(b'"ItemCollectionMetrics":' + orjson.dumps(metrics))
        return b"{" + b",".join(members) + b"}"


def common_flags(request: dict[str, Any]) -> int:
    """Return the operation flags for ReturnConsumedCapacity and ReturnValuesOnConditionCheckFailure."""
    flags = 0
    if request.get("ReturnConsumedCapacity") in CAPACITY_MODES:
        flags = data_pb2.RETURN_SIZES
    returned = request.get("ReturnValuesOnConditionCheckFailure")
    if returned == "ALL_OLD" and ("ConditionExpression" in request or "Expected" in request):
        flags |= data_pb2.RETURN_OLD_ON_CONDITION_FAILURE
    return flags


def all_old_or_none(request: dict[str, Any]) -> int:
    """Return the flag for ReturnValues of PutItem or DeleteItem. Raises ValidationException for other values."""
    given = request.get("ReturnValues", "NONE")
    if given == "NONE":
        return 0
    if given != "ALL_OLD":
        raise validation("ReturnValues can only be ALL_OLD or NONE")
    return data_pb2.RETURN_OLD


def read_expressions(call: Call, request: dict[str, Any]) -> Expressions:
    """Parse and check the expressions of a request for one item. Raises DynamoError."""
    try:
        expressions = Expressions(request, len(call.body))
        expressions.check()
    except DynamoError as error:
        raise reworded(error, call.target) from None
    expressions.check_update_size(call)
    return expressions


def find_write_target(
    services: Services, call: Call, request: dict[str, Any], *, has_expressions: bool
) -> tuple[TableInfo, Expressions | None]:
    """Return the active table that a write targets, and the write's validated expressions. Raises DynamoError.

    As in DynamoDB, an invalid expression is reported even if the table does not exist.
    """
    expressions = read_expressions(call, request) if has_expressions else None
    table = find_active(services, call, request["TableName"])
    if table is None:
        raise denied(call)
    if expressions is not None:
        expressions.check_keys(table.key_schema.names)
        expressions.check_paths(table)
    return table, expressions


def _scoped_id(call: Call, request_id: bytes, key: bytes, flags: int) -> bytes:
    """Bind a client's request ID to its caller and item, so that it cannot retrieve another write's response."""
    scope = b"%b\0%d\0%b" % (owner_of(call).encode(), flags & ~data_pb2.RETURN_COLLECTION_SIZE, key)
    return blake2b(request_id + scope, digest_size=len(request_id)).digest()


def submit_write(
    services: Services,
    call: Call,
    request: dict[str, Any],
    table: TableInfo,
    expressions: Expressions | None,
    *,
    kind: data_pb2.OperationKind,
    key: bytes,
    item: bytes,
    flags: int,
) -> None:
    """Send one write to its partition, and respond to `call` when it ends."""
    partition_map = services.copy.partition_map
    assert partition_map is not None, "a table and the map come from the same catalog"
    if table.indexes and wants_collection_metrics(request, table):
        flags |= data_pb2.RETURN_COLLECTION_SIZE
    # The other fields are set below: passing them all to a constructor takes 1.6 microseconds per write, not 1.1.
    pending = WritePending(kind, partition_map.locate(key[:16]), table.table_id, key)
    pending.item = item
    # The capacity that a delete consumes depends on the size of the deleted item.
    pending.flags = flags | data_pb2.MEASURE if kind == data_pb2.DELETE else flags
    named = call.client_write
    if named is None:
        pending.request_id = services.write_ids.next()
    else:
        pending.request_id = (
            _scoped_id(call, named.request_id, key, flags) if call.caller.is_checked else named.request_id
        )
        pending.issued_at = named.issued_at
        pending.is_repeat = named.is_repeat
        pending.owner = data_pb2.CLIENT_AGAIN if named.is_repeat else data_pb2.CLIENT
    if expressions is not None:
        pending.expressions = expressions.encode()
        if call.subject.notes is not None:
            pending.flags |= data_pb2.RETURN_OLD_ON_CONDITION_FAILURE
    pending.services = services
    pending.call = call
    pending.request = request
    pending.table = table
    services.capacity.submit(pending)
