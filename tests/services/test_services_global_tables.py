"""The control plane of global tables with boto3, against one cluster that serves several regions."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

import psutil
import pytest
from in_process_cli import run_on
from refusals import refusal, refused
from stream_reader import StreamReader
from table_builder import GlobalIndex, LocalIndex, create_table, provisioned, wait_active
from vector_table import ADD_NEAR, DELETE_NEAR, NEAR, NO_INDEX_DELAYS, VECTOR_TABLE, nearest, vector_item, wait_nearest

from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

until = partial(wait_until, timeout_s=90)
Json = dict[str, Any]
BOTH_IMAGES = "NEW_AND_OLD_IMAGES"
TTL = {"Enabled": True, "AttributeName": "expires"}
POLICY = {"TargetTrackingScalingPolicyConfiguration": {"TargetValue": 70.0}}
SCALING = {"MinimumUnits": 1, "MaximumUnits": 90, "ScalingPolicyUpdate": POLICY}


class Replica:
    """A table's name in one region."""

    def __init__(self, db: Any, name: str) -> None:
        self.db, self.name, self.region = db, name, db.meta.region_name

    def __getattr__(self, operation: str) -> Callable[..., Any]:
        return partial(getattr(self.db, operation), TableName=self.name)

    def create(self, *keys: str, stream_view: str = "") -> None:
        make_table(self.db, self.name, stream_view=stream_view, active_within_s=90)
        self.put(*keys)

    def put(self, *keys: str) -> None:
        for key in keys:
            self.put_item(Item={name: {"S": key} for name in ("pk", "sk", "v")})

    def describe(self) -> Json:
        with suppress(self.db.exceptions.ResourceNotFoundException):
            return self.describe_table()["Table"]
        return {}

    def update_replica(self, action: str, other: Replica, **members: Any) -> Json:
        update = {action: {"RegionName": other.region, **members}}
        return self.update_table(ReplicaUpdates=[update])["TableDescription"]

    def statuses(self) -> list[tuple[str, str]]:
        return [(replica["RegionName"], replica["ReplicaStatus"]) for replica in self.describe().get("Replicas", ())]

    def stored_keys(self, **members: Any) -> set[str]:
        return {item["pk"]["S"] for item in self.scan(**members or {"ConsistentRead": True})["Items"]}

    def wait_for_keys(self, *keys: str, **members: Any) -> None:
        until(lambda: self.stored_keys(**members) == set(keys), what=f"{keys} in {self.region}")

    def wait_gone(self) -> None:
        until(lambda: not self.describe(), what=f"no table in {self.region}")


Regions = tuple[Replica, Replica, Replica]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    overrides = {
        "partitions": {"count": 2},
        "regions": {"leave_wait_ms": 1500},
        "background": {"ttl_sweep_interval_ms": 500},
    }
    cluster = LocalCluster(tmp_path_factory.mktemp("global"), overrides=overrides | NO_INDEX_DELAYS)
    try:
        cluster.start()
        cluster.wait_preferred()
        # This global table keeps the worker running.
        first, second = (Replica(cluster.dynamodb(region=name, retries=True), "lasting") for name in ("one", "two"))
        first.create()
        join(first, second)
        yield cluster
        assert not [name for name in ("job_failed", "region_call_failed") if name in cluster.log_text("r1")]
    finally:
        cluster.close()


@pytest.fixture
def regions(cluster: LocalCluster, request: pytest.FixtureRequest) -> tuple[Replica, ...]:
    names = ("eu-west-1", "us-east-1", "us-west-1")
    return tuple(Replica(cluster.dynamodb(region=name, retries=True), request.node.name) for name in names)


def wait_settled(*replicas: Replica) -> None:
    """Wait until the global table consists of exactly these replicas. A single one is an ordinary table."""

    def is_settled(replica: Replica) -> bool:
        others = sorted((other.region, "ACTIVE") for other in replicas if other is not replica)
        return replica.statuses() == others and replica.describe().get("TableStatus") == "ACTIVE"

    until(lambda: all(map(is_settled, replicas)), what=f"replicas in {[replica.region for replica in replicas]}")


def join(first: Replica, *others: Replica) -> None:
    for other in others:
        first.update_replica("Create", other)
    wait_settled(first, *others)


@contextmanager
def replication_paused(cluster: LocalCluster) -> Iterator[None]:
    """Suspend the worker, so that no region learns of another's changes within the block."""
    (worker,) = psutil.Process(cluster.pid("r1")).children()
    worker.suspend()
    try:
        yield
    finally:
        worker.resume()


def units(read: int, write: int) -> Json:
    return {"ReadCapacityUnits": read, "WriteCapacityUnits": write}


@pytest.mark.fast
def test_replica_can_be_removed_and_added_again_without_losing_writes(cluster: LocalCluster, regions: Regions) -> None:
    a, b, _ = regions
    a.create("old")
    response = a.update_replica("Create", b)
    assert (response["TableStatus"], response["GlobalTableVersion"]) == ("UPDATING", "2019.11.21")
    until(lambda: a.statuses() == [(b.region, "ACTIVE")], what="the replica")
    assert b.stored_keys() == {"old"}
    assert {replica.describe()["StreamSpecification"]["StreamViewType"] for replica in (a, b)} == {BOTH_IMAGES}
    with replication_paused(cluster):
        b.put("last")
        assert a.update_replica("Delete", b)["Replicas"][0]["ReplicaStatus"] == "DELETING"
    wait_settled(a)
    assert a.stored_keys() == {"old", "last"}
    assert "GlobalTableVersion" not in a.describe()
    join(a, b)
    a.put("again")
    a.delete_table()
    wait_settled(b)
    a.wait_gone()
    assert b.stored_keys() == {"old", "last", "again"}


def test_replica_stream_has_replicated_changes_but_not_the_initial_copy(
    cluster: LocalCluster, regions: Regions
) -> None:
    a, b, _ = regions
    a.create("old")
    join(a, b)
    item = {"pk": {"S": "new"}, "sk": {"S": "new"}}
    a.db.transact_write_items(TransactItems=[{"Put": {"TableName": a.name, "Item": item}}])
    a.put_item(Item=item)
    a.put_item(Item=item | {"expires": {"N": str(int(time.time()) - 60)}})
    b.wait_for_keys("old", "new")
    a.update_time_to_live(TimeToLiveSpecification=TTL)
    b.wait_for_keys("old")
    records = StreamReader(cluster.endpoint(), b.name, b.region).wait_for_records(3)
    assert [record["eventName"] for record in records] == ["INSERT", "MODIFY", "REMOVE"]


def test_replicas_share_indexes_and_capacity_but_not_tags_or_deletion_protection(regions: Regions) -> None:
    a, b, _ = regions
    create_table(
        a.db,
        a.name,
        "pk, sk",
        LocalIndex("local", "pk, v"),
        GlobalIndex("old", "v", **provisioned(read=3, write=4)),
        **provisioned(read=5, write=6),
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
        Tags=[{"Key": "team", "Value": "a"}],
        DeletionProtectionEnabled=True,
    )
    wait_settled(a)
    a.put("item")
    a.update_replica("Create", b, ProvisionedThroughputOverride={"ReadCapacityUnits": 9})
    wait_settled(a, b)
    assert a.describe()["Replicas"][0]["WarmThroughput"]["ReadUnitsPerSecond"] == 9
    for name in ("local", "old"):
        b.wait_for_keys("item", IndexName=name)
    description = b.describe()
    assert units(read=9, write=6).items() < description["ProvisionedThroughput"].items()
    assert description["StreamSpecification"]["StreamViewType"] == "KEYS_ONLY"
    assert description["DeletionProtectionEnabled"] is False
    assert b.db.list_tags_of_resource(ResourceArn=description["TableArn"])["Tags"] == []
    assert "has deletion protection enabled" in refusal(b.update_replica, "Delete", a).message

    a.update_table_replica_auto_scaling(ProvisionedWriteCapacityAutoScalingUpdate=SCALING)
    a.update_replica("Update", b, TableClassOverride="STANDARD_INFREQUENT_ACCESS")
    until(lambda: "TableClassSummary" in b.describe(), what="the override")
    scaled = b.describe_table_replica_auto_scaling()["TableAutoScalingDescription"]["Replicas"]
    writes = [replica["ReplicaProvisionedWriteCapacityAutoScalingSettings"] for replica in scaled]
    assert [scaling["MaximumUnits"] for scaling in writes] == [90, 90]
    assert "/AWSServiceRoleForApplicationAutoScaling" in writes[0]["AutoScalingRoleArn"]

    b.update_time_to_live(TimeToLiveSpecification=TTL)
    b.update_table(BillingMode="PAY_PER_REQUEST")
    b.update_table(**GlobalIndex("new", "sk").creation())
    until(lambda: len(a.describe()["GlobalSecondaryIndexes"]) == 2, what="the new index")
    wait_active(a.db, a.name)
    a.wait_for_keys("item", IndexName="new")
    assert a.describe_time_to_live()["TimeToLiveDescription"]["AttributeName"] == "expires"
    assert a.describe()["BillingModeSummary"]["BillingMode"] == "PAY_PER_REQUEST"
    assert "TableClassSummary" not in a.describe()


def test_each_region_builds_a_vector_index_and_skips_invalid_vectors(cluster: LocalCluster, regions: Regions) -> None:
    a, b, c = regions
    a.create()
    a.put_item(Item=vector_item("old", 2, 0))
    join(a, b)
    with replication_paused(cluster):
        a.update_table(**ADD_NEAR)
        wait_nearest(a.db, a.name, "old")
        b.put_item(Item=vector_item("unfit", 1))
        b.put_item(Item=vector_item("new", 1, 0))
    for replica in (a, b):
        replica.wait_for_keys("old", "unfit", "new")
        wait_nearest(replica.db, replica.name, "new", "old")
    b.update_replica("Create", c)
    wait_settled(a, b, c)
    assert nearest(c.db, c.name) == ["new", "old"]
    assert "GlobalSecondaryIndexes" not in str(c.describe())
    c.update_table(**DELETE_NEAR)
    until(lambda: not any("VectorIndexes" in replica.describe() for replica in regions), what="the index is gone")


def test_legacy_create_global_table_refuses_mismatched_vector_indexes(regions: Regions) -> None:
    a, b, c = regions
    stream, named = {"StreamEnabled": True, "StreamViewType": BOTH_IMAGES}, {"GlobalTableName": a.name}
    for replica, dimensions in zip(regions, (2, 2, 3), strict=True):
        indexes = [NEAR | {"Dimensions": dimensions}]
        replica.create_table(**VECTOR_TABLE | {"VectorIndexes": indexes}, StreamSpecification=stream)
        wait_settled(replica)
    equal, unequal = ([{"RegionName": replica.region} for replica in (a, other)] for other in (b, c))
    assert "keys and indexes" in refusal(a.db.create_global_table, ReplicationGroup=unequal, **named).message
    a.db.create_global_table(ReplicationGroup=equal, **named)
    a.put_item(Item=vector_item("item", 1, 0))
    wait_nearest(b.db, b.name, "item")
    billing = {"GlobalTableBillingMode": "PROVISIONED", "GlobalTableProvisionedWriteCapacityUnits": 1}
    assert "only supported for" in refusal(a.db.update_global_table_settings, **billing, **named).message
    a.db.update_global_table(ReplicaUpdates=[{"Delete": replica} for replica in equal], **named)
    until(lambda: not a.db.list_global_tables()["GlobalTables"], what="no global table")


def test_disassociated_replica_becomes_a_standalone_table(regions: Regions) -> None:
    a, b, c = regions
    a.create("item")
    c.create()
    assert "request was not found" in refusal(a.update_replica, "Delete", b).message
    with refused("ResourceNotFoundException", "Global table with"):
        a.describe_table_replica_auto_scaling()
    join(a, b)
    assert "the local region" in refusal(a.update_replica, "Create", a).message
    assert all("already existed as tables" in refusal(a.update_replica, "Create", other).message for other in (b, c))
    assert "without these replicas: [us-west-1]" in refusal(a.update_replica, "Delete", c).message
    assert "Invalid region" in refusal(a.update_table, ReplicaUpdates=[{"Create": {"RegionName": "*system"}}]).message
    assert "Disabling Stream" in refusal(b.update_table, StreamSpecification={"StreamEnabled": False}).message
    with refused(message_part="not supported on global tables"):
        a.start_bulk_put_items(
            InputS3Configuration={"S3Bucket": "files", "S3KeyPrefix": "in/", "InputFormat": "DYNAMODB_JSON"},
            OutputS3Configuration={"S3Bucket": "files", "OutputType": ["ERROR"]},
        )
    arn = a.create_backup(BackupName="one")["BackupDetails"]["BackupArn"]

    leave = partial(b.update_replica, "Disassociate", b, DisassociationMode="WAIT_FOR_REPLICATION")
    assert "protected against disassociation" in refusal(leave).message
    b.update_table(DisassociationProtectionEnabled=False)
    b.put("last")
    leave()

    until(lambda: a.list_backups()["BackupSummaries"][0]["BackupStatus"] == "AVAILABLE", what="the backup")
    a.db.restore_table_from_backup(BackupArn=arn, TargetTableName="restored")
    for replica, keys in ((a, {"item", "last"}), (b, {"item", "last"}), (Replica(a.db, "restored"), {"item"})):
        wait_settled(replica)
        assert replica.stored_keys() == keys


def test_replica_creation_fails_if_a_table_of_the_same_name_is_created_concurrently(
    cluster: LocalCluster, regions: Regions
) -> None:
    a, b, c = regions
    a.create("item")
    with replication_paused(cluster):
        a.update_replica("Create", b)
        assert refusal(a.update_replica, "Create", b).code == "ResourceInUseException"
        b.create("other")
        a.update_replica("Create", c)
        a.update_replica("Delete", c)
        assert "acted as a source region" in refusal(a.delete_table).message
    until(lambda: a.statuses() == [(b.region, "CREATION_FAILED")], what="the failure")
    assert "Replicas" not in a.update_replica("Delete", b)
    assert (a.stored_keys(), b.stored_keys()) == ({"item"}, {"other"})
    c.wait_gone()


def test_two_regions_can_add_the_same_replica_concurrently(cluster: LocalCluster, regions: Regions) -> None:
    a, b, c = regions
    a.create("item")
    join(a, b)
    with replication_paused(cluster):
        a.update_replica("Create", c)
        b.update_replica("Create", c)
    wait_settled(a, b, c)
    c.put("third")
    for replica in regions:
        replica.wait_for_keys("item", "third")


def test_new_replica_is_copied_from_another_region_if_its_source_is_removed(
    cluster: LocalCluster, regions: Regions
) -> None:
    a, b, c = regions
    a.create("item")
    join(a, b)
    with replication_paused(cluster):
        a.put("last")
        a.update_replica("Create", c)
        b.update_replica("Delete", a)
    wait_settled(b, c)
    a.wait_gone()
    c.wait_for_keys("item", "last")


def test_replica_removed_while_unreachable_is_deleted_when_it_reconnects(
    cluster: LocalCluster, regions: Regions
) -> None:
    a, b, _ = regions
    a.create("item")
    join(a, b)
    assert run_on(cluster, "region", "pause", a.region, b.region).code == 0
    try:
        a.update_replica("Delete", b)
        wait_settled(a)
        # A change of its own makes the removed replica contact the other region at once.
        b.update_time_to_live(TimeToLiveSpecification=TTL)
        b.put("late")
    finally:
        assert run_on(cluster, "region", "resume", a.region, b.region).code == 0
    b.wait_gone()
    assert a.stored_keys() == {"item"}


def test_mrsc_replica_and_witness_must_be_added_and_removed_together(regions: Regions) -> None:
    a, b, c = regions

    def change_members(action: str, **members: Any) -> None:
        replica, witness = ([{action: {"RegionName": member.region}}] for member in (b, c))
        a.update_table(ReplicaUpdates=replica, GlobalTableWitnessUpdates=witness, **members)

    a.create("item")
    assert "Tables that have items" in refusal(change_members, "Create", MultiRegionConsistency="STRONG").message
    a.delete_item(Key={"pk": {"S": "item"}})
    change_members("Create", MultiRegionConsistency="STRONG")
    wait_settled(a, b)
    description = b.describe()
    assert description["GlobalTableWitnesses"] == [{"RegionName": c.region, "WitnessStatus": "ACTIVE"}]
    assert (description["MultiRegionConsistency"], description.get("StreamSpecification")) == ("STRONG", None)
    assert c.describe() == {}
    assert "Cannot add replicas" in refusal(a.update_replica, "Create", c).message
    assert "does not include all witnesses" in refusal(a.update_replica, "Delete", b).message
    assert "Deletion of only one" in refusal(b.delete_table).message
    assert "Time To Live is not supported" in refusal(a.update_time_to_live, TimeToLiveSpecification=TTL).message
    b.put("strong")
    change_members("Delete")
    wait_settled(a)
    b.wait_gone()
    a.put("ordinary")
    assert a.stored_keys() == {"strong", "ordinary"}


def test_legacy_api_creates_and_dissolves_a_global_table_from_existing_tables(regions: Regions) -> None:
    a, b, c = regions
    db, named, group = c.db, {"GlobalTableName": a.name}, [{"RegionName": replica.region} for replica in (a, b)]

    def update(action: str, *replicas: Replica) -> None:
        db.update_global_table(
            ReplicaUpdates=[{action: {"RegionName": replica.region}} for replica in replicas], **named
        )

    a.create(stream_view=BOTH_IMAGES)
    assert refusal(db.create_global_table, ReplicationGroup=group, **named).code == "TableNotFoundException"
    b.create(stream_view=BOTH_IMAGES)
    c.create("own", stream_view=BOTH_IMAGES)
    db.create_global_table(ReplicationGroup=group, **named)
    b.put("item")
    a.wait_for_keys("item")
    assert refusal(db.create_global_table, ReplicationGroup=group, **named).code == "GlobalTableAlreadyExistsException"
    assert db.list_global_tables()["GlobalTables"] == [named | {"ReplicationGroup": group}]
    assert db.list_global_tables(RegionName=c.region)["GlobalTables"] == []
    assert refusal(update, "Create", b).code == "ReplicaAlreadyExistsException"
    assert refusal(update, "Delete", c).code == "ReplicaNotFoundException"
    assert refusal(update, "Create", c).message.endswith("must be empty")
    c.delete_item(Key={"pk": {"S": "own"}})
    update("Create", c)
    c.wait_for_keys("item")
    describe_group = partial(db.describe_global_table, **named)
    until(lambda: describe_group()["GlobalTableDescription"]["GlobalTableStatus"] == "ACTIVE", what="all replicas")

    db.update_global_table_settings(
        GlobalTableBillingMode="PROVISIONED",
        GlobalTableProvisionedWriteCapacityUnits=7,
        ReplicaSettingsUpdate=[{"RegionName": b.region, "ReplicaProvisionedReadCapacityUnits": 8}],
        **named,
    )
    until(lambda: units(read=8, write=7).items() < b.describe()["ProvisionedThroughput"].items(), what="the capacity")
    settings = b.db.describe_global_table_settings(**named)["ReplicaSettings"]
    assert [replica["ReplicaProvisionedReadCapacityUnits"] for replica in settings] == [1, 8, 1]

    update("Delete", *regions)
    until(lambda: not db.list_global_tables()["GlobalTables"], what="no global table")
    assert refusal(db.describe_global_table, **named).code == "GlobalTableNotFoundException"
    assert refusal(update, "Delete", regions[0]).message.startswith("Global table not found: ")
    assert [replica.stored_keys() for replica in regions] == [{"item"}] * 3


def test_regions_can_leave_a_global_table_while_another_region_is_unreachable(
    cluster: LocalCluster, regions: Regions
) -> None:
    a, lost, c = regions
    a.create()
    join(a, lost, c)
    for replica in (a, c):
        assert run_on(cluster, "region", "pause", replica.region, lost.region).code == 0
    try:
        for replica in (a, c):
            replica.update_table(DisassociationProtectionEnabled=False)
        with replication_paused(cluster):
            for replica in (a, c):
                replica.update_replica("Disassociate", replica, DisassociationMode="WAIT_FOR_REPLICATION")

        def have_left() -> bool:
            for replica in (a, c):
                replica.put("busy")
            return not any("GlobalTableVersion" in replica.describe() for replica in (a, c))

        until(have_left, what="two ordinary tables")
    finally:
        for replica in (a, c):
            assert run_on(cluster, "region", "resume", replica.region, lost.region).code == 0
