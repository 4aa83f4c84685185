"""A denial also applies where the cluster acts on a caller's behalf: in S3, Kinesis, functions and replicas."""

from typing import Any

import pytest
from access_bench import (
    STREAM,
    THINGS,
    Json,
    add_stream,
    allow,
    auth_error,
    change_table,
    deny,
    recorded_needs,
    resource_policy,
    stored_policy,
    user,
)
from recorded_call import REGION, RecordedCall
from refusals import refused

from access.callers import Need
from access.least_privilege import compare, policy_for
from access.least_privilege import needs_of as parse_needs
from services.triggers.permissions import needs_of
from wire import catalog_pb2 as pb
from wire import data_pb2

pytestmark = pytest.mark.unit

WEST = THINGS.replace(REGION, "us-west-2")
ADD_REPLICA = {"TableName": "things", "ReplicaUpdates": [{"Create": {"RegionName": "us-west-2"}}]}


@pytest.fixture
def bench(store_bench: Any) -> Any:
    store_bench.add_table("things", "pk S")
    return store_bench


def bulk_put(prefix: str, *output_types: str) -> Json:
    return {
        "TableName": "things",
        "InputS3Configuration": {"S3Bucket": "data", "S3KeyPrefix": prefix},
        "OutputS3Configuration": {"S3Bucket": "reports", "OutputType": list(output_types)},
    }


def test_bulk_put_needs_read_permission_to_report_existing_items(bench: Any) -> None:
    caller = user(allow(), deny("dynamodb:GetItem"))
    assert not auth_error(bench, caller, "StartBulkPutItems", bulk_put("", "ERROR"))
    assert "GetItem" in auth_error(bench, caller, "StartBulkPutItems", bulk_put("", "CONDITION_CHECK_FAILURE"))


@pytest.mark.parametrize(
    ("pattern", "denied", "allowed"),
    [
        ("arn:aws:s3:::data/in/secret/*", ["", "i", "in/", "in/secret", "in/secret/a"], ["in/open", "in/secrets"]),
        ("arn:*:s3:::d?ta/in/a.json", ["in/", "in/a.json"], ["in/b", "in/a.json2"]),
        ("arn:aws:s3:::data/in/*/secret/*", ["", "in/2026/"], ["out/"]),
        ("arn:aws:s3:::*/secret", ["in/"], []),
        ("arn:aws:s3:::data/${aws:username}/private/*", ["", "alice/"], ["bob/", "alice/public"]),
        ("arn:aws:s3:::data/${aws:PrincipalTag/team, 'none'}/private/*", ["none/"], ["red/"]),
    ],
)
def test_bulk_put_requires_read_access_to_every_object_under_the_s3_prefix(
    bench: Any, pattern: str, denied: list[str], allowed: list[str]
) -> None:
    exception = {"Effect": "Allow", "Action": "s3:GetObject", "NotResource": pattern}
    others = allow(["dynamodb:*", "s3:ListBucket", "s3:PutObject"])
    for caller in (user(allow(), deny("s3:GetObject", pattern)), user(others, exception)):
        found = [
            prefix for prefix in denied + allowed if auth_error(bench, caller, "StartBulkPutItems", bulk_put(prefix))
        ]
        assert found == denied


def test_export_is_denied_if_the_caller_may_not_write_to_the_s3_prefix(bench: Any) -> None:
    export = {"TableArn": THINGS, "S3Bucket": "data"}
    for prefix, is_denied in (("AWSDynamoDB/", True), ("AWSDynamoDB/data/", True), ("other/", False)):
        caller = user(allow(), deny("s3:PutObject", f"arn:aws:s3:::data/{prefix}*"))
        assert bool(auth_error(bench, caller, "ExportTableToPointInTime", export)) == is_denied


def test_kinesis_deny_cannot_be_bypassed_by_changing_the_account_in_the_arn(bench: Any) -> None:
    caller = user(allow(), deny("kinesis:*", "arn:aws:kinesis:*:000000000000:stream/audit"))
    request = {"TableName": "things", "StreamArn": "arn:aws-cn:kinesis:us-east-1:111111111111:stream/audit"}
    assert "kinesis:" in auth_error(bench, caller, "EnableKinesisStreamingDestination", request)


def test_lambda_alias_does_not_bypass_a_deny_policy_on_the_function(bench: Any) -> None:
    caller = user(allow(), deny(ArnEquals={"lambda:FunctionArn": "arn:aws:lambda:*:*:function:admin"}))

    def create(function: str) -> None:
        request = {"FunctionName": function, "EventSourceArn": STREAM}
        bench.authorizer.require(caller, needs_of("CreateEventSourceMapping", REGION, request, {}))

    create("other:live")
    with refused(message_part="explicit deny"):
        create("admin:live")


@pytest.mark.parametrize(
    "condition",
    [
        {"ForAllValues_StringEquals": {"dynamodb:LeadingKeys": "alice"}},
        {"ForAllValues_StringEquals": {"dynamodb:Attributes": "pk"}},
        {"ForAllValues_StringNotEquals": {"dynamodb:LeadingKeys": "bob"}},
        {"StringEqualsIfExists": {"dynamodb:Select": "SPECIFIC_ATTRIBUTES"}},
    ],
)
def test_caller_with_access_to_only_part_of_a_table_cannot_add_a_replica(bench: Any, condition: Json) -> None:
    assert not auth_error(bench, user(allow()), "UpdateTable", ADD_REPLICA)
    assert THINGS in auth_error(
        bench, user(allow(resource=WEST), allow(resource=THINGS, **condition)), "UpdateTable", ADD_REPLICA
    )


@pytest.mark.parametrize("key", ["dynamodb:LeadingKeys", "dynamodb:FirstPartitionKeyValues", "dynamodb:Attributes"])
@pytest.mark.parametrize(
    ("operation", "given"),
    [
        ("UpdateTable", ADD_REPLICA),
        ("CreateGlobalTable", {"GlobalTableName": "things", "ReplicationGroup": [{"RegionName": REGION}]}),
        ("StartBulkPutItems", bulk_put("", "ERROR")),
    ],
)
def test_caller_with_partial_table_access_cannot_add_a_replica_or_bulk_load(
    bench: Any, operation: str, given: Json, key: str
) -> None:
    some = {"ForAnyValue_StringEquals": {key: "secret"}}
    for action in ("dynamodb:*", "dynamodb:PutItem"):
        assert not auth_error(bench, user(allow(), deny(action, f"{THINGS}2", **some)), operation, given)
        assert "explicit deny" in auth_error(bench, user(allow(), deny(action, THINGS, **some)), operation, given)
    assert auth_error(bench, user(allow(ForAllValues_StringEquals={key: "mine"})), operation, given)
    change_table(bench, ResourcePolicy=stored_policy(deny("dynamodb:PutItem", **some)))
    assert "explicit deny" in auth_error(bench, user(allow()), operation, given)


def test_bulk_put_job_does_not_need_the_put_item_permission(bench: Any) -> None:
    caller = user(allow(["dynamodb:StartBulkPutItems", "s3:*"]))
    assert not auth_error(bench, caller, "StartBulkPutItems", bulk_put("", "ERROR"))
    assert auth_error(bench, caller, "PutItem", {"TableName": "things", "Item": {"pk": {"S": "a"}}})
    assert "dynamodb:PutItem" not in str(recorded_needs(bench, "StartBulkPutItems", bulk_put("", "ERROR")))


@pytest.mark.parametrize(
    ("operation", "given"),
    [
        ("UpdateTable", ADD_REPLICA),
        ("StartBulkPutItems", bulk_put("", "CONDITION_CHECK_FAILURE")),
        ("ListBackups", {}),
        ("ListStreams", {"TableName": "things"}),
    ],
)
def test_policy_generated_from_a_recorded_request_allows_that_request(bench: Any, operation: str, given: Json) -> None:
    needs = parse_needs({"Needs": recorded_needs(bench, operation, given)})
    policy = policy_for(needs, leading_keys=True, attributes=True)
    assert "${" not in str(policy)
    assert not auth_error(bench, user(*policy["Statement"]), operation, given)


def test_policy_check_treats_a_conditional_deny_as_a_missing_permission(bench: Any) -> None:
    needs = parse_needs({"Needs": recorded_needs(bench, "UpdateTable", ADD_REPLICA)})
    caller = user(allow(), deny("dynamodb:PutItem", THINGS, ForAnyValue_StringEquals={"dynamodb:LeadingKeys": "a"}))
    ((need, _),) = compare(caller.principal, needs, lambda _need: {}).missing
    assert (need.action, need.resource) == ("dynamodb:PutItem", THINGS)


@pytest.mark.parametrize(
    ("operation", "members", "is_shared"),
    [
        ("UpdateTimeToLive", {"TimeToLiveSpecification": {"Enabled": True, "AttributeName": "created"}}, True),
        ("UpdateTableReplicaAutoScaling", {}, True),
        ("UpdateTable", {"GlobalSecondaryIndexUpdates": [{"Delete": {"IndexName": "by_tag"}}]}, True),
        ("UpdateTable", {"SSESpecification": {"Enabled": False}}, True),
        ("UpdateTable", {"DeletionProtectionEnabled": True}, False),
    ],
)
def test_changing_a_replicated_table_setting_needs_permission_on_every_replica(
    bench: Any, operation: str, members: Json, is_shared: bool
) -> None:
    replicas = [pb.Member(id=1, region=REGION), pb.Member(id=2, region="us-west-2")]
    bench.catalog.tables[0].global_table.CopyFrom(pb.GlobalTable(id="group", own_id=1, members=replicas))
    change_table(bench)
    message = auth_error(bench, user(allow(), deny(resource=WEST)), operation, {"TableName": "things", **members})
    assert (WEST in message) == is_shared


def test_changing_the_kms_key_of_a_replica_needs_access_to_its_current_key(bench: Any) -> None:
    bench.add_table("things", "pk S")
    bench.catalog.tables[1].region = "us-west-2"
    bench.catalog.tables[1].key.arn = "arn:aws:kms:us-west-2:000000000000:key/theirs"
    bench.catalog.tables[1].revision += 1
    change_table(bench)
    request = {
        "TableName": "things",
        "ReplicaUpdates": [{"Update": {"RegionName": "us-west-2", "KMSMasterKeyId": "a"}}],
    }
    assert "key/theirs" in auth_error(bench, user(allow("dynamodb:*")), "UpdateTable", request)


def test_reading_the_stream_of_a_deleted_table_needs_an_extra_permission(bench: Any) -> None:
    add_stream(bench)
    del bench.catalog.tables[0]
    bench.catalog.version += 1
    bench.copy.replace(bench.catalog)
    read, caller = {"ShardIterator": f"{STREAM}|1|x"}, user(allow("dynamodb:*"))
    assert "trizone:ReadStreamOfDeletedTable" in auth_error(bench, caller, "GetRecords", read)
    with refused(message_part="trizone:ReadStreamOfDeletedTable"):
        bench.authorizer.require(caller, [Need("dynamodb:GetRecords", STREAM)])
    assert not auth_error(bench, caller, "DescribeStream", {"StreamArn": STREAM})
    assert not auth_error(bench, user(allow()), "GetRecords", read)


@pytest.mark.parametrize(
    ("operation", "given"),
    [
        ("PutResourcePolicy", {"ResourceArn": THINGS, "Policy": resource_policy(allow())}),
        ("DeleteTable", {"TableName": "things"}),
    ],
)
def test_table_change_is_reauthorized_if_the_resource_policy_changes_concurrently(
    bench: Any, operation: str, given: Json
) -> None:
    call = RecordedCall(operation, given, caller=user(allow()))
    call.catalog_confirmed = True
    bench.operations.dispatch(call.target, call)
    change_table(bench, is_pushed=False, ResourcePolicy=stored_policy(deny()))
    conflict = pb.CatalogResult(outcome=pb.CATALOG_CONFLICT, table=bench.catalog.tables[0])
    bench.submitted.pop().complete(data_pb2.Result(status=data_pb2.OK, item=conflict.SerializeToString()))
    assert data_pb2.CATALOG_COMMAND not in [pending.kind for pending in bench.submitted]
    bench.run()
    assert "explicit deny" in call.error.message
