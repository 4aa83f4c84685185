"""The base class for the sections of cluster.yaml, workloads and scenarios, with lenient type coercion.

Invariant: a value is coerced only if it is unambiguous (`"6"` for a number, `AUTO` for `auto`). A boolean never becomes
a number, and a number never becomes a name.
"""

import re
from collections.abc import Iterator
from types import UnionType
from typing import Annotated, Any, ClassVar, Literal, Union, get_args, get_origin

from pydantic import BaseModel, ConfigDict, SerializerFunctionWrapHandler, model_serializer, model_validator

# Excludes `1,000` and `1.000`, which mean a thousand or one by locale, and `010`, which could be eight or ten.
_NUMBER = re.compile(r"[+-]?(0|[1-9][0-9]*)(\.(?!000$)[0-9]+)?([eE][+-]?[0-9]{1,2})?")
_BOOLEANS = {"true": True, "yes": True, "on": True, "false": False, "no": False, "off": False}


class Section(BaseModel):
    """A section of a handwritten settings file. It is immutable, and rejects unknown keys."""

    # The build is deferred because a section is validated as part of its file. Its own validator would waste memory.
    model_config = ConfigDict(frozen=True, extra="forbid", strict=True, defer_build=True)

    @model_validator(mode="before")
    @classmethod
    def _coerce_values(cls, given: Any) -> Any:
        if not isinstance(given, dict):
            return given
        kinds = {field.alias or name: field.annotation for name, field in cls.model_fields.items()}
        return {key: coerce(value, kinds[key]) if key in kinds else value for key, value in given.items()}


class SparseSection(Section):
    """A section whose `omitted_keys` are not written while they have their defaults.

    Whoever reads the file then does not take them for the user's choice. List every new key too, because releases
    reject unknown keys. In containers, `trizone init` rewrites the file before a node can refuse a rolling upgrade.
    """

    omitted_keys: ClassVar[tuple[str, ...]]

    @model_serializer(mode="wrap", when_used="json")
    def _without_unused_keys(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        defaults = {
            name: type(self).model_fields[name].get_default(call_default_factory=True) for name in self.omitted_keys
        }
        unused = [name for name, default in defaults.items() if getattr(self, name) == default]
        return {name: value for name, value in serialize(self).items() if name not in unused}


def coerce(value: object, kind: object) -> object:
    """Convert `value` to the type `kind` if that is unambiguous, and otherwise return it unchanged."""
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
    """Flatten a type annotation into its member types and Literal values."""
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
