"""Limitations of individual operations for the API support page. Maintained by hand and tested with real requests.

Used by scripts.generate_api_support and by the test of docs/reference/api_support.md. Invariant: an operation without a
remark supports every request parameter.
"""

from collections.abc import Mapping
from typing import Final

from dynamo.requests import operation_names

GROUPS: Final[Mapping[str, tuple[str, ...]]] = {
    "Items": (
        *("GetItem", "PutItem", "UpdateItem", "DeleteItem", "Query", "Scan", "BatchGetItem", "BatchWriteItem"),
        *("TransactGetItems", "TransactWriteItems", "SearchVectors"),
    ),
    "PartiQL": ("ExecuteStatement", "BatchExecuteStatement", "ExecuteTransaction"),
    "Tables and indexes": (
        *("CreateTable", "DescribeTable", "ListTables", "UpdateTable", "DeleteTable"),
        *("DescribeTimeToLive", "UpdateTimeToLive", "TagResource", "UntagResource", "ListTagsOfResource"),
        *("GetResourcePolicy", "PutResourcePolicy", "DeleteResourcePolicy", "DescribeLimits", "DescribeEndpoints"),
    ),
    "Streams and Kinesis": (
        *("ListStreams", "DescribeStream", "GetShardIterator", "GetRecords"),
        *("DescribeKinesisStreamingDestination", "EnableKinesisStreamingDestination"),
        *("UpdateKinesisStreamingDestination", "DisableKinesisStreamingDestination"),
    ),
    "Backups, export and import": (
        *("DescribeContinuousBackups", "UpdateContinuousBackups", "RestoreTableToPointInTime"),
        *("ListBackups", "DescribeBackup", "CreateBackup", "DeleteBackup", "RestoreTableFromBackup"),
        *("ListExports", "DescribeExport", "ExportTableToPointInTime", "ListImports", "DescribeImport", "ImportTable"),
        *("StartBulkPutItems", "DescribeBulkOperation", "ListBulkOperations", "CancelBulkOperation"),
    ),
    "Global tables": (
        *("ListGlobalTables", "DescribeGlobalTable", "DescribeGlobalTableSettings", "CreateGlobalTable"),
        *("UpdateGlobalTable", "UpdateGlobalTableSettings"),
        *("DescribeTableReplicaAutoScaling", "UpdateTableReplicaAutoScaling"),
    ),
    "Contributor insights": (*("ListContributorInsights", "DescribeContributorInsights", "UpdateContributorInsights"),),
}

# Request members that need an unsupported feature, each with a value that causes the rejection.
REJECTED_PARAMETERS: Final[Mapping[str, Mapping[str, str]]] = {
    "CreateTable": {
        "GlobalTableSourceArn": "arn:aws:dynamodb:eu-west-1:000000000000:table/source",
        "GlobalTableSettingsReplicationMode": "ENABLED",
    }
}

_THROTTLED: Final = "Capacity limits are enforced while [throttling](../aws/capacity.md) is on."
_STATEMENT: Final = "A statement is limited to 100 levels of nesting, and to 4 KB for the expression it translates to."

# Limitations other than rejected parameters.
REMARKS: Final[Mapping[str, str]] = {
    "ExecuteStatement": _STATEMENT,
    "BatchExecuteStatement": _STATEMENT,
    "ExecuteTransaction": _STATEMENT,
    "CreateTable": _THROTTLED,
    "UpdateTable": f"{_THROTTLED} `GlobalTableSettingsReplicationMode` has no effect, as there is only one account.",
    "PutResourcePolicy": "The policy is enforced only on a cluster with an access file.",
    "EnableKinesisStreamingDestination": "Requires `kinesis.endpoint`. Does not check that the stream exists.",
    "ExportTableToPointInTime": (
        "A bucket that is a local directory cannot be encrypted and has no owner. `S3Prefix` is limited to 948 bytes, "
        "`ClientToken` to 1,024 bytes and `FilterSpecification` to 64 KiB."
    ),
    "ImportTable": "A bucket that is a local directory has no owner. The request is limited to 128 KiB.",
    "StartBulkPutItems": (
        "Output to a local directory cannot be encrypted. Global tables are not supported. The request is limited to "
        "128 KiB, and the output's `S3KeyPrefix` to 900 bytes."
    ),
}


def all_operations() -> frozenset[str]:
    return operation_names() | operation_names("dynamodbstreams")
