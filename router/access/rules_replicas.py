"""The permissions of operations that can affect a table's replicas in other regions.

Invariants: items flow both ways between replicas, so a caller who connects two tables must be allowed to use both.
Changing a setting that the replicas share needs the permission on each of them.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from dynamo.arns import own_account, table_arn
from router.access.needs import Requirement, Rule, Scope, Target
from runtime.json_type import Json
from topology.catalog.global_tables import replicas_of

# The actions that a restore or replication performs on a table on behalf of its caller.
ITEM_ACTIONS: Final = ("GetItem", "PutItem", "UpdateItem", "DeleteItem", "Query", "Scan", "BatchWriteItem")
# The members of UpdateTable that do not change a shared setting.
_UNSHARED_MEMBERS: Final = frozenset(
    {"TableName", "AttributeDefinitions", "StreamSpecification", "DeletionProtectionEnabled"}
    | {"DisassociationProtectionEnabled", "ReplicaUpdates", "MultiRegionConsistency", "GlobalTableWitnessUpdates"}
)
# For each kind of replica update, the actions that it needs on the table in the update's region.
_REPLICA_ACTIONS: Final = {
    "Create": ("CreateTable", "CreateTableReplica"),
    "Update": ("UpdateTable",),
    "Delete": ("DeleteTable", "DeleteTableReplica"),
    "Disassociate": ("DisassociateTableReplica",),
}


def on_all_items(name: str, arn: str) -> Requirement:
    """Return the requirement for an action on every item and attribute of a table."""
    keys = {"dynamodb:select": ("ALL_ATTRIBUTES",)} if name in ("GetItem", "Query", "Scan") else {}
    # If these keys were absent, ForAllValues would always be true for them, and no Deny for a value would apply.
    open_keys = {"dynamodb:attributes"}
    if name != "Scan":
        open_keys |= {"dynamodb:leadingkeys", "dynamodb:firstpartitionkeyvalues"}
    return Requirement(f"dynamodb:{name}", arn, keys.copy, uses_items=True, open_keys=frozenset(open_keys))


def _item_access(arn: str) -> Iterator[Requirement]:
    return (on_all_items(name, arn) for name in ITEM_ACTIONS)


def _updates(listed: Iterable[Json | None]) -> Iterator[tuple[str, Json]]:
    return (action for update in listed for action in (update or {}).items())


def _replica_arns(target: Target) -> list[str]:
    """Return the ARN of a table, followed by those of its replicas in other regions."""
    group = None if target.table is None else target.table.global_table
    regions = () if group is None else replicas_of(group)
    return [table_arn(region, target.name) for region in dict.fromkeys((target.region, *regions))]


def _shared_setting(scope: Scope, request: Json) -> Iterator[Requirement]:
    return (Requirement(scope.action, arn) for arn in _replica_arns(scope.target(request["TableName"])))


def _update_table(scope: Scope, request: Json) -> Iterator[Requirement]:
    """Yield the permissions that UpdateTable needs.

    Replacing a table's KMS key also needs access to the current key. Otherwise a caller could bypass that key's policy.
    """
    source = scope.target(request["TableName"])
    for arn in [source.arn] if _UNSHARED_MEMBERS.issuperset(request) else _replica_arns(source):
        yield Requirement(scope.action, arn, uses_items=bool(request.get("SSESpecification")))
    for kind, update in _updates(request.get("ReplicaUpdates", ())):
        replica = table_arn(update["RegionName"], source.name)
        for name in _REPLICA_ACTIONS[kind]:
            yield Requirement(f"dynamodb:{name}", replica, uses_items=bool(update.get("KMSMasterKeyId")))
        if kind == "Create":
            yield from _item_access(replica)
            yield from _item_access(source.arn)
    for kind, update in _updates(request.get("GlobalTableWitnessUpdates", ())):
        yield Requirement(f"dynamodb:{kind}GlobalTableWitness", table_arn(update["RegionName"], source.name))


def _global_table(scope: Scope, request: Json) -> Iterator[Requirement]:
    yield Requirement(scope.action, f"arn:aws:dynamodb::{own_account()}:global-table/{request['GlobalTableName']}")


def _change_global_table(scope: Scope, request: Json) -> Iterator[Requirement]:
    """Require the operation's action on the global table, and on its replica in every current or added region."""
    yield from _global_table(scope, request)
    name = request["GlobalTableName"]
    added = [(one or {}).get("RegionName", "") for one in request.get("ReplicationGroup", ())]
    added += [one["RegionName"] for kind, one in _updates(request.get("ReplicaUpdates", ())) if kind == "Create"]
    present = [
        region
        for table in scope.tables.by_id.values()
        if table.name == name and table.global_table is not None and table.global_table.is_legacy
        for region in replicas_of(table.global_table)
    ]
    for region in dict.fromkeys((*present, *added)):
        arn = table_arn(region, name)
        yield Requirement(scope.action, arn)
        if added:
            yield from _item_access(arn)


RULES: Final[dict[str, Rule]] = {
    **dict.fromkeys(("DescribeGlobalTable", "DescribeGlobalTableSettings"), _global_table),
    **dict.fromkeys(("CreateGlobalTable", "UpdateGlobalTable", "UpdateGlobalTableSettings"), _change_global_table),
    **dict.fromkeys(("UpdateTimeToLive", "UpdateTableReplicaAutoScaling"), _shared_setting),
    "UpdateTable": _update_table,
}
