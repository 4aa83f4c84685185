"""Deletes expired capacity history, and the entire history of deleted tables and global indexes.

Every step is idempotent, and any number of processes may run it at once. Invariant: a table or index that is newer than
this process's catalog copy is never mistaken for a deleted one.
"""

from collections.abc import AsyncIterator
from typing import Final

from dynamo.errors import service_unavailable
from runtime.json_type import Json
from services.capacity.minutes import HOUR_MS, MINUTE_MS
from services.capacity.records import KINDS, name_at
from services.capacity.table import TABLE, pages_of
from services.jobs.cluster import Cluster
from topology.catalog.capacity import account_id
from topology.catalog.tables import DELETING, SYSTEM_REGION, TableInfo, TablesByName

_BATCH_ITEMS: Final = 25
# Sorts after every name.
_LAST_NAME: Final = {"S": "~"}


def _resource_ids(table: TableInfo | None) -> set[int]:
    if table is None or table.state == DELETING or table.region == SYSTEM_REGION:
        return set()
    return {table.table_id, *(index.index_id for index in table.global_indexes + table.vector_indexes)}


def deleted_between(before: TablesByName, after: TablesByName) -> set[int]:
    """The ids of the tables and global indexes that were deleted between two consecutive views."""
    pairs = [(before.by_id.get(table_id), after.by_id.get(table_id)) for table_id in after.changed_ids]
    return {one for old, new in pairs for one in _resource_ids(old) - _resource_ids(new)}


async def delete_items(cluster: Cluster, resource_id: int, between: tuple[str, str] | None = None) -> None:
    """Delete a resource's items, optionally only those with names in `between`. Raises DynamoError."""
    async for page in pages_of(cluster, resource_id, between, ()):
        keys = page["Items"]
        for at in range(0, len(keys), _BATCH_ITEMS):
            deletes = [{"DeleteRequest": {"Key": key}} for key in keys[at : at + _BATCH_ITEMS]]
            response = await cluster.client.call("BatchWriteItem", RequestItems={TABLE: deletes})
            if response.get("UnprocessedItems"):
                raise service_unavailable()


async def sweep(cluster: Cluster) -> None:
    """Scan the hidden table, and delete expired items and those of deleted tables. Raises DynamoError."""
    catalog = cluster.copy.catalog
    tables = [table for table in cluster.copy.records.tables.by_id.values() if table.state != DELETING]
    # Hidden indexes count too, because they are about to replace visible ones.
    live = {table.table_id for table in tables} | {index.index_id for table in tables for index in table.indexes}
    expired_ms = cluster.steady_clock.wall_ms() - cluster.settings.capacity.history_hours * HOUR_MS - MINUTE_MS
    async for resource_id in _stored_ids(cluster):
        if resource_id in live or resource_id == account_id(catalog):
            for kind in KINDS:
                await delete_items(cluster, resource_id, (name_at(kind, 0), name_at(kind, expired_ms)))
        elif account_id(catalog) < resource_id < catalog.next_table_id:
            await delete_items(cluster, resource_id)


async def _stored_ids(cluster: Cluster) -> AsyncIterator[int]:
    """Yield each resource id in the hidden table, reading only one item per id."""
    scan: Json = {"TableName": TABLE, "Limit": 1, "ProjectionExpression": "id", "ConsistentRead": True}
    while True:
        page = await cluster.client.call("Scan", **scan)
        for item in page["Items"]:
            yield int(item["id"]["N"])
        if "LastEvaluatedKey" not in page:
            return
        scan["ExclusiveStartKey"] = page["LastEvaluatedKey"] | {"name": _LAST_NAME}
