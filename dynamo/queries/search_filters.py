"""Decides which entries of a vector index satisfy the condition of a search."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from dynamo.values import Item


def entry_filter(expressions: Mapping[str, Any]) -> Callable[[Item], bool]:
    """Return the test for an entry's attributes. `expressions` is the JSON that the router sends with each page."""
    required = expressions["conditions"].items()
    return lambda item: bool(required <= item.items())
