"""Limitations of individual operations for the API support page. Maintained by hand and tested with real requests.

Used by scripts.generate_api_support and by the test of docs/reference/api_support.md. Invariant: an operation without a
remark supports every request parameter.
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
    """An operation's limitations. `refused` maps each rejected parameter to a value that causes the rejection."""

    text: str
    refused: Mapping[str, Any] = field(default_factory=dict)


_VECTOR_INDEX: Final = {
    "IndexName": "vectors",
    "VectorAttribute": {"AttributeName": "v"},
    "Projection": {"ProjectionType": "ALL"},
    "Dimensions": 8,
    "DistanceFunction": "COSINE",
}
_THROTTLED: Final = "Capacity limits are enforced while [throttling](../guides/capacity.md) is on."

# Operations that are supported with limitations.
REMARKS: Final[Mapping[str, Remark]] = {
    "CreateTable": Remark(
        _THROTTLED,
        {
            "VectorIndexes": [_VECTOR_INDEX],
            "GlobalTableSourceArn": "arn:aws:dynamodb:eu-west-1:000000000000:table/source",
            "GlobalTableSettingsReplicationMode": "ENABLED",
        },
    ),
    "UpdateTable": Remark(_THROTTLED, {"VectorIndexUpdates": [{"Create": _VECTOR_INDEX}]}),
    "PutResourcePolicy": Remark("The policy is enforced only on a cluster with an access file."),
    "EnableKinesisStreamingDestination": Remark("Requires `kinesis.endpoint`. Does not check that the stream exists."),
    "RestoreTableFromBackup": Remark("`VectorIndexOverride` is not supported."),
    "RestoreTableToPointInTime": Remark("`VectorIndexOverride` is not supported."),
    "ExportTableToPointInTime": Remark("A bucket that is a local directory is not encrypted and has no owner."),
    "StartBulkPutItems": Remark("Output to a local directory is not encrypted. Global tables are not supported."),
}


def all_operations() -> frozenset[str]:
    """Every operation of the service model and of that of its streams."""
    return operation_names() | operation_names("dynamodbstreams")
