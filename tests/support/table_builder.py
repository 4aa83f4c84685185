"""The one way for tests to define a table.

A key is written as `"pk"`, `"pk N"` or `"artist, year N"`: the partition key and an optional sort key, each with its
type if that is not S.

    create_table(dynamodb, "Songs", "artist, year N", GlobalIndex("ByGenre", "genre"), StreamSpecification=stream)
    operations.call("CreateTable", table_definition("Songs", **provisioned(read=5, write=1)))
    dynamodb.update_table(TableName="Songs", **GlobalIndex("ByTitle", "title", "KEYS_ONLY").creation())
"""

from typing import Any

from testbed.harness.waiting import wait_until

Json = dict[str, Any]
ACTIVE_TIMEOUT_S = 120


def _attribute_types(key: str) -> dict[str, str]:
    attributes = (part.strip().partition(" ") for part in key.split(",") if part)
    return {name: attribute_type or "S" for name, _, attribute_type in attributes}


def key_schema(key: str) -> list[Json]:
    names = list(_attribute_types(key))
    return [{"AttributeName": name, "KeyType": "RANGE" if name != names[0] else "HASH"} for name in names]


def attribute_definitions(*keys: str) -> list[Json]:
    """Each attribute of the keys, once. Its first mention determines its type."""
    types: dict[str, str] = {}
    for key in keys:
        for name, attribute_type in _attribute_types(key).items():
            types.setdefault(name, attribute_type)
    return [{"AttributeName": name, "AttributeType": attribute_type} for name, attribute_type in types.items()]


def provisioned(read: int, write: int) -> Json:
    return {"ProvisionedThroughput": {"ReadCapacityUnits": read, "WriteCapacityUnits": write}}


class _Index:
    def __init__(self, name: str, key: str, projection: str | list[str] = "ALL", **members: Any) -> None:
        """`projection` is ALL, KEYS_ONLY or a list of the attributes to include."""
        self.name, self.key = name, key
        if isinstance(projection, str):
            projected: Json = {"ProjectionType": projection}
        else:
            projected = {"ProjectionType": "INCLUDE", "NonKeyAttributes": projection}
        self.definition = {"IndexName": name, "KeySchema": key_schema(key), "Projection": projected, **members}


class LocalIndex(_Index):
    """A local secondary index. Its key includes the table's partition key."""


class GlobalIndex(_Index):
    """A global secondary index."""

    def creation(self) -> Json:
        """The members of an UpdateTable request that adds this index."""
        return {
            "AttributeDefinitions": attribute_definitions(self.key),
            "GlobalSecondaryIndexUpdates": [{"Create": self.definition}],
        }


def table_definition(name: str, key: str = "pk", /, *indexes: _Index, attributes: str = "", **members: Any) -> Json:
    """A CreateTable request, for an on-demand table unless it is `provisioned`.

    `attributes` defines further attributes, such as those of a vector index. `members` override the generated ones.
    """
    definition = {
        "TableName": name,
        "KeySchema": key_schema(key),
        "AttributeDefinitions": attribute_definitions(key, *(index.key for index in indexes), attributes),
    }
    for member, kind in (("GlobalSecondaryIndexes", GlobalIndex), ("LocalSecondaryIndexes", LocalIndex)):
        if of_kind := [index.definition for index in indexes if isinstance(index, kind)]:
            definition[member] = of_kind
    if "ProvisionedThroughput" not in members:
        definition["BillingMode"] = "PAY_PER_REQUEST"
    return definition | members


def wait_active(dynamodb: Any, name: str) -> Json:
    """Wait until the table and all its indexes are ACTIVE, and return its description."""

    def active_table() -> Json | None:
        try:
            table = dynamodb.describe_table(TableName=name)["Table"]
        except dynamodb.exceptions.ResourceNotFoundException:
            return None
        indexes = [*table.get("GlobalSecondaryIndexes", ()), *table.get("VectorIndexes", ())]
        return table if {table["TableStatus"], *(index["IndexStatus"] for index in indexes)} == {"ACTIVE"} else None

    return wait_until(active_table, timeout_s=ACTIVE_TIMEOUT_S, what=f"the table {name} to become ACTIVE")


def create_table(dynamodb: Any, name: str, key: str = "pk", /, *indexes: _Index, **members: Any) -> Json:
    """Create the table of `table_definition` with a boto3 client, and return its description once it is ACTIVE."""
    dynamodb.create_table(**table_definition(name, key, *indexes, **members))
    return wait_active(dynamodb, name)
