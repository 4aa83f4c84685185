"""Syntax tree nodes of expressions.

Invariant: nodes are immutable and placeholders stay unresolved, because one tree is shared by requests with different
ExpressionAttributeNames and ExpressionAttributeValues.
"""

from dataclasses import dataclass

# A name, a #placeholder of a name (a bare name cannot begin with #), or a list index.
PathElement = str | int


@dataclass(frozen=True, slots=True)
class Path:
    """A document path, such as a.#b[3]. The first element is never an index."""

    elements: tuple[PathElement, ...]


@dataclass(frozen=True, slots=True)
class Value:
    """A value placeholder, including its leading colon."""

    placeholder: str


@dataclass(frozen=True, slots=True)
class Call:
    function: str
    arguments: tuple[Operand, ...]


Operand = Path | Value | Call


@dataclass(frozen=True, slots=True)
class Comparison:
    """`left operator right`, where the operator is one of = <> < <= > >=."""

    operator: str
    left: Operand
    right: Operand


@dataclass(frozen=True, slots=True)
class Between:
    """`subject BETWEEN low AND high`. Both bounds are inclusive."""

    subject: Operand
    low: Operand
    high: Operand


@dataclass(frozen=True, slots=True)
class In:
    subject: Operand
    candidates: tuple[Operand, ...]
    # If true, the only candidate is a list value, and the subject is compared with its elements.
    is_listed: bool = False


SimpleCondition = Comparison | Between | In | Call


@dataclass(frozen=True, slots=True)
class And:
    """A conjunction, evaluated from left to right."""

    parts: tuple[ConditionNode, ...]


@dataclass(frozen=True, slots=True)
class Or:
    """A disjunction, evaluated from left to right."""

    parts: tuple[ConditionNode, ...]


@dataclass(frozen=True, slots=True)
class Not:
    part: ConditionNode


ConditionNode = SimpleCondition | And | Or | Not


@dataclass(frozen=True, slots=True)
class CheckedUnit:
    """A simple condition, with the data needed to validate it against a request.

    `placeholders` are its #names and :values in source order. `calls` are its function calls, inner calls first.
    """

    node: SimpleCondition
    placeholders: tuple[str, ...]
    calls: tuple[Call, ...]


@dataclass(frozen=True, slots=True)
class Arithmetic:
    operator: str
    left: Operand
    right: Operand


@dataclass(frozen=True, slots=True)
class SetAction:
    path: Path
    value: Operand | Arithmetic


@dataclass(frozen=True, slots=True)
class RemoveAction:
    path: Path


@dataclass(frozen=True, slots=True)
class AddAction:
    """`ADD path :value`, which is numeric addition or set union."""

    path: Path
    value: Value


@dataclass(frozen=True, slots=True)
class DeleteAction:
    """`DELETE path :value`, which is set difference."""

    path: Path
    value: Value


UpdateAction = SetAction | RemoveAction | AddAction | DeleteAction


# The comparator that means the same once the operands are swapped. `<>` is left out, because it selects no range.
MIRRORED = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}


def paths_of(node: SimpleCondition) -> list[Path]:
    """Return the document paths in a simple condition, in source order."""
    # Reversed, because the list is used as a stack.
    pending = list(reversed(operands_of(node)))
    paths = []
    while pending:
        operand = pending.pop()
        if isinstance(operand, Path):
            paths.append(operand)
        elif isinstance(operand, Call):
            pending.extend(reversed(operand.arguments))
    return paths


def operands_of(node: SimpleCondition) -> tuple[Operand, ...]:
    """Return the operands of a simple condition, or the arguments of a call, in source order."""
    if isinstance(node, Comparison):
        return (node.left, node.right)
    if isinstance(node, Between):
        return (node.subject, node.low, node.high)
    if isinstance(node, In):
        return (node.subject, *node.candidates)
    return node.arguments
