"""An item or key of a request, made canonical and measured: in one pass when it is a few texts and numbers.

Called by the router. Invariant: the same result and the same errors as dynamo.values, which gets all other items.
"""

from __future__ import annotations

from typing import Any, Final

from dynamo import numbers
from dynamo.errors import DynamoError
from dynamo.limits import ATTRIBUTE_NAME_BYTES_MAX
from dynamo.values import Item, canonical_item, item_size

# No other thread runs during a compiled loop.
_FLAT_ATTRIBUTES_MAX: Final = 256


def measured_item(raw: dict[str, Any]) -> tuple[Item, int]:
    """The canonical item, made in place, and its size. Raises as `canonical_item` does."""
    try:
        size = _flat_size(raw) if len(raw) <= _FLAT_ATTRIBUTES_MAX else 0
    except DynamoError:
        size = 0  # another fault may have to be told first
    return raw, size or item_size(canonical_item(raw))


def _flat_size(raw: dict[str, Any]) -> int:
    """The size of what is canonical already and has nothing but ASCII texts and numbers; else 0."""
    size = 0
    for name, value in raw.items():
        if not (name.isascii() and 0 < len(name) <= ATTRIBUTE_NAME_BYTES_MAX):
            return 0
        if not isinstance(value, dict) or len(value) != 1:
            return 0
        text, number = value.get("S"), value.get("N")
        if isinstance(text, str) and text.isascii():
            size += len(name) + len(text)
        elif isinstance(number, str) and numbers.normalize(number) == number:
            size += len(name) + numbers.size_bytes(number)
        else:
            return 0
    return size
