"""Validates the index definitions in CreateTable and UpdateTable: key schemas, projections and limits.

Invariant: messages and their order are DynamoDB's, as recorded in the dynalite test suite and, for multi-attribute
keys, by public probes of the service.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from dynamo.errors import DynamoError, invalid_parameter, validation
from dynamo.indexes import IndexKind
from dynamo.keys import KeyAttribute, KeySchema, KeyType
from dynamo.limits import INDEX_KEY_ATTRIBUTES_MAX, PROJECTED_ATTRIBUTES_MAX
from dynamo.requests.quoting import as_java_set
from dynamo.vectors import VectorDefinition

# Maps each attribute name in AttributeDefinitions to its type.
Definitions = Mapping[str, KeyType]

SAME_NAME: Final = "Both the Hash Key and the Range Key element in the KeySchema have the same name"
FIRST_NOT_HASH: Final = "Invalid KeySchema: The first KeySchemaElement is not a HASH key type"
SECOND_NOT_RANGE: Final = "Invalid KeySchema: The second KeySchemaElement is not a RANGE key type"


@dataclass(frozen=True, slots=True)
class IndexRequest:
    """A validated index definition. `settings` holds the Projection and throughput members that DescribeTable shows."""

    name: str
    kind: IndexKind
    partition: tuple[KeyAttribute, ...]
    sort: tuple[KeyAttribute, ...]
    projection: str  # ALL, KEYS_ONLY or INCLUDE
    included: tuple[str, ...]
    settings: dict[str, Any]
    vector: VectorDefinition | None = None


def definitions_of(listed: Sequence[Mapping[str, Any]]) -> Definitions:
    """Convert AttributeDefinitions to a map from name to type. Raises ValidationException for a duplicate name."""
    definitions: dict[str, KeyType] = {}
    for definition in listed:
        name = definition["AttributeName"]
        if name in definitions:
            raise validation(f"Attribute Name is duplicated: {name}")
        definitions[name] = definition["AttributeType"]
    return definitions


def undefined_keys(names: Iterable[str], definitions: Iterable[str]) -> DynamoError:
    return invalid_parameter(
        "Some index key attributes are not defined in AttributeDefinitions. "
        f"Keys: {as_java_set(names)}, AttributeDefinitions: {as_java_set(definitions)}"
    )


def check_local_keys(index: Mapping[str, Any], table_key: KeySchema, defined: Sequence[str]) -> None:
    """Validate the KeySchema of a local index. Raises ValidationException."""
    elements = index["KeySchema"]
    names = _defined_names(elements, defined)
    if len(names) == 2 and names[0] == names[1]:
        raise validation(SAME_NAME)
    if elements[0]["KeyType"] != "HASH":
        raise validation(FIRST_NOT_HASH)
    if len(elements) == 1:
        raise invalid_parameter(f"Index KeySchema does not have a range key for index: {index['IndexName']}")
    if elements[1]["KeyType"] != "RANGE":
        raise validation(SECOND_NOT_RANGE)
    if names[0] != table_key.partition.name:
        raise invalid_parameter(
            "Index KeySchema does not have the same leading hash key as table KeySchema for index: "
            f"{index['IndexName']}. index hash key: {names[0]}, table hash key: {table_key.partition.name}"
        )


def check_global_keys(index: Mapping[str, Any], defined: Sequence[str]) -> None:
    """Validate the KeySchema of a global index: up to four HASH attributes, then up to four RANGE attributes."""
    elements = index["KeySchema"]
    names = _defined_names(elements, defined)
    if len(set(names)) != len(names):
        several = "The KeySchema contains multiple key attributes with the same name"
        raise validation(SAME_NAME if len(names) == 2 else several)
    roles = [element["KeyType"] for element in elements]
    if roles[0] != "HASH":
        raise validation(FIRST_NOT_HASH)
    if roles != sorted(roles):  # HASH sorts before RANGE
        raise invalid_parameter("All HASH key attributes must precede RANGE key attributes in the KeySchema")
    for role in ("HASH", "RANGE"):
        if roles.count(role) > INDEX_KEY_ATTRIBUTES_MAX:
            raise invalid_parameter(f"The KeySchema exceeds the maximum allowed number of {role} key attributes")


def check_projection(projection: Mapping[str, Any]) -> None:
    """Validate the Projection of an index. Raises ValidationException."""
    kind, included = projection.get("ProjectionType"), projection.get("NonKeyAttributes")
    if kind is None:
        raise invalid_parameter("Unknown ProjectionType: null")
    if included is not None and kind != "INCLUDE":
        raise invalid_parameter(f"ProjectionType is {kind}, but NonKeyAttributes is specified")
    if kind != "INCLUDE":
        return
    if included is None:
        raise invalid_parameter("ProjectionType is INCLUDE, but NonKeyAttributes is not specified")
    for number, name in enumerate(included):
        if name in included[:number]:
            raise invalid_parameter(f"Duplicate element in NonKeyAttributes: {name}")


def check_projected_sum(projections: Iterable[Mapping[str, Any]]) -> None:
    """Raise ValidationException if a table's indexes have too many NonKeyAttributes in total."""
    count = sum(len(projection.get("NonKeyAttributes", ())) for projection in projections)
    if count > PROJECTED_ATTRIBUTES_MAX:
        raise invalid_parameter(
            f"Number of projected attributes in all indexes exceeds limit of {PROJECTED_ATTRIBUTES_MAX}, "
            f"number of projected attributes:{count}"
        )


def index_request(kind: IndexKind, index: Mapping[str, Any], definitions: Definitions) -> IndexRequest:
    elements = index["KeySchema"]
    keys = {role: _attributes(elements, role, definitions) for role in ("HASH", "RANGE")}
    projection = dict(index["Projection"])
    if "NonKeyAttributes" in projection:
        # DynamoDB returns them sorted.
        projection["NonKeyAttributes"] = sorted(projection["NonKeyAttributes"])
    settings = {"Projection": projection}
    # An empty structure is treated as absent.
    kept = ("ProvisionedThroughput", "OnDemandThroughput", "WarmThroughput")
    settings |= {name: index[name] for name in kept if index.get(name)}
    return IndexRequest(
        name=index["IndexName"],
        kind=kind,
        partition=keys["HASH"],
        sort=keys["RANGE"],
        projection=projection["ProjectionType"],
        included=tuple(projection.get("NonKeyAttributes", ())),
        settings=settings,
    )


def _attributes(elements: Sequence[Mapping[str, Any]], role: str, types: Definitions) -> tuple[KeyAttribute, ...]:
    names = [element["AttributeName"] for element in elements if element["KeyType"] == role]
    return tuple(KeyAttribute(name, types[name]) for name in names)


def _defined_names(elements: Sequence[Mapping[str, Any]], defined: Sequence[str]) -> list[str]:
    names = [element["AttributeName"] for element in elements]
    if any(name not in defined for name in names):
        raise undefined_keys(names, defined)
    return names
