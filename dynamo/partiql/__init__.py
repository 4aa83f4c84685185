"""Translates PartiQL statements into native DynamoDB requests. See OVERVIEW.md.

Invariant: the functions are pure, and every rejection is a DynamoError with DynamoDB's message. Errors are reported in
DynamoDB's order: the statement text, then its parameters, then its table.
"""

from functools import lru_cache
from typing import Any

from dynamo.errors import DynamoError, validation
from dynamo.expressions import check_expressions
from dynamo.expressions.nodes import And, Or
from dynamo.numbers import normalize
from dynamo.partiql.branches import equal_values_of
from dynamo.partiql.compiler import StatementCompiler, unprefixed
from dynamo.partiql.error_texts import PARAMETER_COUNT, TOO_DEEP, malformed
from dynamo.partiql.parser import StatementParser
from dynamo.partiql.reads import Read, SelectPlan, plan_get, plan_select, select_columns
from dynamo.partiql.statements import Delete, Exists, Insert, Select, Statement, UpdateStatement, parameter_placeholder
from dynamo.partiql.tokens import Position, decode_token, encode_token
from dynamo.partiql.writes import Write, plan_action, plan_write
from dynamo.values import AttributeValue, Item, canonical_value

__all__ = [
    "CACHED_STATEMENTS_MAX",
    "Delete",
    "Exists",
    "Insert",
    "Position",
    "Read",
    "Select",
    "SelectPlan",
    "Statement",
    "UpdateStatement",
    "Write",
    "bind",
    "decode_token",
    "encode_token",
    "parse_statement",
    "plan_action",
    "plan_get",
    "plan_select",
    "plan_write",
    "select_columns",
    "unprefixed",
    "written_number",
]

# A statement has at most 8,192 characters and compiles to about ten times that. Applications use tens of statements.
CACHED_STATEMENTS_MAX = 512

_SET_TYPES = frozenset({"SS", "NS", "BS"})


@lru_cache(CACHED_STATEMENTS_MAX)
def parse_statement(text: str, *, in_transaction: bool = False) -> Statement:
    """Parse and compile a statement. The result is immutable and cached. Raises ValidationException.

    EXISTS is accepted as a statement only if `in_transaction` is true.
    """
    try:
        parser = StatementParser(text, in_transaction=in_transaction)
        tree = parser.parse()
        return StatementCompiler(text, parser.parameters).compile(tree)
    except RecursionError as error:
        # Nesting is limited, but the caller may already have used much of the stack.
        raise malformed(TOO_DEEP) from error


def bind(statement: Statement, parameters: list[Any]) -> Item:
    """Return the statement's literals and the request's `parameters` as canonical values, keyed by placeholder.

    Raises ValidationException for a wrong number of parameters, a malformed value, or an unsupported operand type.
    """
    if len(parameters) != statement.parameters:
        raise validation(PARAMETER_COUNT)
    values = statement.literals
    if parameters:
        values = dict(values)
        for index, parameter in enumerate(parameters):
            # Copy the value, because `written_number` needs the original each time the statement is authorized.
            copied = parameter.copy() if type(parameter) is dict else parameter
            try:
                values[parameter_placeholder(index)] = canonical_value(copied)
            except DynamoError as error:
                raise unprefixed(error) from error
    try:
        _check(statement, values)
    except DynamoError as error:
        raise unprefixed(error) from error
    return values


def written_number(statement: Statement, parameters: list[Any], attribute: str, number: str) -> str:
    """Return the spelling with which a valid statement gives the canonical `number` to a key attribute."""
    given = {parameter_placeholder(index): parameter.get("N") for index, parameter in enumerate(parameters)}
    if isinstance(statement, Insert):
        inserted = dict(statement.attributes)[attribute]
        return str(given[inserted]) if isinstance(inserted, str) else statement.written[attribute]
    assert statement.where is not None, "the key comes from the WHERE clause"
    given |= {name: text for name, text in statement.where.written.items() if "N" in statement.literals[name]}
    nodes = [statement.where.node]
    for node in nodes:
        nodes += node.parts if isinstance(node, And | Or) else ()
        for value in equal_values_of(node, attribute):
            if (text := given.get(value.placeholder)) and normalize(text) == number:
                return str(text)
    return number


def _check(statement: Statement, values: Item) -> None:
    """Validate the statement's update and WHERE clause against `values`."""
    if isinstance(statement, UpdateStatement):
        for parameter in statement.set_parameters:
            if _SET_TYPES.isdisjoint(values[parameter.placeholder]):
                raise validation(parameter.error_message)
        check_expressions(
            condition=None,
            update=statement.update,
            projection=None,
            names=statement.names or None,
            values=_used_values(values, statement.placeholders),
            key_names=(),
        )
    where = statement.where
    if where is not None:
        check_expressions(
            condition=where.condition,
            update=None,
            projection=None,
            names=where.names or None,
            values=_used_values(values, where.placeholders),
            key_names=(),
        )


def _used_values(values: Item, placeholders: tuple[str, ...]) -> dict[str, AttributeValue] | None:
    return {placeholder: values[placeholder] for placeholder in placeholders} or None
