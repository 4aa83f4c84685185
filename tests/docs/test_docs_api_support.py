"""What docs/reference/api_support.md claims is what requests get."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from scripts.api_remarks import all_operations, rejected_parameters
from scripts.generate_api_support import state_of
from server.features import FEATURES
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.cluster

TABLE = "api-support"
ARN = f"arn:aws:dynamodb:us-east-1:000000000000:table/{TABLE}"
KEY = {"pk": {"S": "a"}}
NAMED = {"TableName": TABLE}
KEYS: dict[str, Any] = {
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}
STATEMENT = {"Effect": "Allow", "Principal": "*", "Action": "dynamodb:*", "Resource": ARN}
POLICY = json.dumps({"Version": "2012-10-17", "Statement": [STATEMENT]})
TTL = {"Enabled": True, "AttributeName": "expires"}
PUT = {"PutRequest": {"Item": KEY}}
# One request for each operation that is served; the order is that of a table's life.
REQUESTS: dict[str, dict[str, Any]] = {
    "CreateTable": NAMED | KEYS,
    "DescribeTable": NAMED,
    "ListTables": {},
    "PutItem": NAMED | {"Item": KEY},
    "GetItem": NAMED | {"Key": KEY, "ConsistentRead": True},
    "UpdateItem": NAMED | {"Key": KEY, "UpdateExpression": "SET v = pk"},
    "DeleteItem": NAMED | {"Key": KEY},
    "Query": NAMED | {"KeyConditionExpression": "pk = :a", "ExpressionAttributeValues": {":a": {"S": "a"}}},
    "Scan": NAMED,
    "BatchGetItem": {"RequestItems": {TABLE: {"Keys": [KEY]}}},
    "BatchWriteItem": {"RequestItems": {TABLE: [PUT]}},
    "ExecuteStatement": {"Statement": f'SELECT * FROM "{TABLE}"'},
    "BatchExecuteStatement": {"Statements": [{"Statement": f"""SELECT * FROM "{TABLE}" WHERE pk = 'a'"""}]},
    "TransactWriteItems": {"TransactItems": [{"Put": NAMED | {"Item": KEY}}]},
    "TransactGetItems": {"TransactItems": [{"Get": NAMED | {"Key": KEY}}]},
    "ExecuteTransaction": {"TransactStatements": [{"Statement": f"""SELECT * FROM "{TABLE}" WHERE pk = 'a'"""}]},
    "UpdateTimeToLive": NAMED | {"TimeToLiveSpecification": TTL},
    "DescribeTimeToLive": NAMED,
    "TagResource": {"ResourceArn": ARN, "Tags": [{"Key": "a", "Value": "b"}]},
    "ListTagsOfResource": {"ResourceArn": ARN},
    "UntagResource": {"ResourceArn": ARN, "TagKeys": ["a"]},
    "PutResourcePolicy": {"ResourceArn": ARN, "Policy": POLICY},
    "GetResourcePolicy": {"ResourceArn": ARN},
    "DeleteResourcePolicy": {"ResourceArn": ARN},
    "DescribeLimits": {},
    "DescribeEndpoints": {},
    "DescribeContinuousBackups": NAMED,
    "DescribeContributorInsights": NAMED,
    "DescribeKinesisStreamingDestination": NAMED,
    "ListBackups": {},
    "ListContributorInsights": {},
    "ListBulkOperations": {},
    "ListExports": {},
    "ListGlobalTables": {},
    "ListImports": {},
    "DescribeBackup": {"BackupArn": f"{ARN}/backup/01489602797149-73d8d5bc"},
    "DescribeExport": {"ExportArn": f"{ARN}/export/01489602797149-73d8d5bc"},
    "DescribeImport": {"ImportArn": f"{ARN}/import/01489602797149-73d8d5bc"},
    "DescribeGlobalTable": {"GlobalTableName": TABLE},
    "DescribeGlobalTableSettings": {"GlobalTableName": TABLE},
    "ListStreams": {},
    "UpdateTable": NAMED | {"DeletionProtectionEnabled": False},
    "DeleteTable": NAMED,
}
# These need what an answer before them gave: the tests of streams, Kinesis, backups and global tables call them.
CHAINED = {
    *(name for feature in FEATURES for name in feature.levels),
    "DescribeTableReplicaAutoScaling",
    "DescribeBulkOperation",
    *("DescribeStream", "GetShardIterator", "GetRecords"),
}
# What does not exist is not found: that is the truth, and the operation is served.
NEVER_FOUND = re.compile(r"(Backup|Export|Import|GlobalTable)NotFoundException")


@pytest.fixture(scope="module")
def clients(shared_cluster: LocalCluster) -> dict[str, Any]:
    """By service; they send what they are given."""
    config = Config(parameter_validation=False, retries={"total_max_attempts": 1})
    place = {"endpoint_url": shared_cluster.endpoint(), "region_name": "us-east-1"}
    keys = {"aws_access_key_id": "local", "aws_secret_access_key": "local"}
    return {name: boto3.client(name, config=config, **place, **keys) for name in ("dynamodb", "dynamodbstreams")}


@pytest.fixture(scope="module")
def table(new_table: Callable[..., str]) -> str:
    """One that is there."""
    return new_table()


def refusal(clients: dict[str, Any], operation: str, request: dict[str, Any]) -> str:
    """`code: message`, or nothing when the operation is done."""
    for client in clients.values():
        for method, name in client.meta.method_to_api_mapping.items():
            if name == operation:
                try:
                    getattr(client, method)(**request)
                except ClientError as error:
                    return f"{error.response['Error']['Code']}: {error.response['Error']['Message']}"
                return ""
    raise AssertionError(f"boto3 does not know {operation}")


@pytest.mark.fast
def test_each_state_is_what_a_request_gets(clients: dict[str, Any]) -> None:
    served = {name for name in all_operations() if state_of(name) != "not yet"}
    assert served == REQUESTS.keys() | CHAINED, "an operation has come or gone: here must be a request for it"
    answers = {name: refusal(clients, name, request) for name, request in REQUESTS.items()}
    assert {name: text for name, text in answers.items() if text and not NEVER_FOUND.match(text)} == {}
    for name in CHAINED:
        assert refusal(clients, name, {}).startswith("ValidationException"), name
    for name in all_operations() - served:
        assert refusal(clients, name, {}).startswith("UnknownOperationException"), name


@pytest.fixture(scope="module")
def valid_requests(clients: dict[str, Any], table: str) -> Iterator[dict[str, dict[str, Any]]]:
    """For each operation with a rejected parameter, a request that is valid without it."""
    db, new, target = clients["dynamodb"], {"TableName": f"{table}-new"} | KEYS, {"TargetTableName": f"{table}-new"}
    recovery = {"PointInTimeRecoveryEnabled": True}
    db.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification=recovery)
    backup = {"BackupArn": db.create_backup(TableName=table, BackupName="source")["BackupDetails"]["BackupArn"]}

    def is_restorable() -> bool:
        status = db.describe_backup(**backup)["BackupDescription"]["BackupDetails"]["BackupStatus"]
        return status == "AVAILABLE" and not refusal(clients, "DescribeContinuousBackups", {"TableName": table})

    wait_until(is_restorable, timeout_s=60, what="the table can be restored")
    yield {
        "CreateTable": new,
        "UpdateTable": {"TableName": table},
        "RestoreTableFromBackup": target | backup,
        "RestoreTableToPointInTime": target | {"SourceTableName": table, "UseLatestRestorableTime": True},
        "ImportTable": {"S3BucketSource": {"S3Bucket": "files"}, "InputFormat": "CSV", "TableCreationParameters": new},
    }
    db.delete_backup(**backup)
    db.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification=dict.fromkeys(recovery, False))


def with_parameter(request: dict[str, Any], path: str, value: Any) -> dict[str, Any]:
    name, _, rest = path.partition(".")
    return request | {name: with_parameter(request[name], rest, value) if rest else value}


@pytest.mark.parametrize(
    ("operation", "parameter"),
    [(name, path) for name in sorted(all_operations()) for path in rejected_parameters(name)],
)
def test_a_parameter_that_the_page_calls_refused_is(
    clients: dict[str, Any], valid_requests: dict[str, dict[str, Any]], operation: str, parameter: str
) -> None:
    request = with_parameter(valid_requests[operation], parameter, rejected_parameters(operation)[parameter])
    text = refusal(clients, operation, request)
    assert text.startswith("ValidationException"), text
    assert text.endswith("not supported by this version of Trizone")
