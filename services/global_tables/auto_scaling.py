"""The DescribeTableReplicaAutoScaling and UpdateTableReplicaAutoScaling operations."""

from typing import Final

from dynamo.errors import DynamoError, resource_not_found
from router.operations.call import Call
from router.operations.change_table import TableChange
from router.operations.tables import find_any
from runtime.json_type import Json
from services.global_tables.capacity import describe_capacity, set_capacity
from services.global_tables.following import plan_sharing
from services.global_tables.groups import change_same_table
from services.global_tables.membership import group_of
from services.jobs.cluster import Cluster, Handler
from topology.catalog.tables import TableInfo
from topology.status.table_status import table_status


async def describe_auto_scaling(cluster: Cluster, call: Call, request: Json) -> Json:
    """Describe the replicas' auto scaling. Raises ResourceNotFoundException unless the table is a global table."""
    return _description(cluster, _find(cluster, call, request["TableName"]))


async def update_auto_scaling(cluster: Cluster, call: Call, request: Json) -> Json:
    """Change the replicas' auto scaling settings. Raises DynamoError."""

    def plan(table: TableInfo) -> TableChange:
        group = group_of(_global(table))
        set_capacity(group, table.name, request, cluster.clock.wall_ms())
        return plan_sharing(table, group)

    return _description(cluster, await change_same_table(cluster, _find(cluster, call, request["TableName"]), plan))


def _find(cluster: Cluster, call: Call, name: str) -> TableInfo:
    return _global(find_any(cluster.services, call, name, _not_found(name)))


def _global(table: TableInfo) -> TableInfo:
    if table.global_table is None or table.global_table.is_legacy:
        raise _not_found(table.name)
    return table


def _not_found(name: str) -> DynamoError:
    return resource_not_found(f"Global table with name: '{name}' does not exist.")


def _description(cluster: Cluster, table: TableInfo) -> Json:
    replicas = describe_capacity(table, cluster.clock.wall_ms())
    shown = {"TableName": table.name, "TableStatus": table_status(table), "Replicas": replicas}
    return {"TableAutoScalingDescription": shown}


HANDLERS: Final[dict[str, Handler]] = {
    "DescribeTableReplicaAutoScaling": describe_auto_scaling,
    "UpdateTableReplicaAutoScaling": update_auto_scaling,
}
