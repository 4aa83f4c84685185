"""ExecuteTransaction: runs up to 100 statements atomically. They must be all reads or all writes.

Each statement becomes an action of a native transaction. Errors are reported in DynamoDB's order, before anything is
read or written: first the earliest invalid statement, then a cancellation reason for every statement that does not
match its table.
"""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple, assert_never

from dynamo.errors import DynamoError, resource_not_found, transaction_canceled, validation
from dynamo.partiql import (
    Delete,
    Exists,
    Insert,
    Select,
    UpdateStatement,
    bind,
    parse_statement,
    plan_action,
    plan_get,
    unprefixed,
)
from dynamo.partiql.error_texts import (
    EXISTS_ON_INDEX,
    TRANSACTION_MIXED,
    TRANSACTION_NEEDS_KEY,
    TRANSACTION_READS_INDEX,
    TRANSACTION_RETURNING,
)
from dynamo.values import Item, canonical_value
from router.operations.actions import (
    Action,
    Part,
    check_distinct,
    check_supports_transactions,
    claim_token,
    make_part,
    read_action,
)
from router.operations.call import Call, Services
from router.operations.cancellation import NO_REASON, fails_whole_request, reason_of
from router.operations.tables import denied, find_active
from router.operations.transact_get import read
from router.operations.transact_write import check_payload, write
from topology.catalog.tables import TableInfo

# Maps the operation of a planned write to its transaction action.
_ACTIONS: Final = {"PutItem": "Put", "UpdateItem": "Update", "DeleteItem": "Delete", "ConditionCheck": "ConditionCheck"}


class _Member(NamedTuple):
    """One statement of a transaction. `table` is None if its table does not exist."""

    statement: Select | Insert | UpdateStatement | Delete | Exists
    values: Item
    table: TableInfo | None
    # The value of ReturnValuesOnConditionCheckFailure.
    returned: str | None = None
    # Set only for a SELECT. Writes are planned later, after all statements have been validated.
    get: Action | None = None

    @property
    def is_read(self) -> bool:
        return isinstance(self.statement, Select)


def execute_transaction(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Validate the statements and start their transaction. The response is sent when it ends."""
    token = claim_token(call, request, request["TransactStatements"], services.copy.catalog.resets)
    members: list[_Member] = []
    for position, given in enumerate(request["TransactStatements"]):
        for parameter in given.get("Parameters", ()):
            # An invalid parameter value is reported without the statement's position.
            canonical_value(parameter)
        try:
            members.append(_read_member(services, call, given))
        except DynamoError as error:
            if error.code != "ValidationException":
                raise
            text = unprefixed(error).message
            raise validation(f"Validation failed in TransactStatements[{position}]: {text}") from error
        if members[position].is_read is not members[0].is_read:
            raise validation(TRANSACTION_MIXED)
    call.subject.dimension = " OperationType=Read" if members[0].is_read else " OperationType=Write"
    actions, parts = _make_parts(services, call, members)
    if members[0].is_read:
        read(services, call, request, parts, [action.expressions for action in actions], shows_empty=True)
        return
    check_payload(actions)
    inserts = frozenset(position for position, member in enumerate(members) if isinstance(member.statement, Insert))
    write(services, call, request, parts, token, members={"Responses": []}, inserts=inserts)


def _read_member(services: Services, call: Call, given: dict[str, Any]) -> _Member:
    """Parse and bind one statement. Raises ValidationException if it is not allowed in a transaction."""
    statement = parse_statement(given["Statement"], in_transaction=True)
    assert isinstance(statement, Select | Insert | UpdateStatement | Delete | Exists), (
        "there are five kinds of statements"
    )
    values = bind(statement, given.get("Parameters", []))
    if isinstance(statement, Exists) and statement.index is not None:
        raise validation(EXISTS_ON_INDEX)
    table = find_active(services, call, statement.table)
    if table is None:
        if not call.catalog_confirmed:
            raise denied(call)
        return _Member(statement, values, None)
    check_supports_transactions(table)
    match statement:
        case Select():
            if statement.index is not None:
                raise validation(TRANSACTION_READS_INDEX)
            get = plan_get(statement, values, table.key_schema)
            if get is None:
                raise validation(TRANSACTION_NEEDS_KEY)
            return _Member(statement, values, table, get=read_action(call, "Get", get))
        case Exists():
            plan_action(statement, values, table.key_schema)
        case UpdateStatement() | Delete():
            if statement.return_values != "NONE":
                raise validation(TRANSACTION_RETURNING)
        case Insert():
            pass
        case _:
            assert_never(statement)
    return _Member(statement, values, table, given.get("ReturnValuesOnConditionCheckFailure"))


def _make_parts(services: Services, call: Call, members: Sequence[_Member]) -> tuple[list[Action], list[Part]]:
    """Plan the actions. Raises TransactionCanceledException if any statement does not match its table."""
    actions, parts, reasons = [], [], []
    for position, member in enumerate(members):
        try:
            if member.table is None:
                raise resource_not_found()
            action = member.get or _read_write(call, member, member.table)
            parts.append(make_part(services, action, member.table, position))
            actions.append(action)
            reasons.append(NO_REASON)
        except DynamoError as error:
            if error.code != "ResourceNotFoundException" and fails_whole_request(error):
                raise
            reasons.append(reason_of(error))
    if len(parts) < len(members):
        raise transaction_canceled(reasons)
    check_distinct(parts)
    return actions, parts


def _read_write(call: Call, member: _Member, table: TableInfo) -> Action:
    statement = member.statement
    assert not isinstance(statement, Select), "its action is read already"
    planned = plan_action(statement, member.values, table.key_schema)
    request = planned.request
    if (
        member.returned is not None
        and isinstance(statement, UpdateStatement | Delete)
        and "ConditionExpression" in request
    ):
        request["ReturnValuesOnConditionCheckFailure"] = member.returned
    return read_action(call, _ACTIONS[planned.operation], request)
