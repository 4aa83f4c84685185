"""The tables with a stream, backups, recovery and encryption that each release was filled with, if it had them."""

import time
from typing import Any

from stream_reader import StreamReader
from table_builder import GlobalIndex, create_table, wait_active
from upgrade_contents import ENDPOINT, REGIONS, client_of, scanned

from testbed.harness.waiting import wait_until

Json = dict[str, Any]
BACKUPS_FORMAT, ENCRYPTION_FORMAT = 9, 14
INDEX = GlobalIndex("by-step", "step")
KEY_ALIAS = "alias/upgrade"
# The tables that are created encrypted, and their keys.
KEYS = {"ManagedKey": {}, "CustomerKey": {"SSEType": "KMS", "KMSMasterKeyId": KEY_ALIAS}}
SYSTEM_BACKUP = "Dropped$DeletedTableBackup"
LAST_STEP = 5


def recorded_tables(storage_format: int) -> tuple[str, ...]:
    """The tables that have recovery when the cluster stops."""
    if storage_format < BACKUPS_FORMAT:
        return ()
    return ("Ledger", *KEYS, "EncryptedLater") if storage_format >= ENCRYPTION_FORMAT else ("Ledger",)


def contents(client: Any, table: str) -> list[Any]:
    """The items of a table, once its index has the same ones."""
    items = scanned(client, TableName=table, ConsistentRead=True)
    wait_until(
        lambda: scanned(client, TableName=table, IndexName=INDEX.name) == items,
        timeout_s=30,
        what=f"the index of {table} to match the table",
    )
    return items


def write_step(client: Any, tables: tuple[str, ...], step: int) -> None:
    """In each table, add two items, replace one and delete one. Two of these writes form a transaction."""
    for table in tables:
        first, second, shared = (
            {"pk": {"S": key}, "step": {"S": str(step)}, "table": {"S": table}}
            for key in (f"first-{step}", f"second-{step}", "shared")
        )
        client.put_item(TableName=table, Item=first)
        puts = [{"Put": {"TableName": table, "Item": item}} for item in (second, shared)]
        client.transact_write_items(TransactItems=puts)
        client.delete_item(TableName=table, Key={"pk": {"S": f"first-{step - 1}"}})


def start_recording(storage_format: int) -> Json:
    """Create the tables, enable recovery and back them up. Return the contents of each backup, by its name."""
    client, tables = client_of(REGIONS[0]), (*recorded_tables(storage_format), "Dropped")
    if storage_format >= ENCRYPTION_FORMAT:
        kms = client_of(REGIONS[0], "kms")
        kms.create_alias(AliasName=KEY_ALIAS, TargetKeyId=kms.create_key()["KeyMetadata"]["KeyId"])
    stream = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
    for table in tables:
        encryption = {"SSESpecification": {"Enabled": True, **KEYS[table]}} if table in KEYS else {}
        create_table(client, table, "pk", INDEX, StreamSpecification=stream, **encryption)
    write_step(client, tables, 1)
    for table in tables:
        recovery = {"PointInTimeRecoveryEnabled": True}
        client.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification=recovery)
    write_step(client, tables, 2)
    names = {table: SYSTEM_BACKUP if table == "Dropped" else f"{table}-backup" for table in tables}
    backups = {name: contents(client, table) for table, name in names.items()}
    for table in tables[:-1]:
        client.create_backup(TableName=table, BackupName=names[table])
    client.delete_table(TableName="Dropped")
    wait_until(lambda: available_backups(client).keys() == backups.keys(), timeout_s=60, what="the backups")
    return backups


def encrypt_existing_table() -> None:
    """Encrypt a table that has a backup and recovery data. The nodes also cut their logs and compact their stores."""
    client = client_of(REGIONS[0])
    client.update_table(TableName="EncryptedLater", SSESpecification={"Enabled": True})
    wait_until(
        lambda: wait_active(client, "EncryptedLater")["SSEDescription"]["Status"] == "ENABLED",
        timeout_s=120,
        what="the encryption of an existing table",
    )


def mark_restore_point(tables: tuple[str, ...]) -> Json:
    """Note a time between two writes and the contents at that time, and get both writes into the archive."""
    client = client_of(REGIONS[0])
    write_step(client, tables, 3)
    point = {"time_s": int(time.time()) + 1, "tables": {table: contents(client, table) for table in tables}}
    wait_until(lambda: time.time() > point["time_s"] + 0.1, timeout_s=5, what="the restore time to pass")
    write_step(client, tables, 4)
    # An export makes recovery ship its changes. Later ones are still on the nodes when the cluster stops.
    for table in tables:
        client.export_table_to_point_in_time(TableArn=wait_active(client, table)["TableArn"], S3Bucket="exports")
    wait_until(
        lambda: {export["ExportStatus"] for export in client.list_exports()["ExportSummaries"]} == {"COMPLETED"},
        timeout_s=60,
        what="the exports",
    )
    return point


def available_backups(client: Any) -> dict[str, str]:
    """The ARN of each backup that can be restored, by its name."""
    backups = client.list_backups(BackupType="ALL")["BackupSummaries"]
    return {backup["BackupName"]: backup["BackupArn"] for backup in backups if backup["BackupStatus"] == "AVAILABLE"}


def read_recorded(tables: tuple[str, ...]) -> Json:
    """The responses about these tables that do not expire."""
    client, found = client_of(REGIONS[0]), {}
    for table in tables:
        description = client.describe_table(TableName=table)["Table"]
        recovery = client.describe_continuous_backups(TableName=table)["ContinuousBackupsDescription"]
        found[table] = {
            "items": contents(client, table),
            **{member: description.get(member) for member in ("TableStatus", "SSEDescription", "LatestStreamArn")},
            "recovery": recovery["PointInTimeRecoveryDescription"]["PointInTimeRecoveryStatus"],
        }
    return found


def read_expiring(tables: tuple[str, ...]) -> Json:
    """The stream records of these tables, and their exports."""
    client, found = client_of(REGIONS[0]), {}
    for table in tables:
        members = ("SequenceNumber", "Keys", "OldImage", "NewImage")
        records = [record["dynamodb"] for record in StreamReader(ENDPOINT, table).all_records()]
        found[f"stream of {table}"] = sorted(
            ([record.get(member) for member in members] for record in records), key=str
        )
    for summary in client.list_exports()["ExportSummaries"]:
        export = client.describe_export(ExportArn=summary["ExportArn"])["ExportDescription"]
        found[summary["ExportArn"]] = [export[member] for member in ("ExportStatus", "ItemCount", "ExportManifest")]
    return found
