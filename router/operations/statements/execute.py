"""ExecuteStatement: runs one PartiQL statement.

A SELECT of one item by its key takes a fast path, which does not decode the native operation's response.
"""

from typing import Any

import orjson

from dynamo.partiql import (
    Delete,
    Insert,
    Position,
    Read,
    Select,
    SelectPlan,
    UpdateStatement,
    decode_token,
    encode_token,
)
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
from router.operations.statements.running import InnerCall, Options, SelectRun, StatementResult, run_write

_NO_ITEMS = b'{"Items":[]}'
_ITEM = b'{"Item":'
_VERBS = {
    Select: " Verb=PartiQLSelect",
    Insert: " Verb=PartiQLInsert",
    UpdateStatement: " Verb=PartiQLUpdate",
    Delete: " Verb=PartiQLDelete",
}


def execute_statement(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Plan and start a statement. The response is sent when its last native operation ends."""
    permit = Permit(request, services.copy.version)
    bound = bind_request(request)
    statement = bound.statement
    call.subject.dimension = _VERBS[type(statement)]
    token = request.get("NextToken")
    position = None if token is None else decode_token(statement, bound.values, token)
    table = find_table(services, call, bound)
    capacity = request.get("ReturnConsumedCapacity")
    if capacity not in CAPACITY_MODES:
        capacity = None
    if not isinstance(statement, Select):
        write = plan_write(bound, statement, table, capacity)
        run_write(services, call, permit, write, lambda result: call.succeed(_body(bound, result)), call.fail)
        return
    plan = plan_select(bound, statement, table)
    options = Options(consistent=request.get("ConsistentRead", False), capacity=capacity, limit=request.get("Limit"))
    lone = _lone_item(plan)
    if lone is not None and position is None and capacity is None:
        _get(services, call, permit, lone, options)
        return

    def done(result: StatementResult) -> None:
        call.subject.returned = (("ReturnedItemCount", len(result.items)),)
        call.succeed(_body(bound, result))

    SelectRun(services, call, permit, plan, options, done, call.fail).start(position)


def _lone_item(plan: SelectPlan) -> Read | None:
    """Return the plan's read if it is a single GetItem that needs no post-processing, otherwise None."""
    read = plan.reads[0]
    if len(plan.reads) > 1 or read.operation != "GetItem" or read.residual is not None or plan.columns is not None:
        return None
    return read


def _get(services: Services, call: Call, permit: Permit, read: Read, options: Options) -> None:
    def splice(body: bytes) -> None:
        item = body.removeprefix(_ITEM)
        call.subject.returned = (("ReturnedItemCount", int(item != body)),)
        call.succeed(_NO_ITEMS if item == body else b'{"Items":[%b]}' % item[:-1])

    request = dict(read.request)
    if options.consistent:
        request["ConsistentRead"] = True
    services.run_native(read.operation, InnerCall(call, permit, splice, call.fail), request)


def _body(bound: BoundStatement, result: StatementResult) -> bytes:
    if not result.items and result.capacity is None and result.position is None:
        return _NO_ITEMS
    members: dict[str, Any] = {"Items": result.items}
    position: Position | None = result.position
    if position is not None:
        members["NextToken"] = encode_token(bound.statement, bound.values, position)
        if position.start_key is not None:
            members["LastEvaluatedKey"] = position.start_key
    if result.capacity is not None:
        members["ConsumedCapacity"] = result.capacity
    return orjson.dumps(members)
