"""DynamoDB's IAM condition keys for requests that read or write items. Pure.

Invariants: expressions are read by the same parsers as in the operations, key values are canonical, and the request is
not modified. If the keys of a request cannot be determined, DynamoError is raised. Keys are never silently omitted.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from dynamo.errors import validation
from dynamo.expressions import Bindings, Update, parse_condition, parse_projection, parse_update
from dynamo.expressions.nodes import Arithmetic, Call, Operand, Path, SetAction
from dynamo.keys import KeyAttribute, schema_mismatch
from dynamo.queries.filters import FILTER
from dynamo.queries.key_conditions import KEY_CONDITION, key_conditions_of_expression
from dynamo.values import canonical_value
from runtime.json_type import Json
from topology.catalog.tables import TableInfo

Keys = dict[str, tuple[str, ...]]

_PARTITION_KEYS: Final = tuple(
    f"dynamodb:{place}partitionkeyvalues" for place in ("first", "second", "third", "fourth")
)
_CONDITIONS: Final = ("ConditionExpression", FILTER, KEY_CONDITION)
# The request members that name attributes: AttributesToGet is a list of names, and the others are maps keyed by name.
_NAMING_MEMBERS: Final = (
    *("Key", "Item", "AttributesToGet", "AttributeUpdates"),
    *("Expected", "KeyConditions", "QueryFilter", "ScanFilter"),
)


def partition_keys(table: TableInfo, index_name: str | None, items: Sequence[Mapping[str, Any]]) -> Keys:
    """Return dynamodb:LeadingKeys and the *PartitionKeyValues keys for these items of a table or index."""
    if not items:
        return {}
    keys = {
        name: tuple(dict.fromkeys(_key_text(attribute, item.get(attribute.name)) for item in items))
        for name, attribute in zip(_PARTITION_KEYS, _partition_of(table, index_name), strict=False)
    }
    return keys | {"dynamodb:leadingkeys": keys[_PARTITION_KEYS[0]]}


def _partition_of(table: TableInfo, index_name: str | None) -> tuple[KeyAttribute, ...]:
    if index_name is None:
        return (table.key_schema.partition,)
    index = table.index(index_name)
    if index is None:
        raise validation(f"The table does not have the specified index: {index_name}")
    return index.partition


def _key_text(attribute: KeyAttribute, value: object) -> str:
    """Return a key value as text: a string unchanged, a number in its shortest form, or binary data in base64."""
    if not isinstance(value, dict) or not isinstance(value.get(attribute.type), str):
        raise schema_mismatch()
    return str(canonical_value(dict(value))[attribute.type])


def queried_key(request: Json) -> Json:
    """Return the attributes that a Query's key condition tests for equality, with their values."""
    if KEY_CONDITION not in request:
        return {
            name: condition["AttributeValueList"][0]
            for name, condition in request.get("KeyConditions", {}).items()
            if condition["ComparisonOperator"] == "EQ" and condition.get("AttributeValueList")
        }
    bindings = Bindings(request.get("ExpressionAttributeNames"), request.get("ExpressionAttributeValues"))
    try:
        conditions = key_conditions_of_expression(request[KEY_CONDITION], bindings)
    except KeyError as missing:
        raise validation(f"Invalid {KEY_CONDITION}: {missing.args[0]} is not defined") from None
    return {name: condition.values[0] for name, condition in conditions.items() if condition.operator == "="}


def attributes_in(request: Json) -> Iterator[str]:
    """Yield the top-level attributes named by a request, or by one member of a batch or transaction."""
    for member in _NAMING_MEMBERS:
        yield from request.get(member, ())
    names = request.get("ExpressionAttributeNames", {})
    for member in _CONDITIONS:
        if member in request:
            yield from top_level_names(parse_condition(request[member], member).paths, names)
    if "ProjectionExpression" in request:
        yield from top_level_names(parse_projection(request["ProjectionExpression"]).paths, names)
    if "UpdateExpression" in request:
        yield from top_level_names(paths_in(parse_update(request["UpdateExpression"])), names)


def paths_in(update: Update) -> Iterator[Path]:
    """Yield the paths that an update writes or reads."""
    yield from update.paths
    operands: list[Operand | Arithmetic] = [node.value for node in update.nodes if isinstance(node, SetAction)]
    while operands:
        operand = operands.pop()
        if isinstance(operand, Path):
            yield operand
        elif isinstance(operand, Call):
            operands += operand.arguments
        elif isinstance(operand, Arithmetic):
            operands += (operand.left, operand.right)


def top_level_names(paths: Iterable[Path], names: Mapping[str, str]) -> Iterator[str]:
    """Yield the attribute that each path starts with, resolving `#name` placeholders."""
    for path in paths:
        name = str(path.elements[0])
        if not name.startswith("#"):
            yield name
        elif name in names:
            yield names[name]
        else:
            raise validation(
                f"An expression attribute name used in the document path is not defined; attribute name: {name}"
            )


def attribute_keys(names: Iterable[str | None]) -> Keys:
    """Return the dynamodb:Attributes key. Nulls, which the service model allows in a list of names, are skipped."""
    distinct = tuple(name for name in dict.fromkeys(names) if name is not None)
    return {"dynamodb:attributes": distinct} if distinct else {}


def select_keys(given: str | None, *, has_projection: bool, is_index: bool) -> Keys:
    """Return the dynamodb:Select key: the given value, or else the default that applies to the read."""
    default = "ALL_PROJECTED_ATTRIBUTES" if is_index else "ALL_ATTRIBUTES"
    return {"dynamodb:select": (given or ("SPECIFIC_ATTRIBUTES" if has_projection else default),)}


def read_keys(request: Json) -> Keys:
    """Return the dynamodb:Select key for a read that is not a PartiQL statement."""
    has_projection = "ProjectionExpression" in request or "AttributesToGet" in request
    return select_keys(request.get("Select"), has_projection=has_projection, is_index="IndexName" in request)


def return_keys(on_success: str, request: Json) -> list[Keys]:
    """Return one dynamodb:ReturnValues key for each way in which a write returns attributes. All must be allowed."""
    ways = (on_success, request.get("ReturnValuesOnConditionCheckFailure", "NONE"))
    returned = [way for way in dict.fromkeys(ways) if way != "NONE"] or ["NONE"]
    return [{"dynamodb:returnvalues": (way,)} for way in returned]


def request_keys(request: Json, enclosing_operation: str = "") -> Keys:
    """Return the condition keys that all members of a request share."""
    keys: Keys = {"dynamodb:returnconsumedcapacity": (request.get("ReturnConsumedCapacity", "NONE"),)}
    if enclosing_operation:
        keys["dynamodb:enclosingoperation"] = (enclosing_operation,)
    return keys
