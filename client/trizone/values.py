"""Converts plain Python values to and from DynamoDB JSON.

Invariant: a stored value is read back as an equal value of the same kind. Floats, which DynamoDB cannot store exactly,
are rejected instead of rounded.

| Python | DynamoDB |
|---|---|
| str, bytes, bool, None | S, B, BOOL, NULL |
| int, Decimal | N; whole numbers are read back as int |
| list or tuple, dict | L, M |
| set of str, of numbers, of bytes | SS, NS, BS |
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any

# An attribute value in DynamoDB JSON, such as {"S": "text"}.
Encoded = dict[str, Any]
Item = dict[str, Any]


def encode_item(item: Mapping[str, Any]) -> dict[str, Encoded]:
    """Encode an item or a key. Raises TypeError for a value that DynamoDB cannot store."""
    return {name: encode(value) for name, value in item.items()}


def decode_item(encoded: Mapping[str, Encoded]) -> Item:
    """Decode an item to plain Python values."""
    return {name: decode(value) for name, value in encoded.items()}


def encode(value: Any) -> Encoded:
    """Encode one value. Raises TypeError if DynamoDB cannot store it. Hot path."""
    encoder = _ENCODERS.get(type(value))
    if encoder is not None:
        return encoder(value)
    for kind, encoder in _ENCODERS.items():
        if isinstance(value, kind):
            return encoder(value)
    if isinstance(value, float):
        advice = f"use decimal.Decimal({str(value)!r}), or trizone.vector(...) for a list of floats"
        raise TypeError(f"{value!r} is a float, which is not exact; {advice}")
    raise TypeError(f"DynamoDB does not support the type {type(value).__name__}: {value!r}")


def decode(encoded: Encoded) -> Any:
    """Decode one value. Hot path."""
    ((kind, value),) = encoded.items()
    if kind == "S" or kind == "BOOL":
        return value
    return _DECODERS[kind](value)


def _encode_set(members: set[Any] | frozenset[Any]) -> Encoded:
    encoded = [encode(member) for member in members]
    kinds = {kind for member in encoded for kind in member}
    if not encoded:
        raise TypeError("DynamoDB does not support empty sets; omit the attribute instead")
    if len(kinds) > 1 or not kinds <= {"S", "N", "B"}:
        raise TypeError("the members of a set must be all strings, all numbers or all bytes")
    (kind,) = kinds
    return {f"{kind}S": [member[kind] for member in encoded]}


def _encode_bytes(value: bytes) -> Encoded:
    return {"B": b64encode(value).decode("ascii")}


def _encode_list(values: list[Any] | tuple[Any, ...]) -> Encoded:
    return {"L": [encode(value) for value in values]}


# Subclasses are matched in this order, so bool must precede int.
_ENCODERS: dict[type, Callable[[Any], Encoded]] = {
    str: lambda value: {"S": value},
    bool: lambda value: {"BOOL": value},
    int: lambda value: {"N": str(int(value))},
    Decimal: lambda value: {"N": str(value)},
    dict: lambda value: {"M": encode_item(value)},
    list: _encode_list,
    tuple: _encode_list,
    bytes: _encode_bytes,
    bytearray: _encode_bytes,
    memoryview: _encode_bytes,
    set: _encode_set,
    frozenset: _encode_set,
    type(None): lambda _: {"NULL": True},
}


def _decode_number(text: str) -> int | Decimal:
    try:
        return int(text)
    except ValueError:
        return Decimal(text)


_DECODERS: dict[str, Callable[[Any], Any]] = {
    "N": _decode_number,
    "B": b64decode,
    "M": decode_item,
    "L": lambda values: [decode(value) for value in values],
    "NULL": lambda _: None,
    "SS": set,
    "NS": lambda texts: {_decode_number(text) for text in texts},
    "BS": lambda texts: {b64decode(text) for text in texts},
}
