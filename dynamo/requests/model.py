"""Loads AWS's service models, and builds a tree of shapes for each operation's request.

Invariant: shapes come from our own copy of the models plus dynamo.requests.differences, so validation does not depend
on the installed botocore. Request shapes are never written by hand.
"""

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

# The service names that botocore uses.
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
    # A single attribute value, and a map of them. dynamo.values validates both.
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
    """The JSON type and the constraints of one value in a request."""

    name: str
    kind: Kind
    members: tuple[Member, ...] = ()
    element: Shape | None = None  # the shape of a list's elements or a map's values
    key: Shape | None = None  # the shape of a map's keys
    # Bounds on the length of a string or collection, or on the value of a number.
    minimum: int | None = None
    maximum: int | None = None
    pattern: re.Pattern[str] | None = None
    pattern_text: str = ""  # the pattern as error messages show it
    enum: tuple[str, ...] = ()
    # Whether this is a table name or ARN. The pattern and the bounds apply only to names.
    is_table_reference: bool = False
    # Whether a violation quotes the value.
    echoes_value: bool = True


@dataclass(frozen=True, slots=True)
class Member:
    """A named member of a structure. `path_name` is its spelling in violation messages."""

    name: str
    path_name: str
    shape: Shape
    required: bool


@cache
def load_service_model(service: Service = "dynamodb") -> dict[str, Any]:
    """Load a service model. `operations` maps operations to request shape names, and `shapes` maps names to shapes."""
    model: dict[str, Any] = orjson.loads((MODELS / f"{service}.json").read_bytes())
    return model


def input_shape(operation: str) -> Shape:
    """Return the request shape of a DynamoDB or DynamoDB Streams operation. Raises KeyError if it is unknown."""
    is_of_streams = operation not in load_service_model()["operations"]
    model = load_service_model("dynamodbstreams") if is_of_streams else load_service_model()
    return _Builder(model["shapes"], echoes_values=not is_of_streams).build(model["operations"][operation])


@cache
def service_input_shape(service: Service, operation: str) -> Shape:
    """Return the request shape of another service's operation. The first call reads the model from disk."""
    model = load_service_model(service)
    return _Builder(model["shapes"]).build(model["operations"][operation])


class _Builder:
    """Builds Shape objects from a model. The only recursive shape is AttributeValue, which is treated as a leaf."""

    def __init__(self, described: dict[str, Any], *, echoes_values: bool = True) -> None:
        self._described = described
        self._echoes_values = echoes_values

    def build(self, name: str, *, length_min: int | None = None, length_max: int | None = None) -> Shape:
        """Build the shape called `name`. `length_min` and `length_max` override the model's bounds."""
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
            # Never quote a blob in an error, because it may be a secret.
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
    # Values that were added to the model after ENUM_ORDER was recorded are listed last.
    return (*known, *(value for value in values if value not in known))
