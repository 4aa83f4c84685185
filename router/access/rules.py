"""The permissions that each operation needs (docs/reference/permissions.md).

Invariant: an operation that is missing from RULES is denied to every caller whose permissions are checked.
"""

import re
from collections.abc import Iterator
from functools import partial
from typing import Final

from access.callers import NOBODY, Context
from dynamo.arns import own_account, table_arn
from dynamo.errors import validation
from router.access import rules_items, rules_replicas
from router.access.needs import Requirement, Rule, Scope, request_tag_keys, requirements, tag_name_keys
from router.access.rules_buckets import reading_objects, writing_objects
from router.access.rules_replicas import ITEM_ACTIONS, on_all_items
from router.operations.resources import check_policy_arn, check_tagged_arn, split_resource_arn
from router.operations.streams.get_records import limit_of
from router.operations.streams.partitions import stream_arn_in
from router.operations.tables import own_arn
from runtime.json_type import Json

_KINESIS_ARN: Final = re.compile(r"arn:[^:]*:kinesis:(?P<region>[^:]*):[^:]*:")


def _table(scope: Scope, request: Json) -> Iterator[Requirement]:
    yield Requirement(scope.action, scope.target(request["TableName"]).arn_of(request.get("IndexName")))


def _everything(scope: Scope, _request: Json) -> Iterator[Requirement]:
    yield Requirement(scope.action, "*")


def _describe_endpoints(scope: Scope, request: Json) -> Iterator[Requirement]:
    """DescribeEndpoints needs a valid signature, but no permission."""
    if scope.call.caller is NOBODY:
        yield from _everything(scope, request)


def _arn_in(member: str, scope: Scope, request: Json) -> Iterator[Requirement]:
    yield Requirement(scope.action, own_arn(scope.call, request[member]))


def _list_tables(scope: Scope, _request: Json) -> Iterator[Requirement]:
    yield Requirement(scope.action, table_arn(scope.call.region, "*"))


def _list_of_table(kind: str, scope: Scope, request: Json) -> Iterator[Requirement]:
    yield Requirement(scope.action, f"{scope.target(request.get('TableName', '*')).arn}/{kind}/*")


def _list_jobs(scope: Scope, request: Json) -> Iterator[Requirement]:
    yield Requirement(scope.action, scope.target(request["TableArn"]).arn if request.get("TableArn") else "*")


def _tags_in(request: Json) -> Context:
    tags = request_tag_keys((tag["Key"], tag["Value"]) for tag in request.get("Tags", ()) if tag)
    return tags or tag_name_keys(name for name in request.get("TagKeys", ()) if name)


def _create_table(scope: Scope, request: Json) -> Iterator[Requirement]:
    arn, keys = scope.target(request["TableName"]).arn, partial(_tags_in, request)
    yield Requirement(scope.action, arn, keys)
    if request.get("Tags"):
        yield Requirement("dynamodb:TagResource", arn, keys)
    if "ResourcePolicy" in request:
        yield Requirement("dynamodb:PutResourcePolicy", arn)


def table_or_stream_arn(scope: Scope, given: str) -> str:
    """Return the canonical form of a validated ResourceArn."""
    table, label = split_resource_arn(given)
    arn = scope.target(table).arn
    return f"{arn}/stream/{label}" if label else arn


def _tags(scope: Scope, request: Json) -> Iterator[Requirement]:
    check_tagged_arn(request["ResourceArn"])
    yield Requirement(scope.action, table_or_stream_arn(scope, request["ResourceArn"]), partial(_tags_in, request))


def _resource_policy(scope: Scope, request: Json) -> Iterator[Requirement]:
    check_policy_arn(request["ResourceArn"])
    yield Requirement(scope.action, table_or_stream_arn(scope, request["ResourceArn"]))


def _stream(scope: Scope, request: Json) -> Iterator[Requirement]:
    yield Requirement(scope.action, stream_arn_in(scope.call, request["StreamArn"]))


def _get_records(scope: Scope, request: Json) -> Iterator[Requirement]:
    """Require access to the iterator's stream. The iterator itself grants nothing, because clients can forge it."""
    limit_of(request)
    arn, separator, _ = request["ShardIterator"].partition("|")
    if not separator or "/stream/" not in arn:
        raise validation("Invalid ShardIterator")
    yield Requirement(scope.action, stream_arn_in(scope.call, arn), uses_items=True)


def _enable_kinesis(scope: Scope, request: Json) -> Iterator[Requirement]:
    yield Requirement(scope.action, scope.target(request["TableName"]).arn, uses_items=True)
    # Records go to the named stream at `kinesis.endpoint`, so the ARN's own account and partition are ignored.
    stream = _KINESIS_ARN.sub(rf"arn:aws:kinesis:\g<region>:{own_account()}:", request["StreamArn"], count=1)
    yield Requirement("kinesis:DescribeStream", stream)
    yield Requirement("kinesis:PutRecords", stream)


def _update_insights(scope: Scope, request: Json) -> Iterator[Requirement]:
    arn = scope.target(request["TableName"]).arn_of(request.get("IndexName"))
    yield Requirement(scope.action, arn, uses_items=True)


def _restore_from_backup(scope: Scope, request: Json) -> Iterator[Requirement]:
    yield from _arn_in("BackupArn", scope, request)
    yield from requirements(ITEM_ACTIONS, table_arn(scope.call.region, request["TargetTableName"]))


def _restore_to_point_in_time(scope: Scope, request: Json) -> Iterator[Requirement]:
    for member in ("SourceTableArn", "SourceTableName"):
        if member in request:
            yield Requirement(scope.action, scope.target(request[member]).arn, uses_items=True)
    yield from requirements(ITEM_ACTIONS, table_arn(scope.call.region, request["TargetTableName"]))


def _export(scope: Scope, request: Json) -> Iterator[Requirement]:
    yield Requirement(scope.action, scope.target(request["TableArn"]).arn, uses_items=True)
    yield from writing_objects(scope.call.caller, request, request.get("S3Prefix", ""))


def _import(scope: Scope, request: Json) -> Iterator[Requirement]:
    yield Requirement(scope.action, table_arn(scope.call.region, request["TableCreationParameters"]["TableName"]))
    yield from reading_objects(scope.call.caller, request["S3BucketSource"])


def _bulk_put(scope: Scope, request: Json) -> Iterator[Requirement]:
    arn, output = scope.target(request["TableName"]).arn, request["OutputS3Configuration"]
    yield on_all_items(scope.operation, arn)
    yield on_all_items("PutItem", arn)._replace(needs_allow=False)
    if "CONDITION_CHECK_FAILURE" in output.get("OutputType", ()):
        # That report contains the stored item of every record whose condition failed.
        yield on_all_items("GetItem", arn)
    yield from reading_objects(scope.call.caller, request["InputS3Configuration"])
    yield from writing_objects(scope.call.caller, output, output.get("S3KeyPrefix", "").rstrip("/"))


_ON_TABLE: Final = (
    *("DescribeTable", "DeleteTable", "DescribeTimeToLive", "DescribeContributorInsights"),
    *("CreateBackup", "DescribeContinuousBackups", "UpdateContinuousBackups", "DescribeTableReplicaAutoScaling"),
    *(f"{verb}KinesisStreamingDestination" for verb in ("Describe", "Disable", "Update")),
)
_ON_EVERYTHING: Final = ("DescribeLimits", "ListBulkOperations", "ListContributorInsights", "ListGlobalTables")
RULES: Final[dict[str, Rule]] = {
    **rules_items.RULES,
    **rules_replicas.RULES,
    **dict.fromkeys(_ON_TABLE, _table),
    **dict.fromkeys(_ON_EVERYTHING, _everything),
    **dict.fromkeys(("TagResource", "UntagResource", "ListTagsOfResource"), _tags),
    **dict.fromkeys(("PutResourcePolicy", "GetResourcePolicy", "DeleteResourcePolicy"), _resource_policy),
    **dict.fromkeys(("DescribeStream", "GetShardIterator"), _stream),
    **dict.fromkeys(("DescribeBackup", "DeleteBackup"), partial(_arn_in, "BackupArn")),
    **dict.fromkeys(("DescribeBulkOperation", "CancelBulkOperation"), partial(_arn_in, "BulkOperationArn")),
    **dict.fromkeys(("ListExports", "ListImports"), _list_jobs),
    "CreateTable": _create_table,
    "DescribeEndpoints": _describe_endpoints,
    "DescribeExport": partial(_arn_in, "ExportArn"),
    "DescribeImport": partial(_arn_in, "ImportArn"),
    "EnableKinesisStreamingDestination": _enable_kinesis,
    "ExportTableToPointInTime": _export,
    "GetRecords": _get_records,
    "ImportTable": _import,
    "ListBackups": partial(_list_of_table, "backup"),
    "ListStreams": partial(_list_of_table, "stream"),
    "ListTables": _list_tables,
    "RestoreTableFromBackup": _restore_from_backup,
    "RestoreTableToPointInTime": _restore_to_point_in_time,
    "StartBulkPutItems": _bulk_put,
    "UpdateContributorInsights": _update_insights,
}
# Authorized after a strong catalog read. Other operations see a policy change only once it reaches the router.
CHANGING_OPERATIONS: Final = frozenset(
    name for name in RULES if name not in rules_items.RULES and not name.startswith(("Describe", "Get", "List"))
)
