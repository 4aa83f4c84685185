"""Checks JSON types, and builds DynamoDB's SerializationException messages for values of the wrong type.

Except for `check_base64`, typical requests never reach this code, so it favours clarity over speed. The messages come
from DynamoDB responses recorded by the dynalite test suite. An unexpected JSON array gets an error without a message.
"""

from binascii import Error as Base64Error
from binascii import a2b_base64, b2a_base64
from collections.abc import Mapping
from typing import Final

from dynamo.errors import DynamoError, serialization

STRUCTURE_FOUND = "Start of structure or map found where not expected"
UNEXPECTED_FIELD = "Unexpected field type"
UNEXPECTED_VALUE = "Unexpected value type in payload"

_BASE64_ALPHABET = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/=")

# Deeper values are rejected for their nesting, so their types do not matter. This bounds the recursion.
_CHECKED_LEVELS_MAX = 64

_MEMBER_KIND: Final = {
    "S": "String",
    "N": "String",
    "B": "Blob",
    "BOOL": "Boolean",
    "NULL": "Boolean",
}
_SET_KIND: Final = {"SS": "String", "NS": "String", "BS": "Blob"}


def scalar_error(value: object, kind: str) -> DynamoError:
    """Return the error for `value` when a scalar of `kind`, such as String, Long or Blob, was expected."""
    if isinstance(value, dict):
        return serialization(STRUCTURE_FOUND)
    if isinstance(value, list):
        return serialization()
    if kind == "Blob":
        return serialization("only base-64-encoded strings are convertible to bytes")
    if kind == "Boolean" and isinstance(value, str):
        return serialization("Unexpected token received from parser")
    return serialization(f"{_token(value)} cannot be converted to {kind}")


def list_error(value: object) -> DynamoError:
    return serialization(STRUCTURE_FOUND if isinstance(value, dict) else UNEXPECTED_FIELD)


def map_error(value: object) -> DynamoError:
    return structure_error(value, is_element=False)


def structure_error(value: object, *, is_element: bool) -> DynamoError:
    """Return the error for `value` when a structure was expected. `is_element` is true inside a list or map."""
    if isinstance(value, list):
        return serialization()
    return serialization(UNEXPECTED_VALUE if is_element else UNEXPECTED_FIELD)


def check_scalar(value: object, kind: str) -> None:
    """Raise SerializationException unless `value` can be read as `kind`."""
    if kind in ("String", "Blob"):
        accepted = isinstance(value, str)
    elif kind == "Boolean":
        # DynamoDB also accepts "true" and "false" as strings.
        accepted = isinstance(value, bool) or (isinstance(value, str) and value.lower() in ("true", "false"))
    else:
        accepted = isinstance(value, int | float) and not isinstance(value, bool)
    if not accepted:
        raise scalar_error(value, kind)
    if kind == "Blob" and isinstance(value, str):
        check_base64(value)


def check_base64(text: str) -> None:
    """Raise SerializationException unless `text` is canonical base64."""
    try:
        a2b_base64(text, strict_mode=True)
        # The unused bits of the last group must be zero. Otherwise two strings would encode the same bytes.
        tail = text[-4:]
        canonical = text[-1:] != "=" or b2a_base64(a2b_base64(tail), newline=False).decode() == tail
    except Base64Error, ValueError:
        canonical = False
    if not canonical:
        raise _base64_error(text)


def check_attribute_map(value: object) -> None:
    """Raise SerializationException unless `value` is a map of attribute values with correct JSON types throughout."""
    if not isinstance(value, dict):
        raise map_error(value)
    _check_map(value, 1)


def check_attribute_value(value: object, level: int = 1, *, is_element: bool = True) -> None:
    """Raise SerializationException unless `value` is an AttributeValue with correct JSON types throughout."""
    if value is None or level > _CHECKED_LEVELS_MAX:
        return
    if not isinstance(value, dict):
        raise structure_error(value, is_element=is_element)
    for kind, inner in value.items():
        if inner is None:
            continue
        if kind in _MEMBER_KIND:
            check_scalar(inner, _MEMBER_KIND[kind])
        elif kind in _SET_KIND:
            if not isinstance(inner, list):
                raise list_error(inner)
            for element in inner:
                if element is not None:
                    check_scalar(element, _SET_KIND[kind])
        elif kind == "L":
            if not isinstance(inner, list):
                raise list_error(inner)
            for element in inner:
                check_attribute_value(element, level + 1)
        elif kind == "M":
            if not isinstance(inner, dict):
                raise map_error(inner)
            _check_map(inner, level + 1)


def _check_map(value: Mapping[object, object], level: int) -> None:
    for element in value.values():
        check_attribute_value(element, level)


def _token(value: object) -> str:
    if isinstance(value, bool):
        return "TRUE_VALUE" if value else "FALSE_VALUE"
    if isinstance(value, int):
        return "NUMBER_VALUE"
    if isinstance(value, float):
        return "DECIMAL_VALUE"
    return "STRING_VALUE"


def _base64_error(text: str) -> DynamoError:
    if len(text) % 4:
        return serialization(f"Base64 encoded length is expected a multiple of 4 bytes but found: {len(text)}")
    for character in text:
        if character not in _BASE64_ALPHABET:
            return serialization(f"Invalid Base64 character: '{character}'")
    return serialization("Invalid last non-pad Base64 character dectected")
