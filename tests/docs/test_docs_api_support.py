"""What docs/reference/api_support.md claims is what requests get."""

from __future__ import annotations

import json
import re
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from vector_requests import numbers, vector_index

from scripts.api_remarks import REJECTED_PARAMETERS, all_operations
from server.features import FEATURES
from testbed.harness.cluster import LocalCluster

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
    "CreateTable": NAMED | KEYS | {"VectorIndexes": [vector_index("near")]},
    "DescribeTable": NAMED,
    "ListTables": {},
    "PutItem": NAMED | {"Item": KEY},
    "GetItem": NAMED | {"Key": KEY, "ConsistentRead": True},
    "UpdateItem": NAMED | {"Key": KEY, "UpdateExpression": "SET w = pk"},
    "DeleteItem": NAMED | {"Key": KEY},
    "Query": NAMED | {"KeyConditionExpression": "pk = :a", "ExpressionAttributeValues": {":a": {"S": "a"}}},
    "Scan": NAMED,
    "SearchVectors": NAMED | {"IndexName": "near", "SearchVector": numbers(1, 2), "TopK": 1},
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
    assert all_operations() == REQUESTS.keys() | CHAINED, "an operation has come or gone: here must be a request for it"
    answers = {name: refusal(clients, name, request) for name, request in REQUESTS.items()}
    assert {name: text for name, text in answers.items() if text and not NEVER_FOUND.match(text)} == {}
    for name in CHAINED:
        assert refusal(clients, name, {}).startswith("ValidationException"), name


@pytest.mark.parametrize(
    ("operation", "parameter"),
    [(name, parameter) for name, known in REJECTED_PARAMETERS.items() for parameter in known],
)
def test_a_parameter_that_the_page_calls_refused_is(clients: dict[str, Any], operation: str, parameter: str) -> None:
    text = refusal(clients, operation, REQUESTS[operation] | {parameter: REJECTED_PARAMETERS[operation][parameter]})
    assert text.startswith("ValidationException"), text
    assert text.endswith("not supported by this version of Trizone")
