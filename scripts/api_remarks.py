"""What the table of API support says of single operations: kept by hand, checked with real requests.

Read by tools.generate_api_support and by the test of docs/reference/api_support.md. Law: an operation without a remark
does all that its request can ask for.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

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


@dataclass(frozen=True, slots=True)
class Remark:
    """What an operation lacks. `refused`: parameter -> a value that is refused by name with a ValidationException."""

    text: str
    refused: Mapping[str, Any] = field(default_factory=dict)


_KMS: Final = {"Enabled": True, "SSEType": "KMS"}
_VECTOR_INDEX: Final = {
    "IndexName": "vectors",
    "VectorAttribute": {"AttributeName": "v"},
    "Projection": {"ProjectionType": "ALL"},
    "Dimensions": 8,
    "DistanceFunction": "COSINE",
}
_NOT_SCALED: Final = "auto scaling is stored and shown, and changes no capacity"

# Operations that are served and lack something.
REMARKS: Final[Mapping[str, Remark]] = {
    "CreateTable": Remark(
        "capacity is stored and shown, and throttles nothing",
        {
            "SSESpecification": _KMS,
            "VectorIndexes": [_VECTOR_INDEX],
            "GlobalTableSourceArn": "arn:aws:dynamodb:eu-west-1:000000000000:table/source",
            "GlobalTableSettingsReplicationMode": "ENABLED",
        },
    ),
    "UpdateTable": Remark(
        "capacity is stored and shown, and throttles nothing",
        {
            "SSESpecification": _KMS,
            "VectorIndexUpdates": [{"Create": _VECTOR_INDEX}],
        },
    ),
    "PutResourcePolicy": Remark("the policy is stored and not enforced"),
    "EnableKinesisStreamingDestination": Remark("needs `kinesis.endpoint`; that the stream exists is not checked"),
    "RestoreTableFromBackup": Remark("no `SSESpecificationOverride` with a key, no `VectorIndexOverride`"),
    "RestoreTableToPointInTime": Remark("no `SSESpecificationOverride` with a key, no `VectorIndexOverride`"),
    "ExportTableToPointInTime": Remark("a bucket that is a folder is not encrypted, and has no owner"),
    "ImportTable": Remark("no `SSESpecification` with a key"),
    "StartBulkPutItems": Remark("output to a folder is not encrypted; not on a global table"),
    "DescribeContributorInsights": Remark("always `DISABLED`"),
    "ListContributorInsights": Remark("there can be none, and it says so"),
    "UpdateTableReplicaAutoScaling": Remark(_NOT_SCALED),
    "UpdateGlobalTableSettings": Remark(_NOT_SCALED),
}


def all_operations() -> frozenset[str]:
    """Every operation of the service model and of that of its streams."""
    return operation_names() | operation_names("dynamodbstreams")
