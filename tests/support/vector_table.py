"""A small table with one vector index, for the tests of features that copy tables."""

from typing import Any

from table_builder import attribute_definitions, key_schema
from vector_requests import numbers, vector_index

from testbed.harness.waiting import wait_until

NO_INDEX_DELAYS = {"vectors": {"creating_ms": 0, "backfilling_ms": 0}}
NEAR = vector_index("near", "EUCLIDEAN", hashed="tenant", filters=["kind"])
DEFINITIONS = attribute_definitions("kind", "pk", "tenant")
VECTOR_TABLE = {
    "KeySchema": key_schema("pk"),
    "AttributeDefinitions": DEFINITIONS,
    "BillingMode": "PAY_PER_REQUEST",
    "VectorIndexes": [NEAR],
}
ADD_NEAR = {"AttributeDefinitions": DEFINITIONS, "VectorIndexUpdates": [{"Create": NEAR}]}
DELETE_NEAR = {"VectorIndexUpdates": [{"Delete": {"IndexName": "near"}}]}


def vector_item(key: str, *elements: object) -> dict[str, Any]:
    return {"pk": {"S": key}, "tenant": {"S": "t"}, "v": {"L": numbers(*elements)}}


def nearest(db: Any, table: str) -> list[str]:
    """The keys of the indexed items, by their distance from the origin."""
    condition = {"SearchConditionExpression": "tenant = :t", "ExpressionAttributeValues": {":t": {"S": "t"}}}
    found = db.search_vectors(TableName=table, IndexName="near", SearchVector=numbers(0, 0), TopK=10, **condition)
    return [result["Item"]["pk"]["S"] for result in found["SearchResults"]]


def wait_nearest(db: Any, table: str, *keys: str) -> None:
    def is_found() -> bool:
        described = db.describe_table(TableName=table)["Table"]
        states = [described["TableStatus"], *(index["IndexStatus"] for index in described.get("VectorIndexes", ()))]
        return states == ["ACTIVE", "ACTIVE"] and nearest(db, table) == list(keys)

    wait_until(is_found, timeout_s=60, what=f"a search of {table} finds {keys}")
