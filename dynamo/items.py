"""Canonicalises and measures an item or key, in a single pass if it has only a few strings and numbers.

Invariant: results and errors are the same as those of dynamo.values, which handles all other items.
"""

from typing import Any, Final

from dynamo import numbers
from dynamo.errors import DynamoError
from dynamo.limits import ATTRIBUTE_NAME_BYTES_MAX
from dynamo.values import Item, canonical_item, item_size

# Bounds the fast path, because no other thread can run during a compiled loop.
_FLAT_ATTRIBUTES_MAX: Final = 256


def measured_item(raw: dict[str, Any]) -> tuple[Item, int]:
    """Canonicalise an item in place, and return it with its size. Raises the same errors as `canonical_item`."""
    try:
        size = _flat_size(raw) if len(raw) <= _FLAT_ATTRIBUTES_MAX else 0
    except DynamoError:
        size = 0  # the slow path may have to report a different error first
    return raw, size or item_size(canonical_item(raw))


def _flat_size(raw: dict[str, Any]) -> int:
    """Return the size of an item that is already canonical and has only ASCII strings and numbers, or else 0."""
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
