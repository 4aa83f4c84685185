"""On a secure cluster, a caller who is denied only one table cannot reach its items through any other operation."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from refusals import refused
from table_builder import create_table, table_definition, wait_active

from cli.background import access_warnings
from local.clients.router_client import RouterClient
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.cluster

Json = dict[str, Any]
TABLES = "arn:aws:dynamodb:us-east-1:000000000000:table"
DENIED = "AccessDeniedException"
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
        create_table(root, name, StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"})
    root.put_item(TableName="secrets", Item=ITEM)
    return cluster


@pytest.fixture(scope="module")
def root(cluster: LocalCluster) -> Any:
    return cluster.dynamodb(retries=True)


@pytest.fixture(scope="module")
def mallory(cluster: LocalCluster) -> Any:
    return cluster.dynamodb(user="mallory", retries=True)


def lacks(action: str) -> str:
    """The part of the error message that names the denied action."""
    return f"user/mallory is not authorized to perform: {action} on"


def stream_of(root: Any, table: str) -> str:
    return root.describe_table(TableName=table)["Table"]["LatestStreamArn"]


def test_denied_table_cannot_be_accessed_through_batches_transactions_or_partiql(root: Any, mallory: Any) -> None:
    puts = [{"Put": {"TableName": name, "Item": {"pk": {"S": "new"}}}} for name in ("public", "secrets")]
    with refused(DENIED, lacks("dynamodb:PutItem")):
        mallory.transact_write_items(TransactItems=puts)
    assert "Item" not in root.get_item(TableName="public", Key={"pk": {"S": "new"}}, ConsistentRead=True)
    with refused(DENIED, lacks("dynamodb:BatchGetItem")):
        mallory.batch_get_item(RequestItems={f"{TABLES}/secrets".replace(":aws:", ":aws-cn:"): {"Keys": [KEY]}})
    deletion = {"Statement": "DELETE FROM secrets WHERE pk = 'a' RETURNING ALL OLD *"}
    with refused(DENIED, lacks("dynamodb:PartiQLDelete")):
        mallory.execute_statement(**deletion)
    reads = [{"Statement": f"SELECT * FROM {name} WHERE pk = 'a'"} for name in ("secrets", "public")]
    with pytest.raises(mallory.exceptions.TransactionCanceledException) as cancelled:
        mallory.execute_transaction(TransactStatements=reads)
    assert [reason["Code"] for reason in cancelled.value.response["CancellationReasons"]] == ["AccessDenied", "None"]
    assert mallory.batch_execute_statement(Statements=[deletion])["Responses"][0]["Error"]["Code"] == "AccessDenied"
    assert root.get_item(TableName="secrets", Key=KEY, ConsistentRead=True)["Item"] == ITEM


@pytest.mark.parametrize("value", [{"S": "x" * 300_000}, {"L": [{"N": "1"}] * 20_000}], ids=["admitted", "in a thread"])
def test_permissions_are_enforced_on_large_requests(mallory: Any, value: Json) -> None:
    mallory.put_item(TableName="public", Item={"pk": {"S": "large"}, "v": value})
    with refused(DENIED, lacks("dynamodb:PutItem")):
        mallory.put_item(TableName="secrets", Item=KEY | {"v": value})


def test_client_request_tokens_are_scoped_to_the_caller(root: Any, mallory: Any) -> None:
    key = {"pk": {"S": "counter"}}
    update = {"TableName": "public", "Key": key, "UpdateExpression": "ADD n :one"}
    items = [{"Update": update | {"ExpressionAttributeValues": {":one": {"N": "1"}}}}]
    for client in (root, mallory, mallory):
        client.transact_write_items(TransactItems=items, ClientRequestToken="shared")
    assert root.get_item(TableName="public", Key=key, ConsistentRead=True)["Item"]["n"] == {"N": "2"}


def test_denied_user_cannot_read_a_stream_via_a_shared_iterator_kinesis_or_lambda(cluster, root, mallory) -> None:
    arn, streams = stream_of(root, "secrets"), cluster.client("dynamodbstreams", retries=True)
    shard = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"][0]["ShardId"]
    iterator = streams.get_shard_iterator(StreamArn=arn, ShardId=shard, ShardIteratorType="TRIM_HORIZON")
    with refused(DENIED, lacks("dynamodb:GetRecords")):
        cluster.client("dynamodbstreams", user="mallory").get_records(ShardIterator=iterator["ShardIterator"])
    with refused(DENIED, lacks("dynamodb:EnableKinesisStreamingDestination")):
        kinesis = "arn:aws:kinesis:us-east-1:000000000000:stream/mine"
        mallory.enable_kinesis_streaming_destination(TableName="secrets", StreamArn=kinesis)
    with refused(DENIED, lacks("dynamodb:DescribeStream"), http_status=403):
        functions = cluster.client("lambda", user="mallory")
        functions.create_event_source_mapping(EventSourceArn=arn, FunctionName="mine", StartingPosition="LATEST")


def test_user_denied_access_to_a_table_cannot_restore_export_or_replicate_it(root: Any, mallory: Any) -> None:
    backup = root.create_backup(TableName="secrets", BackupName="nightly")["BackupDetails"]["BackupArn"]
    with refused(DENIED, lacks("dynamodb:RestoreTableFromBackup")):
        mallory.restore_table_from_backup(BackupArn=backup, TargetTableName="copy")
    with refused(DENIED, lacks("dynamodb:RestoreTableToPointInTime")):
        source = {"SourceTableArn": f"{TABLES}/secrets", "UseLatestRestorableTime": True}
        mallory.restore_table_to_point_in_time(**source, TargetTableName="copy")
    with refused(DENIED, lacks("dynamodb:ExportTableToPointInTime")):
        mallory.export_table_to_point_in_time(TableArn=f"{TABLES}/secrets", S3Bucket="mine")
    with refused(DENIED, lacks("s3:ListBucket")):
        output = {"S3Bucket": "mine", "OutputType": ["ERROR"]}
        vault = {"S3Bucket": "vault", "InputFormat": "DYNAMODB_JSON"}
        mallory.start_bulk_put_items(TableName="public", InputS3Configuration=vault, OutputS3Configuration=output)
    with refused(DENIED, lacks("dynamodb:CreateGlobalTable")):
        mallory.create_global_table(GlobalTableName="secrets", ReplicationGroup=[{"RegionName": "us-east-1"}])


def test_import_writes_no_error_file_to_a_bucket_that_the_caller_may_not_write(
    cluster: LocalCluster, mallory: Any
) -> None:
    bucket = cluster.data / "buckets" / "library"
    bucket.mkdir(parents=True)
    (bucket / "items.json").write_text("{}\n")
    table = table_definition("imported")
    source = {"S3BucketSource": {"S3Bucket": "library"}, "InputFormat": "DYNAMODB_JSON"}
    arn = mallory.import_table(**source, TableCreationParameters=table)["ImportTableDescription"]["ImportArn"]
    message = wait_until(
        lambda: mallory.describe_import(ImportArn=arn)["ImportTableDescription"].get("FailureMessage"),
        what="the end of the import",
        timeout_s=60,
    )
    assert "errors-00000.json" in message
    assert [path.name for path in bucket.iterdir()] == ["items.json"]


def test_resource_policy_that_denies_reads_prevents_adding_a_global_table_replica(root: Any, mallory: Any) -> None:
    create_table(mallory, "guarded")
    mallory.get_item(TableName="guarded", Key=KEY)
    statement = {"Effect": "Deny", "Principal": "*", "Action": "dynamodb:GetItem", "Resource": f"{TABLES}/guarded"}
    root.put_resource_policy(ResourceArn=f"{TABLES}/guarded", Policy=json.dumps({"Statement": statement}))
    with refused(DENIED, lacks("dynamodb:GetItem")):
        mallory.get_item(TableName="guarded", Key=KEY)
    with refused(DENIED, lacks("dynamodb:GetItem")):
        mallory.update_table(TableName="guarded", ReplicaUpdates=[{"Create": {"RegionName": "us-west-2"}}])


def test_kms_key_policy_with_a_deny_is_refused(cluster: LocalCluster) -> None:
    policy = json.dumps({"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "kms:*", "Resource": "*"}]})
    with refused("UnsupportedOperationException", "cannot enforce this key policy"):
        cluster.client("kms", retries=True).create_key(Policy=policy)


def test_caller_without_kms_permission_cannot_decrypt_or_use_an_encrypted_table(
    cluster: LocalCluster, root: Any, mallory: Any
) -> None:
    kms, mallory_kms = cluster.client("kms", retries=True), cluster.client("kms", user="mallory")
    private = kms.create_key()["KeyMetadata"]["Arn"]
    shared = kms.create_key(Tags=[{"TagKey": "for", "TagValue": "all"}])["KeyMetadata"]["Arn"]
    kms.create_alias(AliasName="alias/private", TargetKeyId=private)
    ciphertext = kms.encrypt(KeyId="alias/private", Plaintext=b"text")["CiphertextBlob"]
    own_ciphertext = mallory_kms.encrypt(KeyId=shared, Plaintext=b"a")["CiphertextBlob"]
    assert mallory_kms.decrypt(CiphertextBlob=own_ciphertext)["KeyId"] == shared
    with refused(DENIED, lacks("kms:Decrypt")):
        mallory_kms.decrypt(CiphertextBlob=ciphertext)
    with refused(DENIED, lacks("kms:ReEncryptFrom")):
        mallory_kms.re_encrypt(CiphertextBlob=ciphertext, DestinationKeyId=shared)
    with refused(DENIED, lacks("kms:DescribeKey")):
        mallory_kms.describe_key(KeyId="alias/absent")
    encryption = {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": "alias/private"}
    table = table_definition("sealed", SSESpecification=encryption)
    with refused(DENIED, lacks("kms:DescribeKey")):
        mallory.create_table(**table)
    root.create_table(**table)
    with refused(DENIED, lacks("kms:Decrypt")):
        mallory.scan(TableName="sealed")
    with refused(DENIED, lacks("kms:Decrypt")):
        mallory.update_table(TableName="sealed", SSESpecification={"Enabled": False})
    wait_active(root, "sealed")
    kms.create_alias(AliasName="alias/lent", TargetKeyId=private)
    assert mallory.scan(TableName="sealed")["Items"] == []
    kms.delete_alias(AliasName="alias/lent")
    with refused(DENIED, lacks("kms:Decrypt")):
        mallory.scan(TableName="sealed")


def test_status_warns_of_policies_that_do_not_work_as_written(cluster: LocalCluster, root: Any) -> None:
    condition = {"StringEquals": {"aws:SourceVpc": "vpc-1"}}
    statement = {"Effect": "Deny", "Principal": "*", "Action": "*", "Resource": "*", "Condition": condition}
    root.put_resource_policy(ResourceArn=f"{TABLES}/public", Policy=json.dumps({"Statement": statement}))
    grants = [{"Effect": "Allow", "Principal": "*", "Action": action, "Resource": "*"} for action in ("*", "kms:Sign")]
    cluster.client("kms", retries=True).create_key(Policy=json.dumps({"Statement": grants}))
    warnings = access_warnings(cluster.settings, cluster.settings.routers, ClusterFolder(cluster.data).cluster_id())
    (of_table,) = (warning for warning in warnings if warning.endswith("aws:SourceVpc"))
    assert "table/public" in of_table
    assert any("KMS key" in warning for warning in warnings)


def test_lambda_function_runs_with_the_permissions_of_its_role(
    cluster: LocalCluster, root: Any, tmp_path: Path
) -> None:
    create_table(root, "results")
    (tmp_path / "copier.py").write_text(FUNCTION)
    arguments = ("secrets", str(tmp_path / "copier.py"), "--role", "copier", "--from-start", "--no-check")
    added = cluster.command("trigger", "add", *arguments)
    assert added.returncode == 0, added.stderr
    result = wait_until(lambda: root.get_item(TableName="results", Key=KEY).get("Item"), what="a result", timeout_s=60)
    assert "assumed-role/copier/copier is not authorized to perform: dynamodb:GetItem" in result["outcome"]["S"]
    functions = cluster.client("lambda", user="mallory")
    (mapping,) = functions.list_event_source_mappings()["EventSourceMappings"]
    with refused(DENIED, lacks("dynamodb:DescribeStream"), http_status=403):
        functions.update_event_source_mapping(UUID=mapping["UUID"], FunctionName="mine")
    client = RouterClient(cluster.settings, cluster.settings.routers[0], 10, credentials=cluster.credentials("mallory"))
    status = client.request("GET", "/triggers")
    assert (status.status, b"trizone:DescribeTriggers" in status.body) == (403, True)
