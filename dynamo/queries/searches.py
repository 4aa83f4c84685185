"""Validates a SearchVectors request, and finds the entries of the vector index that it must examine."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from dynamo.errors import DynamoError, validation
from dynamo.expressions import Bindings, check_expressions, parse_condition, parse_projection
from dynamo.expressions.nodes import And, Comparison, ConditionNode, Not, Or, Path, Value
from dynamo.indexes import IndexDefinition
from dynamo.limits import SEARCH_RESULTS_MAX
from dynamo.queries.key_conditions import KeyCondition
from dynamo.queries.layout import index_layout
from dynamo.queries.ranges import KeyRange, range_of
from dynamo.values import AttributeValue, Item, canonical_value
from dynamo.vectors import FLOAT_BYTES, pack

SEARCH_CONDITION: Final = "SearchConditionExpression"


@dataclass(frozen=True, slots=True)
class Search:
    """The packed vector of a search, and the values that its condition requires, by attribute."""

    vector: bytes
    conditions: Item


def parse_search(request: Mapping[str, Any], values: Item | None) -> Search:
    """Run the checks that need no table. `values` are the canonical ExpressionAttributeValues. Raises DynamoError."""
    if request["TopK"] > SEARCH_RESULTS_MAX:
        raise validation(
            f"Provided TopK value '{request['TopK']}' is out of valid range. "
            f"The value must be between 1 and {SEARCH_RESULTS_MAX} inclusive"
        )
    vector = _packed(request["SearchVector"])
    names = request.get("ExpressionAttributeNames")
    condition = parse_condition(request[SEARCH_CONDITION], SEARCH_CONDITION) if SEARCH_CONDITION in request else None
    projection = parse_projection(request["ProjectionExpression"]) if "ProjectionExpression" in request else None
    check_expressions(condition=condition, update=None, projection=projection, names=names, values=values, key_names=())
    equalities = [] if condition is None else list(_equalities(condition.node, Bindings(names, values)))
    if len(conditions := dict(equalities)) < len(equalities):
        raise _invalid(f"{SEARCH_CONDITION} must only contain one condition per attribute")
    return Search(vector, conditions)


def _packed(elements: list[Any]) -> bytes:
    try:
        if vector := pack([canonical_value(element) for element in elements]):
            return vector
    except DynamoError as error:
        if error.code != "ValidationException":
            raise
    raise validation(
        "Search vector contains invalid values. "
        "All values in the search vector must be a 32-bit floating-point number attribute"
    )


def _equalities(node: ConditionNode, bindings: Bindings) -> Iterator[tuple[str, AttributeValue]]:
    match node:
        case And(parts):
            for part in parts:
                yield from _equalities(part, bindings)
        case Comparison("=", Path(path), Value(placeholder)) | Comparison("=", Value(placeholder), Path(path)):
            if len(path) > 1:
                raise _invalid(f"{SEARCH_CONDITION} cannot have conditions on nested attributes")
            name = str(path[0])
            yield bindings.names.get(name, name), bindings.values[placeholder]
        case Comparison("=", Path(), Path()):
            raise _invalid(f"Invalid condition in {SEARCH_CONDITION}: Multiple attribute names used in one condition")
        case Comparison("="):
            raise _invalid(f"Invalid condition in {SEARCH_CONDITION}: An attribute must be compared with a value")
        case Or() | Not():
            raise _invalid(f"Invalid operator used in {SEARCH_CONDITION}")
        case _:
            raise _invalid(f"Invalid comparator used in {SEARCH_CONDITION}")


def _invalid(reason: str) -> DynamoError:
    return validation(f"Invalid {SEARCH_CONDITION}: {reason}")


def search_range(search: Search, index: IndexDefinition) -> KeyRange:
    """Check a search against its vector index, and return the entry keys to examine. Raises ValidationException."""
    vector, conditions = index.vector, search.conditions
    assert vector is not None
    if (given := len(search.vector) // FLOAT_BYTES) != vector.dimensions:
        raise validation(
            f"Input search vector dimension {given} does not match vector index dimension {vector.dimensions}"
        )
    if vector.hash_name and not conditions:
        raise validation(f"{SEARCH_CONDITION} must be provided when SearchSchema has a HASH key")
    if vector.hash_name and vector.hash_name not in conditions:
        raise validation(f"{SEARCH_CONDITION} must have all HASH attributes in configured SearchSchema")
    types = {attribute.name: attribute.type for attribute in vector.schema}
    for name, (kind,) in conditions.items():
        if name not in types:
            raise validation(
                f"{SEARCH_CONDITION} must not contain any attributes that is not in SearchSchema. "
                f"Invalid attribute: {name}"
            )
        if kind != types[name]:
            raise validation(
                f"Type of '{name}' attribute in {SEARCH_CONDITION} ({kind}) does not match type in search schema "
                f"({types[name]})"
            )
    if not vector.hash_name:
        return KeyRange(b"", b"")
    return range_of(KeyCondition((conditions[vector.hash_name],), (), None), index_layout(index))
