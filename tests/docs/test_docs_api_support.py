"""The server supports the operations and rejects the parameters that docs/reference/api_support.md lists."""

import json
import re
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from refusals import refusal
from table_builder import table_definition
from vector_requests import numbers, vector_index

from scripts.api_remarks import REJECTED_PARAMETERS, all_operations
from testbed.harness.cluster import LocalCluster

pytestmark = pytest.mark.cluster

TABLE = "api-support"
ARN = f"arn:aws:dynamodb:us-east-1:000000000000:table/{TABLE}"
KEY = {"pk": {"S": "a"}}
NAMED = {"TableName": TABLE}
STATEMENT = {"Effect": "Allow", "Principal": "*", "Action": "dynamodb:*", "Resource": ARN}
POLICY = json.dumps({"Version": "2012-10-17", "Statement": [STATEMENT]})
TTL = {"Enabled": True, "AttributeName": "expires"}
PUT = {"PutRequest": {"Item": KEY}}
# One request for each supported operation, in order from the table's creation to its deletion.
REQUESTS: dict[str, dict[str, Any]] = {
    "CreateTable": table_definition(TABLE, VectorIndexes=[vector_index("near")]),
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
# These need values from earlier responses. The tests of streams, Kinesis, backups and global tables call them.
CHAINED = {
    *(f"{verb}KinesisStreamingDestination" for verb in ("Enable", "Disable", "Update")),
    *("CreateBackup", "DeleteBackup", "UpdateContinuousBackups", "RestoreTableFromBackup", "RestoreTableToPointInTime"),
    *("ExportTableToPointInTime", "ImportTable", "StartBulkPutItems", "CancelBulkOperation"),
    *("CreateGlobalTable", "UpdateGlobalTable", "UpdateGlobalTableSettings", "UpdateTableReplicaAutoScaling"),
    "UpdateContributorInsights",
    "DescribeTableReplicaAutoScaling",
    "DescribeBulkOperation",
    *("DescribeStream", "GetShardIterator", "GetRecords"),
}
# Some requests name a resource that does not exist. These errors also show that the operation is supported.
NOT_FOUND = re.compile(r"(Backup|Export|Import|GlobalTable)NotFoundException")


@pytest.fixture(scope="module")
def methods(shared_cluster: LocalCluster) -> dict[str, Any]:
    """The boto3 method of each operation, without client-side validation."""
    config = Config(parameter_validation=False, retries={"total_max_attempts": 1})
    place = {"endpoint_url": shared_cluster.endpoint(), "region_name": "us-east-1"}
    keys = {"aws_access_key_id": "local", "aws_secret_access_key": "local"}
    clients = [boto3.client(name, config=config, **place, **keys) for name in ("dynamodb", "dynamodbstreams")]
    return {
        name: getattr(client, method)
        for client in clients
        for method, name in client.meta.method_to_api_mapping.items()
    }


@pytest.mark.fast
def test_every_documented_operation_is_supported(methods: dict[str, Any]) -> None:
    assert all_operations() == REQUESTS.keys() | CHAINED, "an operation was added or removed: update REQUESTS"
    for name, request in REQUESTS.items():
        try:
            methods[name](**request)
        except ClientError as error:
            if not NOT_FOUND.match(error.response["Error"]["Code"]):
                raise
    for name in CHAINED:
        assert refusal(methods[name]).code == "ValidationException", name


@pytest.mark.parametrize(
    ("operation", "parameter"),
    [(name, parameter) for name, known in REJECTED_PARAMETERS.items() for parameter in known],
)
def test_parameter_documented_as_unsupported_is_rejected(
    methods: dict[str, Any], operation: str, parameter: str
) -> None:
    request = REQUESTS[operation] | {parameter: REJECTED_PARAMETERS[operation][parameter]}
    message = refusal(methods[operation], **request).validation_message
    assert message.endswith("not supported by this version of Trizone")
