"""Tables under KMS keys, with boto3 against real clusters, with the built-in KMS and with moto's on loopback."""

import asyncio
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trizone
from inside_cluster import worker_view
from refusals import refusal, refused
from table_builder import create_table, table_definition
from vector_requests import numbers, vector_index

from services.encryption.admin_api import describe_encryption, rotate_root_key
from services.global_tables.strong.calls import partition_of
from services.jobs.cluster import Cluster
from services.kms.table_keys import check_each
from testbed.harness.clients import client_of
from testbed.harness.cluster import LocalCluster
from testbed.harness.regions import running_regions
from testbed.harness.waiting import wait_until
from topology.base.job_kinds import BACKUP, KEY_CHECKS
from topology.settings.security import KmsSettings
from wire import data_pb2

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

until = partial(wait_until, timeout_s=90)
Json = dict[str, Any]
HOME, OTHER, THIRD = "us-east-1", "eu-west-1", "us-west-2"
TWO_PARTITIONS = {"partitions": {"count": 2}}
INACCESSIBLE = "INACCESSIBLE_ENCRYPTION_CREDENTIALS"
DISABLED = "KMS key disabled error"
ITEM = {"pk": {"S": "a"}}
INVALID = "ValidationException"


def sse(key_id: str) -> Json:
    return {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key_id}


def run_inside(cluster: LocalCluster, work: Callable[[Cluster], Any]) -> Any:
    async def run() -> Any:
        async with worker_view(cluster) as internals:
            await internals.confirm()
            result = work(internals)
            return await result if asyncio.iscoroutine(result) else result

    return asyncio.run(run())


class Table:
    """A table's name in one region, with that region's KMS."""

    def __init__(self, cluster: LocalCluster, name: str, region: str = HOME) -> None:
        self.cluster, self.name, self.region = cluster, name, region
        self.db = cluster.dynamodb(region=region, retries=True)
        self.kms = client_of(cluster.settings.kms.endpoint or cluster.endpoint(), region=region, service="kms")

    def __getattr__(self, operation: str) -> Callable[..., Any]:
        return partial(getattr(self.db, operation), TableName=self.name)

    def new_key(self) -> str:
        return self.kms.create_key()["KeyMetadata"]["Arn"]

    def create(self, key_id: str = "", **members: Any) -> Table:
        create_table(self.db, self.name, **members, **({"SSESpecification": sse(key_id)} if key_id else {}))
        self.put_item(Item=ITEM)
        return self

    def describe(self) -> Json:
        with suppress(self.db.exceptions.ResourceNotFoundException):
            return self.describe_table()["Table"]
        return {}

    def wait_status(self, status: str) -> Table:
        until(lambda: self.describe().get("TableStatus") == status, what=f"{self.name} is {status} in {self.region}")
        return self

    def wait_key(self, arn: str) -> None:
        wanted = {"Status": "ENABLED", "SSEType": "KMS", "KMSMasterKeyArn": arn} if arn else None
        until(lambda: self.describe().get("SSEDescription") == wanted, what=f"{self.name} is under {arn or 'no key'}")

    def is_encrypted(self) -> bool:
        rows = run_inside(self.cluster, describe_encryption)["Tables"]
        states = [(row["Region"], row["TableName"], row["State"]) for row in rows]
        return (self.region, self.name, "encrypted") in states

    def items(self) -> list[Json]:
        return self.scan(ConsistentRead=True)["Items"]

    async def stored_item(self, internals: Cluster) -> bytes:
        """Read directly from the partition, which does not check KMS keys."""
        table = internals.copy.tables.find(self.region, self.name)
        key = table.key_schema.item_key_of_key(ITEM)
        return await internals.submit(
            data_pb2.GET_STRONG, partition_of(internals, key), table.table_id, key=key, prefers_leader=True
        )

    def backup(self) -> str:
        return self.wait_backup(self.create_backup(BackupName="backup")["BackupDetails"]["BackupArn"])

    def wait_backup(self, arn: str) -> str:
        until(lambda: self.described_backup(arn)["BackupDetails"]["BackupStatus"] == "AVAILABLE", what="a backup")
        return arn

    def described_backup(self, arn: str) -> Json:
        return self.db.describe_backup(BackupArn=arn)["BackupDescription"]

    def restore(self, backup_arn: str, **members: Any) -> Table:
        self.db.restore_table_from_backup(TargetTableName=self.name, BackupArn=backup_arn, **members)
        return self.wait_status("ACTIVE")

    def update_replicas(self, action: str, *wanted: tuple[Table, str], **members: Any) -> None:
        updates = [{"RegionName": table.region} | ({"KMSMasterKeyId": key} if key else {}) for table, key in wanted]
        self.update_table(ReplicaUpdates=[{action: update} for update in updates], **members)


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> Iterator[LocalCluster]:
    cluster = make_cluster(overrides=TWO_PARTITIONS)
    yield cluster
    log = cluster.log_text("r1")
    assert not [name for name in ("job_failed", "region_call_failed", "operation_failed") if name in log]


def test_update_table_enables_and_changes_the_kms_key_of_an_existing_table(cluster: LocalCluster) -> None:
    table = Table(cluster, "changing").create()
    with refused(INVALID, "Table is already encrypted by default"):
        table.update_table(SSESpecification={"Enabled": False})
    message = refusal(table.update_table, SSESpecification=sse("alias/absent")).validation_message
    assert re.search("KMS validation error: .*NotFoundException: Alias .* is not found.*; Request ID: ", message)
    assert not table.is_encrypted()

    description = table.update_table(SSESpecification={"Enabled": True})["TableDescription"]
    assert (description["TableStatus"], description["SSEDescription"]["Status"]) == ("ACTIVE", "UPDATING")
    table.wait_key(table.kms.describe_key(KeyId="alias/aws/dynamodb")["KeyMetadata"]["Arn"])

    arn = table.new_key()
    table.kms.create_alias(AliasName="alias/changing", TargetKeyId=arn)
    table.update_table(SSESpecification=sse("alias/changing"))
    table.kms.update_alias(AliasName="alias/changing", TargetKeyId=table.new_key())
    table.wait_key(arn)
    with refused(INVALID, "already encrypted with given KMSMasterKeyId"):
        table.update_table(SSESpecification=sse(arn))

    table.update_table(SSESpecification={"Enabled": False})
    table.kms.disable_key(KeyId=arn)
    assert "SSEDescription" not in table.describe()
    assert (table.is_encrypted(), table.items()) == (True, [ITEM])


def test_restores_and_imports_are_encrypted(cluster: LocalCluster) -> None:
    source = Table(cluster, "source")
    first, second = source.new_key(), source.new_key()
    backup = source.create(first).backup()
    assert source.described_backup(backup)["SourceTableFeatureDetails"]["SSEDescription"]["KMSMasterKeyArn"] == first
    inherited, owned = Table(cluster, "inherited").restore(backup), Table(cluster, "owned")
    inherited.wait_key(first)
    owned.restore(backup, SSESpecificationOverride={"Enabled": False}).wait_key("")
    assert (inherited.items(), owned.items(), owned.is_encrypted()) == ([ITEM], [ITEM], True)
    with refused(INVALID, "must be provided for cross-region restores"):
        Table(cluster, "far", OTHER).restore(backup)

    owned.update_continuous_backups(PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
    restore = partial(owned.db.restore_table_to_point_in_time, SourceTableName="owned", UseLatestRestorableTime=True)
    restore(TargetTableName="recent")
    restore(TargetTableName="rekeyed", SSESpecificationOverride=sse(second))
    assert Table(cluster, "recent").wait_status("ACTIVE").is_encrypted()
    Table(cluster, "rekeyed").wait_key(second)

    (bucket := cluster.data / "buckets" / "input").mkdir(parents=True)
    (bucket / "items.csv").write_text("pk\na\n")
    imported, parameters = Table(cluster, "imported"), table_definition("imported", SSESpecification=sse(second))
    imported.db.import_table(
        S3BucketSource={"S3Bucket": "input"}, InputFormat="CSV", TableCreationParameters=parameters
    )
    imported.wait_status("ACTIVE").wait_key(second)
    assert imported.items() == [ITEM]


def test_disabled_key_blocks_every_operation_until_it_is_enabled(cluster: LocalCluster) -> None:
    table, name = Table(cluster, "gated"), "gated"
    arn, db = table.new_key(), table.db
    images = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    backup = table.create(arn, StreamSpecification=images, VectorIndexes=[vector_index("near")]).backup()
    search = partial(table.search_vectors, IndexName="near", SearchVector=numbers(1, 0), TopK=1)
    streams, description = client_of(cluster.endpoint(), service="dynamodbstreams"), table.describe()
    stream = {"StreamArn": description["LatestStreamArn"]}
    shard = streams.describe_stream(**stream)["StreamDescription"]["Shards"][0]["ShardId"]
    iterator = streams.get_shard_iterator(**stream, ShardId=shard, ShardIteratorType="TRIM_HORIZON")["ShardIterator"]
    select = {"Statement": f"SELECT * FROM {name} WHERE pk = 'a'"}
    assert search()["SearchResults"] == [], "the nodes now have the index in their caches"

    table.kms.disable_key(KeyId=arn)
    assert table.describe()["TableStatus"] == INACCESSIBLE
    assert "InaccessibleEncryptionDateTime" in table.describe()["SSEDescription"]
    for call in (
        partial(db.get_item, TableName=description["TableArn"], Key=ITEM),
        partial(table.put_item, Item=ITEM),
        table.scan,
        search,
        partial(db.batch_get_item, RequestItems={name: {"Keys": [ITEM]}}),
        partial(db.batch_write_item, RequestItems={name: [{"PutRequest": {"Item": ITEM}}]}),
        partial(db.transact_write_items, TransactItems=[{"Delete": {"TableName": name, "Key": ITEM}}]),
        partial(db.execute_statement, **select),
        partial(db.execute_transaction, TransactStatements=[select]),
        partial(streams.get_records, ShardIterator=iterator),
        partial(table.update_time_to_live, TimeToLiveSpecification={"Enabled": True, "AttributeName": "t"}),
        partial(table.create_backup, BackupName="another"),
        partial(db.export_table_to_point_in_time, TableArn=description["TableArn"], S3Bucket="output"),
        partial(
            db.restore_table_to_point_in_time, SourceTableName=name, TargetTableName="new", UseLatestRestorableTime=True
        ),
        partial(Table(cluster, "new").restore, backup, SSESpecificationOverride={"Enabled": False}),
        partial(Table(cluster, "new").create, arn),
        partial(table.update_table, SSESpecification={"Enabled": False}),
        partial(table.update_replicas, "Create", (Table(cluster, name, OTHER), "")),
    ):
        assert re.search(f"{DISABLED}: .*DisabledException: {arn} is disabled", refusal(call).validation_message)
    assert DISABLED in db.batch_execute_statement(Statements=[select])["Responses"][0]["Error"]["Message"]
    with trizone.Client(cluster.settings.routers[0].grpc_address) as sdk, pytest.raises(Exception, match=DISABLED):
        sdk.put_item(name, {"pk": "sdk"})

    table.kms.enable_key(KeyId=arn)
    assert (table.describe()["TableStatus"], table.items()) == ("ACTIVE", [ITEM])
    assert search()["SearchResults"] == []
    table.wait_key(arn)

    table.kms.schedule_key_deletion(KeyId=arn)
    assert re.search("KMS validation error: .*KMSInvalidStateException", refusal(table.scan).validation_message)
    table.delete_table()
    until(lambda: not table.describe(), what="the table is gone")
    with refused("ResourceNotFoundException", "Stream"):
        streams.get_records(ShardIterator=iterator)
    until(
        lambda: not run_inside(cluster, lambda internals: internals.jobs.all_of(KEY_CHECKS)), what="the job has ended"
    )


def test_each_replica_uses_a_kms_key_of_its_own_region(cluster: LocalCluster) -> None:
    home, other = Table(cluster, "replicated"), Table(cluster, "replicated", OTHER)
    home_key, other_key = home.new_key(), other.new_key()
    home.create(home_key)
    for key_id, message in (
        ("", "KMSMasterKeyId must be specified for each replica"),
        (home_key, f"KMS validation error for region {OTHER}"),
        ("alias/aws/dynamodb", "All replica keys must either be"),
    ):
        with refused(INVALID, message):
            home.update_replicas("Create", (other, key_id))
    home.update_replicas("Create", (other, other_key.rpartition("/")[2]))
    other.wait_status("ACTIVE").wait_key(other_key)
    assert (other.items(), other.describe()["Replicas"][0]["KMSMasterKeyId"]) == ([ITEM], home_key)

    other.kms.disable_key(KeyId=other_key)
    until(lambda: home.describe()["Replicas"][0]["ReplicaStatus"] == INACCESSIBLE, what="the replica is inaccessible")
    assert "ReplicaInaccessibleDateTime" in home.describe()["Replicas"][0]
    home.delete_item(Key=ITEM)
    with refused(INVALID, DISABLED):
        home.update_table(SSESpecification={"Enabled": False})
    other.kms.enable_key(KeyId=other_key)
    until(lambda: home.describe()["Replicas"][0]["ReplicaStatus"] == "ACTIVE" and not other.items(), what="recovery")

    home_key, other_key = home.new_key(), other.new_key()
    with refused(INVALID, "KMSMasterKeyId must be specified for each replica"):
        home.update_replicas("Update", (other, other_key))
    home.update_replicas("Update", (home, home_key), (other, other_key))
    home.wait_key(home_key)
    other.wait_key(other_key)
    other.update_table(SSESpecification={"Enabled": False})
    home.wait_key("")
    third = Table(cluster, "replicated", THIRD)
    home.update_replicas("Create", (third, ""))
    assert third.wait_status("ACTIVE").is_encrypted()


def test_encryption_extends_to_all_regions_of_a_strongly_consistent_table(tmp_path: Path) -> None:
    with running_regions(tmp_path, (HOME, OTHER, THIRD), overrides=TWO_PARTITIONS) as regions:
        home, other = Table(regions[HOME], "strong"), Table(regions[OTHER], "strong", OTHER)
        create_table(home.db, "strong", SSESpecification={"Enabled": True})
        witness = [{"Create": {"RegionName": THIRD}}]
        home.update_replicas("Create", (other, ""), MultiRegionConsistency="STRONG", GlobalTableWitnessUpdates=witness)
        assert run_inside(regions[THIRD], describe_encryption)["RootKeyId"]
        other.wait_status("ACTIVE").put_item(Item=ITEM)
        other.wait_key(other.kms.describe_key(KeyId="alias/aws/dynamodb")["KeyMetadata"]["Arn"])
        assert home.items() == [ITEM]


def test_table_is_archived_when_its_kms_key_stays_disabled(make_cluster: Callable[..., LocalCluster]) -> None:
    sections = {"regions": {"source_protection_ms": 0}, "kms": {"archive_after_ms": 100}}
    cluster = make_cluster(overrides=TWO_PARTITIONS | sections)
    table, other = Table(cluster, "archived"), Table(cluster, "archived", OTHER)
    arn = table.new_key()
    table.create(arn).update_continuous_backups(PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
    table.update_replicas("Create", (other, other.new_key()))
    other.wait_status("ACTIVE")
    table.wait_status("ACTIVE")
    assert run_inside(cluster, table.stored_item)
    table.kms.disable_key(KeyId=arn)
    summary = table.wait_status("ARCHIVED").describe()["ArchivalSummary"]
    backup = summary["ArchivalBackupArn"]
    assert summary["ArchivalReason"] == INACCESSIBLE
    assert table.described_backup(backup)["BackupDetails"]["BackupType"] == "SYSTEM"
    assert not run_inside(cluster, lambda internals: internals.copy.tables.find(HOME, table.name).key.data_key)
    with refused("ResourceNotFoundException"):
        run_inside(cluster, table.stored_item)
    until(lambda: "Replicas" not in other.describe(), what="the other replica is an ordinary table")
    assert other.items() == [ITEM]

    with refused(INVALID, DISABLED):
        Table(cluster, "revived").restore(backup)
    table.kms.enable_key(KeyId=arn)
    assert Table(cluster, "revived").restore(backup).items() == [ITEM]
    with refused("ResourceNotFoundException", "is archived"):
        table.scan()
    table.delete_table()
    until(lambda: not table.describe(), what="the table is gone")

    # While a node is down, the table's encryption cannot finish, so it keeps its rows after the backup.
    waiting = Table(cluster, "waiting").create()
    cluster.terminate("n3")
    waiting.update_table(SSESpecification=sse(arn))
    waiting.kms.disable_key(KeyId=arn)
    backup = waiting.wait_status("ARCHIVING").describe()["ArchivalSummary"]["ArchivalBackupArn"]
    until(
        lambda: run_inside(cluster, lambda internals: internals.jobs.get(BACKUP, backup.rpartition("/")[2])),
        what="the backup",
    )
    waiting.wait_backup(backup)
    with refused("BackupInUseException", "Backup is being used to archive a table"):
        waiting.db.delete_backup(BackupArn=backup)


def test_the_root_key_is_rotated(cluster: LocalCluster) -> None:
    table = Table(cluster, "rotated")
    table.create(table.new_key())
    with refused(message_part="The only parameter is Generate"):
        run_inside(cluster, partial(rotate_root_key, request={"Generate": "yes"}))
    rotated = run_inside(cluster, partial(rotate_root_key, request={"Generate": True}))
    assert rotated["PreviousRootKeyId"] != rotated["RootKeyId"] == run_inside(cluster, describe_encryption)["RootKeyId"]
    assert run_inside(cluster, partial(rotate_root_key, request={}))["RootKeyId"] == rotated["RootKeyId"]
    assert table.items() == [ITEM]


def test_external_kms_works_in_a_cluster_that_encrypts_all_tables(make_cluster: Callable[..., LocalCluster]) -> None:
    from moto.kms.models import kms_backends
    from moto.server import ThreadedMotoServer

    cluster, moto = make_cluster(overrides=TWO_PARTITIONS), ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    earlier = Table(cluster, "earlier").create()
    moto.start()
    try:
        kms = {"endpoint": f"http://127.0.0.1:{moto.get_host_and_port()[1]}", "check_interval_ms": 200}
        cluster.stop()
        cluster.override({"security": {"encryption": "all"}, "kms": kms})
        cluster.start()
        until(earlier.is_encrypted, what="the existing table is encrypted")
        assert Table(cluster, "later").create().is_encrypted()
        table = Table(cluster, "external")
        table.create(arn := table.new_key()).wait_key(arn)
        table.kms.disable_key(KeyId=arn)
        with refused(INVALID, DISABLED):
            table.wait_status(INACCESSIBLE).scan()
        table.kms.enable_key(KeyId=arn)
        table.wait_status("ACTIVE")
        lost = Table(cluster, "lost")
        lost.create(lost_arn := lost.new_key())
        del kms_backends[lost_arn.split(":")[4]][HOME].keys[lost_arn.rpartition("/")[2]]
        lost.wait_status(INACCESSIBLE)
    finally:
        moto.stop()
    until(lambda: "table_keys_not_checked" in cluster.log_text("r1"), what="a check without a response")
    assert (table.describe()["TableStatus"], table.items()) == ("ACTIVE", [ITEM])
    with refused("ServiceUnavailable", "The KMS is unavailable", http_status=503):
        cluster.dynamodb().create_table(**table_definition("silent", SSESpecification=sse(arn)))
    assert not Table(cluster, "silent").describe()

    async def check_without_endpoint() -> None:
        async with worker_view(cluster, kms=KmsSettings()) as internals:
            await internals.confirm()
            await check_each(internals, internals.copy.tables.with_watched_keys())

    asyncio.run(check_without_endpoint())
    assert lost.wait_status("ACTIVE").items() == [ITEM]
