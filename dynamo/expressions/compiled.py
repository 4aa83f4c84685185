"""Compiled expressions, and the per-request Bindings that they are evaluated with.

Invariant: compiled expressions are immutable, cached and shared by concurrent requests. Everything that is specific to
a request is passed in Bindings.
"""

from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass

from dynamo.expressions.comparing import Memo
from dynamo.expressions.nodes import (
    AddAction,
    Arithmetic,
    Call,
    CheckedUnit,
    ConditionNode,
    DeleteAction,
    Path,
    PathElement,
    UpdateAction,
)
from dynamo.values import AttributeValue, Item

# (item, names, values) -> the value, or None if the item does not have it.
Lookup = Callable[[Item, Mapping[str, str], Item], AttributeValue | None]
# (item, bindings) -> whether the condition holds.
Test = Callable[[Item, "Bindings"], bool]

_NO_NAMES: Mapping[str, str] = {}
_NO_VALUES: Item = {}


class Bindings:
    """The ExpressionAttributeNames and canonical ExpressionAttributeValues of one request, plus evaluation caches.

    `memo` caches data about the current item, and dynamo.expressions.matches clears it. `sets` caches sets built from
    the request's names and values, and lasts for the whole request.
    """

    __slots__ = ("memo", "names", "sets", "values")

    def __init__(self, names: Mapping[str, str] | None, values: Item | None) -> None:
        self.names: Mapping[str, str] = _NO_NAMES if names is None else names
        self.values: Item = _NO_VALUES if values is None else values
        self.memo: Memo = {}
        self.sets: dict[object, frozenset[Hashable]] = {}


@dataclass(frozen=True, slots=True)
class Condition:
    """A compiled condition. `parameter` is the request member that error messages name."""

    parameter: str
    node: ConditionNode
    test: Test
    # The simple conditions that must be checked on every request. The others were checked during parsing.
    units: tuple[CheckedUnit, ...]
    # Every document path, in source order.
    paths: tuple[Path, ...]
    # Whether the expression contains a NOT.
    negates: bool
    names: frozenset[str]
    values: frozenset[str]
    # Whether the condition was translated from legacy parameters.
    is_translated: bool


@dataclass(frozen=True, slots=True)
class CompiledAction:
    """One action of an update. `compute` returns the new value at the path, or None to remove the value."""

    elements: tuple[PathElement, ...]
    head: str
    head_is_placeholder: bool
    # Whether this is a REMOVE, the only action that is skipped without checks if the item does not exist.
    removes: bool
    compute: Lookup


@dataclass(frozen=True, slots=True)
class Update:
    """A compiled update. The actions are in source order."""

    actions: tuple[CompiledAction, ...]
    # Whether every path is a top-level attribute.
    flat: bool
    # Whether the update creates a missing item. False if it has only REMOVE and DELETE actions.
    creates_item: bool
    paths: tuple[Path, ...]
    # Used for validation: placeholders in source order, calls (inner first), and nodes with operand types to check.
    placeholders: tuple[str, ...]
    calls: tuple[Call, ...]
    arithmetic: tuple[Arithmetic, ...]
    operators: tuple[AddAction | DeleteAction, ...]
    nodes: tuple[UpdateAction, ...]
    names: frozenset[str]
    values: frozenset[str]


# Compared by identity, so that it can be a key in Bindings.sets.
@dataclass(frozen=True, slots=True, eq=False)
class Projection:
    """A compiled projection. The paths are in source order."""

    paths: tuple[Path, ...]
    # Whether every path is a single name or #placeholder.
    is_flat: bool
    # The attribute names if every path is a single name and none is a placeholder. Otherwise empty.
    flat: tuple[str, ...]
    placeholders: tuple[str, ...]
    names: frozenset[str]


@dataclass(frozen=True, slots=True)
class Updated:
    """The result of an update. `updated_old` and `updated_new` hold the values at the updated paths."""

    item: Item
    updated_old: Item
    updated_new: Item
