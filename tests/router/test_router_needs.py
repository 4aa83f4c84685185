"""Every operation has a rule, which names the actions, resources and condition keys of a request."""

from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest
from access_bench import (
    STREAM,
    TABLES,
    THINGS,
    Json,
    add_stream,
    allow,
    auth_error,
    change_table,
    deny,
    is_denied,
    recorded_needs,
    user,
)

from access.callers import NOBODY
from dynamo.errors import DynamoError
from dynamo.requests import validator_for
from dynamo.requests.model import Shape, input_shape
from router.access.rules import RULES
from server.features import OPERATIONS
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

KEY = {"pk": {"S": "a"}}
ITEM_ACTIONS = ("GetItem", "PutItem", "UpdateItem", "DeleteItem", "Query", "Scan", "BatchWriteItem")
WEST = THINGS.replace("us-east-1", "us-west-2")
TEXTS = {
    "ResourceArn": THINGS,
    "StreamArn": STREAM,
    "ShardIterator": f"{STREAM}|1|x",
    "Statement": "SELECT * FROM things",
    "RegionName": "us-west-2",
    "NextToken": "a" * 128,
    "SequenceNumber": "1" * 21,
    "S3BucketOwner": "0" * 12,
}


@pytest.fixture
def bench(store_bench: Any) -> Any:
    by_owner = store_bench.index("by_owner", pb.INDEX_GLOBAL, "owner S year N / title S")
    store_bench.add_table("things", "pk S", by_owner, store_bench.index("by_tag", pb.INDEX_GLOBAL, "tag S"))
    store_bench.add_table("numbers", "pk N")
    add_stream(store_bench)
    return store_bench


def example(shape: Shape, name: str = "", *, is_full: bool, has_nulls: bool = False) -> Any:
    """A value of a shape of the service model, with only its required members or with all."""
    if shape.kind == "Structure":
        members = [member for member in shape.members if member.required or is_full]
        return {
            member.name: example(member.shape, member.name, is_full=is_full, has_nulls=has_nulls) for member in members
        }
    if shape.element is not None and shape.kind in ("List", "Map"):
        element = None if has_nulls else example(shape.element, name, is_full=True)
        return [element] if shape.kind == "List" else {"things": element}
    if shape.kind == "String":
        return shape.enum[0] if shape.enum else TEXTS.get(name) or "things".ljust(int(shape.minimum or 0), "x")
    return {"AttributeMap": dict(KEY), "AttributeValue": {"S": "a"}, "Boolean": True}.get(shape.kind, 1)


def test_every_served_operation_has_a_documented_authorization_rule() -> None:
    assert RULES.keys() == OPERATIONS.runs.keys()
    page = (Path(__file__).parents[2] / "docs" / "reference" / "permissions.md").read_text()
    assert set(RULES) <= set(page.replace(",", " ").split())


def test_operation_without_an_authorization_rule_is_denied(bench: Any) -> None:
    assert "No policy can allow" in auth_error(bench, user(allow()), "FutureOperation", {"TableName": "things"})


@pytest.mark.parametrize("operation", sorted(set(OPERATIONS.runs) - {"BatchExecuteStatement", "DescribeEndpoints"}))
def test_operations_are_denied_to_callers_without_iam_permission(bench: Any, operation: str) -> None:
    request = example(input_shape(operation), is_full=False)
    for caller in (NOBODY, user(), user(allow("dynamodb:NoSuchAction"))):
        assert is_denied(bench, caller, operation, request)


def test_describe_endpoints_requires_authentication_but_no_permissions(bench: Any) -> None:
    callers = (user(), user(deny()), NOBODY)
    assert [is_denied(bench, caller, "DescribeEndpoints", {}) for caller in callers] == [False, False, True]
    assert recorded_needs(bench, "DescribeEndpoints", {}) == []


@pytest.mark.parametrize("has_nulls", [False, True])
def test_authorization_never_modifies_the_request(bench: Any, has_nulls: bool) -> None:
    caller = user(allow(Null={"dynamodb:LeadingKeys": "false"}), allow())
    for operation in RULES:
        shape = input_shape(operation)
        for member in shape.members:
            request = example(shape, is_full=False)
            request[member.name] = example(member.shape, member.name, is_full=True, has_nulls=has_nulls)
            try:
                request = validator_for(operation).validate(request)
            except DynamoError:
                continue
            before = deepcopy(request)
            auth_error(bench, caller, operation, request)
            assert request == before


def on(resource: str, *actions: str) -> set[tuple[str, str]]:
    return {(action if ":" in action else f"dynamodb:{action}", resource) for action in actions}


@pytest.mark.parametrize(
    ("operation", "given", "expected"),
    [
        ("GetItem", {"TableName": WEST.replace(":aws:", ":aws-cn:"), "Key": KEY}, on(WEST, "GetItem")),
        ("Scan", {"TableName": "things", "IndexName": "by_tag"}, on(f"{THINGS}/index/by_tag", "Scan")),
        (
            "ExecuteStatement",
            {"Statement": 'SELECT * FROM "things"."by_tag"'},
            on(f"{THINGS}/index/by_tag", "PartiQLSelect"),
        ),
        (
            "TransactWriteItems",
            {
                "TransactItems": [
                    {"Put": {"TableName": "things", "Item": KEY}},
                    {"ConditionCheck": {"TableName": "other", "Key": KEY, "ConditionExpression": "a = b"}},
                ]
            },
            on(THINGS, "PutItem") | on(f"{TABLES}/other", "ConditionCheckItem"),
        ),
        (
            "CreateTable",
            {"TableName": "new", "Tags": [{"Key": "a", "Value": "b"}], "ResourcePolicy": "{}"},
            on(f"{TABLES}/new", "CreateTable", "TagResource", "PutResourcePolicy"),
        ),
        (
            "UpdateTable",
            {"TableName": "things", "ReplicaUpdates": [{"Create": {"RegionName": "us-west-2"}}]},
            on(THINGS, "UpdateTable", *ITEM_ACTIONS) | on(WEST, "CreateTable", "CreateTableReplica", *ITEM_ACTIONS),
        ),
        (
            "UpdateTable",
            {"TableName": "things", "ReplicaUpdates": [{"Delete": {"RegionName": "us-west-2"}}]},
            on(THINGS, "UpdateTable") | on(WEST, "DeleteTable", "DeleteTableReplica"),
        ),
        (
            "CreateGlobalTable",
            {"GlobalTableName": "things", "ReplicationGroup": [{"RegionName": "us-west-2"}]},
            on("arn:aws:dynamodb::000000000000:global-table/things", "CreateGlobalTable")
            | on(WEST, "CreateGlobalTable", *ITEM_ACTIONS),
        ),
        (
            "RestoreTableFromBackup",
            {"BackupArn": f"{THINGS.replace('000000000000', '')}/backup/1", "TargetTableName": "copy"},
            on(f"{THINGS}/backup/1", "RestoreTableFromBackup") | on(f"{TABLES}/copy", *ITEM_ACTIONS),
        ),
        (
            "ImportTable",
            {"S3BucketSource": {"S3Bucket": "b", "S3KeyPrefix": "in"}, "TableCreationParameters": {"TableName": "new"}},
            on(f"{TABLES}/new", "ImportTable")
            | on("arn:aws:s3:::b", "s3:ListBucket")
            | on("arn:aws:s3:::b/in*", "s3:GetObject"),
        ),
        (
            "ExportTableToPointInTime",
            {"TableArn": THINGS, "S3Bucket": "b", "S3Prefix": "out"},
            on(THINGS, "ExportTableToPointInTime") | on("arn:aws:s3:::b/out/*", "s3:PutObject"),
        ),
        ("GetRecords", {"ShardIterator": f"{STREAM.replace(':aws:', ':aws-cn:')}|1|x"}, on(STREAM, "GetRecords")),
        ("ListTagsOfResource", {"ResourceArn": THINGS.replace("us-east-1", "")}, on(THINGS, "ListTagsOfResource")),
        ("ListTables", {}, on(f"{TABLES}/*", "ListTables")),
        ("ListBackups", {}, on(f"{TABLES}/*/backup/*", "ListBackups")),
        ("ListBackups", {"TableName": "things"}, on(f"{THINGS}/backup/*", "ListBackups")),
        ("ListBackups", {"TableName": WEST}, on(f"{WEST}/backup/*", "ListBackups")),
        ("ListStreams", {}, on(f"{TABLES}/*/stream/*", "ListStreams")),
        ("ListStreams", {"TableName": "things"}, on(f"{THINGS}/stream/*", "ListStreams")),
    ],
)
def test_request_maps_to_the_required_iam_actions_and_canonical_resource_arns(
    bench: Any, operation: str, given: Json, expected: set
) -> None:
    assert {(need["Action"], need["Resource"]) for need in recorded_needs(bench, operation, given)} == expected


@pytest.mark.parametrize(
    ("operation", "given", "expected"),
    [
        (
            "GetItem",
            {"TableName": "numbers", "Key": {"pk": {"N": "1.50e1"}}, "AttributesToGet": ["a"]},
            {"leadingkeys": "15", "attributes": "a pk", "select": "SPECIFIC_ATTRIBUTES", "enclosingoperation": ""},
        ),
        (
            "UpdateItem",
            {
                "Key": KEY,
                "UpdateExpression": "SET #a.x = if_not_exists(b, c) + d REMOVE e",
                "ConditionExpression": "size(f[0]) > g",
                "ExpressionAttributeNames": {"#a": "a"},
            },
            {"attributes": "a b c d e f g pk", "returnvalues": "NONE", "returnconsumedcapacity": "NONE"},
        ),
        (
            "UpdateItem",
            {"Key": KEY, "AttributeUpdates": {"a": {}}, "Expected": {"b": {}}, "ReturnValues": "ALL_NEW"},
            {"attributes": "a b pk", "returnvalues": "ALL_NEW"},
        ),
        (
            "Query",
            {
                "IndexName": "by_owner",
                "KeyConditionExpression": ":y = #y AND #o = :o AND title > :o",
                "ExpressionAttributeNames": {"#y": "year", "#o": "owner"},
                "ExpressionAttributeValues": {":o": {"S": "me"}, ":y": {"N": "02000"}},
            },
            {"leadingkeys": "me", "secondpartitionkeyvalues": "2000", "select": "ALL_PROJECTED_ATTRIBUTES"},
        ),
        (
            "Scan",
            {"ScanFilter": {"a": {"ComparisonOperator": "NULL"}}, "Select": "COUNT"},
            {"leadingkeys": "", "attributes": "a", "select": "COUNT"},
        ),
        (
            "BatchWriteItem",
            {
                "RequestItems": {
                    "things": [{"PutRequest": {"Item": {"pk": {"S": "b"}, "v": {}}}}, {"DeleteRequest": {"Key": KEY}}]
                }
            },
            {"leadingkeys": "a b", "attributes": "pk v"},
        ),
        (
            "ExecuteStatement",
            {"Statement": "SELECT a.b FROM things WHERE pk IN [?, 'y'] AND c = 1", "Parameters": [{"S": "x"}]},
            {"leadingkeys": "x", "attributes": "a c pk", "fulltablescan": "false", "select": "SPECIFIC_ATTRIBUTES"},
        ),
        (
            "ExecuteStatement",
            {"Statement": "SELECT * FROM things WHERE pk = 'x' OR c = 1"},
            {"leadingkeys": "", "fulltablescan": "true", "select": "ALL_ATTRIBUTES"},
        ),
        (
            "ExecuteStatement",
            {"Statement": "UPDATE things SET a = b WHERE pk = 'x' AND c = 1 RETURNING MODIFIED OLD *"},
            {"leadingkeys": "x", "attributes": "a b c pk", "returnvalues": "UPDATED_OLD"},
        ),
        (
            "ExecuteTransaction",
            {"TransactStatements": [{"Statement": "INSERT INTO things VALUE {'pk': 'x', 'a': 1}"}]},
            {"leadingkeys": "x", "attributes": "a pk", "enclosingoperation": "ExecuteTransaction"},
        ),
    ],
)
def test_iam_condition_key_values_are_derived_from_the_request(
    bench: Any, operation: str, given: Json, expected: Json
) -> None:
    (need,) = recorded_needs(bench, operation, {"TableName": "things"} | given)
    assert {name: " ".join(sorted(need["Context"].get(f"dynamodb:{name}", ()))) for name in expected} == expected


def test_kms_decrypt_is_required_only_for_data_under_a_customer_managed_key(bench: Any) -> None:
    def actions(operation: str, **given: Any) -> list[str]:
        return [need["Action"] for need in recorded_needs(bench, operation, {"TableName": "things", **given})]

    change_table(bench, key_arn="arn:aws:kms:us-east-1:000000000000:key/managed")
    assert actions("Scan") == ["dynamodb:Scan"]
    change_table(bench, key_arn="arn:aws:kms:us-east-1:000000000000:key/mine")
    assert actions("Scan") == ["dynamodb:Scan", "kms:Decrypt"]
    assert actions("GetRecords", ShardIterator=f"{STREAM}|1|x") == ["dynamodb:GetRecords", "kms:Decrypt"]
    assert actions("UpdateTable", SSESpecification={"Enabled": False}) == ["dynamodb:UpdateTable", "kms:Decrypt"]
    assert actions("DescribeTable") == ["dynamodb:DescribeTable"]
