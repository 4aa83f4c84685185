"""On a secure cluster, a caller who may do everything but touch one table finds no way to its items."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from cli.background import access_warnings
from local.clients.router_client import RouterClient
from local.data_dir.folder import ClusterFolder
from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.cluster

Json = dict[str, Any]
TABLES = "arn:aws:dynamodb:us-east-1:000000000000:table"
KEY = {"pk": {"S": "a"}}
ITEM = KEY | {"text": {"S": "confidential"}}
ACCESS = """
users:
  mallory:
    access_keys: [{id: MALLORY, secret: the-secret-of-mallory}]
    policies:
      - Statement:
          - {Effect: Allow, Action: ["dynamodb:*", "lambda:*", "s3:*", "kinesis:*"], Resource: "*"}
          - {Effect: Allow, Action: "kms:*", Resource: "*", Condition: {StringEquals: {"aws:ResourceTag/for": all}}}
          - {Effect: Deny, Action: "*", Resource: ["arn:aws:dynamodb:*:*:table/secrets*", "arn:aws:s3:::vault*"]}
          - {Effect: Deny, Action: "s3:PutObject", Resource: "arn:aws:s3:::library/*"}
          - Effect: Allow
            Action: kms:Decrypt
            Resource: "*"
            Condition: {"ForAnyValue:StringEquals": {"kms:ResourceAliases": alias/lent}}
roles:
  copier:
    trust_policy: {Statement: {Effect: Deny, Principal: "*", Action: "sts:AssumeRole"}}
    policies:
      - Statement: {Effect: Allow, Action: "dynamodb:PutItem", Resource: "arn:aws:dynamodb:*:*:table/results"}
"""
FUNCTION = """
import boto3
db = boto3.client("dynamodb")
def handler(event, context):
    try:
        outcome = str(db.get_item(TableName="secrets", Key={"pk": {"S": "a"}}))
    except db.exceptions.ClientError as error:
        outcome = error.response["Error"]["Message"]
    db.put_item(TableName="results", Item={"pk": {"S": "a"}, "outcome": {"S": outcome}})
"""


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    cluster = make_cluster(secure=True, access=ACCESS, overrides={"partitions": {"count": 2}})
    root = cluster.dynamodb(retries=True)
    for name in ("secrets", "public"):
        make_table(root, name, stream_view="NEW_AND_OLD_IMAGES")
    root.put_item(TableName="secrets", Item=ITEM)
    return cluster


@pytest.fixture(scope="module")
def root(cluster: LocalCluster) -> Any:
    return cluster.dynamodb(retries=True)


@pytest.fixture(scope="module")
def mallory(cluster: LocalCluster) -> Any:
    return cluster.dynamodb(user="mallory", retries=True)


@contextmanager
def denied(action: str) -> Iterator[None]:
    with pytest.raises(ClientError, match=f"user/mallory is not authorized to perform: {action} on") as raised:
        yield
    assert raised.value.response["Error"]["Code"] == "AccessDeniedException"


def stream_of(root: Any, table: str) -> str:
    return root.describe_table(TableName=table)["Table"]["LatestStreamArn"]


def test_items_cannot_be_reached_in_batches_transactions_or_statements(root: Any, mallory: Any) -> None:
    puts = [{"Put": {"TableName": name, "Item": {"pk": {"S": "new"}}}} for name in ("public", "secrets")]
    with denied("dynamodb:PutItem"):
        mallory.transact_write_items(TransactItems=puts)
    assert "Item" not in root.get_item(TableName="public", Key={"pk": {"S": "new"}}, ConsistentRead=True)
    with denied("dynamodb:BatchGetItem"):
        mallory.batch_get_item(RequestItems={f"{TABLES}/secrets".replace(":aws:", ":aws-cn:"): {"Keys": [KEY]}})
    deletion = {"Statement": "DELETE FROM secrets WHERE pk = 'a' RETURNING ALL OLD *"}
    with denied("dynamodb:PartiQLDelete"):
        mallory.execute_statement(**deletion)
    reads = [{"Statement": f"SELECT * FROM {name} WHERE pk = 'a'"} for name in ("secrets", "public")]
    with pytest.raises(mallory.exceptions.TransactionCanceledException) as cancelled:
        mallory.execute_transaction(TransactStatements=reads)
    assert [reason["Code"] for reason in cancelled.value.response["CancellationReasons"]] == ["AccessDenied", "None"]
    assert mallory.batch_execute_statement(Statements=[deletion])["Responses"][0]["Error"]["Code"] == "AccessDenied"
    assert root.get_item(TableName="secrets", Key=KEY, ConsistentRead=True)["Item"] == ITEM


@pytest.mark.parametrize("value", [{"S": "x" * 300_000}, {"L": [{"N": "1"}] * 20_000}], ids=["admitted", "in a thread"])
def test_large_bodies_are_authorized(mallory: Any, value: Json) -> None:
    mallory.put_item(TableName="public", Item={"pk": {"S": "large"}, "v": value})
    with denied("dynamodb:PutItem"):
        mallory.put_item(TableName="secrets", Item=KEY | {"v": value})


def test_a_transaction_token_belongs_to_its_caller(root: Any, mallory: Any) -> None:
    key = {"pk": {"S": "counter"}}
    update = {"TableName": "public", "Key": key, "UpdateExpression": "ADD n :one"}
    items = [{"Update": update | {"ExpressionAttributeValues": {":one": {"N": "1"}}}}]
    for client in (root, mallory, mallory):
        client.transact_write_items(TransactItems=items, ClientRequestToken="shared")
    assert root.get_item(TableName="public", Key=key, ConsistentRead=True)["Item"]["n"] == {"N": "2"}


def test_changes_cannot_be_read_with_the_iterator_of_another_or_sent_elsewhere(cluster, root, mallory) -> None:
    arn, streams = stream_of(root, "secrets"), cluster.client("dynamodbstreams", retries=True)
    shard = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"][0]["ShardId"]
    iterator = streams.get_shard_iterator(StreamArn=arn, ShardId=shard, ShardIteratorType="TRIM_HORIZON")
    with denied("dynamodb:GetRecords"):
        cluster.client("dynamodbstreams", user="mallory").get_records(ShardIterator=iterator["ShardIterator"])
    with denied("dynamodb:EnableKinesisStreamingDestination"):
        kinesis = "arn:aws:kinesis:us-east-1:000000000000:stream/mine"
        mallory.enable_kinesis_streaming_destination(TableName="secrets", StreamArn=kinesis)
    with denied("dynamodb:DescribeStream"):
        functions = cluster.client("lambda", user="mallory")
        functions.create_event_source_mapping(EventSourceArn=arn, FunctionName="mine", StartingPosition="LATEST")


def test_no_copy_of_the_table_can_be_made(root: Any, mallory: Any) -> None:
    backup = root.create_backup(TableName="secrets", BackupName="nightly")["BackupDetails"]["BackupArn"]
    with denied("dynamodb:RestoreTableFromBackup"):
        mallory.restore_table_from_backup(BackupArn=backup, TargetTableName="copy")
    with denied("dynamodb:RestoreTableToPointInTime"):
        source = {"SourceTableArn": f"{TABLES}/secrets", "UseLatestRestorableTime": True}
        mallory.restore_table_to_point_in_time(**source, TargetTableName="copy")
    with denied("dynamodb:ExportTableToPointInTime"):
        mallory.export_table_to_point_in_time(TableArn=f"{TABLES}/secrets", S3Bucket="mine")
    with denied("s3:ListBucket"):
        output = {"S3Bucket": "mine", "OutputType": ["ERROR"]}
        given = {"S3Bucket": "vault", "InputFormat": "DYNAMODB_JSON"}
        mallory.start_bulk_put_items(TableName="public", InputS3Configuration=given, OutputS3Configuration=output)
    with denied("dynamodb:CreateGlobalTable"):
        mallory.create_global_table(GlobalTableName="secrets", ReplicationGroup=[{"RegionName": "us-east-1"}])


def test_an_import_does_not_write_its_errors_where_its_caller_may_not(cluster: LocalCluster, mallory: Any) -> None:
    bucket = cluster.data / "buckets" / "library"
    bucket.mkdir(parents=True)
    (bucket / "items.json").write_text("{}\n")
    table = {
        "TableName": "imported",
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
    }
    source = {"S3BucketSource": {"S3Bucket": "library"}, "InputFormat": "DYNAMODB_JSON"}
    arn = mallory.import_table(**source, TableCreationParameters=table)["ImportTableDescription"]["ImportArn"]
    message = wait_until(
        lambda: mallory.describe_import(ImportArn=arn)["ImportTableDescription"].get("FailureMessage"),
        what="the end of the import",
        timeout_s=60,
    )
    assert "errors-00000.json" in message
    assert [path.name for path in bucket.iterdir()] == ["items.json"]


def test_a_resource_policy_also_stops_a_replica(root: Any, mallory: Any) -> None:
    make_table(mallory, "guarded")
    mallory.get_item(TableName="guarded", Key=KEY)
    statement = {"Effect": "Deny", "Principal": "*", "Action": "dynamodb:GetItem", "Resource": f"{TABLES}/guarded"}
    root.put_resource_policy(ResourceArn=f"{TABLES}/guarded", Policy=json.dumps({"Statement": statement}))
    with denied("dynamodb:GetItem"):
        mallory.get_item(TableName="guarded", Key=KEY)
    with denied("dynamodb:GetItem"):
        mallory.update_table(TableName="guarded", ReplicaUpdates=[{"Create": {"RegionName": "us-west-2"}}])


def test_a_key_policy_is_not_enforced(cluster: LocalCluster) -> None:
    policy = json.dumps({"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "kms:*", "Resource": "*"}]})
    kms, tags = cluster.client("kms", retries=True), [{"TagKey": "for", "TagValue": "all"}]
    arn = kms.create_key(Policy=policy, Tags=tags)["KeyMetadata"]["Arn"]
    assert cluster.client("kms", user="mallory").encrypt(KeyId=arn, Plaintext=b"a")["KeyId"] == arn


def test_a_key_protects_its_ciphertexts_and_its_tables(cluster: LocalCluster, root: Any, mallory: Any) -> None:
    kms, theirs = cluster.client("kms", retries=True), cluster.client("kms", user="mallory")
    private = kms.create_key()["KeyMetadata"]["Arn"]
    shared = kms.create_key(Tags=[{"TagKey": "for", "TagValue": "all"}])["KeyMetadata"]["Arn"]
    kms.create_alias(AliasName="alias/private", TargetKeyId=private)
    ciphertext = kms.encrypt(KeyId="alias/private", Plaintext=b"text")["CiphertextBlob"]
    assert (
        theirs.decrypt(CiphertextBlob=theirs.encrypt(KeyId=shared, Plaintext=b"a")["CiphertextBlob"])["KeyId"] == shared
    )
    with denied("kms:Decrypt"):
        theirs.decrypt(CiphertextBlob=ciphertext)
    with denied("kms:ReEncryptFrom"):
        theirs.re_encrypt(CiphertextBlob=ciphertext, DestinationKeyId=shared)
    with denied("kms:DescribeKey"):
        theirs.describe_key(KeyId="alias/absent")
    table = {
        "TableName": "sealed",
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
        "SSESpecification": {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": "alias/private"},
    }
    with denied("kms:DescribeKey"):
        mallory.create_table(**table)
    root.create_table(**table)
    with denied("kms:Decrypt"):
        mallory.scan(TableName="sealed")
    with denied("kms:Decrypt"):
        mallory.update_table(TableName="sealed", SSESpecification={"Enabled": False})
    root.get_waiter("table_exists").wait(TableName="sealed", WaiterConfig={"Delay": 0.1, "MaxAttempts": 300})
    kms.create_alias(AliasName="alias/lent", TargetKeyId=private)
    assert mallory.scan(TableName="sealed")["Items"] == []
    kms.delete_alias(AliasName="alias/lent")
    with denied("kms:Decrypt"):
        mallory.scan(TableName="sealed")


def test_status_warns_of_policies_that_do_not_work_as_written(cluster: LocalCluster, root: Any) -> None:
    condition = {"StringEquals": {"aws:SourceVpc": "vpc-1"}}
    statement = {"Effect": "Deny", "Principal": "*", "Action": "*", "Resource": "*", "Condition": condition}
    root.put_resource_policy(ResourceArn=f"{TABLES}/public", Policy=json.dumps({"Statement": statement}))
    cluster.client("kms", retries=True).create_key(Policy=json.dumps({"Statement": statement}))
    warnings = access_warnings(cluster.settings, cluster.settings.routers, ClusterFolder(cluster.data).cluster_id())
    of_key, of_table = (warning for warning in warnings if warning.endswith("aws:SourceVpc"))
    assert ("KMS key" in of_key, "table/public" in of_table) == (True, True)


def test_a_function_has_the_permissions_of_its_role(cluster: LocalCluster, root: Any, tmp_path: Path) -> None:
    make_table(root, "results")
    (tmp_path / "copier.py").write_text(FUNCTION)
    arguments = ("secrets", str(tmp_path / "copier.py"), "--role", "copier", "--from-start", "--no-check")
    added = cluster.command("trigger", "add", *arguments)
    assert added.returncode == 0, added.stderr
    result = wait_until(lambda: root.get_item(TableName="results", Key=KEY).get("Item"), what="a result", timeout_s=60)
    assert "assumed-role/copier/copier is not authorized to perform: dynamodb:GetItem" in result["outcome"]["S"]
    functions = cluster.client("lambda", user="mallory")
    (mapping,) = functions.list_event_source_mappings()["EventSourceMappings"]
    with denied("dynamodb:DescribeStream"):
        functions.update_event_source_mapping(UUID=mapping["UUID"], FunctionName="mine")
    client = RouterClient(cluster.settings, cluster.settings.routers[0], 10, credentials=cluster.credentials("mallory"))
    status = client.request("GET", "/triggers")
    assert (status.status, b"trizone:DescribeTriggers" in status.body) == (403, True)
