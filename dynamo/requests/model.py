"""The official service model as a tree of shapes, one tree for each operation.

Called by dynamo.requests.validator when the first request of an operation arrives. Invariant: shapes come from
our copy of AWS's models, joined with dynamo.requests.differences, so validation does not depend on the installed
botocore. Nothing about an operation is typed by hand elsewhere.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any, Final, Literal

import orjson

from dynamo.limits import TABLE_NAME_CHARACTERS_MAX, TABLE_NAME_CHARACTERS_MIN
from dynamo.requests.differences import (
    ENUM_ORDER,
    LENGTH_MAX,
    LENGTH_MIN,
    MEMBER_ORDER,
    PATTERN_IN_PYTHON,
    REQUIRED,
    TABLE_NAME_PATTERN,
)

# Written by scripts/generate_models.py.
MODELS: Final = Path(__file__).with_name("models")

# As botocore names them.
Service = Literal["dynamodb", "dynamodbstreams", "lambda", "kms", "dax", "cloudwatch", "application-autoscaling"]

Kind = Literal[
    "String",
    "Boolean",
    "Integer",
    "Long",
    "Double",
    "Date",
    "Blob",
    "List",
    "Map",
    "Structure",
    # Left to dynamo.values: one attribute value, and a map of them.
    "AttributeValue",
    "AttributeMap",
]

_KIND_BY_TYPE: Final[dict[str, Kind]] = {
    "string": "String",
    "boolean": "Boolean",
    "integer": "Integer",
    "long": "Long",
    "float": "Double",
    "double": "Double",
    "timestamp": "Date",
    "blob": "Blob",
    "list": "List",
    "map": "Map",
    "structure": "Structure",
}


@dataclass(frozen=True, slots=True)
class Shape:
    """One node of a request: its JSON type and its constraints."""

    name: str
    kind: Kind
    members: tuple[Member, ...] = ()
    element: Shape | None = None  # of a list or of a map's values
    key: Shape | None = None  # of a map's keys
    # Length of strings and collections, value of numbers.
    minimum: int | None = None
    maximum: int | None = None
    pattern: re.Pattern[str] | None = None
    pattern_text: str = ""  # as the service prints it
    enum: tuple[str, ...] = ()
    # A table by name or ARN: the pattern and the limits are those of names, and do not apply to ARNs.
    is_table_reference: bool = False
    # Whether a violation quotes the value.
    echoes_value: bool = True


@dataclass(frozen=True, slots=True)
class Member:
    """A named member of a structure; `path_name` is how violations spell it."""

    name: str
    path_name: str
    shape: Shape
    required: bool


@cache
def load_service_model(service: Service = "dynamodb") -> dict[str, Any]:
    """`operations` has the name of each operation's request shape, and `shapes` has the shapes by name."""
    model: dict[str, Any] = orjson.loads((MODELS / f"{service}.json").read_bytes())
    return model


def input_shape(operation: str) -> Shape:
    """The request shape of `operation`. Raises KeyError when neither model has such an operation."""
    is_of_streams = operation not in load_service_model()["operations"]
    model = load_service_model("dynamodbstreams") if is_of_streams else load_service_model()
    return _Builder(model["shapes"], echoes_values=not is_of_streams).build(model["operations"][operation])


@cache
def service_input_shape(service: Service, operation: str) -> Shape:
    """Return the request shape of another service's operation. The first call reads the model from disk."""
    model = load_service_model(service)
    return _Builder(model["shapes"]).build(model["operations"][operation])


class _Builder:
    """Turns shape descriptions into Shape objects. Only AttributeValue refers to itself, and it is a leaf here."""

    def __init__(self, described: dict[str, Any], *, echoes_values: bool = True) -> None:
        self._described = described
        self._echoes_values = echoes_values

    def build(self, name: str, *, length_min: int | None = None, length_max: int | None = None) -> Shape:
        """The shape called `name`; the lengths replace those of its description."""
        shape = self._described[name]
        if name == "AttributeValue":
            return Shape(name, "AttributeValue")
        if shape["type"] == "map" and shape["value"] == "AttributeValue":
            return Shape(name, "AttributeMap")
        pattern = shape.get("pattern", "")
        return Shape(
            name,
            _KIND_BY_TYPE[shape["type"]],
            members=self._members(name, shape) if shape["type"] == "structure" else (),
            element=self._element(shape),
            key=self._key(shape),
            minimum=shape.get("min") if length_min is None else length_min,
            maximum=length_max or shape.get("max"),
            pattern=_compiled(name, pattern) if pattern else None,
            pattern_text=pattern,
            enum=_ordered_enum(name, shape),
            # A blob may be a secret.
            echoes_value=self._echoes_values and shape["type"] != "blob",
        )

    def _key(self, shape: dict[str, Any]) -> Shape | None:
        if shape["type"] != "map":
            return None
        name = shape["key"]
        return self._table_reference(name) if name == "TableArn" else self.build(name)

    def _element(self, shape: dict[str, Any]) -> Shape | None:
        if shape["type"] == "list":
            return self.build(shape["member"])
        return self.build(shape["value"]) if shape["type"] == "map" else None

    def _members(self, name: str, shape: dict[str, Any]) -> tuple[Member, ...]:
        described = shape.get("members", {})
        required = {*shape.get("required", ()), *REQUIRED.get(name, ())}
        first = MEMBER_ORDER.get(name, ())
        order = [*first, *(member for member in described if member not in first)]
        return tuple(
            Member(
                member,
                member[0].lower() + member[1:],
                self._member_shape(name, member, described[member]),
                member in required,
            )
            for member in order
        )

    def _member_shape(self, structure: str, member: str, name: str) -> Shape:
        if member == "TableName" and name in ("TableArn", "TableName"):
            return self._table_reference(name)
        place = structure, member
        return self.build(name, length_min=LENGTH_MIN.get(place), length_max=LENGTH_MAX.get(place))

    def _table_reference(self, name: str) -> Shape:
        return Shape(
            name,
            "String",
            minimum=TABLE_NAME_CHARACTERS_MIN,
            maximum=TABLE_NAME_CHARACTERS_MAX,
            pattern=re.compile(TABLE_NAME_PATTERN),
            pattern_text=TABLE_NAME_PATTERN,
            is_table_reference=name == "TableArn",
            echoes_value=self._echoes_values,
        )


def _compiled(name: str, pattern: str) -> re.Pattern[str]:
    # Java writes the characters above U+FFFF as surrogate pairs.
    unpaired = pattern.replace(r"\uD800\uDC00-\uDBFF\uDFFF", r"\U00010000-\U0010FFFF")
    return re.compile(PATTERN_IN_PYTHON.get(name, unpaired), re.ASCII)


def _ordered_enum(name: str, shape: dict[str, Any]) -> tuple[str, ...]:
    values: list[str] = shape.get("enum", [])
    known = [value for value in ENUM_ORDER.get(name, ()) if value in values]
    # A value the model has learned since is listed last.
    return (*known, *(value for value in values if value not in known))
