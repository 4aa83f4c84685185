"""The permissions of operations on items: single, in batches, in transactions and as PartiQL statements."""

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Final

from dynamo.errors import DynamoError, transaction_canceled, validation
from dynamo.partiql import (
    Delete,
    Exists,
    Insert,
    Read,
    Select,
    Statement,
    UpdateStatement,
    bind,
    decode_token,
    parse_statement,
    written_number,
)
from dynamo.partiql import plan_action as plan_write
from dynamo.partiql.error_texts import INVALID_NEXT_TOKEN
from router.access import item_keys
from router.access.item_keys import Keys
from router.access.needs import Requirement, Rule, Scope, Target
from router.operations.call import operation_of
from router.operations.cancellation import NO_REASON
from router.operations.statements.preparation import CURRENT_READ, BoundStatement, plan_select
from runtime.json_type import Json
from topology.catalog.tables import TableInfo

_READS: Final = ("GetItem", "Query", "Scan")
# Each of these operations uses a single table or index, so its decision can be cached by table and index name.
SINGLE_TABLE_OPERATIONS: Final = frozenset((*_READS, "PutItem", "UpdateItem", "DeleteItem"))
_STATEMENT_ACTIONS: Final[dict[type[Statement], str]] = {
    Select: "dynamodb:PartiQLSelect",
    Exists: "dynamodb:PartiQLSelect",
    Insert: "dynamodb:PartiQLInsert",
    UpdateStatement: "dynamodb:PartiQLUpdate",
    Delete: "dynamodb:PartiQLDelete",
}


def _single(scope: Scope, request: Json) -> Iterator[Requirement]:
    return _native(scope, scope.operation, request, item_keys.request_keys(request))


def _search(scope: Scope, request: Json) -> Iterator[Requirement]:
    """As in DynamoDB, a search has no condition keys for partition keys, attributes or Select."""
    arn = scope.target(request["TableName"]).arn_of(request["IndexName"])
    yield Requirement(scope.action, arn, partial(item_keys.request_keys, request), uses_items=True)


def _transaction(scope: Scope, request: Json) -> Iterator[Requirement]:
    shared = item_keys.request_keys(request, scope.operation)
    for members in request["TransactItems"]:
        for name, member in (members or {}).items():
            yield from _native(scope, f"{name}Item", member, shared)


def _native(scope: Scope, operation: str, request: Json, shared: Keys) -> Iterator[Requirement]:
    target = scope.target(request["TableName"])
    resource = target.arn_of(request.get("IndexName"))
    if operation in _READS:
        variants = [item_keys.read_keys(request)]
    else:
        variants = item_keys.return_keys(request.get("ReturnValues", "NONE"), request)
    for variant in variants:
        keys = partial(_native_keys, target, operation, request, shared | variant)
        yield Requirement(f"dynamodb:{operation}", resource, keys, uses_items=True)


def _native_keys(target: Target, operation: str, request: Json, known: Keys) -> Keys:
    keys = known | item_keys.attribute_keys(item_keys.attributes_in(request))
    if target.table is None:
        return keys
    return keys | item_keys.partition_keys(target.table, request.get("IndexName"), _addressed_items(operation, request))


def _addressed_items(operation: str, request: Json) -> list[Json]:
    """Return the key or item that holds the partition key of a non-PartiQL request. A Scan has none."""
    if operation == "Scan":
        return []
    if operation == "Query":
        return [item_keys.queried_key(request)]
    return [request["Item" if operation == "PutItem" else "Key"]]


def _batch(scope: Scope, request: Json) -> Iterator[Requirement]:
    keys_of = _batch_get_keys if scope.operation == "BatchGetItem" else _batch_write_keys
    for name, entry in request["RequestItems"].items():
        target = scope.target(name)
        keys = partial(keys_of, target, entry, item_keys.request_keys(request))
        yield Requirement(scope.action, target.arn, keys, uses_items=True)


def _batch_get_keys(target: Target, entry: Json, shared: Keys) -> Keys:
    return shared | item_keys.read_keys(entry) | _batch_keys(target, entry["Keys"], item_keys.attributes_in(entry))


def _batch_write_keys(target: Target, writes: list[Json], shared: Keys) -> Keys:
    items = [one["Item" if name == "PutRequest" else "Key"] for write in writes for name, one in (write or {}).items()]
    return shared | _batch_keys(target, items, iter(()))


def _batch_keys(target: Target, given: list[Json | None], projected: Iterator[str]) -> Keys:
    items = [item or {} for item in given]
    keys = item_keys.attribute_keys(chain(*items, projected))
    return keys if target.table is None else keys | item_keys.partition_keys(target.table, None, items)


def _execute_statement(scope: Scope, request: Json) -> Iterator[Requirement]:
    """The rule for ExecuteStatement, and for each statement of a BatchExecuteStatement."""
    operation = operation_of(scope.call)
    shared = item_keys.request_keys(request, operation if operation == "BatchExecuteStatement" else "")
    return _statement(scope, parse_statement(request["Statement"]), request, shared)


def _execute_transaction(scope: Scope, request: Json) -> Iterator[Requirement]:
    shared = item_keys.request_keys(request, scope.operation)
    for position, member in enumerate(request["TransactStatements"]):
        try:
            statement = parse_statement(member["Statement"], in_transaction=True)
        except DynamoError:
            # The operation fails at this statement or an earlier one, so the later ones never run.
            return
        yield from (one._replace(position=position) for one in _statement(scope, statement, member, shared))


def transaction_refusal(request: Json, refusals: Sequence[tuple[Requirement, DynamoError]]) -> DynamoError:
    """Return the error for a denied ExecuteTransaction.

    If any statement got AccessDeniedException, this is a cancellation with a reason for each denied statement.
    """
    reasons = {
        required.position: {"Code": "AccessDenied", "Message": error.message}
        for required, error in reversed(refusals)
        if error.code == "AccessDeniedException"
    }
    if not reasons:
        return refusals[0][1]
    return transaction_canceled([reasons.get(one, NO_REASON) for one in range(len(request["TransactStatements"]))])


def _batch_execute_statement(_scope: Scope, _request: Json) -> Iterator[Requirement]:
    """Require nothing here. Each statement is authorized as an ExecuteStatement, because each can fail separately."""
    return iter(())


def _statement(scope: Scope, statement: Statement, request: Json, shared: Keys) -> Iterator[Requirement]:
    target = scope.target(statement.table)
    index_name = statement.index if isinstance(statement, Select | Exists) else None
    variants: list[Keys] = [{}]
    if isinstance(statement, Select):
        has_projection = statement.columns is not None
        variants = [item_keys.select_keys(None, has_projection=has_projection, is_index=index_name is not None)]
    elif isinstance(statement, UpdateStatement | Delete):
        variants = item_keys.return_keys(statement.return_values, request)
    for variant in variants:
        keys = partial(_statement_keys, target.table, statement, request, shared | variant)
        yield Requirement(_STATEMENT_ACTIONS[type(statement)], target.arn_of(index_name), keys, uses_items=True)


def _statement_keys(table: TableInfo | None, statement: Statement, request: Json, known: Keys) -> Keys:
    if table is None:
        return known | item_keys.attribute_keys(_attributes_of(statement))
    index_name = statement.index if isinstance(statement, Select) else None
    index = None if index_name is None else table.index(index_name)
    key_names = chain(table.key_schema.names, () if index is None else index.key_names)
    keys = known | item_keys.attribute_keys(chain(_attributes_of(statement), key_names))
    if isinstance(statement, Select):
        read = request.get(CURRENT_READ) or _first_read(table, statement, request)
        items = _addressed_items(read.operation, read.request)
        if "dynamodb:enclosingoperation" not in keys:
            keys["dynamodb:fulltablescan"] = ("true" if read.operation == "Scan" else "false",)
    else:
        assert isinstance(statement, Insert | UpdateStatement | Delete | Exists), "there are five kinds of statements"
        write = plan_write(statement, bind(statement, request.get("Parameters", [])), table.key_schema)
        items = _addressed_items(write.operation, write.request)
    leading = item_keys.partition_keys(table, index_name, items)
    partition = table.key_schema.partition if index is None else index.partition[0]
    if leading and partition.type == "N":
        # DynamoDB does not normalize a statement's number, so `pk = 10.0` matches "10.0" and not "10".
        (number,) = leading["dynamodb:leadingkeys"]
        written = written_number(statement, request.get("Parameters", []), partition.name, number)
        # With an exponent, any key could be made to match a pattern such as "*42", so the key itself is checked too.
        leading = dict.fromkeys(leading, (written, number) if "e" in written.lower() else (written,))
    return keys | leading


def _first_read(table: TableInfo, select: Select, request: Json) -> Read:
    """Return the read that starts this page of a SELECT. The operation authorizes each later read before running it."""
    values = bind(select, request.get("Parameters", []))
    position = decode_token(select, values, request["NextToken"]).read if "NextToken" in request else 0
    reads = plan_select(BoundStatement(select, values, request), select, table).reads
    if position >= len(reads):
        raise validation(INVALID_NEXT_TOKEN)
    return reads[position]


def _attributes_of(statement: Statement) -> Iterator[str]:
    if isinstance(statement, Select):
        yield from (column.attribute for column in statement.columns or ())
        yield from (term.attribute for term in statement.order if term.attribute is not None)
    elif isinstance(statement, Insert):
        yield from (name for name, _ in statement.attributes)
    elif isinstance(statement, UpdateStatement):
        yield from item_keys.top_level_names(item_keys.paths_in(statement.update), statement.names)
    if statement.where is not None:
        yield from item_keys.top_level_names(statement.where.condition.paths, statement.where.names)


RULES: Final[dict[str, Rule]] = {
    **dict.fromkeys(SINGLE_TABLE_OPERATIONS, _single),
    "SearchVectors": _search,
    "BatchGetItem": _batch,
    "BatchWriteItem": _batch,
    "TransactGetItems": _transaction,
    "TransactWriteItems": _transaction,
    "ExecuteStatement": _execute_statement,
    "ExecuteTransaction": _execute_transaction,
    "BatchExecuteStatement": _batch_execute_statement,
}
