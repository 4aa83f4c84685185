"""Validates a SearchVectors request, and finds the entries of the vector index that it must examine.

Errors in the condition are reported in DynamoDB's order: those of the expression itself, then those that concern the
HASH attribute, and then those of each term against the search schema.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from dynamo.errors import DynamoError, validation
from dynamo.expressions import Bindings, Condition, check_expressions, parse_condition, parse_projection
from dynamo.expressions.check import check_condition, check_names_map, check_values_map
from dynamo.expressions.nodes import (
    And,
    Between,
    Call,
    Comparison,
    ConditionNode,
    In,
    Not,
    Or,
    Path,
    SimpleCondition,
    operands_of,
)
from dynamo.indexes import IndexDefinition
from dynamo.limits import SEARCH_CONDITIONS_MAX, SEARCH_RESULTS_MAX
from dynamo.queries.key_conditions import KeyCondition
from dynamo.queries.layout import index_layout
from dynamo.queries.ranges import KeyRange, range_of
from dynamo.queries.search_filters import SEARCH_CONDITION, Term, term_of
from dynamo.values import AttributeValue, Item, canonical_value
from dynamo.vectors import FLOAT_BYTES, pack

_PLAIN_NUMBERS: Final = re.compile(r"(?:-?+[0-9]{1,9}+(?:\.[0-9]{1,29}+)?(?:e-[0-9]{1,2})?,)*")
_FUNCTIONS: Final = ("attribute_exists", "attribute_not_exists")
_RANGE_OPERATORS: Final = ("<", "<=", ">", ">=", "BETWEEN")


@dataclass(frozen=True, slots=True)
class Search:
    """The packed vector of a search, and the terms of its condition in source order."""

    vector: bytes
    # The canonical ExpressionAttributeValues.
    values: Item | None
    terms: tuple[Term, ...]
    # The equalities outside any OR or NOT.
    required: tuple[Term, ...]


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
    search = Search(vector, values, (), ()) if condition is None else _filtered(vector, condition, names, values)
    check_expressions(condition=condition, update=None, projection=projection, names=names, values=values, key_names=())
    return search


def _packed(elements: list[Any]) -> bytes:
    try:
        if vector := pack(elements if _are_plain_numbers(elements) else canonical_value({"L": elements})["L"]):
            return vector
    except DynamoError as error:
        if error.code != "ValidationException":
            raise
    raise validation(
        "Search vector contains invalid values. "
        "All values in the search vector must be a 32-bit floating-point number attribute"
    )


def _are_plain_numbers(elements: list[Any]) -> bool:
    """Whether all elements are valid numbers in a usual notation. They can then be packed without a canonical form."""
    try:
        joined = ",".join([element["N"] for element in elements]) + ","
    except KeyError, TypeError:
        return False
    is_one_each = joined.count(",") == sum(map(len, elements)) == len(elements)
    return is_one_each and _PLAIN_NUMBERS.fullmatch(joined) is not None


def _filtered(vector: bytes, condition: Condition, names: Mapping[str, str] | None, values: Item | None) -> Search:
    """Check a search's condition, except for unused placeholders, which are reported last."""
    if names is not None:
        check_names_map(names)
    if values is not None:
        check_values_map(values)
    bindings, nodes = Bindings(names, values), _simple_conditions(condition.node)
    check_condition(condition, bindings.names, bindings.values)
    for node in nodes:
        _check_operands(node)
    if len(nodes) > SEARCH_CONDITIONS_MAX:
        raise _invalid(
            "The expression contains too many conditions; "
            f"number of conditions: {len(nodes)}, maximum: {SEARCH_CONDITIONS_MAX}"
        )
    top_level = condition.node.parts if isinstance(condition.node, And) else (condition.node,)
    required = [term_of(part, bindings) for part in top_level if isinstance(part, Comparison) and part.operator == "="]
    return Search(vector, values, tuple(term_of(node, bindings) for node in nodes), tuple(required))


def _simple_conditions(node: ConditionNode) -> list[SimpleCondition]:
    if isinstance(node, And | Or):
        return [simple for part in node.parts for simple in _simple_conditions(part)]
    return _simple_conditions(node.part) if isinstance(node, Not) else [node]


def _check_operands(node: SimpleCondition) -> None:
    """Check that a simple condition is on one top-level attribute, and that its other operands are values."""
    operands = operands_of(node)
    for call in (node, *operands):
        if isinstance(call, Call) and call.function not in _FUNCTIONS:
            raise _invalid(f"The function is not allowed in a search condition; function: {call.function}")
    if isinstance(node, In | Between) and any(isinstance(operand, Path) for operand in operands[1:]):
        rule = "IN operator list must contain only" if isinstance(node, In) else "BETWEEN operator bounds must be"
        raise _invalid(f"The {rule} expression attribute values (:value), not attribute names")
    paths = [operand for operand in operands if isinstance(operand, Path)]
    if any(len(path.elements) > 1 for path in paths):
        raise _invalid(f"{SEARCH_CONDITION} cannot have conditions on nested attributes")
    if len(paths) > 1:
        raise _invalid(f"Invalid condition in {SEARCH_CONDITION}: Multiple attribute names used in one condition")
    if not paths:
        raise _invalid(f"Invalid condition in {SEARCH_CONDITION}: No attribute names used in a condition")


def _invalid(reason: str) -> DynamoError:
    return validation(f"Invalid {SEARCH_CONDITION}: {reason}")


def search_range(search: Search, index: IndexDefinition) -> KeyRange:
    """Check a search against its vector index, and return the entry keys to examine. Raises ValidationException."""
    vector = index.vector
    assert vector is not None
    if (given := len(search.vector) // FLOAT_BYTES) != vector.dimensions:
        raise validation(
            f"Input search vector dimension {given} does not match vector index dimension {vector.dimensions}"
        )
    hash_value = _hash_value(search, vector.hash_name) if vector.hash_name else None
    types = {attribute.name: attribute.type for attribute in vector.schema}
    for term in search.terms:
        _check_term(term, types.get(term.attribute))
    if hash_value is None:
        return KeyRange(b"", b"")
    return range_of(KeyCondition((hash_value,), (), None), index_layout(index))


def _hash_value(search: Search, name: str) -> AttributeValue:
    if not search.terms:
        raise validation(f"{SEARCH_CONDITION} must be provided when SearchSchema has a HASH key")
    terms = [term for term in search.terms if term.attribute == name]
    if not terms:
        raise validation(f"{SEARCH_CONDITION} must have all HASH attributes in configured SearchSchema")
    if terms != [term for term in search.required if term.attribute == name]:
        raise validation(
            f"{SEARCH_CONDITION} must use = on the HASH attribute, not inside OR or NOT; HASH attribute: {name}"
        )
    if len(terms) > 1:
        raise validation(
            f"{SEARCH_CONDITION} must contain only one condition on the HASH attribute; "
            "to search more than one HASH value, make one SearchVectors call for each value"
        )
    return terms[0].values[0]


def _check_term(term: Term, schema_type: str | None) -> None:
    if schema_type is None:
        raise validation(
            f"{SEARCH_CONDITION} must not contain any attributes that is not in SearchSchema. "
            f"Invalid attribute: {term.attribute}"
        )
    if term.operator in _RANGE_OPERATORS and schema_type != "N":
        raise validation(
            f"{SEARCH_CONDITION} allows this operator only on Number (N) attributes; "
            f"operator: {term.operator}, attribute: {term.attribute}, attribute type: {schema_type}"
        )
    for (kind,) in term.values:
        if kind != schema_type:
            raise validation(
                f"Type of '{term.attribute}' attribute in {SEARCH_CONDITION} ({kind}) does not match type in search "
                f"schema ({schema_type})"
            )
