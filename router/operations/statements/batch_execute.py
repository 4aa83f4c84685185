"""BatchExecuteStatement: runs up to 25 statements, each with its own result or error.

All statements are prepared before the first one runs, so a retry after a catalog read never repeats a write. Each
SELECT must read one item by its key.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

import orjson

from dynamo.errors import DynamoError, validation
from dynamo.partiql import Select
from dynamo.partiql.error_texts import BATCH_MIXED
from router.operations.call import Call, Services
from router.operations.metering import CAPACITY_MODES
from router.operations.statements.preparation import (
    BoundStatement,
    Permit,
    bind_request,
    find_table,
    plan_select,
    plan_write,
)
from router.operations.statements.running import Options, SelectRun, StatementResult, added_capacity, run_write

_CODES = {
    "AccessDeniedException": "AccessDenied",
    "ConditionalCheckFailedException": "ConditionalCheckFailed",
    "DuplicateItemException": "DuplicateItem",
    "ItemCollectionSizeLimitExceededException": "ItemCollectionSizeLimitExceeded",
    "ProvisionedThroughputExceededException": "ProvisionedThroughputExceeded",
    "ReplicatedWriteConflictException": "TransactionConflict",
    "RequestLimitExceeded": "RequestLimitExceeded",
    "ResourceNotFoundException": "ResourceNotFound",
    # Statements have no ServiceUnavailable code. ThrottlingError also tells the client that nothing happened.
    "ServiceUnavailable": "ThrottlingError",
    "ThrottlingException": "ThrottlingError",
    "TransactionConflictException": "TransactionConflict",
    "ValidationException": "ValidationError",
}

_Start = Callable[[Callable[[StatementResult], None], Callable[[DynamoError], None]], None]


def batch_execute_statement(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Prepare and start the statements of a batch. The response is sent when the last one ends."""
    statements: list[dict[str, Any]] = request["Statements"]
    batch = _Batch(call, request, len(statements))
    bound: dict[int, BoundStatement] = {}
    for position, statement in enumerate(statements):
        try:
            bound[position] = bind_request(statement)
        except DynamoError as error:
            if error.code != "ValidationException":
                raise
            batch.refused(position, error)
    are_reads = {isinstance(one.statement, Select) for one in bound.values()}
    if len(are_reads) > 1:
        raise validation(BATCH_MIXED)
    call.subject.dimension = " OperationType=Read" if True in are_reads else " OperationType=Write"
    starts: list[tuple[int, BoundStatement, _Start]] = []
    for position, one in bound.items():
        try:
            starts.append((position, one, _prepare(services, call, one, batch.capacity_mode)))
        except DynamoError as error:
            batch.refused(position, error)
    batch.run(starts)


def _prepare(services: Services, call: Call, bound: BoundStatement, capacity: str | None) -> _Start:
    """Authorize and plan a statement, and return a function that starts it. Raises DynamoError or NeedsCatalog."""
    permit = Permit(bound.request | {"ReturnConsumedCapacity": capacity or "NONE"}, -1)
    permit.renew(services, call)
    table = find_table(services, call, bound)
    statement = bound.statement
    if not isinstance(statement, Select):
        write = plan_write(bound, statement, table, capacity)
        return lambda done, failed: run_write(services, call, permit, write, done, failed)
    plan = plan_select(bound, statement, table, single_item=True)
    options = Options(consistent=bound.request.get("ConsistentRead", False), capacity=capacity)
    return lambda done, failed: SelectRun(services, call, permit, plan, options, done, failed).start(None)


class _Batch:
    def __init__(self, call: Call, request: dict[str, Any], statements: int) -> None:
        self._call = call
        mode = request.get("ReturnConsumedCapacity")
        self.capacity_mode = mode if mode in CAPACITY_MODES else None
        self._responses: list[dict[str, Any]] = [{} for _ in range(statements)]
        self._capacity: dict[str, dict[str, Any]] = {}
        self._running = 0

    def refused(self, position: int, error: DynamoError) -> None:
        self._responses[position] = {"Error": _error_json(error)}

    def run(self, starts: list[tuple[int, BoundStatement, _Start]]) -> None:
        """Start the prepared statements. The last one to end responds to the call."""
        # Count one extra, so that a statement that ends immediately cannot end the batch early.
        self._running = len(starts) + 1
        for position, bound, start in starts:
            table = bound.statement.table
            start(partial(self._ended, position, table), partial(self._failed, position, table))
        self._end_one()

    def _ended(self, position: int, table: str, result: StatementResult) -> None:
        response = self._responses[position]
        response["TableName"] = table
        if result.items:
            response["Item"] = result.items[0]
        if result.capacity is not None:
            self._capacity[table] = added_capacity(self._capacity.get(table), result.capacity)
        self._end_one()

    def _failed(self, position: int, table: str, error: DynamoError) -> None:
        self._responses[position] = {"Error": _error_json(error), "TableName": table}
        self._end_one()

    def _end_one(self) -> None:
        self._running -= 1
        if self._running:
            return
        members: dict[str, Any] = {"Responses": self._responses}
        if self.capacity_mode is not None:
            members["ConsumedCapacity"] = list(self._capacity.values())
        self._call.succeed(orjson.dumps(members))


def _error_json(error: DynamoError) -> dict[str, Any]:
    shown: dict[str, Any] = {"Code": _CODES.get(error.code, "InternalServerError"), "Message": error.message}
    item = error.members.get("Item")
    if item is not None:
        shown["Item"] = orjson.loads(item)
    return shown
