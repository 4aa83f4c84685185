"""Compiled statements, which do not depend on parameter values or on the table's schema.

Invariant: statements are immutable and are compared by identity. Literals have the placeholders :0, :1, ... and
parameters have :p0, :p1, ... Conditions and paths use attribute names rather than #placeholders.
"""

from dataclasses import dataclass

from dynamo.expressions import Condition, Update
from dynamo.expressions.nodes import ConditionNode, Path, UpdateAction
from dynamo.values import AttributeValue, Item


def parameter_placeholder(index: int) -> str:
    return f":p{index}"


@dataclass(frozen=True, slots=True, eq=False)
class Filter:
    """A WHERE clause: its tree, plus the compiled condition and placeholders that each request is validated with."""

    node: ConditionNode
    condition: Condition
    names: dict[str, str]
    placeholders: tuple[str, ...]
    # The source text of each scalar literal, by placeholder.
    written: dict[str, str]


@dataclass(frozen=True, slots=True)
class Order:
    """One ORDER BY term. If it is not a plain name, `attribute` is None and `kind` names its expression type."""

    attribute: str | None
    kind: str
    descending: bool


@dataclass(frozen=True, slots=True)
class Column:
    """A projected path, and the name that its value has in the response."""

    path: Path
    name: str

    @property
    def attribute(self) -> str:
        """The top-level attribute that the path starts with."""
        head = self.path.elements[0]
        assert isinstance(head, str), "a document path starts with a name"
        return head


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class Statement:
    """The base class of compiled statements. `literals` are the values in the text, and must not be modified."""

    text: str
    table: str
    parameters: int
    literals: Item
    where: Filter | None = None


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class Select(Statement):
    """A SELECT statement. `columns` is None for `*`."""

    index: str | None
    columns: tuple[Column, ...] | None
    # Why the columns of an index are invalid. DynamoDB first checks that the index supports PartiQL.
    columns_error: str
    order: tuple[Order, ...]


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class Exists(Statement):
    """`EXISTS(SELECT ...)`, a condition check on one item in a write transaction."""

    index: str | None


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class Insert(Statement):
    """An INSERT statement. Each attribute's value is either a literal or the placeholder of a parameter."""

    attributes: tuple[tuple[str, AttributeValue | str], ...]
    # The source text of each scalar literal, by attribute name.
    written: dict[str, str]


@dataclass(frozen=True, slots=True)
class SetParameter:
    """A parameter of set_add or set_delete. If its value is not a set, the request fails with `error_message`."""

    placeholder: str
    error_message: str


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class UpdateStatement(Statement):
    """An UPDATE statement. `return_values` is the ReturnValues to pass to UpdateItem."""

    actions: tuple[UpdateAction, ...]
    update: Update
    names: dict[str, str]
    placeholders: tuple[str, ...]
    set_parameters: tuple[SetParameter, ...]
    return_values: str


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class Delete(Statement):
    """A DELETE statement. `return_values` is the ReturnValues to pass to DeleteItem."""

    return_values: str
