"""Validation, canonical form, size and comparison of attribute values and items in DynamoDB JSON.

Invariant: a canonical value has exactly one type member, no unknown members, canonical numbers and sets without
duplicates, so stored JSON can be copied into a response unchanged. As in DynamoDB, a wrong JSON type anywhere in a map
is reported before any invalid content.
"""

import json
from binascii import a2b_base64
from collections.abc import Callable, Iterable
from contextlib import suppress
from decimal import Decimal
from typing import Any, Final

import orjson

from dynamo import numbers
from dynamo.errors import INVALID_PARAMETER, DynamoError, invalid_parameter, validation
from dynamo.json_types import check_attribute_map, check_attribute_value, check_base64
from dynamo.limits import ATTRIBUTE_NAME_BYTES_MAX, ITEM_BYTES_MAX, NESTING_LEVELS_MAX
from dynamo.numbers import normalize
from dynamo.wording import TwoWordings

AttributeValue = dict[str, Any]
Item = dict[str, AttributeValue]

encode_item: Final[Callable[[Item], bytes]] = orjson.dumps

# A name of up to this many characters always fits (4 bytes per character at most), so it need not be encoded.
_SURELY_SHORT_CHARACTERS = ATTRIBUTE_NAME_BYTES_MAX // 4

_EMPTY = "Supplied AttributeValue is empty, must contain exactly one of the supported datatypes"
_SEVERAL = (
    "Supplied AttributeValue has more than one datatypes set, must contain exactly one of the supported datatypes"
)
_TOO_DEEP = (
    "Nesting Levels have exceeded supported limits: Attributes in the item have nested levels beyond supported limit"
)


def decode_item(encoded: bytes) -> Item:
    item: Item = orjson.loads(encoded)
    return item


def canonical_item(raw: object) -> Item:
    """Validate a parsed JSON map of attribute values, canonicalise it in place, and return it.

    Raises SerializationException for a wrong JSON type anywhere in the map, or else ValidationException. `raw` must
    not be used after an error.
    """
    if type(raw) is not dict:
        check_attribute_map(raw)
        raise AssertionError("check_attribute_map accepts dictionaries only")
    try:
        for name, value in raw.items():
            if not 0 < len(name) <= _SURELY_SHORT_CHARACTERS:
                check_name(name)
            # Strings and numbers are the most common values, so they are handled inline to save a call.
            if type(value) is dict and len(value) == 1:
                if type(value.get("S")) is str:
                    continue
                inner = value.get("N")
                if type(inner) is str:
                    number = normalize(inner)
                    if number is not inner:
                        value["N"] = number
                    continue
            replaced = _canonical(value, 1)
            if replaced is not value:
                raw[name] = replaced
    except DynamoError as error:
        raise _first_error(raw, error) from None
    return raw


def canonical_value(value: object) -> AttributeValue:
    """Validate and canonicalise one parsed JSON attribute value, in place where possible.

    Raises the same errors as `canonical_item`, and `value` must not be used after an error.
    """
    try:
        return _canonical(value, 1)
    except DynamoError:
        check_attribute_value(value)
        raise


def value_size(value: AttributeValue) -> int:
    """Return the size of a canonical value in bytes (developer guide, "DynamoDB item sizes and formats")."""
    for kind, inner in value.items():
        if kind == "S":
            return len(inner) if inner.isascii() else len(inner.encode())
        if kind == "N":
            return numbers.size_bytes(inner)
        if kind == "B":
            return _decoded_bytes(inner)
        if kind == "M":
            return 3 + len(inner) + item_size(inner)
        if kind == "L":
            return 3 + len(inner) + _elements_size(inner)
        if kind == "SS":
            return sum(len(element.encode()) for element in inner)
        if kind == "NS":
            return sum(map(numbers.size_bytes, inner))
        if kind == "BS":
            return sum(map(_decoded_bytes, inner))
    return 1  # BOOL and NULL


def _elements_size(elements: list[AttributeValue]) -> int:
    # A list of numbers, such as a vector, is measured without a call of `value_size` for each element.
    if elements and "N" in elements[0]:
        with suppress(KeyError):
            return sum([numbers.size_bytes(element["N"]) for element in elements])
    return sum(map(value_size, elements))


def item_size(item: Item) -> int:
    """Return the size of a canonical item in bytes: its attribute names in UTF-8 plus its values."""
    total = 0
    for name, value in item.items():
        total += len(name) if name.isascii() else len(name.encode())
        text = value.get("S")
        if text is not None and text.isascii():
            total += len(text)
        else:
            total += value_size(value)
    return total


def compare_values(left: AttributeValue, right: AttributeValue) -> int | None:
    """Compare two canonical values, and return -1, 0 or 1. Return None unless both are S, both N or both B.

    Strings are ordered by UTF-8 bytes, numbers by value, and binary values by unsigned bytes.
    """
    (kind,) = left
    inner, other = left[kind], right.get(kind)
    if other is None:
        return None
    if kind == "N":
        return numbers.compare(inner, other)
    if kind == "B":
        inner, other = a2b_base64(inner), a2b_base64(other)
    elif kind != "S":
        return None
    # Python orders strings by code point, which is the same as UTF-8 byte order.
    if inner == other:
        return 0
    return -1 if inner < other else 1


def equal_values(left: AttributeValue, right: AttributeValue) -> bool:
    """Whether two canonical values are deeply equal. Order matters in lists, but not in sets or maps."""
    if left == right:
        return True
    (kind,) = left
    other = right.get(kind)
    if other is None:
        return False
    inner = left[kind]
    if kind == "M":
        return inner.keys() == other.keys() and all(equal_values(inner[name], other[name]) for name in inner)
    if kind == "L":
        return len(inner) == len(other) and all(map(equal_values, inner, other, strict=True))
    if kind in ("SS", "NS", "BS"):
        return set(inner) == set(other)
    return False


def check_name(name: str) -> None:
    """Raise ValidationException if an attribute name is empty or too long."""
    if not name:
        raise validation("Empty attribute name")
    if len(name) > _SURELY_SHORT_CHARACTERS and len(name.encode()) > ATTRIBUTE_NAME_BYTES_MAX:
        raise validation("Attribute name is too large, must be less than 65536 bytes")


def ordered_elements(kind: str, elements: Iterable[str]) -> list[str]:
    """Sort the elements of a set as DynamoDB returns them: strings and binary values by bytes, numbers by value."""
    if kind == "SS":
        return sorted(elements)
    return sorted(elements, key=Decimal if kind == "NS" else a2b_base64)


def _first_error(raw: dict[str, Any], error: DynamoError) -> DynamoError:
    """Return or raise the error that DynamoDB reports first: a wrong JSON type, then an empty name, then `error`."""
    check_attribute_map(raw)
    if "" in raw:
        return validation("Empty attribute name")
    return error


def _canonical(value: Any, level: int) -> AttributeValue:
    """Canonicalise one value at nesting level `level`. A top-level attribute is at level 1."""
    if type(value) is not dict:
        check_attribute_value(value)
        raise TwoWordings(_EMPTY, None)  # the value is JSON null
    if level > NESTING_LEVELS_MAX:
        raise validation(_TOO_DEEP)
    if len(value) != 1:
        return _canonical_of_several(value, level)
    ((kind, inner),) = value.items()
    canonical = _CANONICAL_BY_KIND.get(kind)
    if canonical is None or inner is None:
        raise TwoWordings(_EMPTY, None)
    replaced = canonical(inner, level)
    if replaced is not inner:
        value[kind] = replaced
    return value


def _canonical_of_several(value: dict[str, Any], level: int) -> AttributeValue:
    """Canonicalise a value with zero or several members. Exactly one member must be known and not null."""
    members = {kind: inner for kind, inner in value.items() if inner is not None and kind in _CANONICAL_BY_KIND}
    if not members:
        raise TwoWordings(_EMPTY, None)
    # Like DynamoDB, validate the content before the number of members.
    checked = {kind: _CANONICAL_BY_KIND[kind](inner, level) for kind, inner in members.items()}
    if len(checked) > 1:
        raise TwoWordings(_SEVERAL, None)
    return checked


def _string(inner: Any, _level: int) -> str:
    if type(inner) is not str:
        check_attribute_value({"S": inner})
    text: str = inner
    return text


def _number(inner: Any, _level: int) -> str:
    if type(inner) is not str:
        check_attribute_value({"N": inner})
    return normalize(inner)


def _binary(inner: Any, _level: int) -> str:
    """Return a base64 string unchanged, after checking that its encoding is canonical."""
    if type(inner) is not str:
        check_attribute_value({"B": inner})
    text: str = inner
    check_base64(text)
    return text


def _boolean(inner: Any, _level: int) -> bool:
    if type(inner) is bool:
        return inner
    check_attribute_value({"BOOL": inner})
    word: str = inner
    return word.lower() == "true"


def _null(inner: Any, level: int) -> bool:
    if inner is True or _boolean(inner, level):
        return True
    raise invalid_parameter("Null attribute value types must have the value of true")


def _string_set(inner: Any, _level: int) -> list[str]:
    elements = _elements("SS", inner)
    if not elements:
        raise invalid_parameter("An string set  may not be empty")
    if None in elements:
        raise invalid_parameter("An string set may not have a null string as a member")
    if len(set(elements)) != len(elements):
        raise _duplicates("SS", elements, " contains duplicates.", ", ")
    return _ordered("SS", elements)


def _number_set(inner: Any, _level: int) -> list[str]:
    elements = _elements("NS", inner)
    if not elements:
        raise invalid_parameter("An number set  may not be empty")
    if None in elements:
        raise invalid_parameter("Numeric sets may not contain null")
    canonical = [normalize(element) for element in elements]
    if len(set(canonical)) != len(canonical):
        text = "Input collection contains duplicates"
        raise TwoWordings(text, f"{INVALID_PARAMETER}{text}.")
    return _ordered("NS", canonical)


def _binary_set(inner: Any, level: int) -> list[str]:
    elements = _elements("BS", inner)
    if not elements:
        raise invalid_parameter("Binary sets should not be empty")
    if None in elements:
        raise invalid_parameter("Binary sets may not contain null or empty values")
    for element in elements:
        _binary(element, level)
    if len(set(elements)) != len(elements):
        raise _duplicates("BS", elements, "of type BS contains duplicates.", ",")
    return _ordered("BS", elements)


def _duplicates(kind: str, elements: list[str], ending: str, separator: str) -> DynamoError:
    """Return the error for a set with duplicates.

    DynamoDB's newer wording quotes the elements, and sorts the elements that precede the first duplicate.
    """
    seen: set[str] = set()
    for element in elements:
        if element in seen:
            break
        seen.add(element)
    listed = _ordered(kind, elements[: len(seen)]) + elements[len(seen) :]
    quoted = json.dumps(listed, ensure_ascii=False, separators=(separator, ":"))
    opening = f"{INVALID_PARAMETER}Input collection "
    return TwoWordings(f"{opening}[{', '.join(elements)}]{ending}", f"{opening}{quoted}{ending}")


def _ordered(kind: str, elements: list[str]) -> list[str]:
    # Skip sorting a set with more than ITEM_BYTES_MAX elements, because such a set can never be stored.
    return ordered_elements(kind, elements) if 1 < len(elements) <= ITEM_BYTES_MAX else elements


def _elements(kind: str, inner: Any) -> list[Any]:
    """Check that `inner` is a list of strings or nulls, and return it."""
    if type(inner) is not list or not all(type(element) is str for element in inner):
        check_attribute_value({kind: inner})
    elements: list[Any] = inner
    return elements


def _list(inner: Any, level: int) -> list[AttributeValue]:
    if type(inner) is not list:
        check_attribute_value({"L": inner})
    elements: list[Any] = inner
    may_nest = level < NESTING_LEVELS_MAX
    for index, element in enumerate(elements):
        # A vector has thousands of numbers, so they are handled inline.
        if may_nest and type(element) is dict and len(element) == 1 and type(text := element.get("N")) is str:
            element["N"] = normalize(text)
            continue
        replaced = _canonical(element, level + 1)
        if replaced is not element:
            elements[index] = replaced
    return elements


def _map(inner: Any, level: int) -> Item:
    if type(inner) is not dict:
        check_attribute_value({"M": inner})
    members: dict[str, Any] = inner
    for name, element in members.items():
        if not 0 < len(name) <= _SURELY_SHORT_CHARACTERS:
            check_name(name)
        replaced = _canonical(element, level + 1)
        if replaced is not element:
            members[name] = replaced
    return members


_CANONICAL_BY_KIND: Final[dict[str, Callable[[Any, int], Any]]] = {
    "S": _string,
    "N": _number,
    "B": _binary,
    "BOOL": _boolean,
    "NULL": _null,
    "SS": _string_set,
    "NS": _number_set,
    "BS": _binary_set,
    "L": _list,
    "M": _map,
}


def _decoded_bytes(text: str) -> int:
    """Return the decoded length of a canonical base64 string, without decoding it."""
    return len(text) // 4 * 3 - text.count("=", -2)
