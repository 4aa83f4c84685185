"""Validates the definitions of vector indexes in CreateTable and UpdateTable, and converts them back to JSON."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from dynamo.errors import invalid_parameter
from dynamo.indexes import IndexKind
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.limits import VECTOR_DIMENSIONS_MAX, VECTOR_FILTERS_MAX, VECTOR_INDEXES_MAX
from dynamo.requests.indexes import Definitions, IndexRequest, check_projection, index_request
from dynamo.requests.throughput import PAY_PER_REQUEST
from dynamo.vectors import VectorDefinition


def parse_vector_indexes(
    listed: Sequence[Mapping[str, Any]], table_key: KeySchema, definitions: Definitions, billing_mode: str
) -> list[IndexRequest]:
    """Parse the vector indexes that one request creates. Raises ValidationException."""
    if listed and billing_mode != PAY_PER_REQUEST:
        raise invalid_parameter("Vector indexes are only supported for PAY_PER_REQUEST tables")
    if len(listed) > VECTOR_INDEXES_MAX:
        raise invalid_parameter(f"VectorIndex count exceeds the per-table limit of {VECTOR_INDEXES_MAX}")
    dimensions: dict[str, int] = {}
    for index in listed:
        name = index["VectorAttribute"]["AttributeName"]
        conflict = f"Conflicting attribute definition for '{name}'."
        if index["Dimensions"] > VECTOR_DIMENSIONS_MAX:
            raise invalid_parameter(f"Number of dimensions must be between 1 and {VECTOR_DIMENSIONS_MAX} inclusive.")
        if name in definitions:
            raise invalid_parameter(
                f"{conflict} An attribute cannot be defined in AttributeDefinitions when used as a VectorAttribute."
            )
        if dimensions.setdefault(name, index["Dimensions"]) != index["Dimensions"]:
            raise invalid_parameter(
                f"{conflict} All VectorIndexes on the same vector attribute must use the same dimensions."
            )
        _check_schema(index.get("SearchSchema", ()), definitions)
        check_projection(index["Projection"])
    return [_request_of(index, table_key, definitions) for index in listed]


def _check_schema(elements: Sequence[Mapping[str, str]], definitions: Definitions) -> None:
    for role, most in (("HASH", 1), ("INLINE_FILTER", VECTOR_FILTERS_MAX)):
        if (count := sum(element["SearchSchemaElementType"] == role for element in elements)) > most:
            raise invalid_parameter(
                f"Value '{count}' at 'SearchSchema' failed to satisfy constraint: "
                f"Member must have {role} count less than or equal to {most}"
            )
    names = {element["AttributeName"] for element in elements}
    if len(names) < len(elements):
        raise invalid_parameter("SearchSchema contains a duplicate AttributeName")
    if not names <= definitions.keys():
        raise invalid_parameter("One element in SearchSchema is not defined in attribute definitions")


def _request_of(index: Mapping[str, Any], table_key: KeySchema, definitions: Definitions) -> IndexRequest:
    roles = {element["AttributeName"]: element["SearchSchemaElementType"] for element in index.get("SearchSchema", ())}
    schema = tuple(KeyAttribute(name, definitions[name]) for name in roles)
    hashed = tuple(attribute for attribute in schema if roles[attribute.name] == "HASH")
    vector = VectorDefinition(
        attribute=index["VectorAttribute"]["AttributeName"],
        dimensions=index["Dimensions"],
        distance=index["DistanceFunction"],
        schema=schema,
        hash_name=hashed[0].name if hashed else "",
    )
    request = index_request(IndexKind.GLOBAL, {**index, "KeySchema": ()}, definitions)
    return replace(request, partition=hashed or (table_key.partition,), vector=vector)


def vector_members(vector: VectorDefinition) -> dict[str, Any]:
    """Return the members that define a vector index in requests and descriptions, except its name and projection."""
    schema = [
        {
            "AttributeName": attribute.name,
            "SearchSchemaElementType": "HASH" if attribute.name == vector.hash_name else "INLINE_FILTER",
        }
        for attribute in vector.schema
    ]
    return {
        "VectorAttribute": {"AttributeName": vector.attribute},
        "Dimensions": vector.dimensions,
        "DistanceFunction": vector.distance,
        **({"SearchSchema": schema} if schema else {}),
    }
