"""Splits a request into its parts: the entries of a batch, the actions of a transaction, or the request itself. Pure.

Requests arrive here before they are validated, so members of the wrong type are treated as missing.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final

from dynamo.arns import TABLE_ARN_PATTERN
from dynamo.errors import DynamoError
from dynamo.partiql import Select, Statement, parse_statement
from runtime.json_type import Json

# The length limit of an expression or a statement. Longer ones are invalid.
TEXT_CHARACTERS_MAX: Final = 8192
_PARTS_MAX: Final = 100
_STATEMENT_LISTS: Final = {"BatchExecuteStatement": "Statements", "ExecuteTransaction": "TransactStatements"}
_TABLE_MEMBERS: Final = ("TableName", "TableArn", "ResourceArn", "StreamArn", "ShardIterator")


@dataclass(frozen=True, slots=True)
class Part:
    """One part of a request. `members` has the fields of a single operation, and `table` is empty if none is named."""

    table: str
    # The region in the table's ARN, or empty if the table is given by name.
    region: str
    members: Json
    statement: Statement | None = None

    @property
    def index(self) -> str:
        if isinstance(self.statement, Select):
            return self.statement.index or ""
        return as_text(self.members.get("IndexName"))


def as_object(value: object) -> Json:
    return value if isinstance(value, dict) else {}


def as_list(value: object) -> list[Any]:
    return value if isinstance(value, list) else []


def as_text(value: object) -> str:
    return value if isinstance(value, str) else ""


def parts_of(operation: str, request: Json) -> list[Part]:
    """Return a request's parts in order, up to the number that a valid request can have."""
    return list(islice(_parts(operation, request), _PARTS_MAX))


def _parts(operation: str, request: Json) -> Iterable[Part]:
    if operation == "BatchGetItem":
        # Only a table's first part carries its projection, so that consumers do not process it once per key.
        return (
            _part(table, ({"ConsistentRead": wanted.get("ConsistentRead")} if place else wanted) | {"Key": key})
            for table, wanted in as_object(request.get("RequestItems")).items()
            for place, key in enumerate(as_list(as_object(wanted).get("Keys")))
        )
    if operation == "BatchWriteItem":
        tables = as_object(request.get("RequestItems"))
        return (_part(table, members) for table, writes in tables.items() for members in _unwrapped(writes))
    if operation in ("TransactGetItems", "TransactWriteItems"):
        return (_part(members.get("TableName"), members) for members in _unwrapped(request.get("TransactItems")))
    if operation in _STATEMENT_LISTS:
        return (_statement_part(as_object(one)) for one in as_list(request.get(_STATEMENT_LISTS[operation])))
    if operation == "ExecuteStatement":
        return [_statement_part(request)]
    return [_part(next((request[name] for name in _TABLE_MEMBERS if request.get(name)), ""), request)]


def _unwrapped(entries: object) -> list[Json]:
    return [inner for entry in as_list(entries) for inner in as_object(entry).values() if isinstance(inner, dict)]


def _part(table: object, members: Json, statement: Statement | None = None) -> Part:
    if arn := TABLE_ARN_PATTERN.match(as_text(table)):
        return Part(arn["name"], arn["region"], members, statement)
    return Part(as_text(table), "", members, statement)


def _statement_part(members: Json) -> Part:
    text = as_text(members.get("Statement"))
    if len(text) > TEXT_CHARACTERS_MAX:
        return _part("", members)
    try:
        statement = parse_statement(text, in_transaction=True)
    except DynamoError:
        return _part("", members)
    return _part(statement.table, members, statement)
