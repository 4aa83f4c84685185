"""Parses, authorizes and plans a statement for ExecuteStatement and BatchExecuteStatement.

Errors are reported in DynamoDB's order: the statement's text, its parameters, a missing table, then mismatches with the
table's schema.
"""

from dataclasses import dataclass
from typing import Any, Final

from access.callers import UNRESTRICTED
from dynamo.errors import validation
from dynamo.partiql import Delete, Insert, Read, Select, SelectPlan, UpdateStatement, Write, bind, parse_statement
from dynamo.partiql import plan_select as plan_reads
from dynamo.partiql import plan_write as plan_one_write
from dynamo.partiql.error_texts import NO_SUCH_INDEX
from dynamo.values import Item
from router.operations.call import Call, Services
from router.operations.tables import denied, find_active
from topology.catalog.tables import TableInfo

# A key that Permit adds to a request, holding the SELECT's next Read. Validation drops it from client requests.
CURRENT_READ: Final = "CurrentRead"


@dataclass(frozen=True, slots=True)
class BoundStatement:
    """A parsed statement with its parameter values. `request` is the JSON object with Statement and Parameters."""

    statement: Select | Insert | UpdateStatement | Delete
    values: Item
    request: dict[str, Any]


class Permit:
    """The authorization of one statement. It is renewed when the catalog changes, and for each read of a SELECT.

    A statement runs as native operations, which look up its table again and may find that it has been replaced.
    """

    __slots__ = ("_request", "_version")

    def __init__(self, request: dict[str, Any], version: int) -> None:
        """`request` has the form of an ExecuteStatement.

        `version` is the catalog version at which the request was authorized, or -1 if it has not been authorized yet.
        """
        self._request = request
        self._version = version

    def begin_read(self, read: Read) -> None:
        """Set the read that runs next. Each read after the first needs its own authorization."""
        if CURRENT_READ in self._request:
            self._version = -1
        self._request = {**self._request, CURRENT_READ: read}

    def renew(self, services: Services, call: Call) -> None:
        """Authorize the statement, unless already done at this catalog version. Raises DynamoError or NeedsCatalog."""
        if call.caller is not UNRESTRICTED and (version := services.copy.version) != self._version:
            services.authorize("ExecuteStatement", call, self._request)
            self._version = version


def bind_request(request: dict[str, Any]) -> BoundStatement:
    """Parse a statement and bind its parameters. Raises ValidationException or SerializationException."""
    statement = parse_statement(request["Statement"])
    assert isinstance(statement, Select | Insert | UpdateStatement | Delete), "there are four kinds of statements"
    return BoundStatement(statement, bind(statement, request.get("Parameters", [])), request)


def find_table(services: Services, call: Call, bound: BoundStatement) -> TableInfo:
    """Return the statement's table. Raises ResourceNotFoundException, or NeedsCatalog if the catalog may be stale."""
    table = find_active(services, call, bound.statement.table)
    if table is None:
        raise denied(call)
    return table


def plan_select(bound: BoundStatement, select: Select, table: TableInfo, *, single_item: bool = False) -> SelectPlan:
    """Plan the native reads for a SELECT. Raises ValidationException."""
    index = None
    if select.index is not None:
        index = table.index(select.index)
        if index is None:
            raise validation(NO_SUCH_INDEX)
        if index.vector is not None:
            raise validation("Scan operation not supported on this index type")
    return plan_reads(
        select,
        bound.values,
        table.key_schema,
        index,
        consistent=bound.request.get("ConsistentRead", False),
        single_item=single_item,
    )


def plan_write(
    bound: BoundStatement, statement: Insert | UpdateStatement | Delete, table: TableInfo, capacity: str | None
) -> Write:
    """Plan the native write for a statement, including its Return* options. Raises ValidationException."""
    write = plan_one_write(statement, bound.values, table.key_schema)
    returned = bound.request.get("ReturnValuesOnConditionCheckFailure")
    if returned is not None and not write.duplicate and "ConditionExpression" in write.request:
        write.request["ReturnValuesOnConditionCheckFailure"] = returned
    if capacity is not None:
        write.request["ReturnConsumedCapacity"] = capacity
    return write
