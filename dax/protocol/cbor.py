"""Decodes and encodes sequences of CBOR items with cbor2, and checks the types of decoded items.

Invariant: cbor2 decodes only bytes that the scanner has accepted, and its errors are raised as ProtocolError.
"""

from collections.abc import Sequence
from typing import Any, Final

import cbor2

from dax.protocol.errors import ProtocolError
from dax.protocol.limits import ITEMS_MAX, NESTING_LEVELS_MAX
from dax.protocol.scanner import DECIMAL_TAG, LIST_INDEX_TAG, SET_TAGS, Scanner, read_head
from runtime.cbor import decode

SUCCESS: Final = b"\x80"

_OPEN_ARRAY: Final = b"\x9f"
_BREAK: Final = b"\xff"
_TYPE_NAMES: Final[dict[type, str]] = {
    bool: "a boolean",
    int: "an integer",
    bytes: "a byte string",
    str: "text",
    list: "an array",
    dict: "a map",
}


class Tagged:
    """A decoded decimal, set or list index. Its content has not been checked."""

    __slots__ = ("content", "tag")

    def __init__(self, tag: int, content: Any) -> None:
        self.tag = tag
        self.content = content


def _tag_decoder(tag: int) -> Any:
    return lambda content, _is_immutable: Tagged(tag, content)


# Decimals also stay Tagged, because cbor2 would build a Decimal from a mantissa of any size.
_TAG_DECODERS: Final = {tag: _tag_decoder(tag) for tag in (DECIMAL_TAG, LIST_INDEX_TAG, *SET_TAGS.values())}


class Decoder:
    """Decodes the byte strings of one request that contain CBOR. They share one limit on the number of items."""

    __slots__ = ("_items_left",)

    def __init__(self) -> None:
        self._items_left = ITEMS_MAX

    @property
    def items(self) -> int:
        """How many items have been decoded."""
        return ITEMS_MAX - self._items_left

    def sequence(self, data: bytes) -> list[Any]:
        array = b"".join((_OPEN_ARRAY, data, _BREAK))
        if self._end_of_first(array) != len(array):
            raise ProtocolError("invalid CBOR: unexpected break")
        items: list[Any] = _loads(array)
        return items

    def first(self, data: bytes) -> tuple[Any, int]:
        """The first item in `data`, and where it ends."""
        end = self._end_of_first(data)
        return _loads(data[:end]), end

    def only(self, data: bytes) -> Any:
        """The one item in `data`."""
        item, end = self.first(data)
        if end != len(data):
            raise ProtocolError("a byte string has more bytes after its CBOR item")
        return item

    def _end_of_first(self, data: bytes) -> int:
        scanner = Scanner(0, 1, self._items_left)
        if not scanner.advance(data, len(data)):
            raise ProtocolError("a byte string ends within a CBOR item")
        self._items_left = scanner.items_left
        return scanner.end


def decode_scanned(data: bytes) -> list[Any]:
    """The items in bytes that the scanner has accepted, or that this package has encoded."""
    items: list[Any] = _loads(b"".join((_OPEN_ARRAY, data, _BREAK)))
    return items


def encode_sequence(items: Sequence[Any]) -> bytes:
    """Encode items as a CBOR sequence, with the shortest heads and definite lengths."""
    array = cbor2.dumps(items)
    return array[read_head(array, 0)[2] :]


def expect[T](item: object, kind: type[T], what: str) -> T:
    """Return `item` if it has exactly the type `kind`. Otherwise, raise a ProtocolError that names `what`."""
    if type(item) is not kind:
        raise ProtocolError(f"{what} must be {_TYPE_NAMES[kind]}")
    return item


def optional[T](item: object, kind: type[T], what: str) -> T | None:
    """Like `expect`, but also accepts None."""
    return None if item is None else expect(item, kind, what)


def name_of(item: object, what: str) -> str:
    """A name that is sent as UTF-8 in a byte string, or as text."""
    if type(item) is str:
        return item
    try:
        return expect(item, bytes, what).decode()
    except UnicodeDecodeError as error:
        raise ProtocolError(f"{what} must be UTF-8") from error


def _loads(data: bytes) -> Any:
    try:
        # One level for the array around a sequence, and one for the innermost item.
        return decode(data, _TAG_DECODERS, NESTING_LEVELS_MAX + 2, keys_are_checked=True)
    except cbor2.CBORDecodeError as error:
        raise ProtocolError(f"invalid CBOR: {error}") from error
