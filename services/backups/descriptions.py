"""Builds the table description that a backup stores, and the API's descriptions of backups. Pure."""

from router.operations.replicas.descriptions import describe_regions
from router.operations.table_description import billing_mode, describe
from router.operations.time_to_live import time_to_live_of
from runtime.json_type import Json
from services.archive.manifest import Manifest
from services.jobs.table_requests import INDEX_MEMBERS, indexes_of, picked, throughput_of
from topology.catalog.tables import TableInfo


def source_table(table: TableInfo, now_ms: int) -> Json:
    """Return the value of `Manifest.table`: the table's description without the fields about its other regions."""
    of_regions = describe_regions(table)
    kept = {name: value for name, value in describe(table, now_ms).items() if name not in of_regions}
    return kept | {"TimeToLiveDescription": time_to_live_of(table)}


def billing_mode_of(table: Json) -> str:
    return billing_mode(table.get("BillingModeSummary", {}))


def backup_details(manifest: Manifest, status: str) -> Json:
    return {
        "BackupArn": manifest.arn,
        "BackupName": manifest.name,
        "BackupSizeBytes": manifest.size_bytes,
        "BackupStatus": status,
        "BackupType": manifest.type,
        "BackupCreationDateTime": manifest.created_ms / 1000,
        **({"BackupExpiryDateTime": manifest.expires_ms / 1000} if manifest.expires_ms else {}),
    }


def backup_summary(manifest: Manifest, status: str) -> Json:
    return picked(manifest.table, "TableName", "TableId", "TableArn") | backup_details(manifest, status)


def backup_description(manifest: Manifest, status: str) -> Json:
    """Build the BackupDescription that DescribeBackup and DeleteBackup return."""
    table = manifest.table
    features: Json = {member: indexes for member in INDEX_MEMBERS if (indexes := indexes_of(table, member))}
    if "StreamSpecification" in table:
        features["StreamDescription"] = table["StreamSpecification"]
    if "AttributeName" in table["TimeToLiveDescription"]:
        features |= picked(table, "TimeToLiveDescription")
    if "SSEDescription" in table:
        features["SSEDescription"] = {"Status": "ENABLED"} | picked(
            table["SSEDescription"], "SSEType", "KMSMasterKeyArn"
        )
    return {
        "BackupDetails": backup_details(manifest, status),
        "SourceTableDetails": {
            **picked(table, "TableName", "TableId", "TableArn", "KeySchema"),
            **throughput_of(table),
            "TableCreationDateTime": table["CreationDateTime"],
            "TableSizeBytes": manifest.size_bytes,
            "ItemCount": manifest.items,
            "BillingMode": billing_mode_of(table),
        },
        "SourceTableFeatureDetails": features,
    }
