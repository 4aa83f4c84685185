"""The text format in which the router sends translated legacy parameters to the leader.

Only dynamo.queries.legacy writes this format. A legacy parameter can name every attribute of an item, and the
expression grammar costs twenty times as much per attribute to parse. The format therefore has one line per attribute,
with an operator or action and its placeholders. Names and values stay out of the text, so parameters with the same
structure share one cached parse.

Invariant: every line decodes to an ordinary expression node. A translation starts with MARK, which no grammar accepts,
so a client that sends one gets a normal syntax error.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from dynamo.errors import DynamoError
from dynamo.expressions.error_texts import invalid_expression
from dynamo.expressions.nodes import (
    AddAction,
    And,
    Between,
    Call,
    Comparison,
    ConditionNode,
    DeleteAction,
    In,
    Not,
    Or,
    Path,
    RemoveAction,
    SetAction,
    UpdateAction,
    Value,
)

MARK: Final = "\x00"
LINE_END: Final = "\n"

_JOINED: Final[Mapping[str, type[And] | type[Or]]] = {"AND": And, "OR": Or}


def is_translation(text: str) -> bool:
    """Whether `text` is a translated legacy parameter. Do not call this on a client's text, which could imitate one."""
    return text[:1] == MARK


def write_condition(conditional_operator: str, lines: Sequence[str]) -> str:
    """Encode a condition. Each line is a legacy operator, a #name and its :values, separated by spaces."""
    return f"{MARK}{conditional_operator}{LINE_END}{LINE_END.join(lines)}"


def write_lines(lines: Sequence[str]) -> str:
    """Encode an update or a projection. Lines are `ACTION #name [:value]` for updates, and `#name` otherwise."""
    return MARK + LINE_END.join(lines)


def read_condition(text: str, parameter: str) -> tuple[ConditionNode, tuple[Path, ...]]:
    """Decode a `write_condition` text into a condition and its paths. Raises ValidationException if malformed."""
    joined, *lines = text[1:].split(LINE_END)
    parts: list[ConditionNode] = []
    paths = []
    try:
        if not lines:
            raise ValueError("expected at least one condition")
        for line in lines:
            operator, name, *values = line.split()
            path = Path((name,))
            paths.append(path)
            parts.append(_CONDITIONS[operator](path, values))
        return (parts[0] if len(parts) == 1 else _JOINED[joined](tuple(parts))), tuple(paths)
    except (KeyError, IndexError, ValueError) as error:
        raise _malformed(parameter) from error


def read_update(text: str, parameter: str) -> tuple[UpdateAction, ...]:
    """Decode the actions of an update encoded by `write_lines`. Raises ValidationException if malformed."""
    actions = []
    try:
        for line in text[1:].split(LINE_END):
            action, name, *values = line.split()
            actions.append(_ACTIONS[action](Path((name,)), values))
    except (KeyError, IndexError, ValueError) as error:
        raise _malformed(parameter) from error
    return tuple(actions)


def read_projection(text: str) -> tuple[Path, ...]:
    return tuple([Path((name,)) for name in text[1:].split(LINE_END)])


def _malformed(parameter: str) -> DynamoError:
    return invalid_expression(parameter, f'Syntax error; token: "{MARK}", near: "{MARK}"')


def _comparison(operator: str) -> Callable[[Path, Sequence[str]], ConditionNode]:
    return lambda path, values: Comparison(operator, path, Value(values[0]))


def _call(function: str) -> Callable[[Path, Sequence[str]], ConditionNode]:
    return lambda path, values: Call(function, (path, *[Value(value) for value in values]))


_exists: Final = _call("attribute_exists")
_contains: Final = _call("contains")

_CONDITIONS: Final[Mapping[str, Callable[[Path, Sequence[str]], ConditionNode]]] = {
    "EQ": _comparison("="),
    # True for a missing attribute, like `<>`.
    "NE": _comparison("<>"),
    "LE": _comparison("<="),
    "LT": _comparison("<"),
    "GE": _comparison(">="),
    "GT": _comparison(">"),
    "NULL": _call("attribute_not_exists"),
    "NOT_NULL": _exists,
    "CONTAINS": _contains,
    # False for a missing attribute, unlike `NOT contains(...)`.
    "NOT_CONTAINS": lambda path, values: And((_exists(path, ()), Not(_contains(path, values)))),
    "BEGINS_WITH": _call("begins_with"),
    # The candidates are passed as one list value, so the text does not depend on their number.
    "IN": lambda path, values: In(path, (Value(values[0]),), is_listed=True),
    "BETWEEN": lambda path, values: Between(path, Value(values[0]), Value(values[1])),
}
_ACTIONS: Final[Mapping[str, Callable[[Path, Sequence[str]], UpdateAction]]] = {
    "SET": lambda path, values: SetAction(path, Value(values[0])),
    "REMOVE": lambda path, _values: RemoveAction(path),
    "ADD": lambda path, values: AddAction(path, Value(values[0])),
    "DELETE": lambda path, values: DeleteAction(path, Value(values[0])),
}
