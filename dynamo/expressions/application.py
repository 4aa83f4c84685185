"""Compiles updates into closures and applies them to items.

Invariants: every right-hand side sees the item as it was before the update, and the input item is never modified, so a
failed update changes nothing.
"""

from collections.abc import Mapping
from typing import NamedTuple, Protocol

from dynamo import numbers
from dynamo.errors import validation
from dynamo.expressions.compiled import CompiledAction, Lookup, Update, Updated
from dynamo.expressions.error_texts import (
    ATTRIBUTE_MISSING,
    ATTRIBUTE_TYPE_MISMATCH,
    ITEM_TOO_LARGE,
    NESTING_TOO_DEEP,
    OPERAND_TYPE_INCORRECT,
    document_path_required,
    function_misused,
    invalid_expression,
    operand_count,
)
from dynamo.expressions.nodes import (
    AddAction,
    Arithmetic,
    Call,
    DeleteAction,
    Operand,
    Path,
    RemoveAction,
    SetAction,
    UpdateAction,
)
from dynamo.expressions.paths import Change, ChangeTree, add_change, change_members, compile_path, resolve, select
from dynamo.limits import ITEM_BYTES_MAX, NESTING_LEVELS_MAX
from dynamo.values import AttributeValue, Item, item_size, ordered_elements, value_size

UPDATE = "UpdateExpression"

# These unions are built once, because AttributeUpdates can have thousands of actions.
_CREATING_ACTION = SetAction | AddAction
_ADD_OR_DELETE = AddAction | DeleteAction


class _Compute(Protocol):
    """A right-hand side of SET. It returns a value, or raises ValidationException if the item does not provide one."""

    def __call__(self, item: Item, names: Mapping[str, str], values: Item, /) -> AttributeValue: ...


def compile_update(
    nodes: tuple[UpdateAction, ...], placeholders: tuple[str, ...], calls: tuple[Call, ...], *, is_translated: bool
) -> Update:
    """Compile parsed actions. `placeholders` are in source order, and `calls` lists inner calls first.

    `is_translated` is true for a translation of AttributeUpdates, whose ADD also accepts lists.
    """
    rules = _ATTRIBUTE_UPDATES if is_translated else _UPDATE_EXPRESSION
    actions = tuple([_compile_action(node, rules) for node in nodes])
    return Update(
        actions=actions,
        flat=all(len(action.elements) == 1 for action in actions),
        creates_item=any(isinstance(node, _CREATING_ACTION) for node in nodes),
        paths=tuple(node.path for node in nodes),
        placeholders=placeholders,
        calls=calls,
        arithmetic=tuple(
            node.value for node in nodes if isinstance(node, SetAction) and isinstance(node.value, Arithmetic)
        ),
        operators=tuple([node for node in nodes if isinstance(node, _ADD_OR_DELETE)]),
        nodes=nodes,
        names=frozenset(placeholder for placeholder in placeholders if placeholder[0] == "#"),
        values=frozenset(placeholder for placeholder in placeholders if placeholder[0] == ":"),
    )


def apply_compiled(
    update: Update, item: Item, names: Mapping[str, str], values: Item, *, want_updated: bool, exists: bool
) -> Updated:
    """Apply an update to `item`. Raises ValidationException, or KeyError for an undefined placeholder."""
    changed = _apply_flat(update, item, names, values) if update.flat else None
    if changed is None:
        changed = _apply_nested(update, item, names, values, exists=exists)
    if not want_updated:
        return Updated(changed, {}, {})
    # DynamoDB reads the same paths from the old and the new item. After REMOVE l[0], it returns the new l[0].
    paths = [resolve(path.elements, names) for path in update.paths]
    return Updated(changed, select(item, paths), select(changed, paths))


def _apply_flat(update: Update, item: Item, names: Mapping[str, str], values: Item) -> Item:
    """Apply an update that changes only top-level attributes."""
    changed = dict(item)
    # The item's own values are within the nesting limit, so only a value from the request can exceed it.
    may_be_too_deep = any(_nesting_depth(operand) > NESTING_LEVELS_MAX for operand in values.values())
    growth_bytes = written_bytes = 0
    for action in update.actions:
        name = names[action.head] if action.head_is_placeholder else action.head
        value = action.compute(item, names, values)
        old = changed.get(name)
        if old is not None:
            growth_bytes -= value_size(old)
        if value is None:
            changed.pop(name, None)
            continue
        if may_be_too_deep and _nesting_depth(value) > NESTING_LEVELS_MAX:
            raise validation(NESTING_TOO_DEEP)
        size_bytes = value_size(value)
        written_bytes = _add_written(written_bytes, size_bytes)
        growth_bytes += size_bytes
        if old is None:
            growth_bytes += len(name.encode())
        changed[name] = value
    # An item that did not grow cannot exceed the limit, so counter updates usually skip measuring the item.
    if growth_bytes > 0 and item_size(changed) > ITEM_BYTES_MAX:
        raise validation(ITEM_TOO_LARGE)
    return changed


def _apply_nested(update: Update, item: Item, names: Mapping[str, str], values: Item, *, exists: bool) -> Item:
    """Apply an update with nested paths. All changes are computed from the old item and then made together."""
    tree: ChangeTree = {}
    written_bytes = 0
    for action in update.actions:
        if action.removes and not exists:
            # DynamoDB ignores REMOVE a.b if the item is missing, but rejects it if only attribute a is missing.
            continue
        elements = resolve(action.elements, names)
        value = action.compute(item, names, values)
        if value is not None:
            if len(elements) - 1 + _nesting_depth(value) > NESTING_LEVELS_MAX:
                raise validation(NESTING_TOO_DEEP)
            written_bytes = _add_written(written_bytes, value_size(value))
        add_change(tree, elements, Change(value))
    changed = change_members(item, tree)
    if item_size(changed) > ITEM_BYTES_MAX:
        raise validation(ITEM_TOO_LARGE)
    return changed


def _add_written(written_bytes: int, size_bytes: int) -> int:
    """Add a value's size to the bytes that an update has written. Raises ValidationException above the item limit.

    Checking after each value stops an update early if it copies a large value many times.
    """
    if written_bytes + size_bytes > ITEM_BYTES_MAX:
        raise validation(ITEM_TOO_LARGE)
    return written_bytes + size_bytes


def _nesting_depth(value: AttributeValue) -> int:
    """Return the number of nesting levels in a value, which is 1 for a scalar or a set."""
    ((kind, inner),) = value.items()
    if kind == "M":
        return 1 + max(map(_nesting_depth, inner.values()), default=0)
    if kind == "L":
        return 1 + max(map(_nesting_depth, inner), default=0)
    return 1


class _Rules(NamedTuple):
    """The rules for ADD and DELETE that differ between UpdateExpression and AttributeUpdates."""

    addable: frozenset[str]
    mismatch: str


_UPDATE_EXPRESSION = _Rules(frozenset({"N", "SS", "NS", "BS"}), OPERAND_TYPE_INCORRECT)
_ATTRIBUTE_UPDATES = _Rules(frozenset({"N", "SS", "NS", "BS", "L"}), ATTRIBUTE_TYPE_MISMATCH)


def _compile_action(node: UpdateAction, rules: _Rules) -> CompiledAction:
    elements = node.path.elements
    head = elements[0]
    if not isinstance(head, str):
        raise AssertionError("a document path starts with a name")
    compute: Lookup
    if isinstance(node, SetAction):
        compute = _arithmetic(node.value) if isinstance(node.value, Arithmetic) else _operand(node.value)
    elif isinstance(node, AddAction):
        compute = _addition(compile_path(elements), node.value.placeholder, rules)
    elif isinstance(node, DeleteAction):
        compute = _deletion(compile_path(elements), node.value.placeholder, rules)
    else:
        compute = _no_value
    return CompiledAction(elements, head, head[0] == "#", isinstance(node, RemoveAction), compute)


def _no_value(_item: Item, _names: Mapping[str, str], _values: Item) -> AttributeValue | None:
    return None


def _operand(operand: Operand) -> _Compute:
    """Compile an operand on the right-hand side of SET."""
    if isinstance(operand, Path):
        return _required(compile_path(operand.elements))
    if isinstance(operand, Call):
        if operand.function == "if_not_exists":
            return _if_not_exists(operand)
        if operand.function == "list_append":
            return _list_append(operand)
        return _invalid_operand(function_misused(operand.function))
    placeholder = operand.placeholder

    def bound(_item: Item, _names: Mapping[str, str], values: Item) -> AttributeValue:
        return values[placeholder]

    return bound


def _invalid_operand(detail: str) -> _Compute:
    """Compile an invalid operand into a function that raises, in case it is evaluated without being validated."""

    def refuse(_item: Item, _names: Mapping[str, str], _values: Item) -> AttributeValue:
        raise invalid_expression(UPDATE, detail)

    return refuse


def _required(path: Lookup) -> _Compute:
    def read(item: Item, names: Mapping[str, str], values: Item) -> AttributeValue:
        value = path(item, names, values)
        if value is None:
            raise validation(ATTRIBUTE_MISSING)
        return value

    return read


def _if_not_exists(call: Call) -> _Compute:
    """Compile nested if_not_exists calls into one loop, so that a long chain does not deepen the Python stack."""
    paths: list[Lookup] = []
    operand: Operand = call
    while isinstance(operand, Call) and operand.function == "if_not_exists":
        if len(operand.arguments) != 2:
            return _invalid_operand(operand_count("if_not_exists", len(operand.arguments)))
        path, operand = operand.arguments
        if not isinstance(path, Path):
            return _invalid_operand(document_path_required("if_not_exists"))
        paths.append(compile_path(path.elements))
    default = _invalid_operand(function_misused(operand.function)) if isinstance(operand, Call) else _operand(operand)
    tried = tuple(paths)

    def first_existing(item: Item, names: Mapping[str, str], values: Item) -> AttributeValue:
        for path in tried:
            value = path(item, names, values)
            if value is not None:
                return value
        return default(item, names, values)

    return first_existing


def _list_append(call: Call) -> _Compute:
    if len(call.arguments) != 2:
        return _invalid_operand(operand_count("list_append", len(call.arguments)))
    for argument in call.arguments:
        if isinstance(argument, Call) and argument.function != "if_not_exists":
            return _invalid_operand(function_misused(argument.function))
    first, second = map(_operand, call.arguments)

    def appended(item: Item, names: Mapping[str, str], values: Item) -> AttributeValue:
        left = first(item, names, values).get("L")
        right = second(item, names, values).get("L")
        if left is None or right is None:
            raise validation(OPERAND_TYPE_INCORRECT)
        return {"L": left + right}

    return appended


def _arithmetic(node: Arithmetic) -> _Compute:
    operate = numbers.add if node.operator == "+" else numbers.subtract
    first, second = _operand(node.left), _operand(node.right)

    def computed(item: Item, names: Mapping[str, str], values: Item) -> AttributeValue:
        left = first(item, names, values).get("N")
        right = second(item, names, values).get("N")
        if left is None or right is None:
            raise validation(OPERAND_TYPE_INCORRECT)
        return {"N": operate(left, right)}

    return computed


def _addition(path: Lookup, placeholder: str, rules: _Rules) -> Lookup:
    def added(item: Item, names: Mapping[str, str], values: Item) -> AttributeValue | None:
        operand = values[placeholder]
        old = path(item, names, values)
        ((kind, inner),) = operand.items()
        if kind not in rules.addable:
            raise validation(rules.mismatch)
        if old is None:
            return operand
        present = old.get(kind)
        if present is None:
            raise validation(rules.mismatch)
        if kind == "N":
            return {"N": numbers.add(present, inner)}
        if kind == "L":
            return {"L": present + inner}
        return {kind: ordered_elements(kind, {*present, *inner})}

    return added


def _deletion(path: Lookup, placeholder: str, rules: _Rules) -> Lookup:
    def deleted(item: Item, names: Mapping[str, str], values: Item) -> AttributeValue | None:
        operand = values[placeholder]
        old = path(item, names, values)
        ((kind, inner),) = operand.items()
        if kind not in ("SS", "NS", "BS"):
            raise validation(rules.mismatch)
        if old is None:
            return None
        present = old.get(kind)
        if present is None:
            raise validation(rules.mismatch)
        left = set(present).difference(inner)
        # Sets cannot be empty, so deleting the last element removes the attribute.
        return {kind: ordered_elements(kind, left)} if left else None

    return deleted
