"""The control plane of global tables with boto3, against one cluster that serves several regions."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

import psutil
import pytest
from botocore.exceptions import ClientError
from in_process_cli import run_on
from stream_reader import StreamReader
from vector_table import ADD_NEAR, DELETE_NEAR, NEAR, NO_INDEX_DELAYS, VECTOR_TABLE, nearest, vector_item, wait_nearest

from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

until = partial(wait_until, timeout_s=90)
Json = dict[str, Any]
BOTH = "NEW_AND_OLD_IMAGES"
TTL = {"Enabled": True, "AttributeName": "expires"}
POLICY = {"TargetTrackingScalingPolicyConfiguration": {"TargetValue": 70.0}}
SCALING = {"MinimumUnits": 1, "MaximumUnits": 90, "ScalingPolicyUpdate": POLICY}


class Replica:
    """A table's name in one region."""

    def __init__(self, db: Any, name: str) -> None:
        self.db, self.name, self.region = db, name, db.meta.region_name

    def __getattr__(self, operation: str) -> Callable[..., Any]:
        return partial(getattr(self.db, operation), TableName=self.name)

    def make(self, *keys: str, stream_view: str = "") -> None:
        make_table(self.db, self.name, stream_view=stream_view, active_within_s=90)
        self.put(*keys)

    def put(self, *keys: str) -> None:
        for key in keys:
            self.put_item(Item={name: {"S": key} for name in ("pk", "sk", "v")})

    def shown(self) -> Json:
        with suppress(self.db.exceptions.ResourceNotFoundException):
            return self.describe_table()["Table"]
        return {}

    def act(self, action: str, other: Replica, **members: Any) -> Json:
        update = {action: {"RegionName": other.region, **members}}
        return self.update_table(ReplicaUpdates=[update])["TableDescription"]

    def statuses(self) -> list[tuple[str, str]]:
        return [(one["RegionName"], one["ReplicaStatus"]) for one in self.shown().get("Replicas", ())]

    def held(self, **members: Any) -> set[str]:
        return {item["pk"]["S"] for item in self.scan(**members or {"ConsistentRead": True})["Items"]}

    def wait_holding(self, *keys: str, **members: Any) -> None:
        until(lambda: self.held(**members) == set(keys), what=f"{keys} in {self.region}")

    def wait_gone(self) -> None:
        until(lambda: not self.shown(), what=f"no table in {self.region}")


Regions = tuple[Replica, Replica, Replica]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    overrides = {
        "partitions": {"count": 2},
        "regions": {"leave_wait_ms": 1500},
        "background": {"ttl_sweep_interval_ms": 500},
    }
    one = LocalCluster(tmp_path_factory.mktemp("global"), overrides=overrides | NO_INDEX_DELAYS)
    try:
        one.start()
        one.wait_preferred()
        # It keeps the worker running.
        first, second = (Replica(one.dynamodb(region=name, retries=True), "lasting") for name in ("one", "two"))
        first.make()
        join(first, second)
        yield one
        assert not [name for name in ("job_failed", "region_call_failed") if name in one.log_text("r1")]
    finally:
        one.close()


@pytest.fixture
def regions(cluster: LocalCluster, request: pytest.FixtureRequest) -> tuple[Replica, ...]:
    names = ("eu-west-1", "us-east-1", "us-west-1")
    return tuple(Replica(cluster.dynamodb(region=name, retries=True), request.node.name) for name in names)


def wait_settled(*replicas: Replica) -> None:
    """Until these are the global table; one alone is an ordinary table."""

    def is_settled(one: Replica) -> bool:
        others = sorted((other.region, "ACTIVE") for other in replicas if other is not one)
        return one.statuses() == others and one.shown().get("TableStatus") == "ACTIVE"

    until(lambda: all(map(is_settled, replicas)), what=f"replicas in {[one.region for one in replicas]}")


def join(first: Replica, *others: Replica) -> None:
    for other in others:
        first.act("Create", other)
    wait_settled(first, *others)


@contextmanager
def at_once(cluster: LocalCluster) -> Iterator[None]:
    """No region hears of another meanwhile."""
    (worker,) = psutil.Process(cluster.pid("r1")).children()
    worker.suspend()
    try:
        yield
    finally:
        worker.resume()


def refusal(call: Callable[..., object], *arguments: Any, **named: Any) -> str:
    with pytest.raises(ClientError) as raised:
        call(*arguments, **named)
    return "{Code}: {Message}".format(**raised.value.response["Error"])


def units(read: int, write: int) -> Json:
    return {"ReadCapacityUnits": read, "WriteCapacityUnits": write}


def index(name: str, *keys: str, **members: Any) -> Json:
    schema = [{"AttributeName": key, "KeyType": role} for key, role in zip(keys, ("HASH", "RANGE"), strict=False)]
    return {"IndexName": name, "KeySchema": schema, "Projection": {"ProjectionType": "ALL"}, **members}


@pytest.mark.fast
def test_a_replica_comes_hands_over_its_last_writes_and_comes_again(cluster: LocalCluster, regions: Regions) -> None:
    a, b, _ = regions
    a.make("old")
    answer = a.act("Create", b)
    assert (answer["TableStatus"], answer["GlobalTableVersion"]) == ("UPDATING", "2019.11.21")
    until(lambda: a.statuses() == [(b.region, "ACTIVE")], what="the replica")
    assert b.held() == {"old"}
    assert [one.shown()["StreamSpecification"]["StreamViewType"] for one in (a, b)] == [BOTH, BOTH]
    with at_once(cluster):
        b.put("last")
        assert a.act("Delete", b)["Replicas"][0]["ReplicaStatus"] == "DELETING"
    wait_settled(a)
    assert a.held() == {"old", "last"}
    assert "GlobalTableVersion" not in a.shown()
    join(a, b)
    a.put("again")
    a.delete_table()
    wait_settled(b)
    a.wait_gone()
    assert b.held() == {"old", "last", "again"}


def test_a_replicas_stream_has_the_changes_of_others_but_not_its_filling(
    cluster: LocalCluster, regions: Regions
) -> None:
    a, b, _ = regions
    a.make("old")
    join(a, b)
    item = {"pk": {"S": "new"}, "sk": {"S": "new"}}
    a.db.transact_write_items(TransactItems=[{"Put": {"TableName": a.name, "Item": item}}])
    a.put_item(Item=item)
    a.put_item(Item=item | {"expires": {"N": str(int(time.time()) - 60)}})
    b.wait_holding("old", "new")
    a.update_time_to_live(TimeToLiveSpecification=TTL)
    b.wait_holding("old")
    records = StreamReader(cluster.endpoint(), b.name, b.region).at_least(3)
    assert [record["eventName"] for record in records] == ["INSERT", "MODIFY", "REMOVE"]


def test_indexes_and_capacity_follow_but_tags_and_protection_do_not(regions: Regions) -> None:
    a, b, _ = regions
    definitions = [{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk", "v")]
    a.create_table(
        KeySchema=index("", "pk", "sk")["KeySchema"],
        AttributeDefinitions=definitions,
        ProvisionedThroughput=units(5, 6),
        LocalSecondaryIndexes=[index("local", "pk", "v")],
        GlobalSecondaryIndexes=[index("old", "v", ProvisionedThroughput=units(3, 4))],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
        Tags=[{"Key": "team", "Value": "a"}],
        DeletionProtectionEnabled=True,
    )
    wait_settled(a)
    a.put("item")
    a.act("Create", b, ProvisionedThroughputOverride={"ReadCapacityUnits": 9})
    wait_settled(a, b)
    for name in ("local", "old"):
        b.wait_holding("item", IndexName=name)
    shown = b.shown()
    assert units(9, 6).items() < shown["ProvisionedThroughput"].items()
    assert (shown["StreamSpecification"]["StreamViewType"], shown["DeletionProtectionEnabled"]) == ("KEYS_ONLY", False)
    assert b.db.list_tags_of_resource(ResourceArn=shown["TableArn"])["Tags"] == []
    assert "has deletion protection enabled" in refusal(b.act, "Delete", a)

    a.update_table_replica_auto_scaling(ProvisionedWriteCapacityAutoScalingUpdate=SCALING)
    a.act("Update", b, TableClassOverride="STANDARD_INFREQUENT_ACCESS")
    until(lambda: "TableClassSummary" in b.shown(), what="the override")
    scaled = b.describe_table_replica_auto_scaling()["TableAutoScalingDescription"]["Replicas"]
    assert [one["ReplicaProvisionedWriteCapacityAutoScalingSettings"]["MaximumUnits"] for one in scaled] == [90, 90]

    b.update_time_to_live(TimeToLiveSpecification=TTL)
    b.update_table(BillingMode="PAY_PER_REQUEST")
    b.update_table(AttributeDefinitions=definitions, GlobalSecondaryIndexUpdates=[{"Create": index("new", "sk")}])
    until(lambda: [one["IndexStatus"] for one in a.shown()["GlobalSecondaryIndexes"]] == ["ACTIVE"] * 2, what="index")
    a.wait_holding("item", IndexName="new")
    assert a.describe_time_to_live()["TimeToLiveDescription"]["AttributeName"] == "expires"
    assert a.shown()["BillingModeSummary"]["BillingMode"] == "PAY_PER_REQUEST"
    assert "TableClassSummary" not in a.shown()


def test_each_region_builds_a_vector_index_and_skips_unfit_vectors(cluster: LocalCluster, regions: Regions) -> None:
    a, b, c = regions
    a.make()
    a.put_item(Item=vector_item("old", 2, 0))
    join(a, b)
    with at_once(cluster):
        a.update_table(**ADD_NEAR)
        wait_nearest(a.db, a.name, "old")
        b.put_item(Item=vector_item("unfit", 1))
        b.put_item(Item=vector_item("new", 1, 0))
    for one in (a, b):
        one.wait_holding("old", "unfit", "new")
        wait_nearest(one.db, one.name, "new", "old")
    b.act("Create", c)
    wait_settled(a, b, c)
    assert nearest(c.db, c.name) == ["new", "old"]
    assert "GlobalSecondaryIndexes" not in str(c.shown())
    c.update_table(**DELETE_NEAR)
    until(lambda: not any("VectorIndexes" in one.shown() for one in regions), what="the index is gone")


def test_the_older_operations_need_equal_vector_indexes_and_on_demand_billing(regions: Regions) -> None:
    a, b, c = regions
    stream, named = {"StreamEnabled": True, "StreamViewType": BOTH}, {"GlobalTableName": a.name}
    for one, dimensions in zip(regions, (2, 2, 3), strict=True):
        indexes = [NEAR | {"Dimensions": dimensions}]
        one.create_table(**VECTOR_TABLE | {"VectorIndexes": indexes}, StreamSpecification=stream)
        wait_settled(one)
    equal, unequal = ([{"RegionName": one.region} for one in (a, other)] for other in (b, c))
    assert "keys and indexes" in refusal(a.db.create_global_table, ReplicationGroup=unequal, **named)
    a.db.create_global_table(ReplicationGroup=equal, **named)
    a.put_item(Item=vector_item("item", 1, 0))
    wait_nearest(b.db, b.name, "item")
    provisioned = {"GlobalTableBillingMode": "PROVISIONED", "GlobalTableProvisionedWriteCapacityUnits": 1}
    assert "must be in PAY_PER_REQUEST" in refusal(a.db.update_global_table_settings, **provisioned, **named)
    a.db.update_global_table(ReplicaUpdates=[{"Delete": one} for one in equal], **named)
    until(lambda: not a.db.list_global_tables()["GlobalTables"], what="no global table")


def test_a_backup_and_a_disassociated_replica_are_ordinary_tables(regions: Regions) -> None:
    a, b, c = regions
    a.make("item")
    c.make()
    assert "request was not found" in refusal(a.act, "Delete", b)
    assert refusal(a.describe_table_replica_auto_scaling).startswith("ResourceNotFoundException: Global table with")
    join(a, b)
    assert "the local region" in refusal(a.act, "Create", a)
    assert all("already existed as tables" in refusal(a.act, "Create", other) for other in (b, c))
    assert "without these replicas: [us-west-1]" in refusal(a.act, "Delete", c)
    assert "Invalid region" in refusal(a.update_table, ReplicaUpdates=[{"Create": {"RegionName": "*system"}}])
    assert "Disabling Stream" in refusal(b.update_table, StreamSpecification={"StreamEnabled": False})
    assert "not supported on global tables" in refusal(
        a.start_bulk_put_items,
        InputS3Configuration={"S3Bucket": "files", "S3KeyPrefix": "in/", "InputFormat": "DYNAMODB_JSON"},
        OutputS3Configuration={"S3Bucket": "files", "OutputType": ["ERROR"]},
    )
    arn = a.create_backup(BackupName="one")["BackupDetails"]["BackupArn"]

    leave = partial(b.act, "Disassociate", b, DisassociationMode="WAIT_FOR_REPLICATION")
    assert "protected against disassociation" in refusal(leave)
    b.update_table(DisassociationProtectionEnabled=False)
    b.put("last")
    leave()

    until(lambda: a.list_backups()["BackupSummaries"][0]["BackupStatus"] == "AVAILABLE", what="the backup")
    a.db.restore_table_from_backup(BackupArn=arn, TargetTableName="restored")
    for one, keys in ((a, {"item", "last"}), (b, {"item", "last"}), (Replica(a.db, "restored"), {"item"})):
        wait_settled(one)
        assert one.held() == keys


def test_a_name_taken_after_the_request_fails_the_replica(cluster: LocalCluster, regions: Regions) -> None:
    a, b, c = regions
    a.make("item")
    with at_once(cluster):
        a.act("Create", b)
        b.make("other")
        a.act("Create", c)
        a.act("Delete", c)
        assert "acted as a source region" in refusal(a.delete_table)
    until(lambda: a.statuses() == [(b.region, "CREATION_FAILED")], what="the failure")
    assert "Replicas" not in a.act("Delete", b)
    assert (a.held(), b.held()) == ({"item"}, {"other"})
    c.wait_gone()


def test_two_regions_add_the_same_third(cluster: LocalCluster, regions: Regions) -> None:
    a, b, c = regions
    a.make("item")
    join(a, b)
    with at_once(cluster):
        a.act("Create", c)
        b.act("Create", c)
    wait_settled(a, b, c)
    c.put("third")
    for one in regions:
        one.wait_holding("item", "third")


def test_a_replica_whose_source_is_removed_is_filled_by_another(cluster: LocalCluster, regions: Regions) -> None:
    a, b, c = regions
    a.make("item")
    join(a, b)
    with at_once(cluster):
        a.put("last")
        a.act("Create", c)
        b.act("Delete", a)
    wait_settled(b, c)
    a.wait_gone()
    c.wait_holding("item", "last")


def test_a_lost_region_is_removed_and_learns_so_when_it_is_back(cluster: LocalCluster, regions: Regions) -> None:
    a, b, _ = regions
    a.make("item")
    join(a, b)
    assert run_on(cluster, "region", "pause", a.region, b.region).code == 0
    try:
        a.act("Delete", b)
        wait_settled(a)
        # News of its own makes it ask at once.
        b.update_time_to_live(TimeToLiveSpecification=TTL)
        b.put("late")
    finally:
        assert run_on(cluster, "region", "resume", a.region, b.region).code == 0
    b.wait_gone()
    assert a.held() == {"item"}


def test_a_strong_table_comes_and_goes_whole(regions: Regions) -> None:
    a, b, c = regions

    def both(action: str, **members: Any) -> None:
        replica, witness = ([{action: {"RegionName": one.region}}] for one in (b, c))
        a.update_table(ReplicaUpdates=replica, GlobalTableWitnessUpdates=witness, **members)

    a.make("item")
    assert "Tables that have items" in refusal(both, "Create", MultiRegionConsistency="STRONG")
    a.delete_item(Key={"pk": {"S": "item"}})
    both("Create", MultiRegionConsistency="STRONG")
    wait_settled(a, b)
    shown = b.shown()
    assert shown["GlobalTableWitnesses"] == [{"RegionName": c.region, "WitnessStatus": "ACTIVE"}]
    assert (shown["MultiRegionConsistency"], shown.get("StreamSpecification"), c.shown()) == ("STRONG", None, {})
    assert "Cannot add replicas" in refusal(a.act, "Create", c)
    assert "does not include all witnesses" in refusal(a.act, "Delete", b)
    assert "Deletion of only one" in refusal(b.delete_table)
    assert "Time To Live is not supported" in refusal(a.update_time_to_live, TimeToLiveSpecification=TTL)
    b.put("strong")
    both("Delete")
    wait_settled(a)
    b.wait_gone()
    a.put("ordinary")
    assert a.held() == {"strong", "ordinary"}


def test_the_older_operations_join_tables_and_leave_them_behind(regions: Regions) -> None:
    a, b, c = regions
    db, named, group = c.db, {"GlobalTableName": a.name}, [{"RegionName": one.region} for one in (a, b)]

    def update(action: str, *replicas: Replica) -> None:
        db.update_global_table(ReplicaUpdates=[{action: {"RegionName": one.region}} for one in replicas], **named)

    a.make(stream_view=BOTH)
    assert refusal(db.create_global_table, ReplicationGroup=group, **named).startswith("TableNotFound")
    b.make(stream_view=BOTH)
    c.make("own", stream_view=BOTH)
    db.create_global_table(ReplicationGroup=group, **named)
    b.put("item")
    a.wait_holding("item")
    assert refusal(db.create_global_table, ReplicationGroup=group, **named).startswith("GlobalTableAlreadyExists")
    assert db.list_global_tables()["GlobalTables"] == [named | {"ReplicationGroup": group}]
    assert db.list_global_tables(RegionName=c.region)["GlobalTables"] == []
    assert refusal(update, "Create", b).startswith("ReplicaAlreadyExists")
    assert refusal(update, "Delete", c).startswith("ReplicaNotFound")
    assert refusal(update, "Create", c).endswith("must be empty")
    c.delete_item(Key={"pk": {"S": "own"}})
    update("Create", c)
    c.wait_holding("item")
    until(
        lambda: db.describe_global_table(**named)["GlobalTableDescription"]["GlobalTableStatus"] == "ACTIVE", what="all"
    )

    db.update_global_table_settings(
        GlobalTableBillingMode="PROVISIONED",
        GlobalTableProvisionedWriteCapacityUnits=7,
        ReplicaSettingsUpdate=[{"RegionName": b.region, "ReplicaProvisionedReadCapacityUnits": 8}],
        **named,
    )
    until(lambda: units(8, 7).items() < b.shown()["ProvisionedThroughput"].items(), what="the capacity")
    settings = b.db.describe_global_table_settings(**named)["ReplicaSettings"]
    assert [one["ReplicaProvisionedReadCapacityUnits"] for one in settings] == [1, 8, 1]

    update("Delete", *regions)
    until(lambda: not db.list_global_tables()["GlobalTables"], what="no global table")
    assert refusal(db.describe_global_table, **named).startswith("GlobalTableNotFound")
    assert [one.held() for one in regions] == [{"item"}] * 3


def test_replicas_that_still_write_to_each_other_can_leave_a_lost_one(cluster: LocalCluster, regions: Regions) -> None:
    a, lost, c = regions
    a.make()
    join(a, lost, c)
    for one in (a, c):
        assert run_on(cluster, "region", "pause", one.region, lost.region).code == 0
    try:
        for one in (a, c):
            one.update_table(DisassociationProtectionEnabled=False)
        with at_once(cluster):
            for one in (a, c):
                one.act("Disassociate", one, DisassociationMode="WAIT_FOR_REPLICATION")

        def have_left() -> bool:
            for one in (a, c):
                one.put("busy")
            return not any("GlobalTableVersion" in one.shown() for one in (a, c))

        until(have_left, what="two ordinary tables")
    finally:
        for one in (a, c):
            assert run_on(cluster, "region", "resume", one.region, lost.region).code == 0
