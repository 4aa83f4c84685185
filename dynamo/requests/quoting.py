"""Quotes parts of a request in error messages, as DynamoDB's Java code prints them.

Invariant: a quoted collection is cut off after a fixed length, because a batch can contain megabytes of items.
"""

from collections.abc import Iterable, Iterator
from typing import Any, Final

import orjson

from dynamo.requests.differences import QUOTED_MEMBERS
from dynamo.requests.model import Shape

_CHARACTERS_MAX: Final = 16_384
_VALUE: Final = Shape("AttributeValue", "AttributeValue")
_ITEM: Final = Shape("AttributeMap", "AttributeMap")
_TEXT: Final = Shape("String", "String")
_VALUE_MEMBERS: Final = {
    "M": _ITEM,
    "L": Shape("List", "List", element=_VALUE),
    **dict.fromkeys(("SS", "NS", "BS"), Shape("List", "List", element=_TEXT)),
}
_BUCKETS_MIN: Final = 16


def as_json(value: Any) -> str:
    try:
        return _cut_off([orjson.dumps(value).decode()], "...}")
    except orjson.JSONEncodeError:
        return "{...}"  # nested too deeply to be printed


def as_java(shape: Shape, value: Any) -> str:
    """Format `value` like `[a, b]`, `{k=v}` or `KeySchemaElement(attributeName=pk, keyType=HASH)`."""
    if isinstance(value, str):
        return value
    return _cut_off(_pieces(shape, value), "...]" if isinstance(value, list) else "...}")


def as_java_set(names: Iterable[str]) -> str:
    """Format a few names like `[sk, pk]`, in the order of a Java HashSet."""
    listed, buckets = list(names), _BUCKETS_MIN
    while 4 * len(listed) > 3 * buckets:
        buckets *= 2
    return f"[{', '.join(sorted(listed, key=lambda name: _java_hash(name) % buckets))}]"


def _java_hash(name: str) -> int:
    code = 0
    for unit in memoryview(name.encode("utf-16", "surrogatepass")).cast("H")[1:]:
        code = (31 * code + unit) & 0xFFFFFFFF
    return code ^ (code >> 16)


def _cut_off(pieces: Iterable[str], ending: str) -> str:
    text = ""
    for piece in pieces:
        text += piece
        if len(text) > _CHARACTERS_MAX:
            return text[:_CHARACTERS_MAX] + ending
    return text


def _pieces(shape: Shape, value: Any) -> Iterator[str]:
    parts: Iterable[tuple[str, Shape, Any]]
    if shape is _TEXT and isinstance(value, list | dict):
        yield "..."  # a member whose type was not checked, and which can be nested to any depth
        return
    if isinstance(value, list):
        opening, closing = "[", "]"
        parts = (("", shape.element or _TEXT, element) for element in value)
    elif not isinstance(value, dict):
        yield value if isinstance(value, str) else orjson.dumps(value).decode()
        return
    elif shape.kind in ("Structure", "AttributeValue"):
        opening, closing = f"{shape.name}(", ")"
        shapes = {member.name: member.shape for member in shape.members} or _VALUE_MEMBERS
        names = QUOTED_MEMBERS.get(shape.name, shapes)
        parts = ((f"{name[0].lower()}{name[1:]}=", shapes.get(name, _TEXT), value.get(name)) for name in names)
    else:
        opening, closing = "{", "}"
        parts = ((f"{name}=", shape.element or _VALUE, element) for name, element in value.items())
    yield opening
    for number, (label, inner_shape, inner) in enumerate(parts):
        yield f", {label}" if number else label
        yield from _pieces(inner_shape, inner)
    yield closing
