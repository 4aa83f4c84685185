"""What people mean by the values that they write in a file's sections. Pure.

The base of every section of cluster.yaml, of workloads and of scenarios. Invariants: a value is taken as what its key
wants only where there is one way to read it (`"6"` for a number, `AUTO` for `auto`); a number is never made of a truth
value, nor a name of a number.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from types import UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

from pydantic import BaseModel, ConfigDict, model_validator

# `1,000` and `1.000` are a thousand or one, depending on the country; `010` is eight or ten.
_NUMBER = re.compile(r"[+-]?(0|[1-9][0-9]*)(\.(?!000$)[0-9]+)?([eE][+-]?[0-9]{1,2})?")
_BOOLEANS = {"true": True, "yes": True, "on": True, "false": False, "no": False, "off": False}


class Section(BaseModel):
    """A mapping of keys to values that a person wrote."""

    # Deferred: a section is checked as a part of its file, and a validator of its own would only take memory.
    model_config = ConfigDict(frozen=True, extra="forbid", strict=True, defer_build=True)

    @model_validator(mode="before")
    @classmethod
    def _coerce_values(cls, given: Any) -> Any:
        if not isinstance(given, dict):
            return given
        kinds = {field.alias or name: field.annotation for name, field in cls.model_fields.items()}
        return {key: coerce(value, kinds[key]) if key in kinds else value for key, value in given.items()}


def coerce(value: object, kind: object) -> object:
    """`value` as the type `kind` wants it; itself where there is not one way to read it."""
    kinds = set(_kinds(kind))
    if isinstance(value, list) and any(get_origin(one) is tuple for one in kinds):
        return tuple(value)
    if isinstance(value, float) and int in kinds and float not in kinds:
        return int(value) if value.is_integer() else value
    if not isinstance(value, str) or str in kinds:
        return value
    text = value.strip()
    for option in kinds:
        if isinstance(option, str) and option.casefold() == text.casefold():
            return option
    if bool in kinds and text.casefold() in _BOOLEANS:
        return _BOOLEANS[text.casefold()]
    if kinds & {int, float} and _NUMBER.fullmatch(text):
        return coerce(int(text) if text.lstrip("+-").isdigit() else float(text), kind)
    return value


def _kinds(kind: object) -> Iterator[object]:
    """The types that a value may have, and the words of a Literal."""
    origin = get_origin(kind)
    if origin is Annotated:
        yield from _kinds(get_args(kind)[0])
    elif origin is Literal:
        yield from get_args(kind)
    elif origin in (Union, UnionType):
        for one in get_args(kind):
            yield from _kinds(one)
    else:
        yield kind
