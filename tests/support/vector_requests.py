"""Builds vectors and the definitions of vector indexes for requests."""

from collections.abc import Iterable
from typing import Any


def numbers(*elements: object) -> list[dict[str, str]]:
    """A SearchVector. As an attribute value, it goes under "L"."""
    return [{"N": str(element)} for element in elements]


def vector_index(
    name: str, distance: str = "COSINE", *, hashed: str = "", filters: Iterable[str] = (), **members: Any
) -> dict[str, Any]:
    """An index that projects everything, on the attribute `v` with two dimensions, unless `members` say otherwise."""
    roles = ([(hashed, "HASH")] if hashed else []) + [(attribute, "INLINE_FILTER") for attribute in filters]
    schema = [{"AttributeName": attribute, "SearchSchemaElementType": role} for attribute, role in roles]
    return {
        "IndexName": name,
        "VectorAttribute": {"AttributeName": "v"},
        "Dimensions": 2,
        "DistanceFunction": distance,
        "Projection": {"ProjectionType": "ALL"},
        **({"SearchSchema": schema} if schema else {}),
        **members,
    }
