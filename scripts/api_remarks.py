"""Limitations of individual operations for the API support page. Maintained by hand and tested with real requests.

Used by scripts.generate_api_support and by the test of docs/reference/api_support.md. Invariant: an operation without a
remark supports every request parameter. The parameters that belong to an unsupported feature are looked up in AWS's
service model, including nested parameters.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from dynamo.requests import operation_names
from dynamo.requests.model import Shape, input_shape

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
_REJECTED_EVERYWHERE: Final[Mapping[str, Any]] = {
    "GlobalTableSourceArn": "arn:aws:dynamodb:eu-west-1:000000000000:table/source",
}
_REJECTED_BY: Final[Mapping[str, Mapping[str, Any]]] = {
    "CreateTable": {"GlobalTableSettingsReplicationMode": "ENABLED"}
}

_THROTTLED: Final = "Capacity limits are enforced while [throttling](../guides/capacity.md) is on."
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
        "A bucket that is a local directory is not encrypted and has no owner. `S3Prefix` is limited to 948 bytes, "
        "`ClientToken` to 1,024 bytes and `FilterSpecification` to 64 KiB."
    ),
    "ImportTable": "A bucket that is a local directory has no owner. The request is limited to 128 KiB.",
    "StartBulkPutItems": (
        "Output to a local directory is not encrypted. Global tables are not supported. The request is limited to "
        "128 KiB, and the output's `S3KeyPrefix` to 900 bytes."
    ),
}


def rejected_parameters(operation: str) -> dict[str, Any]:
    """The dotted path of each parameter that the operation rejects, with a value that causes the rejection."""
    return dict(_rejected_in(input_shape(operation))) | dict(_REJECTED_BY.get(operation, {}))


def _rejected_in(shape: Shape, path: str = "") -> Iterator[tuple[str, Any]]:
    if shape.element is not None:
        yield from _rejected_in(shape.element, path)
    for member in shape.members:
        if member.name in _REJECTED_EVERYWHERE:
            yield path + member.name, _REJECTED_EVERYWHERE[member.name]
        else:
            yield from _rejected_in(member.shape, f"{path}{member.name}.")


def all_operations() -> frozenset[str]:
    return operation_names() | operation_names("dynamodbstreams")
