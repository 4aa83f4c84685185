"""Converts attribute values between decoded CBOR and DynamoDB JSON.

Decoding checks only what the protocol requires. Empty sets, duplicates, numbers out of range and deep nesting pass, so
that the engine refuses them with DynamoDB's messages. Encoding expects canonical values, as the engine returns them.
"""

from binascii import a2b_base64, b2a_base64
from typing import Any, Final

import cbor2

from dax.protocol.cbor import Tagged, expect
from dax.protocol.numbers import number_item, number_text
from dax.protocol.scanner import SET_TAGS
from dynamo.limits import NESTING_LEVELS_MAX
from dynamo.values import AttributeValue, Item

_SET_TYPES: Final = {tag: kind for kind, tag in SET_TAGS.items()}
# The engine rejects any value nested this deep, even in an operand. Cutting it off here bounds the recursion.
_CUT_OFF_LEVEL: Final = NESTING_LEVELS_MAX + 2


def json_value(item: Any, level: int = 1) -> AttributeValue:
    """The attribute value of a decoded item. Raises ProtocolError."""
    kind = type(item)
    if kind is str:
        return {"S": item}
    if kind is bytes:
        return {"B": base64_text(item)}
    if kind is bool:
        return {"BOOL": item}
    if item is None or level >= _CUT_OFF_LEVEL:
        return {"NULL": True}
    if kind is list:
        return {"L": [json_value(element, level + 1) for element in item]}
    if kind is dict:
        return {"M": json_map(item, level + 1)}
    if kind is Tagged and item.tag in _SET_TYPES:
        return _json_set(_SET_TYPES[item.tag], expect(item.content, list, "a set"))
    return {"N": number_text(item)}


def json_map(members: dict[Any, Any], level: int = 1) -> Item:
    """The attribute values of a decoded map, sorted by name because clients differ in their order."""
    names = sorted([expect(name, str, "an attribute name") for name in members])
    return {name: json_value(members[name], level) for name in names}


def cbor_value(value: AttributeValue) -> Any:
    """Convert a canonical attribute value to the object that cbor2 should encode."""
    ((kind, content),) = value.items()
    if kind == "S" or kind == "BOOL":
        return content
    if kind == "N":
        return number_item(content)
    if kind == "B":
        return a2b_base64(content)
    if kind == "M":
        return {name: cbor_value(member) for name, member in content.items()}
    if kind == "L":
        return [cbor_value(element) for element in content]
    if kind == "NULL":
        return None
    if kind == "NS":
        content = [number_item(element) for element in content]
    elif kind == "BS":
        content = [a2b_base64(element) for element in content]
    return cbor2.CBORTag(SET_TAGS[kind], content)


def base64_text(data: bytes) -> str:
    return b2a_base64(data, newline=False).decode()


def _json_set(kind: str, elements: list[Any]) -> AttributeValue:
    if kind == "SS":
        return {kind: [expect(element, str, "an element of a string set") for element in elements]}
    if kind == "NS":
        return {kind: [number_text(element) for element in elements]}
    return {kind: [base64_text(expect(element, bytes, "an element of a binary set")) for element in elements]}
