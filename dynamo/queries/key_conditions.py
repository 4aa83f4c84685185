"""Key conditions, which determine the entries of a table or index that a Query reads.

KeyConditionExpression and the legacy KeyConditions are both converted to `KeyConditions`, which `bind_key_conditions`
then matches to the key schema. The structure of an expression is validated once and cached, so a request only has to
resolve its placeholders.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Final, Literal, NamedTuple, cast

from dynamo.errors import DynamoError, invalid_parameter, validation
from dynamo.expressions import CACHED_EXPRESSIONS_MAX, Bindings, parse_condition
from dynamo.expressions.compiled import Condition
from dynamo.expressions.nodes import (
    MIRRORED,
    And,
    Between,
    Call,
    Comparison,
    ConditionNode,
    Not,
    Operand,
    Or,
    Path,
    SimpleCondition,
    Value,
    operands_of,
)
from dynamo.keys import KeyAttribute
from dynamo.queries.layout import KeyLayout
from dynamo.values import AttributeValue, Item

KEY_CONDITION: Final = "KeyConditionExpression"
_INVALID: Final = f"Invalid {KEY_CONDITION}: "
_INVALID_OPERATOR: Final = f"{_INVALID}Invalid operator used in KeyConditionExpression"

SortOperator = Literal["=", "<", "<=", ">", ">=", "BETWEEN", "begins_with"]

_RANGES: Final = frozenset({"<", "<=", ">", ">=", "BETWEEN", "begins_with"})
_INDEXABLE: Final = _RANGES | {"="}

# DynamoDB's original limit on key conditions. An index with more key attributes allows one condition for each.
_CONDITIONS_MAX: Final = 2


@dataclass(frozen=True, slots=True)
class AttributeCondition:
    """The condition on one attribute. `operator` is a SortOperator, or a legacy operator that is invalid for keys."""

    operator: str
    values: tuple[AttributeValue, ...]


# Maps attribute names to their conditions, in request order.
KeyConditions = Mapping[str, AttributeCondition]


@dataclass(frozen=True, slots=True)
class SortCondition:
    """The condition on the last constrained sort attribute. BETWEEN has two values, and other operators have one."""

    operator: SortOperator
    values: tuple[AttributeValue, ...]


@dataclass(frozen=True, slots=True)
class KeyCondition:
    """Key conditions matched to a key schema.

    `partition` has one value per partition attribute, and `sort_equal` has the values of the leading sort attributes.
    `sort` is the condition on the next sort attribute, or None if there is none.
    """

    partition: tuple[AttributeValue, ...]
    sort_equal: tuple[AttributeValue, ...]
    sort: SortCondition | None


def key_conditions_of_expression(text: str, bindings: Bindings) -> KeyConditions:
    """Extract the conditions from a KeyConditionExpression that dynamo.queries.expressions has validated.

    Raises ValidationException if it is a valid condition but not a valid key condition.
    """
    template = _template(text)
    conditions: dict[str, AttributeCondition] = {}
    for clause in template.clauses:
        name = bindings.names[clause.name] if clause.name[0] == "#" else clause.name
        if name in conditions:
            raise validation(f"{_INVALID}KeyConditionExpressions must only contain one condition per key")
        conditions[name] = AttributeCondition(
            clause.operator, tuple([bindings.values[placeholder] for placeholder in clause.placeholders])
        )
    if template.error:
        raise validation(template.error)
    return conditions


def bind_key_conditions(conditions: KeyConditions, layout: KeyLayout, start_key: Item | None = None) -> KeyCondition:
    """Match conditions to the key schema of the queried table or index. Raises ValidationException.

    To report errors in DynamoDB's order, each key attribute of the ExclusiveStartKey `start_key` is checked together
    with the condition on it. dynamo.queries.start_keys checks the rest of the start key.
    """
    _check_condition_count(conditions, layout)
    if start_key is not None and len(start_key) != len(layout.key_names):
        raise validation("The provided starting key is invalid")
    if len(layout.partition) > 1:
        _check_partition_equalities(conditions, layout)
    partition = []
    for attribute in layout.partition:
        _check_start_attribute(attribute, start_key)
        if len(layout.attributes) == 1 and len(conditions) > 1:
            raise validation("Query key condition not supported")
        condition = conditions.get(attribute.name)
        if condition is None:
            raise _missing_key_error(attribute)
        _check_operator_and_types(attribute, condition)
        if condition.operator != "=":
            raise validation("Query key condition not supported")
        partition.append(condition.values[0])
    sort = []
    has_non_key = _has_non_key_condition(conditions, layout)
    for attribute in layout.sort:
        _check_start_attribute(attribute, start_key)
        condition = conditions.get(attribute.name)
        if condition is not None:
            _check_operator_and_types(attribute, condition)
        elif has_non_key:
            raise _missing_key_error(attribute)
        sort.append(condition)
    return _bind_sort_conditions(tuple(partition), sort, layout)


def _check_start_attribute(attribute: KeyAttribute, start_key: Item | None) -> None:
    """Check that the ExclusiveStartKey, if given, has `attribute` with the right type."""
    if start_key is not None and attribute.type not in start_key.get(attribute.name, ()):
        raise validation("The provided starting key is invalid")


def _check_partition_equalities(conditions: KeyConditions, layout: KeyLayout) -> None:
    """Require an equality on every partition attribute. Like DynamoDB, list all offending attributes in one error."""
    lacking = []
    for attribute in layout.partition:
        condition = conditions.get(attribute.name)
        if condition is None or condition.operator in _RANGES:
            lacking.append(attribute.name)
    if lacking:
        raise validation(
            f"HASH key attributes {', '.join(lacking)} must have equality conditions specified in the query"
        )


def _check_condition_count(conditions: KeyConditions, layout: KeyLayout) -> None:
    defined = len(layout.attributes)
    if len(conditions) > max(defined, _CONDITIONS_MAX):
        raise validation(
            f"The number of query conditions ({len(conditions)}) exceeds the number of key attributes defined in the "
            f"schema ({defined})"
        )


def _has_non_key_condition(conditions: KeyConditions, layout: KeyLayout) -> bool:
    return len(conditions) > sum(attribute.name in conditions for attribute in layout.attributes)


def _check_operator_and_types(attribute: KeyAttribute, condition: AttributeCondition) -> None:
    if condition.operator not in _INDEXABLE:
        raise invalid_parameter("Attempted conditional constraint is not an indexable operation")
    for value in condition.values:
        if attribute.type not in value:
            raise invalid_parameter("Condition parameter type does not match schema type")


def _bind_sort_conditions(
    partition: tuple[AttributeValue, ...], sort: list[AttributeCondition | None], layout: KeyLayout
) -> KeyCondition:
    """Build the KeyCondition. Every sort attribute before the last constrained one must have an equality.

    Source: developer guide, multi-attribute keys.
    """
    count = len(sort)
    while count and sort[count - 1] is None:
        count -= 1
    if not count:
        return KeyCondition(partition, (), None)
    gaps = [
        attribute.name
        for attribute, condition in zip(layout.sort, sort[: count - 1], strict=False)
        if condition is None or condition.operator != "="
    ]
    if gaps:
        raise validation(
            f"RANGE key attributes {', '.join(gaps)} must have equality conditions specified in the query because a "
            f"condition is present on key attribute {layout.sort[count - 1].name}"
        )
    given = [condition for condition in sort[:count] if condition is not None]
    last = given.pop()
    return KeyCondition(
        partition,
        tuple([condition.values[0] for condition in given]),
        SortCondition(cast(SortOperator, last.operator), last.values),
    )


def _missing_key_error(attribute: KeyAttribute) -> DynamoError:
    return validation(f"Query condition missed key schema element: {attribute.name}")


# -- the structure of an expression


@dataclass(frozen=True, slots=True)
class _Clause:
    """One condition in a KeyConditionExpression. `name` is an attribute name or a #placeholder."""

    name: str
    operator: str
    placeholders: tuple[str, ...]


class _Template(NamedTuple):
    """The clauses of an expression up to its first error. `error` is the error message, or "" if there is none."""

    clauses: tuple[_Clause, ...]
    error: str


class _KeyConditionError(Exception):
    """The expression is not a valid key condition. The argument is the error message."""


@lru_cache(CACHED_EXPRESSIONS_MAX)
def _template(text: str) -> _Template:
    clauses: list[_Clause] = []
    try:
        _collect(parse_condition(text, KEY_CONDITION), clauses)
    except _KeyConditionError as error:
        return _Template(tuple(clauses), str(error))
    return _Template(tuple(clauses), "")


def _collect(condition: Condition, clauses: list[_Clause]) -> None:
    node: ConditionNode = condition.node
    for part in node.parts if isinstance(node, And) else (node,):
        # The parser flattens nested ANDs.
        if isinstance(part, Or | Not):
            raise _KeyConditionError(_INVALID_OPERATOR)
        assert not isinstance(part, And), "conditions under an AND are flat"
        clauses.append(_clause(part))
    if condition.negates:
        raise _KeyConditionError(_INVALID_OPERATOR)


def _clause(node: SimpleCondition) -> _Clause:
    operator = _operator(node)
    operands = operands_of(node)
    path: Path | None = None
    placeholders = []
    for operand in operands:
        if isinstance(operand, Path):
            if path is not None:
                raise _condition_error("Multiple attribute names used in one condition")
            if len(operand.elements) > 1:
                raise _KeyConditionError(
                    f"{_INVALID}KeyConditionExpressions cannot have conditions on nested attributes"
                )
            path = operand
        elif isinstance(operand, Value):
            placeholders.append(operand.placeholder)
        else:
            raise _KeyConditionError(f"{_INVALID}KeyConditionExpressions cannot contain nested operations")
    if path is None:
        raise _condition_error("No key attribute specified")
    mirrored = operator in MIRRORED and operands[0] is not path
    return _Clause(str(path.elements[0]), MIRRORED[operator] if mirrored else operator, tuple(placeholders))


def _operator(node: SimpleCondition) -> str:
    """Return the operator of a condition. Raises _KeyConditionError if a key condition cannot use it."""
    if isinstance(node, Comparison) and node.operator != "<>":
        return node.operator
    if isinstance(node, Between):
        _require_path_first("BETWEEN", node.subject)
        return "BETWEEN"
    if not isinstance(node, Call) or node.function != "begins_with":
        raise _KeyConditionError(_INVALID_OPERATOR)
    _require_path_first("begins_with", node.arguments[0])
    return "begins_with"


def _require_path_first(operator: str, operand: Operand) -> None:
    if not isinstance(operand, Path):
        raise _condition_error(f"{operator} operator must have the key attribute as its first operand")


def _condition_error(detail: str) -> _KeyConditionError:
    return _KeyConditionError(f"Invalid condition in KeyConditionExpression: {detail}")
