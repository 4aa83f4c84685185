"""Builds the parts of a TableDescription that describe the table's other regions."""

from typing import Any, Final

from dynamo.arns import table_arn
from dynamo.requests.throughput import PAY_PER_REQUEST, UNITS, initial_warm
from router.operations.replicas.encryption import INACCESSIBLE_SINCE_MS, KEY_ARN
from router.operations.replicas.shared_settings import settings_for
from topology.catalog.global_tables import others_of, replicas_of
from topology.catalog.tables import TableInfo
from topology.status.table_status import INACCESSIBLE
from wire import catalog_pb2 as pb

# Keys of a table's settings. FAILED_REPLICAS maps a region to the reason why creating a replica there failed.
FAILED_REPLICAS: Final = "FailedReplicas"
DISASSOCIATION_PROTECTION: Final = "DisassociationProtectionEnabled"
# Maps each override structure to its only member.
OVERRIDES: Final = {
    "ProvisionedThroughputOverride": "ReadCapacityUnits",
    "OnDemandThroughputOverride": "MaxReadRequestUnits",
}
_MODE: Final = {"GlobalTableSettingsReplicationMode": "ENABLED_WITH_OVERRIDES"}


def member_status(member: pb.Member) -> str:
    if member.state == pb.MEMBER_LEAVING:
        return "DELETING"
    return pb.MemberState.Name(member.state).removeprefix("MEMBER_")


def failed_replicas(table: TableInfo) -> dict[str, dict[str, Any]]:
    """Return the ReplicaDescription of each replica whose creation failed, by region."""
    return {
        region: {"RegionName": region, "ReplicaStatus": "CREATION_FAILED", "ReplicaStatusDescription": reason}
        for region, reason in table.settings.get(FAILED_REPLICAS, {}).items()
    }


def describe_regions(table: TableInfo) -> dict[str, Any]:
    """Return the TableDescription fields for replicas and witnesses. An ordinary table has none."""
    group, replicas = table.global_table, failed_replicas(table)
    if group is None:
        return {"Replicas": list(replicas.values())} if replicas else {}
    if group.is_legacy:
        return {"GlobalTableVersion": "2017.11.29"}
    replicas |= {
        region: _replica(table.name, group, one) for region, one in replicas_of(group).items() if region != table.region
    }
    shown: dict[str, Any] = {"GlobalTableVersion": "2019.11.21", "Replicas": list(replicas.values()), **_MODE}
    if not group.is_strong:
        return shown | {DISASSOCIATION_PROTECTION: table.settings.get(DISASSOCIATION_PROTECTION, True)}
    for one in others_of(group):
        if one.is_witness:
            shown["GlobalTableWitnesses"] = [{"RegionName": one.region, "WitnessStatus": member_status(one)}]
    return shown | {"MultiRegionConsistency": "STRONG"}


def _replica(table_name: str, group: pb.GlobalTable, member: pb.Member) -> dict[str, Any]:
    by_index = settings_for(group, member.id, only_overrides=True)
    own = by_index.pop("")
    shown: dict[str, Any] = {
        "RegionName": member.region,
        "ReplicaStatus": member_status(member),
        "ReplicaArn": table_arn(member.region, table_name),
        **_MODE,
        **_overrides(own),
    }
    shown["WarmThroughput"] = {**_warm_throughput(settings_for(group, member.id)[""]), "Status": "ACTIVE"}
    if own.get(KEY_ARN):
        shown["KMSMasterKeyId"] = own[KEY_ARN]
    if INACCESSIBLE_SINCE_MS in own and member.state == pb.MEMBER_ACTIVE:
        shown |= {"ReplicaStatus": INACCESSIBLE, "ReplicaInaccessibleDateTime": own[INACCESSIBLE_SINCE_MS] / 1000}
    if "TableClass" in own:
        shown["ReplicaTableClassSummary"] = {"TableClass": own["TableClass"]}
    if by_index:
        shown["GlobalSecondaryIndexes"] = [{"IndexName": name, **_overrides(one)} for name, one in by_index.items()]
    return shown


def _warm_throughput(values: dict[str, Any]) -> dict[str, int]:
    is_provisioned = values.get("BillingMode") != PAY_PER_REQUEST and all(name in values for name in UNITS)
    baseline = initial_warm(values if is_provisioned else None)
    return {name: max(units, values.get(name, 0)) for name, units in baseline.items()}


def _overrides(values: dict[str, Any]) -> dict[str, Any]:
    return {structure: {name: values[name]} for structure, name in OVERRIDES.items() if name in values}
