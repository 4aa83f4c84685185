"""Backups, recovery, exports and replicas of encrypted tables, with boto3 against real processes."""

import gzip
import shutil
from collections.abc import Iterator
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError
from in_process_cli import run_on
from table_builder import table_definition

from runtime.root_key import open_root_key
from services.archive.encryption import is_encrypted
from testbed.harness.clients import client_of
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

until = partial(wait_until, timeout_s=90)
Json = dict[str, Any]
# The account is a part of the encryption context of every data key.
ACCOUNT, NEW_ACCOUNT = "111122223333", "444455556666"
KEYS = {f"key {number}" for number in range(12)}


class User:
    def __init__(self, directory: Path, account_id: str) -> None:
        self.root_key = directory / "root.key"
        overrides = {"security": {"root_key_file": str(self.root_key)}, "archive": {"ship_interval_ms": 100}}
        self.cluster = LocalCluster(
            directory, overrides=overrides | {"partitions": {"count": 2}, "account_id": account_id}
        )
        self.archive = self.cluster.data / "archive"
        self.bad_events = {"job_failed", "_damaged", "region_call_failed"}

    def start(self) -> None:
        self.cluster.start()
        self.db = self.cluster.dynamodb(retries=True)
        self.kms = client_of(self.cluster.endpoint(), retries=True, service="kms")

    def close(self) -> None:
        log = self.cluster.log_text("r1")
        self.cluster.close()
        assert not [event for event in self.bad_events if event in log]

    def new_key(self) -> Json:
        return {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": self.kms.create_key()["KeyMetadata"]["Arn"]}

    def create(self, table: str, **members: Any) -> None:
        self.db.create_table(**table_definition(table, **members))
        wait_ready(self.db, table)

    def update(self, table: str, **members: Any) -> None:
        self.db.update_table(TableName=table, **members)
        wait_ready(self.db, table)

    def enable_recovery(self, table: str) -> None:
        wanted = {"PointInTimeRecoveryEnabled": True}
        self.db.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification=wanted)

    def backup(self, table: str, name: str) -> str:
        arn = self.db.create_backup(TableName=table, BackupName=name)["BackupDetails"]["BackupArn"]
        describe = partial(self.db.describe_backup, BackupArn=arn)
        until(lambda: describe()["BackupDescription"]["BackupDetails"]["BackupStatus"] == "AVAILABLE", what=arn)
        return arn

    def backup_names(self) -> set[str]:
        return {summary["BackupName"] for summary in self.db.list_backups()["BackupSummaries"]}

    def objects(self, pattern: str) -> list[bytes]:
        return [path.read_bytes() for path in self.archive.glob(pattern) if path.is_file()]


def wait_ready(db: Any, table: str) -> None:
    def is_active() -> bool:
        with suppress(db.exceptions.ResourceNotFoundException):
            description = db.describe_table(TableName=table)["Table"]
            key_status = description.get("SSEDescription", {}).get("Status", "ENABLED")
            return (description["TableStatus"], key_status) == ("ACTIVE", "ENABLED")
        return False

    until(is_active, what=f"{table} is active")


def put(db: Any, table: str, keys: set[str]) -> None:
    for key in keys:
        db.put_item(TableName=table, Item={"pk": {"S": key}})


def readable_keys(db: Any, table: str) -> set[str]:
    """The keys that GetItem finds. A scan alone would also find items stored under a wrong hash."""
    wait_ready(db, table)
    scanned = db.scan(TableName=table, ConsistentRead=True)["Items"]
    get = partial(db.get_item, TableName=table, ConsistentRead=True)
    return {item["pk"]["S"] for item in scanned if "Item" in get(Key={"pk": item["pk"]})}


@pytest.fixture(scope="module")
def user(tmp_path_factory: pytest.TempPathFactory) -> Iterator[User]:
    with closing(User(tmp_path_factory.mktemp("encrypted"), ACCOUNT)) as user:
        user.start()
        yield user


def test_point_in_time_restore_works_after_the_kms_key_is_changed(user: User) -> None:
    db = user.db
    user.create("existing")
    put(db, "existing", KEYS)
    user.enable_recovery("existing")
    plain_backup = user.backup("existing", "plain")
    until(lambda: user.objects("recovery/**/*.run"), what="the base")
    first, second = user.new_key(), user.new_key()
    user.update("existing", SSESpecification=first)
    for pattern in ("recovery/**/*.run", f"*/{plain_backup.rpartition('/')[2]}*/*", "manifests/*"):
        assert set(map(is_encrypted, user.objects(pattern))) == {True}

    first_backup = user.backup("existing", "first")
    user.update("existing", SSESpecification=second)
    user.kms.disable_key(KeyId=first["KMSMasterKeyId"])
    db.restore_table_to_point_in_time(
        SourceTableName="existing", TargetTableName="recovered", UseLatestRestorableTime=True
    )
    db.restore_table_from_backup(TargetTableName="restored", BackupArn=plain_backup)
    with pytest.raises(ClientError, match=r"(?i)disabled"):
        db.restore_table_from_backup(TargetTableName="refused", BackupArn=first_backup, SSESpecificationOverride=second)
    assert readable_keys(db, "recovered") == readable_keys(db, "restored") == KEYS
    new_arn = second["KMSMasterKeyId"].encode()
    until(lambda: all(new_arn in run for run in user.objects("recovery/**/*.run")), what="the new key")


def test_export_of_an_encrypted_table_is_filtered_by_its_key_condition_expression(user: User) -> None:
    user.create("exported", SSESpecification={"Enabled": True})
    put(user.db, "exported", KEYS)
    user.enable_recovery("exported")
    wanted = {"KeyConditionExpression": "pk = :pk", "ExpressionAttributeValues": {":pk": {"S": "key 7"}}}
    table_arn = user.db.describe_table(TableName="exported")["Table"]["TableArn"]
    export = user.db.export_table_to_point_in_time(TableArn=table_arn, S3Bucket="exports", FilterSpecification=wanted)
    describe = partial(user.db.describe_export, ExportArn=export["ExportDescription"]["ExportArn"])
    until(lambda: describe()["ExportDescription"]["ExportStatus"] == "COMPLETED", what="the export")
    files = (user.cluster.data / "buckets").glob("**/*.json.gz")
    assert b"".join(gzip.decompress(file.read_bytes()) for file in files) == b'{"Item":{"pk":{"S":"key 7"}}}\n'


@pytest.mark.parametrize("consistency", ["EVENTUAL", "STRONG"])
def test_replicas_of_an_encrypted_global_table_converge_on_the_same_items(user: User, consistency: str) -> None:
    table, regions = consistency, ["us-east-2", "us-west-2"][: 1 + (consistency == "STRONG")]
    user.create(table, SSESpecification={"Enabled": True})
    # Only an empty table can become strongly consistent.
    copied = {"copied"} if consistency == "EVENTUAL" else set()
    put(user.db, table, copied)
    replicas = [{"Create": {"RegionName": region}} for region in regions]
    user.update(table, ReplicaUpdates=replicas, MultiRegionConsistency=consistency)
    dbs = [user.db, *(user.cluster.dynamodb(region=region, retries=True) for region in regions)]
    for number, db in enumerate(dbs):
        wait_ready(db, table)
        put(db, table, set(sorted(KEYS)[number :: len(dbs)]))
    until(lambda: all(readable_keys(db, table) == KEYS | copied for db in dbs), what="all items everywhere")
    for db in dbs:
        with pytest.raises(db.exceptions.ConditionalCheckFailedException):
            db.put_item(TableName=table, Item={"pk": {"S": "key 0"}}, ConditionExpression="attribute_not_exists(pk)")


def test_new_cluster_restores_with_only_the_archive_and_the_root_key(user: User, tmp_path: Path) -> None:
    for table, members in {"managed": {"SSESpecification": {"Enabled": True}}, "readable": {}}.items():
        user.create(table, **members)
        put(user.db, table, KEYS)
    arn, readable = (user.backup(name, name).replace(ACCOUNT, NEW_ACCOUNT) for name in ("managed", "readable"))

    def objects(backup_id: str) -> list[bytes]:
        return [*new.objects(f"backups/{backup_id}/**/*"), *new.objects(f"manifests/{backup_id}*")]

    with closing(User(tmp_path, NEW_ACCOUNT)) as new:
        new.start()
        shutil.copytree(user.archive, new.archive, ignore=shutil.ignore_patterns("recovery", ".*"))
        user.create("customer", SSESpecification=user.new_key())
        put(user.db, "customer", KEYS)
        user.backup("customer", "customer")
        restore = partial(run_on, new.cluster, "backup", "restore")

        for cause in ("does not exist", "is not the one"):
            assert new.backup_names() == {"readable"}
            with pytest.raises(ClientError, match=rf"root\.key {cause}"):
                new.db.restore_table_from_backup(TargetTableName="managed", BackupArn=arn)
            result = restore("customer", "customer", "--from", user.archive)
            assert result.code
            assert cause in " ".join(result.err.split())
            open_root_key(str(new.root_key)).create()

        shutil.copy(user.root_key, new.root_key)
        new.db.restore_table_from_backup(TargetTableName="managed", BackupArn=arn)
        assert restore("customer", "customer", "--from", user.archive).code == 0
        assert readable_keys(new.db, "managed") == readable_keys(new.db, "customer") == KEYS

        # Encrypting everything includes the backup of a deleted table, but not that of the other cluster.
        new.create("deleted")
        put(new.db, "deleted", KEYS)
        own = new.backup("deleted", "deleted")
        new.db.delete_table(TableName="deleted")
        own_id, other_id = own.rpartition("/")[2], readable.rpartition("/")[2]
        assert not any(map(is_encrypted, objects(own_id)))
        new.cluster.stop()
        shutil.copytree(new.archive, tmp_path / "copy")
        new.cluster.override({"security": {"root_key_file": str(new.root_key), "encryption": "all"}})
        new.start()
        wait_until(lambda: all(map(is_encrypted, objects(own_id))), timeout_s=45, what="an encrypted backup")

        # A copy from before the encryption repairs it.
        new.bad_events.remove("_damaged")
        shutil.rmtree(new.archive / "backups" / own_id)
        new.db.restore_table_from_backup(TargetTableName="failed", BackupArn=own)
        until(lambda: "DAMAGED" in run_on(new.cluster, "backup", "list").out, what="the damage")
        assert restore("deleted", "repaired", "--from", tmp_path / "copy").code == 0
        assert readable_keys(new.db, "repaired") == KEYS
        assert all(map(is_encrypted, objects(own_id)))
        assert not any(map(is_encrypted, objects(other_id)))
