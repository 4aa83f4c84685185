"""Syntax tree nodes of PartiQL statements. They are immutable, and can represent forms that DynamoDB rejects."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Expression:
    """The base class of expression nodes.

    `start` and `length` locate the token that error messages point to. `depth` is the height of the subtree, which is
    tracked because the tree is walked recursively.
    """

    start: int
    length: int
    depth: int = 1


@dataclass(frozen=True, slots=True)
class Literal(Expression):
    """A scalar literal. `kind` is S, N, BOOL, NULL or ION. A number's sign is part of `text`."""

    kind: str
    text: str


@dataclass(frozen=True, slots=True)
class Missing(Expression):
    """The MISSING keyword."""


@dataclass(frozen=True, slots=True)
class Parameter(Expression):
    """A `?` parameter. `index` is its zero-based position among the statement's parameters."""

    index: int


@dataclass(frozen=True, slots=True)
class Path(Expression):
    """A document path, such as a.b[3]. None stands for a wildcard ([*] or .*) or an invalid index."""

    elements: tuple[str | int | None, ...]


@dataclass(frozen=True, slots=True)
class Sequence(Expression):
    """A list ([...], or (...) after IN) or a bag (<<...>>). `kind` is "list" or "bag"."""

    kind: str
    items: tuple[Expression, ...]


@dataclass(frozen=True, slots=True)
class Struct(Expression):
    """A map literal, {...}. Its keys have not been validated."""

    members: tuple[tuple[Expression, Expression], ...]


@dataclass(frozen=True, slots=True)
class Operation(Expression):
    """A logical, comparison, BETWEEN, IN, LIKE or arithmetic operator with its operands."""

    operator: str
    operands: tuple[Expression, ...]


@dataclass(frozen=True, slots=True)
class IsType(Expression):
    subject: Expression
    type_name: str


@dataclass(frozen=True, slots=True)
class Call(Expression):
    """A function call. `name` is in lower case."""

    name: str
    arguments: tuple[Expression, ...]


@dataclass(frozen=True, slots=True)
class Source:
    """The table name, and optionally the index name, after FROM, INTO or UPDATE."""

    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Returning:
    """A RETURNING clause. `everything` selects ALL rather than MODIFIED, and `new` selects NEW rather than OLD."""

    everything: bool
    new: bool

    @property
    def text(self) -> str:
        return f"RETURNING {'ALL' if self.everything else 'MODIFIED'} {'NEW' if self.new else 'OLD'} *"


@dataclass(frozen=True, slots=True)
class OrderTerm:
    expression: Expression
    descending: bool


@dataclass(frozen=True, slots=True)
class SelectTree:
    """A SELECT statement. `projection` is None for `*`."""

    projection: tuple[Expression, ...] | None
    source: Source
    where: Expression | None
    order: tuple[OrderTerm, ...]


@dataclass(frozen=True, slots=True)
class InsertTree:
    source: Source
    value: Expression


@dataclass(frozen=True, slots=True)
class Assignment:
    """`SET path = value`, or `REMOVE path` if `value` is None."""

    path: Expression
    value: Expression | None


@dataclass(frozen=True, slots=True)
class UpdateTree:
    """An UPDATE statement, or the equivalent `FROM ... SET` form."""

    source: Source
    assignments: tuple[Assignment, ...]
    where: Expression | None
    returning: Returning | None


@dataclass(frozen=True, slots=True)
class DeleteTree:
    source: Source
    where: Expression | None
    returning: Returning | None


@dataclass(frozen=True, slots=True)
class ExistsTree:
    """`EXISTS(SELECT ...)` used as a statement."""

    select: SelectTree

    @property
    def source(self) -> Source:
        return self.select.source


StatementTree = SelectTree | InsertTree | UpdateTree | DeleteTree | ExistsTree
