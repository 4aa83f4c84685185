"""`trizone reset` and the Resetter, on a secure cluster with DAX that uses every feature."""

import io
import json
import socket
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from dax_clients import dax_client
from in_process_cli import run_trizone
from refusals import refusal, refused
from table_builder import GlobalIndex, create_table, table_definition

from local.clients.console_api import ConsoleApi, Refused
from local.data_dir.folder import ClusterFolder
from local.reset.resetter import Resetter
from local.seed.reading import read_seed
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("local", "services/reset.py", "testbed/harness")]

REGIONS = ("us-east-1", "us-east-2", "us-west-2")
TABLES = "arn:aws:dynamodb:us-east-1:000000000000:table"
KEY = {"pk": {"S": "a"}}
ACCESS = """
users:
  tester:
    access_keys: [{id: TESTER, secret: the-secret-of-the-tester}]
    policies: [{Statement: {Effect: Allow, Action: "*", Resource: "*"}}]
"""


@pytest.fixture(scope="module")
def kinesis_endpoint() -> Iterator[str]:
    """A port that is bound but not listening. The table with a destination gets no writes."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{reserved.getsockname()[1]}"


@pytest.fixture(scope="module")
def cluster(
    make_cluster: Callable[..., LocalCluster], tmp_path_factory: pytest.TempPathFactory, kinesis_endpoint: str
) -> LocalCluster:
    handler = tmp_path_factory.mktemp("functions") / "handler.py"
    handler.write_text("def handler(event, context):\n    pass\n")
    overrides = {
        "partitions": {"count": 1},
        "durability": "os",
        "functions": [{"name": "handler", "target": f"{handler}:handler"}],
        "kinesis": {"endpoint": kinesis_endpoint},
    }
    return make_cluster(secure=True, access=ACCESS, dax=3, overrides=overrides)


@pytest.fixture(scope="module")
def db(cluster: LocalCluster) -> Any:
    return cluster.dynamodb(retries=True)


@pytest.fixture
def resetter(cluster: LocalCluster) -> Iterator[Resetter]:
    """Treats the cluster as a temporary one, and starts the test with an empty cluster."""
    with closing(Resetter(ClusterFolder(cluster.data), keeps_backups=False)) as resetter:
        resetter.reset(None)
        yield resetter


@pytest.fixture
def seed_path(tmp_path: Path) -> Path:
    path = tmp_path / "seeded.json"
    path.write_text(json.dumps(table_definition("seeded")))
    return path


def backups(db: Any) -> dict[str, str]:
    return {row["BackupName"]: row["BackupStatus"] for row in db.list_backups(BackupType="ALL")["BackupSummaries"]}


def with_stream(view: str) -> dict[str, Any]:
    return {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": view}}


def enable_recovery(db: Any, table: str) -> None:
    db.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})


def test_table_names_and_client_request_tokens_can_be_reused_after_a_reset(
    cluster: LocalCluster, db: Any, resetter: Resetter
) -> None:
    streams, workers = cluster.client("dynamodbstreams"), cluster.log_text("r1").count("worker_started")
    with dax_client(cluster, retries=True) as dax:
        for _ in range(2):
            create_table(db, "orders", **with_stream("NEW_IMAGE"))
            db.update_table(TableName="orders", DeletionProtectionEnabled=True)
            assert db.scan(TableName="orders", ConsistentRead=True)["Items"] == []
            db.transact_write_items(
                TransactItems=[{"Put": {"TableName": "orders", "Item": KEY}}], ClientRequestToken="the-same"
            )
            assert db.scan(TableName="orders", ConsistentRead=True)["Items"] == [KEY]
            assert "Item" not in dax.get_item(TableName="orders", Key={"pk": {"S": "b"}})
            dax.put_item(TableName="orders", Item={"pk": {"S": "b"}})
            (stream,) = streams.list_streams()["Streams"]

            report = resetter.reset(None)

            assert (report.deleted, report.warnings) == ((("us-east-1", "orders"),), ())
            assert streams.list_streams()["Streams"] == []
            with refused("ResourceNotFoundException"):
                streams.describe_stream(StreamArn=stream["StreamArn"])
    assert cluster.log_text("r1").count("worker_started") == workers


def test_reset_clears_client_request_tokens_of_already_deleted_tables(db: Any, resetter: Resetter) -> None:
    for _ in range(2):
        create_table(db, "tidy")
        db.transact_write_items(TransactItems=[{"Put": {"TableName": "tidy", "Item": KEY}}], ClientRequestToken="again")
        assert db.scan(TableName="tidy", ConsistentRead=True)["Items"] == [KEY]
        db.delete_table(TableName="tidy")
        resetter.reset(None)


def test_reset_clears_the_user_errors_metric_even_without_tables(
    cluster: LocalCluster, db: Any, resetter: Resetter
) -> None:
    cloudwatch, now = cluster.client("cloudwatch"), datetime.now(UTC)
    window = {"StartTime": now - timedelta(hours=1), "EndTime": now + timedelta(hours=1), "Period": 7200}

    def count() -> float:
        metric = {"Namespace": "AWS/DynamoDB", "MetricName": "UserErrors", "Statistics": ["Sum"]}
        return sum(point["Sum"] for point in cloudwatch.get_metric_statistics(**metric, **window)["Datapoints"])

    # Creating the metrics history table makes one reset necessary anyway.
    for _ in range(2):
        with refused("ResourceNotFoundException"):
            db.describe_table(TableName="missing")
        assert count() == 1
        resetter.reset(None)
        assert count() == 0


def test_restoring_the_seed_empties_an_encrypted_table_and_the_dax_cache(
    cluster: LocalCluster, db: Any, resetter: Resetter, seed_path: Path
) -> None:
    seed, identities = read_seed([seed_path]), set()
    with dax_client(cluster, retries=True) as dax:
        for _ in range(3):
            resetter.restore(seed, [cluster.settings])
            identities.add(db.describe_table(TableName="seeded")["Table"]["TableId"])
            assert "Item" not in dax.get_item(TableName="seeded", Key=KEY)
            assert db.scan(TableName="seeded")["Items"] == []
            dax.put_item(TableName="seeded", Item=KEY)
    assert len(identities) == 1


def test_reset_by_a_non_root_user_is_refused_if_a_policy_denies_delete_table(
    cluster: LocalCluster, db: Any, resetter: Resetter
) -> None:
    settings = cluster.settings
    api = ConsoleApi(settings, settings.routers[0], cluster.cluster_id, 60, cluster.credentials("tester"))
    denial = {"Effect": "Deny", "Principal": "*", "Action": "dynamodb:DeleteTable", "Resource": f"{TABLES}/guarded"}
    create_table(db, "plain")
    create_table(db, "guarded", ResourcePolicy=json.dumps({"Statement": [denial]}))
    with pytest.raises(Refused, match=r"dynamodb:DeleteTable.*guarded"):
        api.post("reset", {"keep_backups": True})
    assert len(resetter.reset(None).deleted) == 2, "the root is exempt"

    create_table(db, "plain")
    for request, reason in (({"keep_backups": False}, "only the root"), ({}, "expected keep_backups")):
        with pytest.raises(Refused, match=reason):
            api.post("reset", request)
    assert api.post("reset", {"keep_backups": True})["tables"] == [{"region": "us-east-1", "name": "plain"}]


@pytest.mark.usefixtures("resetter")
def test_reset_command_requires_confirmation_and_keeps_backups(
    cluster: LocalCluster, db: Any, seed_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO("yes\n"))
    key = cluster.client("kms").create_key()["KeyMetadata"]["Arn"]
    encryption = {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key}
    create_table(db, "precious", SSESpecification=encryption)
    db.put_item(TableName="precious", Item=KEY)
    enable_recovery(db, "precious")
    arn = db.create_backup(TableName="precious", BackupName="kept")["BackupDetails"]["BackupArn"]
    (broken := seed_path.with_name("broken.json")).write_text("{")
    for arguments, reason in (([], "--force"), (["--force", "--seed", broken], "broken.json")):
        assert reason in refusal(run_trizone, "reset", "--data", cluster.data, *arguments).usage_message
    assert db.list_tables()["TableNames"] == ["precious"]

    result = run_trizone("reset", "--data", cluster.data, "--force", "--json", "--seed", seed_path)

    assert json.loads(result.out)["deleted"] == [{"region": "us-east-1", "table": "precious"}]
    assert db.list_tables()["TableNames"] == ["seeded"]
    assert backups(db) == {"kept": "AVAILABLE", "precious$DeletedTableBackup": "AVAILABLE"}
    db.restore_table_from_backup(BackupArn=arn, TargetTableName="restored")
    wait_until(lambda: is_active(db, "restored"), timeout_s=60, what="the restored table")
    assert db.scan(TableName="restored", ConsistentRead=True)["Items"] == [KEY]


def is_active(db: Any, table: str) -> bool:
    found = db.describe_table(TableName=table)["Table"]
    replicas = [replica["ReplicaStatus"] for replica in found.get("Replicas", ())]
    return {found["TableStatus"], *replicas} == {"ACTIVE"}


def start_everything(cluster: LocalCluster, db: Any) -> None:
    """Most of the work is still in progress when this returns."""
    kms, replicas = cluster.client("kms"), [{"Create": {"RegionName": region}} for region in REGIONS[1:]]
    for name in ("source", "eventual", "strong", "indexed", "kinesis"):
        create_table(db, name, **with_stream("NEW_AND_OLD_IMAGES"))
    db.put_item(TableName="source", Item=KEY)
    enable_recovery(db, "source")
    done = db.create_backup(TableName="source", BackupName="done")["BackupDetails"]["BackupArn"]
    stream = db.describe_table(TableName="source")["Table"]["LatestStreamArn"]
    mapping = {"EventSourceArn": stream, "FunctionName": "handler", "StartingPosition": "TRIM_HORIZON"}
    cluster.client("lambda").create_event_source_mapping(**mapping)
    destination = "arn:aws:kinesis:us-east-1:000000000000:stream/changes"
    db.enable_kinesis_streaming_destination(TableName="kinesis", StreamArn=destination)
    db.update_table(TableName="strong", ReplicaUpdates=replicas, MultiRegionConsistency="STRONG")
    kms.create_alias(AliasName="alias/mine", TargetKeyId=kms.create_key()["KeyMetadata"]["KeyId"])
    wait_until(lambda: backups(db)["done"] == "AVAILABLE" and is_active(db, "strong"), timeout_s=60, what="the jobs")
    for bucket in ("in", "out"):
        (cluster.data / "buckets" / bucket).mkdir(parents=True, exist_ok=True)
    (cluster.data / "buckets" / "in" / "items.csv").write_text("pk\na\n")
    db.export_table_to_point_in_time(TableArn=f"{TABLES}/source", S3Bucket="out")
    db.update_table(TableName="eventual", ReplicaUpdates=replicas[:1])
    db.create_backup(TableName="source", BackupName="begun")
    db.restore_table_from_backup(BackupArn=done, TargetTableName="restored")
    table = table_definition("imported")
    db.import_table(S3BucketSource={"S3Bucket": "in"}, InputFormat="CSV", TableCreationParameters=table)
    db.update_table(TableName="indexed", **GlobalIndex("index", "pk").creation())


def test_reset_removes_the_state_of_every_feature_even_with_a_node_down(
    cluster: LocalCluster, db: Any, resetter: Resetter
) -> None:
    start_everything(cluster, db)
    cluster.kill(cluster.leader(0))

    resetter.reset(None)

    for region in REGIONS:
        assert cluster.dynamodb(region=region, retries=True).list_tables()["TableNames"] == []
    kms = cluster.client("kms", retries=True)
    assert backups(db) == {}
    assert db.list_exports().get("ExportSummaries", []) == db.list_imports().get("ImportSummaryList", []) == []
    assert cluster.client("lambda", retries=True).list_event_source_mappings()["EventSourceMappings"] == []
    assert [alias["AliasName"] for alias in kms.list_aliases()["Aliases"]] == ["alias/aws/dynamodb"]
    assert len(kms.list_keys()["Keys"]) <= 1, "only the AWS managed key"
    assert [path for path in (cluster.data / "archive").rglob("*") if path.is_file()] == []
    assert [event for event in cluster.log_events("r1") if event["level"] == "error"] == []
    create_table(db, "eventual")
    assert "Replicas" not in db.describe_table(TableName="eventual")["Table"]
