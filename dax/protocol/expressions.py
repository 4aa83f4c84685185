"""Converts the expression trees that clients send back into DynamoDB's expression text.

Invariants: the text has the tree's operators and operands in the tree's order, and parentheses only where precedence
needs them, so it does not depend on how a client groups a chain of AND or OR. Errors that text can express, such as a
misplaced function, are printed for the engine to report. No function recurses on the input.
"""

from collections.abc import Mapping
from typing import Any, Final

from dax.protocol.cbor import Decoder, Tagged, expect
from dax.protocol.errors import ProtocolError
from dax.protocol.numbers import integer_text
from dax.protocol.placeholders import NAME, Placeholders, Token
from dax.protocol.projections import DocumentPath
from dax.protocol.scanner import LIST_INDEX_TAG
from dynamo.expressions.error_texts import invalid_expression
from dynamo.limits import EXPRESSION_BYTES_MAX

CONDITION: Final = "ConditionExpression"
FILTER: Final = "FilterExpression"
KEY_CONDITION: Final = "KeyConditionExpression"
PROJECTION: Final = "ProjectionExpression"
UPDATE: Final = "UpdateExpression"

_FORMAT_VERSION: Final = 1

_COMPARATORS: Final = {0: "=", 1: "<>", 2: "<", 3: ">=", 4: ">", 5: "<="}
_AND: Final = 6
_OR: Final = 7
_NOT: Final = 8
_BETWEEN: Final = 9
_IN: Final = 10
_FUNCTIONS: Final = {
    11: "attribute_exists",
    12: "attribute_not_exists",
    13: "attribute_type",
    14: "begins_with",
    15: "contains",
    16: "size",
    23: "if_not_exists",
    24: "list_append",
}
_VARIABLE: Final = 17
_PATH: Final = 18
_SECTIONS: Final = {19: "SET", 20: "ADD", 21: "DELETE", 22: "REMOVE"}
_ARITHMETIC: Final = {25: "+", 26: "-"}

# The syntactic positions of a node. The first three are in conditions, from the lowest precedence to the highest.
_ALTERNATIVE: Final = 0
_TERM: Final = 1
_NEGATED: Final = 2
_OPERAND: Final = 3
_ASSIGNED: Final = 4
_TARGET: Final = 5

# What remains to be printed: literal text, or a node and its place.
_Step = str | tuple[Any, int]


def expression_members(compiled: Mapping[str, bytes], decoder: Decoder) -> dict[str, Any]:
    """Convert compiled expressions, keyed by parameter name, into DynamoDB request members. Raises ProtocolError."""
    if not compiled:
        return {}
    placeholders = Placeholders()
    expressions: dict[str, list[Token]] = {}
    for parameter in sorted(compiled):
        if not compiled[parameter]:
            # The Python client sends an empty condition as it is. The engine refuses it with DynamoDB's message.
            expressions[parameter] = []
            continue
        tree, values = _unpacked(compiled[parameter], parameter, decoder)
        if parameter == PROJECTION:
            steps = _listed(expect(tree, list, "a projection"), _TARGET)
        elif parameter == UPDATE:
            steps = _update_steps(expect(tree, list, "an update"))
        else:
            steps = [(tree, _ALTERNATIVE)]
        expressions[parameter] = _tokens(steps, [placeholders.value_token(value) for value in values])
    return placeholders.members(expressions)


def projection_paths(compiled: bytes) -> list[DocumentPath]:
    """The paths of a compiled projection, in order. Raises ProtocolError."""
    tree, _ = _unpacked(compiled, PROJECTION, Decoder())
    return [_path(_split(node)[1]) for node in expect(tree, list, "a projection")]


def _unpacked(compiled: bytes, parameter: str, decoder: Decoder) -> tuple[Any, list[Any]]:
    """The tree of a compiled expression, and the values that it refers to."""
    version, parts = _split(decoder.only(compiled))
    if version != _FORMAT_VERSION:
        raise ProtocolError(f"the {parameter} is compiled in an unknown format")
    if parameter == PROJECTION:
        return _exactly(1, parts)[0], []
    tree, values = _exactly(2, parts)
    # No expression within the size limit can use this many values, and preparing them would take seconds.
    if len(expect(values, list, "the values of an expression")) > EXPRESSION_BYTES_MAX:
        raise invalid_expression(parameter, "Expression size has exceeded the maximum allowed size;")
    return tree, values


def _tokens(steps: list[_Step], values: list[Token]) -> list[Token]:
    tokens: list[Token] = []
    pending = steps[::-1]
    while pending:
        step = pending.pop()
        if isinstance(step, str):
            tokens.append(step)
            continue
        node, place = step
        opcode, operands = _split(node)
        if opcode == _PATH and place >= _OPERAND:
            tokens += _path_tokens(_path(operands))
        elif opcode == _VARIABLE and place in (_OPERAND, _ASSIGNED):
            number = expect(_exactly(1, operands)[0], int, "the number of a value")
            if not 0 <= number < len(values):
                raise ProtocolError("an expression refers to a value that it does not have")
            tokens.append(values[number])
        else:
            pending += _steps(opcode, operands, place)[::-1]
    return tokens


def _steps(opcode: int, operands: list[Any], place: int) -> list[_Step]:
    """Return the steps that print a function or an operator."""
    if opcode in _FUNCTIONS and place != _TARGET:
        return [_FUNCTIONS[opcode], "(", *_listed(operands, _OPERAND), ")"]
    if opcode in _ARITHMETIC and place == _ASSIGNED:
        return _infix(_ARITHMETIC[opcode], operands, _OPERAND)
    if place >= _OPERAND:
        raise _misplaced()
    if opcode in _COMPARATORS:
        return _infix(_COMPARATORS[opcode], operands, _OPERAND)
    if opcode in (_AND, _OR):
        own_place = _TERM if opcode == _AND else _ALTERNATIVE
        steps = _infix("AND" if opcode == _AND else "OR", operands, own_place)
        return ["(", *steps, ")"] if place > own_place else steps
    if opcode == _NOT:
        return ["NOT", (_exactly(1, operands)[0], _NEGATED)]
    if opcode == _BETWEEN:
        subject, *bounds = _exactly(3, operands)
        return [(subject, _OPERAND), "BETWEEN", *_infix("AND", bounds, _OPERAND)]
    if opcode == _IN:
        subject, candidates = _exactly(2, operands)
        return [(subject, _OPERAND), "IN", "(", *_listed(expect(candidates, list, "the list of IN"), _OPERAND), ")"]
    raise _misplaced()


def _update_steps(actions: list[Any]) -> list[_Step]:
    steps: list[_Step] = []
    previous = ""
    for action in actions:
        opcode, operands = _split(action)
        if opcode not in _SECTIONS:
            raise _misplaced()
        section = _SECTIONS[opcode]
        steps.append("," if section == previous else section)
        previous = section
        steps.append((_exactly(1 if section == "REMOVE" else 2, operands)[0], _TARGET))
        if section == "SET":
            steps += ["=", (operands[1], _ASSIGNED)]
        elif section != "REMOVE":
            steps.append((operands[1], _OPERAND))
    return steps


def _infix(operator: str, operands: list[Any], place: int) -> list[_Step]:
    left, right = _exactly(2, operands)
    return [(left, place), operator, (right, place)]


def _listed(nodes: list[Any], place: int) -> list[_Step]:
    steps: list[_Step] = []
    for node in nodes:
        steps += [",", (node, place)]
    return steps[1:]


def _path(parts: list[Any]) -> DocumentPath:
    if not parts or type(parts[0]) is not str:
        raise ProtocolError("a document path must start with an attribute name")
    return tuple([part if type(part) is str else _list_index(part) for part in parts])


def _path_tokens(path: DocumentPath) -> list[Token]:
    tokens: list[Token] = []
    for part in path:
        tokens += [".", (NAME, part)] if isinstance(part, str) else [f"[{part}]"]
    return tokens[1:]


def _list_index(part: object) -> int:
    if type(part) is not Tagged or part.tag != LIST_INDEX_TAG or integer_text(part.content)[0] == "-":
        raise ProtocolError("a part of a document path is neither a name nor a list index")
    index: int = part.content
    return index


def _split(node: object) -> tuple[int, list[Any]]:
    """The opcode and the operands of a node."""
    if type(node) is not list or not node or type(node[0]) is not int:
        raise ProtocolError("a node of an expression must be an array that starts with an integer")
    return node[0], node[1:]


def _exactly(count: int, operands: list[Any]) -> list[Any]:
    if len(operands) != count:
        raise ProtocolError(f"a node of an expression has {len(operands)} operands instead of {count}")
    return operands


def _misplaced() -> ProtocolError:
    return ProtocolError("an expression has an unknown or misplaced operator")
