"""Embeds a serialized message as a field of another message, which is cheaper than copying it with protobuf. Pure.

Concatenating serialized messages merges them, so framed fields can simply be joined.
"""

from typing import Final

_LENGTH_DELIMITED: Final = 2
_HEADS_MAX: Final = 4096
_heads: Final[dict[int, bytes]] = {}


def framed(field_number: int, encoded: bytes) -> bytes:
    """Return the encoding of a message whose only field is `encoded`. The field number must be below 16."""
    key = len(encoded) << 4 | field_number
    head = _heads.get(key)
    if head is None:
        if len(_heads) >= _HEADS_MAX:
            _heads.clear()
        head = _heads[key] = _head(field_number, len(encoded))
    return head + encoded


def _head(field_number: int, length: int) -> bytes:
    """Return the tag and the varint length ("Length-Delimited Records" in protobuf's encoding guide)."""
    head = [field_number << 3 | _LENGTH_DELIMITED]
    while length >= 0x80:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*head, length])
