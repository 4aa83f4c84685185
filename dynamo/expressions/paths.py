"""Reads, selects and changes the values at document paths.

Invariant: an item is never modified in place. Only the containers along the changed paths are copied, and the old and
new item share everything else.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from dynamo.errors import validation
from dynamo.expressions.compiled import Lookup
from dynamo.expressions.error_texts import DOCUMENT_PATH_INVALID, PATHS_OVERLAP
from dynamo.expressions.nodes import PathElement
from dynamo.values import AttributeValue, Item


class Change:
    """A leaf of a ChangeTree. `value` is the new value, or None to remove the existing one."""

    __slots__ = ("value",)

    def __init__(self, value: AttributeValue | None) -> None:
        self.value = value


# A trie of path elements, stored as nested dictionaries. Each path ends in a Change.
ChangeTree = dict[PathElement, Any]


def compile_path(elements: tuple[PathElement, ...]) -> Lookup:
    """Return a function that reads the value at a path. Top-level attributes have a faster implementation."""
    head = elements[0]
    if not isinstance(head, str):
        raise AssertionError("a document path starts with a name")
    if len(elements) > 1:
        return _compile_nested(head, elements[1:])
    if head[0] == "#":

        def by_placeholder(item: Item, names: Mapping[str, str], _values: Item) -> AttributeValue | None:
            return item.get(names[head])

        return by_placeholder

    def by_name(item: Item, _names: Mapping[str, str], _values: Item) -> AttributeValue | None:
        return item.get(head)

    return by_name


def _compile_nested(head: str, rest: tuple[PathElement, ...]) -> Lookup:
    head_is_placeholder = head[0] == "#"

    def nested(item: Item, names: Mapping[str, str], _values: Item) -> AttributeValue | None:
        value = item.get(names[head] if head_is_placeholder else head)
        for element in rest:
            if value is None:
                return None
            if isinstance(element, int):
                elements = value.get("L")
                value = elements[element] if elements is not None and element < len(elements) else None
            else:
                name = names[element] if element[0] == "#" else element
                members = value.get("M")
                value = None if members is None else members.get(name)
        return value

    return nested


def resolve(elements: tuple[PathElement, ...], names: Mapping[str, str]) -> tuple[PathElement, ...]:
    """Replace the #placeholders in a path. Raises KeyError for the first one that is not in `names`."""
    return tuple(
        [names[element] if isinstance(element, str) and element[0] == "#" else element for element in elements]
    )


def format_path(elements: tuple[PathElement, ...]) -> str:
    """Format a resolved path as error messages show it. For example, a.b[3] becomes [a, b, [3]]."""
    return f"[{', '.join(f'[{element}]' if isinstance(element, int) else element for element in elements)}]"


def add_change(tree: ChangeTree, elements: tuple[PathElement, ...], change: Change) -> None:
    """Add a change at the given path to `tree`.

    Raises ValidationException if the path overlaps one that is already in the tree. Validation normally rejects this
    earlier, with the exact message. This check ensures that an unvalidated update cannot lose a change.
    """
    node = tree
    for element in elements[:-1]:
        node = node.setdefault(element, {})
        if isinstance(node, Change):
            raise validation(PATHS_OVERLAP)
    if elements[-1] in node:
        raise validation(PATHS_OVERLAP)
    node[elements[-1]] = change


def change_members(members: Item, tree: ChangeTree) -> Item:
    """Return a copy of an item's attributes, or of a map's members, with the changes in `tree` applied.

    Raises ValidationException if a path passes through a value that is missing or has the wrong type.
    """
    changed = dict(members)
    for name, change in tree.items():
        if not isinstance(name, str):
            raise validation(DOCUMENT_PATH_INVALID)
        if not isinstance(change, Change):
            changed[name] = _change_value(members.get(name), change)
        elif change.value is None:
            changed.pop(name, None)
        else:
            changed[name] = change.value
    return changed


def _change_value(value: AttributeValue | None, tree: ChangeTree) -> AttributeValue:
    """Return a copy of a map or list value with the changes in `tree` applied."""
    if value is not None:
        members = value.get("M")
        if members is not None:
            return {"M": change_members(members, tree)}
        elements = value.get("L")
        if elements is not None:
            return {"L": _change_elements(elements, tree)}
    raise validation(DOCUMENT_PATH_INVALID)


def _change_elements(elements: list[AttributeValue], tree: ChangeTree) -> list[AttributeValue]:
    """Return a copy of a list with the changes in `tree` applied.

    Every index refers to the old list. Values at indexes past its end are appended in index order.
    """
    changed = list(elements)
    appended: list[AttributeValue] = []
    removed: list[int] = []
    for index in sorted(_indexes(tree)):
        change = tree[index]
        if index < len(elements):
            if not isinstance(change, Change):
                changed[index] = _change_value(elements[index], change)
            elif change.value is None:
                removed.append(index)
            else:
                changed[index] = change.value
        elif not isinstance(change, Change):
            raise validation(DOCUMENT_PATH_INVALID)
        elif change.value is not None:
            appended.append(change.value)
    for index in reversed(removed):
        del changed[index]
    changed.extend(appended)
    return changed


def _indexes(tree: ChangeTree) -> list[int]:
    """Return the keys of a tree that applies to a list. Raises ValidationException if any key is a name."""
    indexes = [index for index in tree if isinstance(index, int)]
    if len(indexes) != len(tree):
        raise validation(DOCUMENT_PATH_INVALID)
    return indexes


def select(item: Item, paths: Iterable[tuple[PathElement, ...]]) -> Item:
    """Return the parts of an item at the resolved paths, nested as in the item. List elements keep their order.

    Missing paths are omitted, and so are containers that would be left empty.
    """
    tree: ChangeTree = {}
    for elements in paths:
        add_change(tree, elements, _CHOSEN)
    return _select_members(item, tree)


_CHOSEN = Change(None)


def _select_members(members: Item, tree: ChangeTree) -> Item:
    selected: Item = {}
    for name, below in tree.items():
        value = members.get(name) if isinstance(name, str) else None
        if value is not None:
            part = value if below is _CHOSEN else _select_value(value, below)
            if part is not None:
                selected[str(name)] = part
    return selected


def _select_value(value: AttributeValue, tree: ChangeTree) -> AttributeValue | None:
    """Return the parts of a map or list that `tree` selects, or None if it selects nothing."""
    members = value.get("M")
    if members is not None:
        chosen_members = _select_members(members, tree)
        return {"M": chosen_members} if chosen_members else None
    elements = value.get("L")
    if elements is None:
        return None
    chosen: list[AttributeValue] = []
    for index in sorted(index for index in tree if isinstance(index, int)):
        if index < len(elements):
            below = tree[index]
            part = elements[index] if below is _CHOSEN else _select_value(elements[index], below)
            if part is not None:
                chosen.append(part)
    return {"L": chosen} if chosen else None
