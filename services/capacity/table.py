"""The hidden table that holds the history of consumption and the shared token buckets.

Its partition key `id` is the id of a table or global index. Its sort key `name` identifies the kind of item.
"""

from functools import partial
from typing import Final

from runtime.json_type import Json
from runtime.pages import Pages
from services.jobs.cluster import Cluster
from services.jobs.hidden_tables import create_hidden_table
from topology.catalog.tables import CAPACITY_TABLE, SYSTEM_REGION, TableInfo

TABLE: Final = CAPACITY_TABLE


async def ensure_table(cluster: Cluster) -> None:
    """Create the table unless it exists. Raises DynamoError."""
    await create_hidden_table(cluster.client, cluster.copy, cluster.clock.monotonic, TABLE, {"id": "N", "name": "S"})


def find_table(cluster: Cluster) -> TableInfo | None:
    """Return the hidden table, or None until it is active."""
    return cluster.copy.tables.active.get((SYSTEM_REGION, TABLE))


def pages_of(cluster: Cluster, resource_id: int, between: tuple[str, str] | None, attributes: tuple[str, ...]) -> Pages:
    """Query the keys and `attributes` of a resource's items, optionally within a range of names. Raises DynamoError."""
    values = {":id": {"N": str(resource_id)}}
    if between is not None:
        values |= {":first": {"S": between[0]}, ":last": {"S": between[1]}}
    query: Json = {
        "KeyConditionExpression": "#id = :id" + (" AND #name BETWEEN :first AND :last" if between else ""),
        "ProjectionExpression": ", ".join(f"#{name}" for name in ("id", "name", *attributes)),
        "ExpressionAttributeNames": {f"#{name}": name for name in ("id", "name", *attributes)},
        "ExpressionAttributeValues": values,
    }
    return Pages(partial(cluster.client.call, "Query", TableName=TABLE, ConsistentRead=True, **query))
