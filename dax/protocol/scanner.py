"""Finds where CBOR items end, and checks their structure against the limits, without decoding them.

The protocol has no frames and cbor2 cannot resume, so the reader needs this to delimit requests. It also guards cbor2:
bytes that pass contain only the protocol's tags, and no map keys that can collide. Each byte is visited at most once.
"""

from typing import Final

from dax.protocol.errors import ProtocolError
from dax.protocol.limits import INTEGER_KEYS_MAX, ITEMS_MAX, NESTING_LEVELS_MAX

# The major types of RFC 8949.
UNSIGNED: Final = 0
NEGATIVE: Final = 1
BYTES: Final = 2
TEXT: Final = 3
ARRAY: Final = 4
MAP: Final = 5
TAG: Final = 6
SIMPLE: Final = 7

DECIMAL_TAG: Final = 4
SET_TAGS: Final = {"SS": 3321, "NS": 3322, "BS": 3323}
LIST_INDEX_TAG: Final = 3324
_BIGNUM_TAGS: Final = (2, 3)
_TAGS: Final = frozenset({*_BIGNUM_TAGS, DECIMAL_TAG, *SET_TAGS.values(), LIST_INDEX_TAG})
# False, true, null, and floats of the three sizes.
_SIMPLE_VALUES: Final = frozenset(b"\xf4\xf5\xf6\xf9\xfa\xfb")
_BREAK: Final = 0xFF

INDEFINITE: Final = -1
# An indefinite container counts down from here. It never reaches zero, and is even where a map expects a key.
_UNTIL_BREAK: Final = -2


def read_head(data: bytes | bytearray, at: int) -> tuple[int, int, int]:
    """Parse the CBOR head at `at` into its major type, argument and end. An incomplete head ends beyond `data`."""
    if at >= len(data):
        return UNSIGNED, 0, at + 1
    major, info = data[at] >> 5, data[at] & 31
    if info < 24:
        return major, info, at + 1
    if info < 28:
        end = at + 1 + (1 << (info - 24))
        return major, int.from_bytes(data[at + 1 : end]), end
    if info == 31 and major not in (UNSIGNED, NEGATIVE, TAG):
        return major, INDEFINITE, at + 1
    raise ProtocolError(f"invalid CBOR: initial byte 0x{data[at]:02x}")


class Scanner:
    """A resumable scan over `count` consecutive CBOR items."""

    __slots__ = ("_is_map", "_left", "_outer", "end", "items_left")

    def __init__(self, start: int, count: int, items_max: int = ITEMS_MAX) -> None:
        # Where the next head starts. It is beyond the data while a string is incomplete.
        self.end = start
        self.items_left = items_max
        # The number of items still expected in the innermost open container. `_outer` has the enclosing containers.
        self._left = count
        self._is_map = False
        self._outer: list[tuple[int, bool]] = []

    def advance(self, data: bytes | bytearray, end_max: int, step_items: int = ITEMS_MAX + 1) -> bool:
        """Scan at most `step_items` more items, and return whether all are complete. They then end at `self.end`.

        Raises ProtocolError as soon as it is certain that they cannot end by `end_max`.
        """
        at, left, is_map, outer, items_left = self.end, self._left, self._is_map, self._outer, self.items_left
        size, pause_at = len(data), items_left - step_items
        while left and at < size and items_left > pause_at:
            initial = data[at]
            major, argument, end = initial >> 5, initial & 31, at + 1
            if argument >= 24:
                major, argument, end = read_head(data, at)
                if end > size:
                    break
            if initial == _BREAK:
                if left > 0 or (is_map and left & 1):
                    raise ProtocolError("invalid CBOR: unexpected break")
                left = 0
            else:
                if is_map and not left & 1 and major != TEXT and (major != UNSIGNED or argument >= INTEGER_KEYS_MAX):
                    raise ProtocolError("a map key is neither text nor a small integer")
                left -= 1
                items_left -= 1
                if major == SIMPLE:
                    if initial not in _SIMPLE_VALUES:
                        raise ProtocolError(f"the CBOR simple value {argument} is not part of the protocol")
                elif major >= ARRAY or argument == INDEFINITE:
                    outer.append((left, is_map))
                    left, is_map = _content_count(major, argument, len(outer)), major == MAP
                elif major >= BYTES:
                    end += argument
            # Each missing item takes at least one byte.
            if end > end_max or end + left > end_max:
                raise ProtocolError("the input declares more bytes than are allowed")
            if items_left < 0 or left > items_left:
                raise ProtocolError(f"the request has more than {ITEMS_MAX} CBOR items")
            at = end
            while not left and outer:
                left, is_map = outer.pop()
        self.end, self._left, self._is_map, self.items_left = at, left, is_map, items_left
        return not left and at <= size


def _content_count(major: int, argument: int, level: int) -> int:
    """The number of items in a container that opens at this nesting level."""
    if level > NESTING_LEVELS_MAX:
        raise ProtocolError(f"CBOR items are nested deeper than {NESTING_LEVELS_MAX} levels")
    if major == TAG:
        if argument not in _TAGS:
            raise ProtocolError(f"the CBOR tag {argument} is not part of the protocol")
        return 1
    if argument == INDEFINITE:
        return _UNTIL_BREAK
    return 2 * argument if major == MAP else argument
