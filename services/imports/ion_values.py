"""Converts Ion values into records of DynamoDB JSON. This is the only module that uses amazon.ion.

Invariant: a value for which DynamoDB has no type is a fault, and is never converted into a similar type.
"""

import io
import re
from base64 import b64encode
from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Any, Final

from amazon.ion import simpleion  # type: ignore[import-untyped]

from dynamo.limits import NESTING_LEVELS_MAX
from dynamo.values import AttributeValue
from services.imports.entries import Entry, InputFault, Place

_SETS: Final = {f"$dynamodb_{kind}": kind for kind in ("SS", "NS", "BS")}
_BARE_TYPES: Final = {str: "STRING", bool: "BOOL", int: "INT", float: "FLOAT", Decimal: "DECIMAL", bytes: "BLOB"}
# The library's C parser misreads the field name "$4" as symbol number 4. The Python parser is correct, but slow.
_MISREAD_NAME: Final = re.compile(r"""(?:"|''')\$[0-9]+(?:"|''')\s*:""")
_EXPLAINED_CHARACTERS_MAX: Final = 4096
# Far larger than any DynamoDB number. Converting a huge integer to decimal digits would take minutes.
_INTEGER_BITS_MAX: Final = 1024
_BUFFER_BYTES_MIN: Final = 4096


class NotIon(Exception):
    """The input is not valid Ion. `offset` is the position of the error, or 0 if it is unknown."""

    def __init__(self, reason: str, offset: int = 0) -> None:
        super().__init__(f"not valid Ion: {reason}")
        self.offset = offset


class _InvalidValue(Exception):
    attribute: str | None = None


def parse_binary(data: bytes) -> list[Any]:
    """Parse all top-level values of binary Ion. Raises NotIon."""
    try:
        # Avoid the C parser: one wrong byte in a symbol table makes it loop forever, which hangs the whole worker.
        return list(simpleion.load_python(io.BytesIO(data), single_value=False))
    except Exception as error:
        raise NotIon(str(error)) from error


def _parse_in_c(data: bytes) -> list[Any]:
    model, size = simpleion.IonPyValueModel.MAY_BE_BARE, len(data) + _BUFFER_BYTES_MIN
    try:
        return list(simpleion.loads(data, single_value=False, text_buffer_size_limit=size, value_model=model))
    except Exception as error:
        # Invalid input can also raise errors from the decimal, datetime and codecs modules.
        raise NotIon(str(error).strip().removeprefix("IERR_").replace("_", " ").lower()) from error


def parse_text(text: str) -> list[Any]:
    """Parse all top-level values of text Ion. Raises NotIon."""
    refusal = None
    # Without its C parser, the library needs a string, because it would treat each UTF-8 byte as a character.
    if simpleion.c_ext and not _MISREAD_NAME.search(text):
        try:
            return _parse_in_c(text.encode())
        except NotIon as error:
            # Only the slow Python parser reports the error's position, so short texts are parsed again with it.
            if len(text) > _EXPLAINED_CHARACTERS_MAX:
                raise
            refusal = error
    try:
        values = list(simpleion.load_python(io.StringIO(text, newline=""), single_value=False))
    except Exception as error:
        if found := re.search(r"at position ([0-9]+)", str(error)):
            offset = max(0, int(found[1]) - 1)
            raise NotIon(f"unexpected {text[offset : offset + 1]!r}", offset) from error
        raise refusal or NotIon(str(error)) from error
    if refusal:
        raise refusal
    return values


def entry_of(value: Any, place: Place, text: str = "") -> Entry | InputFault:
    """Convert a top-level Ion value into an entry, or into a fault if DynamoDB cannot represent it."""
    entry = Entry(place, {}, text)
    try:
        for name, member in _fields(value):
            if name in ("Item", "ExpressionAttributeValues"):
                entry.members[name] = _attributes(member, 0)
            elif name == "ExpressionAttributeNames":
                entry.members[name] = {alias: _string(one) for alias, one in _fields(member)}
            else:
                entry.members[name] = _string(member) if name == "ConditionExpression" else None
    except _InvalidValue as error:
        return entry.fault(str(error), error.attribute)
    return entry


def _type_of(value: Any) -> str:
    if bare := _BARE_TYPES.get(type(value)):
        return bare
    if value is None or isinstance(value, simpleion.IonPyNull):
        return "NULL"
    if isinstance(value, Mapping):
        return "STRUCT"
    return (
        str(value.ion_type.name) if hasattr(value, "ion_type") else type(value).__name__.removesuffix("Token").upper()
    )


def _string(value: Any) -> str:
    if _type_of(value) != "STRING":
        raise _InvalidValue("a condition and its attribute names must be strings")
    return str(value)


def _fields(value: Any) -> Iterator[tuple[str, Any]]:
    if (kind := _type_of(value)) != "STRUCT":
        raise _InvalidValue(f'expected a struct but found {kind.lower()}; a record looks like {{Item:{{id:"a"}}}}')
    seen = set()
    for name, member in value.items():
        if not name or name in seen:
            raise _InvalidValue(f"duplicate name {name!r}" if name else "a field has no name")
        seen.add(name)
        yield name, member


def _attributes(struct: Any, level: int) -> dict[str, AttributeValue]:
    attributes = {}
    for name, value in _fields(struct):
        try:
            attributes[name] = _attribute(value, level)
        except _InvalidValue as error:
            error.attribute = name
            raise
    return attributes


def _attribute(value: Any, level: int) -> AttributeValue:
    if level > NESTING_LEVELS_MAX:
        raise _InvalidValue(f"nested more than {NESTING_LEVELS_MAX} levels deep")
    if annotations := getattr(value, "ion_annotations", ()):
        return _set("::".join(str(one.text) for one in annotations), value, level)
    match kind := _type_of(value):
        case "STRING":
            return {"S": str(value)}
        case "INT" if value.bit_length() > _INTEGER_BITS_MAX:
            raise _InvalidValue("the number is too large")
        case "DECIMAL" | "INT" | "FLOAT":
            return {"N": repr(float(value)) if kind == "FLOAT" else str(Decimal(value))}
        case "BLOB":
            return {"B": b64encode(value).decode()}
        case "BOOL":
            return {"BOOL": bool(value)}
        case "NULL":
            return {"NULL": True}
        case "LIST":
            return {"L": [_attribute(one, level + 1) for one in value]}
        case "STRUCT":
            return {"M": _attributes(value, level + 1)}
    raise _InvalidValue(f"DynamoDB has no type for an Ion {kind.lower()}; write it as a string in double quotes")


def _set(annotation: str, value: Any, level: int) -> AttributeValue:
    kind = _SETS.get(annotation)
    if kind is None or _type_of(value) != "LIST":
        raise _InvalidValue(
            f"unsupported annotation {annotation}; only lists can be annotated, with {', '.join(_SETS)}"
        )
    elements = [_attribute(one, level + 1).get(kind[0]) for one in value]
    if None in elements:
        raise _InvalidValue(f"{annotation} contains an element of the wrong type")
    return {kind: elements}
