"""Decides which entries of a vector index satisfy the condition of a search.

The router validates the condition (dynamo.queries.searches), and nodes evaluate it. Unlike in other expressions,
numbers are compared as doubles. Invariant: an attribute of an entry is either missing or has the search schema's type.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from operator import eq, ge, gt, le, lt
from typing import Any, Final

from dynamo.expressions import Bindings, parse_condition
from dynamo.expressions.nodes import (
    MIRRORED,
    And,
    Between,
    Call,
    Comparison,
    ConditionNode,
    Not,
    Or,
    SimpleCondition,
    Value,
    operands_of,
    paths_of,
)
from dynamo.values import AttributeValue, Item

SEARCH_CONDITION: Final = "SearchConditionExpression"

EntryTest = Callable[[Item], bool]

_COMPARATORS: Final[Mapping[str, Callable[[Any, Any], Any]]] = {"=": eq, "<": lt, "<=": le, ">": gt, ">=": ge}


@dataclass(frozen=True, slots=True)
class Term:
    """A condition on one attribute, with its placeholders resolved."""

    attribute: str
    # A comparator as written, BETWEEN, IN, or the name of a function.
    operator: str
    values: tuple[AttributeValue, ...]


def term_of(node: SimpleCondition, bindings: Bindings) -> Term:
    """Resolve a simple condition that has been validated."""
    if isinstance(node, Comparison):
        operator = node.operator
    else:
        operator = node.function if isinstance(node, Call) else "BETWEEN" if isinstance(node, Between) else "IN"
    name = str(paths_of(node)[0].elements[0])
    values = [bindings.values[operand.placeholder] for operand in operands_of(node) if isinstance(operand, Value)]
    return Term(bindings.names.get(name, name), operator, tuple(values))


def entry_filter(expressions: Mapping[str, Any]) -> EntryTest:
    """Return the test for an entry's attributes. `expressions` is the JSON that the router sends with each page."""
    if text := expressions.get("filter"):
        bindings = Bindings(expressions["names"], expressions["values"])
        return _compile(parse_condition(text, SEARCH_CONDITION).node, bindings)
    return lambda _item: True


def _compile(node: ConditionNode, bindings: Bindings) -> EntryTest:
    if isinstance(node, And | Or):
        tests = [_compile(part, bindings) for part in node.parts]
        if isinstance(node, And):
            return lambda item: all(test(item) for test in tests)
        return lambda item: any(test(item) for test in tests)
    if isinstance(node, Not):
        negated = _compile(node.part, bindings)
        return lambda item: not negated(item)
    term = term_of(node, bindings)
    is_reversed = isinstance(operands_of(node)[0], Value)
    operator = MIRRORED.get(term.operator, term.operator) if is_reversed else term.operator
    return _compile_term(term.attribute, operator, [_comparable(value) for value in term.values])


def _compile_term(name: str, operator: str, operands: list[Any]) -> EntryTest:
    if operator == "attribute_exists":
        return lambda item: name in item
    if operator == "attribute_not_exists":
        return lambda item: name not in item
    if operator == "<>":
        return lambda item: name not in item or _comparable(item[name]) != operands[0]
    if operator == "BETWEEN":
        return lambda item: name in item and operands[0] <= _comparable(item[name]) <= operands[1]
    if operator == "IN":
        candidates = frozenset(operands)
        return lambda item: name in item and _comparable(item[name]) in candidates
    compare = _COMPARATORS[operator]
    return lambda item: name in item and compare(_comparable(item[name]), operands[0])


def _comparable(value: AttributeValue) -> float | str:
    """Return a number as the nearest double, and a string or binary as its canonical text."""
    ((kind, text),) = value.items()
    return float(text) if kind == "N" else str(text)
