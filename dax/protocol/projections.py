"""Encodes a projected item for the protocol: a map from each path's position to the value at that path.

The database returns a nested item whose lists hold only the selected elements, so the original list indexes are lost.
They need not be recovered, because the client also closes the gaps when it rebuilds a list. It is enough to assign the
elements, in order, to any of the requested indexes whose paths fit them.
"""

from collections.abc import Sequence
from typing import Any

from dax.protocol.values import cbor_value
from dynamo.values import AttributeValue, Item

DocumentPath = tuple[str | int, ...]
_Leaves = list[tuple[int, AttributeValue]]


class _Node:
    """A node in the trie of paths. `position` is the position of the path that ends here, or -1."""

    __slots__ = ("elements", "members", "position")

    def __init__(self) -> None:
        self.position = -1
        self.members: dict[str, _Node] = {}
        self.elements: dict[int, _Node] = {}


class Projection:
    """The paths of a ProjectionExpression that the engine has accepted."""

    def __init__(self, paths: Sequence[DocumentPath]) -> None:
        self._root = _Node()
        for position, path in enumerate(paths):
            node = self._root
            for part in path:
                if isinstance(part, str):
                    node = node.members.setdefault(part, _Node())
                else:
                    node = node.elements.setdefault(part, _Node())
            node.position = position

    def encode(self, item: Item) -> dict[int, Any]:
        """Convert an item that the engine has projected with these paths to the object that cbor2 should encode."""
        leaves = _leaves(self._root, {"M": item}) if item else []
        assert leaves is not None, "the item has parts that the projection does not name"
        return {position: cbor_value(value) for position, value in leaves}


def _leaves(node: _Node, value: AttributeValue) -> _Leaves | None:
    """Split `value` into the parts that the paths below `node` select, each with the position of its path.

    Returns None if those paths cannot have produced `value`. An empty map or list can be selected only by a path that
    ends at it.
    """
    if node.position >= 0:
        return [(node.position, value)]
    leaves: _Leaves = []
    if "M" in value:
        for name, member in value["M"].items():
            found = _leaves(node.members[name], member) if name in node.members else None
            if found is None:
                return None
            leaves += found
        return leaves or None
    if not value.get("L"):
        return None
    elements, taken = value["L"], 0
    for index in sorted(node.elements):
        found = _leaves(node.elements[index], elements[taken]) if taken < len(elements) else None
        if found is not None:
            leaves += found
            taken += 1
    return leaves if taken == len(elements) else None
