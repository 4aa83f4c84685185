"""The operations of legacy global tables (version 2017.11.29), which link existing tables and never delete them.

A legacy global table has no home region, so a request runs against any of its replicas in this cluster.
"""

from typing import Final

from dynamo.arns import own_account
from dynamo.errors import DynamoError, invalid_parameter, validation
from dynamo.requests.replica_updates import actions_of
from router.operations.call import Call
from router.operations.change_table import TableChange
from router.operations.replicas.descriptions import member_status
from router.operations.replicas.rules import REPLICAS_MAX, check_not_leaving, check_replica_limits
from router.operations.replicas.shared_settings import Key, share
from router.operations.table_description import describe
from runtime.json_type import Json
from runtime.pages import page_after
from services.global_tables.capacity import describe_capacity, set_capacity
from services.global_tables.control import inspect_table
from services.global_tables.encryption import prepare_regions
from services.global_tables.following import plan_sharing
from services.global_tables.groups import change_same_table, new_group, new_member_id, plan_joining
from services.global_tables.membership import Edit, group_of
from services.jobs.cluster import Cluster, Handler
from services.jobs.table_requests import INDEX_DEFINITION, INDEX_MEMBERS, indexes_of, picked
from topology.catalog.global_tables import own_member, replicas_of
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb

PAGE_TABLES: Final = 100
JOINING_MS_MAX: Final = 5000


async def create_global_table(cluster: Cluster, call: Call, request: Json) -> Json:
    """Link existing tables. Raises GlobalTableAlreadyExistsException, TableNotFoundException, ValidationException."""
    name, regions = request["GlobalTableName"], [one.get("RegionName", "") for one in request["ReplicationGroup"]]
    _check_regions(regions)
    cluster.regions.check_together(regions)
    exists = DynamoError(
        "GlobalTableAlreadyExistsException",
        f"Global table already exists: Global table with name: '{name}' already exists.",
    )
    if name in _local_replicas(cluster, call):
        raise exists
    home = call.region if call.region in regions else next(filter(cluster.regions.is_local, regions), None)
    if home is None:
        raise invalid_parameter("CreateGlobalTable must be sent to one of the regions of its ReplicationGroup")
    first = cluster.copy.tables.find(home, name)
    if first is None:
        raise _table_not_found(name, home)
    joining = {region: await _check_joinable(cluster, first, region) for region in regions}
    del joining[home]

    def plan(table: TableInfo) -> TableChange:
        if table.global_table is not None:
            raise exists
        change = plan_joining(cluster, table, group := new_group(cluster, table.region, is_legacy=True))
        _add_members(cluster, group, joining)
        return change

    return await _respond_when_joined(cluster, await change_same_table(cluster, first, plan), "CREATING")


async def update_global_table(cluster: Cluster, call: Call, request: Json) -> Json:
    """Add or remove replicas. Raises DynamoError if a table or replica is missing, or a replica already exists."""
    actions = [(action, fields["RegionName"]) for action, fields in actions_of(request["ReplicaUpdates"])]
    _check_regions([region for _, region in actions])
    added, removed = ([region for action, region in actions if action == kind] for kind in ("Create", "Delete"))
    table = _find(cluster, call, request, "Global table not found: ")

    def check(group: pb.GlobalTable) -> None:
        replicas = replicas_of(group)
        if present := [region for region in added if region in replicas]:
            raise DynamoError("ReplicaAlreadyExistsException", f"Replicas already exist: [{', '.join(present)}]")
        if absent := [region for region in removed if region not in replicas]:
            raise DynamoError("ReplicaNotFoundException", f"Replicas do not exist: [{', '.join(absent)}]")
        if added and all(one.region in removed or one.state != pb.MEMBER_ACTIVE for one in replicas.values()):
            raise invalid_parameter("Replicas can be added only if at least one active replica remains")
        cluster.regions.check_together([*replicas, *added])

    def edit(group: pb.GlobalTable) -> None:
        check(group)
        _add_members(cluster, group, joining)
        for member in group.members:
            if member.region in removed and member.state < pb.MEMBER_LEAVING:
                member.state, member.keeps_table = pb.MEMBER_LEAVING, True

    check(group_of(table))
    joining = {region: await _check_joinable(cluster, table, region) for region in added}
    return await _respond_when_joined(cluster, await _change(cluster, table, edit))


async def describe_global_table(cluster: Cluster, call: Call, request: Json) -> Json:
    return _description(_find(cluster, call, request, "Global table not found: "))


async def list_global_tables(cluster: Cluster, call: Call, request: Json) -> Json:
    start, limit = request.get("ExclusiveStartGlobalTableName", ""), request.get("Limit", PAGE_TABLES)
    found = [
        {"GlobalTableName": name, "ReplicationGroup": [{"RegionName": region} for region in replicas]}
        for name, table in _local_replicas(cluster, call).items()
        if request.get("RegionName", table.region) in (replicas := replicas_of(group_of(table)))
    ]
    page, has_more = page_after(found, lambda one: one["GlobalTableName"], start, limit)
    more = {"LastEvaluatedGlobalTableName": page[-1]["GlobalTableName"]} if has_more else {}
    return {"GlobalTables": page, **more}


async def describe_settings(cluster: Cluster, call: Call, request: Json) -> Json:
    """Handle DescribeGlobalTableSettings. Raises GlobalTableNotFoundException."""
    return _settings(cluster, _find(cluster, call, request))


async def update_settings(cluster: Cluster, call: Call, request: Json) -> Json:
    """Handle UpdateGlobalTableSettings. Raises DynamoError, for example if the table, replica or index is missing."""
    table, now_ms = _find(cluster, call, request), cluster.clock.wall_ms()
    changed = await _change(cluster, table, lambda group: set_capacity(group, table.name, request, now_ms))
    return _settings(cluster, changed)


def _local_replicas(cluster: Cluster, call: Call) -> dict[str, TableInfo]:
    """Return one local replica per legacy global table, preferring ACTIVE ones and then the call's region."""
    ranked = [
        (table.is_active and own_member(group).state == pb.MEMBER_ACTIVE, table.region == call.region, table)
        for table in cluster.copy.tables.by_id.values()
        if (group := table.global_table) is not None and group.is_legacy
    ]
    return {table.name: table for _, _, table in sorted(ranked, key=lambda one: one[:2])}


def _find(cluster: Cluster, call: Call, request: Json, prefix: str = "") -> TableInfo:
    table = _local_replicas(cluster, call).get(request["GlobalTableName"])
    if table is None:
        raise _not_found(request["GlobalTableName"], prefix)
    return table


def _not_found(name: str, prefix: str = "") -> DynamoError:
    return DynamoError("GlobalTableNotFoundException", f"{prefix}Global table with name: '{name}' does not exist.")


def _table_not_found(name: str, region: str) -> DynamoError:
    return DynamoError("TableNotFoundException", f"Table not found: Table: '{name}' not found in region: {region}")


def _check_regions(regions: list[str]) -> None:
    if not regions:
        raise validation("One or more parameter values were invalid")
    if len(set(regions)) < len(regions) or len(regions) > REPLICAS_MAX:
        raise invalid_parameter(f"A request can list at most {REPLICAS_MAX} regions, without duplicates")


async def _change(cluster: Cluster, table: TableInfo, edit: Edit) -> TableInfo:
    def plan(now: TableInfo) -> TableChange:
        if now.global_table is None or not now.global_table.is_legacy:
            raise _not_found(now.name)
        group = group_of(now)
        check_not_leaving(now, own_member(group))
        edit(group)
        return plan_sharing(now, group)

    return await change_same_table(cluster, table, plan)


async def _check_joinable(cluster: Cluster, table: TableInfo, region: str) -> Json:
    """Check that the table in `region` can join `table` as a replica, and return its description."""
    seen = await inspect_table(cluster, table.region, region, table.name, for_items=True)
    other = seen.description
    if not other:
        raise _table_not_found(table.name, region)
    view_type = other.get("StreamSpecification", {}).get("StreamViewType")
    conditions = {
        "not be a replica already": "GlobalTableVersion" not in other,
        "be ACTIVE": other["TableStatus"] == "ACTIVE",
        "have a stream with NEW_AND_OLD_IMAGES": view_type == "NEW_AND_OLD_IMAGES",
        "have the keys and indexes of the other replicas": _schema(other) == _schema(describe(table, 0)),
        "be empty": not seen.has_items,
    }
    if unmet := [condition for condition, is_met in conditions.items() if not is_met]:
        raise invalid_parameter(f"Table '{table.name}' in region {region} must {unmet[0]}")
    await prepare_regions(cluster, table, [region])
    return other


def _schema(description: Json) -> list[object]:
    indexes = {
        index["IndexName"]: (member, picked(index, *INDEX_DEFINITION))
        for member in INDEX_MEMBERS
        for index in indexes_of(description, member)
    }
    return [description["KeySchema"], description["AttributeDefinitions"], indexes]


def _add_members(cluster: Cluster, group: pb.GlobalTable, joining: dict[str, Json]) -> None:
    """Add the tables in `joining` (descriptions by region) to `group`. Each keeps its own read capacity."""
    check_replica_limits(group, len(joining), cluster.settings.partitions.count_limit)
    for region, table in joining.items():
        member_id = new_member_id(cluster)
        group.members.add(
            id=member_id, region=region, source_id=group.own_id, table_uuid=table["TableId"], keeps_table=True
        )
        units = {
            Key(one.get("IndexName", ""), "ReadCapacityUnits", member_id): read_units
            for one in (table, *table.get("GlobalSecondaryIndexes", ()))
            if (read_units := one["ProvisionedThroughput"]["ReadCapacityUnits"])
        }
        share(group, units, cluster.clock.wall_ms())


async def _respond_when_joined(cluster: Cluster, table: TableInfo, status: str = "") -> Json:
    """Wait until the new members have joined the global table, and return the response.

    The new members are existing tables that already serve clients. Waiting ensures that every write to them after the
    response gets a version.
    """

    def have_joined() -> bool:
        now = cluster.copy.tables.by_id.get(table.table_id)
        group = None if now is None else now.global_table
        return group is None or all(one.state != pb.MEMBER_CREATING for one in group.members)

    await cluster.wait_for(have_joined, JOINING_MS_MAX)
    return _description(table, status)


def _description(table: TableInfo, status: str = "") -> Json:
    group = group_of(table)
    members = replicas_of(group)
    replicas = {region: {"RegionName": region, "ReplicaStatus": member_status(one)} for region, one in members.items()}
    states = {one.state for one in members.values()}
    found = "ACTIVE" if states == {pb.MEMBER_ACTIVE} else "DELETING" if states == {pb.MEMBER_LEAVING} else "UPDATING"
    return {
        "GlobalTableDescription": {
            "GlobalTableName": table.name,
            "GlobalTableArn": f"arn:aws:dynamodb::{own_account()}:global-table/{table.name}",
            "GlobalTableStatus": status or found,
            "CreationDateTime": group.created_at_ms / 1000,
            "ReplicationGroup": list(replicas.values()),
        }
    }


def _settings(cluster: Cluster, table: TableInfo) -> Json:
    return {"GlobalTableName": table.name, "ReplicaSettings": describe_capacity(table, cluster.clock.wall_ms())}


HANDLERS: Final[dict[str, Handler]] = {
    "CreateGlobalTable": create_global_table,
    "DescribeGlobalTable": describe_global_table,
    "DescribeGlobalTableSettings": describe_settings,
    "ListGlobalTables": list_global_tables,
    "UpdateGlobalTable": update_global_table,
    "UpdateGlobalTableSettings": update_settings,
}
