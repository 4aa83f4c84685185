"""Validates adding and removing replicas, and their overrides. The functions are pure and raise DynamoError."""

from collections.abc import Collection, Mapping
from typing import Any, Final

from dynamo.errors import DynamoError, invalid_parameter, limit_exceeded, resource_in_use, validation
from dynamo.requests import throughput
from dynamo.requests.replica_updates import ReplicaUpdates, multiple_replica_actions_error, strong_consistency_error
from router.operations.index_updates import IN_USE
from router.operations.replicas.descriptions import DISASSOCIATION_PROTECTION, OVERRIDES
from router.operations.replicas.shared_settings import Key, settings_for
from router.operations.table_description import billing_mode
from topology.catalog.global_tables import others_of, own_member, peers_of, replicas_of
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb

REPLICAS_MAX: Final = 32
# Includes removed members, which stay in the list for as long as the table is global.
MEMBERS_MAX: Final = 256
# A replication job stores a cursor of up to 90 bytes per partition and peer, and all must fit in one item.
CURSORS_MAX: Final = 4096


def quoted(name: str) -> str:
    """Put a name in the typographic quotes that DynamoDB uses in its global table errors."""
    return f"\N{LEFT SINGLE QUOTATION MARK}{name}\N{RIGHT SINGLE QUOTATION MARK}"


def name_taken(name: str) -> DynamoError:
    """Return the error for a replica whose table name is in use. The typo in the message is DynamoDB's."""
    return validation(
        f"Failed to create a the new replica of table with name: {quoted(name)} because one or more replicas already "
        "existed as tables."
    )


def check_not_leaving(table: TableInfo, member: pb.Member) -> None:
    """Raise ResourceInUseException if `member` is being removed. Such a replica cannot make or receive changes."""
    if member.state == pb.MEMBER_LEAVING:
        raise resource_in_use(f"{IN_USE}The replica in {member.region} is being removed: {table.name}")


def check_replica_limits(group: pb.GlobalTable, added: int, partitions: int) -> None:
    """Raise LimitExceededException unless `added` more replicas fit. `partitions` is the cluster's partition limit."""
    replicas_max = min(REPLICAS_MAX, 1 + CURSORS_MAX // partitions)
    if len(replicas_of(group)) + added > replicas_max or len(group.members) + added > MEMBERS_MAX:
        raise limit_exceeded(
            f"Subscriber limit exceeded: A global table can have {replicas_max} replicas at a time, and {MEMBERS_MAX} "
            "including those removed since it was last a single-region table"
        )


def check_addition(table: TableInfo, wanted: ReplicaUpdates, partitions: int) -> None:
    """Validate the Create actions of a ReplicaUpdates request."""
    group = table.global_table
    if table.region in wanted.witnesses:
        raise validation(
            "Cannot add a witness in the same region as an existing replica when creating a global table with "
            "MultiRegionConsistency set to STRONG."
        )
    if group is None:
        if wanted.consistency == "STRONG" and table.local_indexes:
            raise strong_consistency_error("Local secondary indexes are not supported")
        if wanted.consistency == "STRONG" and table.settings.get("TimeToLive", {}).get("Enabled"):
            raise strong_consistency_error("Time To Live is not supported")
        return
    if wanted.consistency == "STRONG" or (wanted.consistency and group.is_strong):
        raise validation("MultiRegionConsistency parameter is unsupported on existing global table")
    if group.is_strong:
        raise validation("Cannot add replicas to a global table with strong MultiRegionConsistency")
    check_not_leaving(table, own_member(group))
    for region, member in replicas_of(group).items():
        if region in wanted.replicas:
            check_not_leaving(table, member)
            if member.state < pb.MEMBER_ACTIVE:
                raise resource_in_use("The resource which you are attempting to change is in use.")
            raise name_taken(table.name)
    check_replica_limits(group, len(wanted.replicas), partitions)


def check_members_exist(table: TableInfo, wanted: ReplicaUpdates) -> None:
    """Check that every Update or Delete action names an existing replica or witness."""
    group = table.global_table
    if group is None:
        raise validation(
            "Replica specified in the Replica Update or Replica Delete action of the request was not found."
        )
    _check_among("replicas", wanted.replicas, replicas_of(group))
    _check_among("witnesses", wanted.witnesses, [one.region for one in others_of(group) if one.is_witness])


def _check_among(kind: str, named: Collection[str], known: Collection[str]) -> None:
    if unknown := [region for region in named if region not in known]:
        raise validation(
            f"Update global table operation failed because one or more {kind} were not part of the global table. "
            f"Please retry the request without these {kind}: [{', '.join(unknown)}]."
        )


def check_removal(table: TableInfo, group: pb.GlobalTable, wanted: ReplicaUpdates, now_ms: int) -> None:
    """Validate Delete actions. `check_members_exist` must have passed."""
    if group.is_strong:
        if len(wanted.replicas) < len(peers_of(group)):
            raise _only_one_deleted()
        if len(wanted.replicas) + len(wanted.witnesses) < len(others_of(group)):
            raise validation("Update table delete operation does not include all witnesses.")
        return
    if len(wanted.replicas) > 1:
        raise multiple_replica_actions_error()
    check_not_leaving(table, own_member(group))
    if any(_is_protected_source(group, replicas_of(group)[region].id, now_ms) for region in wanted.replicas):
        raise _is_source()


def check_leaving(group: pb.GlobalTable, now_ms: int) -> None:
    """Check that this region's replica may leave the global table, through DeleteTable or Disassociate."""
    if group.is_strong:
        raise _only_one_deleted()
    is_needed = own_member(group).state == pb.MEMBER_ACTIVE and not group.is_legacy
    states = {one.state for one in peers_of(group)}
    has_only_copy = pb.MEMBER_CREATING in states and pb.MEMBER_ACTIVE not in states
    if is_needed and (has_only_copy or _is_protected_source(group, group.own_id, now_ms)):
        raise _is_source()


def check_separable(table: TableInfo) -> None:
    """Check that the table supports disassociation and disassociation protection."""
    if table.global_table is None or table.global_table.is_legacy:
        raise invalid_parameter(f"Table {table.name} is not a replica of a global table of version 2019.11.21")
    if table.global_table.is_strong:
        raise strong_consistency_error("Disassociation is not supported")


def check_disassociation(table: TableInfo, wanted: ReplicaUpdates) -> None:
    check_separable(table)
    if list(wanted.replicas) != [table.region]:
        raise invalid_parameter("A replica can be disassociated only by a request to its own region")
    if table.settings.get(DISASSOCIATION_PROTECTION, True):
        raise validation(
            "Replica cannot be disassociated as it is currently protected against disassociation. "
            "Disable disassociation protection first."
        )


def overrides_of(group: pb.GlobalTable, member_id: int, action: Mapping[str, Any]) -> dict[Key, Any]:
    """Return the overrides in a Create or Update action. An empty override or -1 restores the shared value."""
    shared = settings_for(group, 0)
    mode = billing_mode(shared[""])
    values: dict[Key, Any] = {}
    if "TableClassOverride" in action:
        values[Key("", "TableClass", member_id)] = action["TableClassOverride"]
    for entry in (action, *action.get("GlobalSecondaryIndexes", ())):
        index_name, units = entry.get("IndexName", ""), entry.get("ProvisionedThroughputOverride", {})
        if index_name not in shared:
            raise invalid_parameter(f"The table has no global secondary index {index_name}")
        if units and mode == throughput.PAY_PER_REQUEST:
            raise throughput.units_not_allowed_error()
        throughput.check_bounds(units, index_name)
        throughput.check_on_demand(entry.get("OnDemandThroughputOverride"), mode, index_name, may_clear=True)
        for structure, name in OVERRIDES.items():
            if structure in entry:
                value = entry[structure].get(name)
                values[Key(index_name, name, member_id)] = None if value == -1 else value
    return values


def _is_protected_source(group: pb.GlobalTable, member_id: int, now_ms: int) -> bool:
    return any(
        one.source_id == member_id and one.state < pb.MEMBER_LEAVING and now_ms < one.protects_source_until_ms
        for one in group.members
    )


def _is_source() -> DynamoError:
    return validation(
        "Replica cannot be deleted because it has acted as a source region for new replica(s) being added to the "
        "table in the last 24 hours."
    )


def _only_one_deleted() -> DynamoError:
    return strong_consistency_error("Deletion of only one table replica is not supported")
