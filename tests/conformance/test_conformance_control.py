"""Control plane: tags, TTL settings, resource policies, limits, endpoints, backup status, regions and ListTables.

Sources: the API reference, responses of the service recorded by public suites.
"""

import json
import uuid
from typing import Any

import pytest
from conformance_support import VALIDATION, Tables, assert_eventually, client_for, item, table_request
from refusals import refusal, refused
from table_builder import wait_active

pytestmark = [pytest.mark.cluster, pytest.mark.fast]


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    """A table with default settings, for tests that do not change them."""
    return tables.create("pk", item(pk="a"))


def arn_of(client: Any, table: str) -> str:
    arn: str = client.describe_table(TableName=table)["Table"]["TableArn"]
    return arn


def tags_of(client: Any, arn: str) -> dict[str, str]:
    found: dict[str, str] = {}
    request = {"ResourceArn": arn}
    while True:
        response = client.list_tags_of_resource(**request)
        found |= {tag["Key"]: tag["Value"] for tag in response["Tags"]}
        if "NextToken" not in response:
            return found
        request["NextToken"] = response["NextToken"]


# --- tags -------------------------------------------------------------------------------------------------------------


def test_tags_are_added_replaced_and_removed(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk", Tags=[{"Key": "origin", "Value": "create"}])
    arn = arn_of(client, table)
    assert_eventually(lambda: tags_of(client, arn), {"origin": "create"})
    client.tag_resource(ResourceArn=arn, Tags=[{"Key": "env", "Value": "test"}, {"Key": "team", "Value": ""}])
    assert_eventually(lambda: tags_of(client, arn), {"origin": "create", "env": "test", "team": ""})
    client.tag_resource(ResourceArn=arn, Tags=[{"Key": "env", "Value": "live"}])
    assert_eventually(lambda: tags_of(client, arn), {"origin": "create", "env": "live", "team": ""})
    client.untag_resource(ResourceArn=arn, TagKeys=["team", "absent"])
    assert_eventually(lambda: tags_of(client, arn), {"origin": "create", "env": "live"})


def test_table_accepts_50_tags(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk")
    arn, expected = arn_of(client, table), {f"key-{n}": f"value {n}" for n in range(50)}
    client.tag_resource(ResourceArn=arn, Tags=[{"Key": key, "Value": content} for key, content in expected.items()])
    assert_eventually(lambda: tags_of(client, arn), expected)


def test_untagged_table_has_an_empty_tag_list(client: Any, table: str) -> None:
    assert client.list_tags_of_resource(ResourceArn=arn_of(client, table))["Tags"] == []


@pytest.mark.parametrize(
    ("operation", "members"),
    [
        ("tag_resource", {"Tags": [{"Key": "a", "Value": "b"}]}),
        ("untag_resource", {"TagKeys": ["a"]}),
        ("list_tags_of_resource", {}),
    ],
)
def test_tag_operations_refuse_a_malformed_arn(client: Any, operation: str, members: dict[str, Any]) -> None:
    assert refusal(getattr(client, operation), ResourceArn="no-arn", **members).code == VALIDATION


@pytest.mark.parametrize(
    "tag",
    [
        pytest.param({"Key": "", "Value": "v"}, id="empty key"),
        pytest.param({"Key": "k" * 129, "Value": "v"}, id="key of 129 characters"),
        pytest.param({"Key": "k", "Value": "v" * 257}, id="value of 257 characters"),
    ],
)
def test_tag_with_an_invalid_length_is_refused(client: Any, table: str, tag: dict[str, str]) -> None:
    assert refusal(client.tag_resource, ResourceArn=arn_of(client, table), Tags=[tag]).code == VALIDATION


# --- time to live -----------------------------------------------------------------------------------------------------


def ttl(client: Any, table: str) -> dict[str, Any]:
    found: dict[str, Any] = client.describe_time_to_live(TableName=table)["TimeToLiveDescription"]
    return found


def test_time_to_live_is_disabled_by_default(client: Any, table: str) -> None:
    assert ttl(client, table) == {"TimeToLiveStatus": "DISABLED"}


def test_time_to_live_cannot_be_enabled_twice(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk")
    wanted = {"Enabled": True, "AttributeName": "expires"}
    response = client.update_time_to_live(TableName=table, TimeToLiveSpecification=wanted)
    assert response["TimeToLiveSpecification"] == wanted
    found = ttl(client, table)
    assert found["TimeToLiveStatus"] in ("ENABLING", "ENABLED")
    assert found["AttributeName"] == "expires"
    code, message = refusal(client.update_time_to_live, TableName=table, TimeToLiveSpecification=wanted)
    assert code == VALIDATION
    # DynamoDB allows one change per hour, and returns the second message during that hour.
    assert message in (
        "TimeToLive is already enabled",
        "Time to live has been modified multiple times within a fixed interval",
    )


@pytest.mark.parametrize(
    ("specification", "message"),
    [
        pytest.param(
            {"Enabled": False, "AttributeName": "expires"}, "TimeToLive is already disabled", id="already disabled"
        ),
        pytest.param({"Enabled": True, "AttributeName": ""}, None, id="empty attribute name"),
        pytest.param({"Enabled": True}, None, id="no attribute name"),
        pytest.param({"Enabled": True, "AttributeName": "x" * 256}, None, id="name of 256 characters"),
    ],
)
def test_invalid_time_to_live_update_is_refused(
    client: Any, table: str, specification: Any, message: str | None
) -> None:
    code, actual = refusal(client.update_time_to_live, TableName=table, TimeToLiveSpecification=specification)
    assert code == VALIDATION
    assert message is None or actual == message


@pytest.mark.parametrize("operation", ["describe_time_to_live", "update_time_to_live"])
def test_time_to_live_operations_fail_for_a_missing_table(client: Any, operation: str) -> None:
    members = {"TimeToLiveSpecification": {"Enabled": True, "AttributeName": "e"}} if "update" in operation else {}
    with refused("ResourceNotFoundException"):
        getattr(client, operation)(TableName="conformance-absent", **members)


# --- resource policies ------------------------------------------------------------------------------------------------


def test_resource_policy_is_stored_returned_and_removed(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk")
    arn = arn_of(client, table)
    assert refusal(client.get_resource_policy, ResourceArn=arn).code == "PolicyNotFoundException"
    statement = {
        "Effect": "Allow",
        "Principal": {"AWS": f"arn:aws:iam::{arn.split(':')[4]}:root"},
        "Action": "dynamodb:GetItem",
        "Resource": arn,
    }
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    revision = client.put_resource_policy(ResourceArn=arn, Policy=policy)["RevisionId"]
    found = client.get_resource_policy(ResourceArn=arn)
    assert json.loads(found["Policy"]) == json.loads(policy)
    assert found["RevisionId"] == revision
    wrong = {"ResourceArn": arn, "Policy": policy, "ExpectedRevisionId": "1"}
    assert refusal(client.put_resource_policy, **wrong).code == "PolicyNotFoundException"
    assert client.delete_resource_policy(ResourceArn=arn)["RevisionId"] == revision
    assert_eventually(lambda: _has_policy(client, arn), False)


def _has_policy(client: Any, arn: str) -> bool:
    try:
        client.get_resource_policy(ResourceArn=arn)
    except client.exceptions.PolicyNotFoundException:
        return False
    return True


# --- the account and the endpoint -------------------------------------------------------------------------------------


def test_describe_limits_returns_account_and_table_limits(client: Any) -> None:
    found = client.describe_limits()
    limits = {name: found[name] for name in found if name != "ResponseMetadata"}
    assert limits.keys() == {
        "AccountMaxReadCapacityUnits",
        "AccountMaxWriteCapacityUnits",
        "TableMaxReadCapacityUnits",
        "TableMaxWriteCapacityUnits",
    }
    assert limits["TableMaxReadCapacityUnits"] <= limits["AccountMaxReadCapacityUnits"]


def test_describe_endpoints_returns_one_endpoint(client: Any) -> None:
    [found] = client.describe_endpoints()["Endpoints"]
    assert found["CachePeriodInMinutes"] > 0
    assert found["Address"]


def test_new_table_has_continuous_backups_without_point_in_time_recovery(client: Any, table: str) -> None:
    found = client.describe_continuous_backups(TableName=table)["ContinuousBackupsDescription"]
    assert found["ContinuousBackupsStatus"] == "ENABLED"
    assert found["PointInTimeRecoveryDescription"]["PointInTimeRecoveryStatus"] == "DISABLED"


def test_a_new_table_has_no_backup(client: Any, table: str) -> None:
    assert client.list_backups(TableName=table)["BackupSummaries"] == []
    assert table not in [backup["TableName"] for backup in client.list_backups()["BackupSummaries"]]


def test_describe_continuous_backups_fails_for_a_missing_table(client: Any) -> None:
    assert refusal(client.describe_continuous_backups, TableName="conformance-absent") == (
        "TableNotFoundException",
        "Table not found: conformance-absent",
    )


@pytest.mark.parametrize("operation", ["describe_contributor_insights", "describe_kinesis_streaming_destination"])
def test_describing_insights_or_kinesis_streaming_fails_for_a_missing_table(client: Any, operation: str) -> None:
    code = refusal(getattr(client, operation), TableName="conformance-absent").code
    assert code in ("ResourceNotFoundException", "TableNotFoundException")


def test_new_table_has_no_kinesis_destination(client: Any, table: str) -> None:
    found = client.describe_kinesis_streaming_destination(TableName=table)
    assert found.get("KinesisDataStreamDestinations", []) == []


def test_contributor_insights_are_disabled_by_default(client: Any, table: str) -> None:
    found = client.describe_contributor_insights(TableName=table)
    assert found["ContributorInsightsStatus"] == "DISABLED"


# --- tables -----------------------------------------------------------------------------------------------------------


def test_list_tables_paginates_in_name_order(tables: Tables) -> None:
    client, created = tables.client, sorted(tables.create("pk") for _ in range(3))
    found: list[str] = []
    request: dict[str, Any] = {"Limit": 2}
    while True:
        page = client.list_tables(**request)
        found += page["TableNames"]
        if "LastEvaluatedTableName" not in page:
            break
        assert page["TableNames"][1:] == [page["LastEvaluatedTableName"]]
        request["ExclusiveStartTableName"] = page["LastEvaluatedTableName"]
    assert found == sorted(set(found))
    assert [name for name in found if name in created] == created
    assert client.list_tables(ExclusiveStartTableName=found[0], Limit=2)["TableNames"] == found[1:3]


def test_a_table_can_be_named_by_its_arn(client: Any, table: str) -> None:
    arn = arn_of(client, table)
    assert client.get_item(TableName=arn, Key=item(pk="a"), ConsistentRead=True)["Item"] == item(pk="a")
    assert client.describe_table(TableName=arn)["Table"]["TableName"] == table
    assert client.scan(TableName=arn, ConsistentRead=True)["Count"] == 1


def test_each_region_has_its_own_table_namespace(endpoint: str, tables: Tables, table: str) -> None:
    here, there = tables.client, client_for(endpoint, region="eu-west-1")
    request = table_request("pk")
    name = request["TableName"]
    for client in (there, here):
        assert name not in _table_names(client)
        client.create_table(**request)
        wait_active(client, name)
    try:
        assert name in _table_names(there)
        assert table not in _table_names(there)
        here.put_item(TableName=name, Item=item(pk="here"))
        assert there.scan(TableName=name, ConsistentRead=True)["Items"] == []
        assert ":eu-west-1:" in arn_of(there, name)
        assert ":us-east-1:" in arn_of(here, name)
    finally:
        there.delete_table(TableName=name)
    assert here.scan(TableName=name, ConsistentRead=True)["Count"] == 1
    here.delete_table(TableName=name)


def test_table_recreated_with_the_same_name_is_empty(tables: Tables) -> None:
    client = tables.client
    request = table_request("pk")
    name = request["TableName"]
    for _ in range(2):
        client.create_table(**request)
        wait_active(client, name)
        assert refusal(client.create_table, **request) == ("ResourceInUseException", f"Table already exists: {name}")
        assert client.scan(TableName=name, ConsistentRead=True)["Count"] == 0
        client.put_item(TableName=name, Item=item(pk=uuid.uuid4().hex))
        client.delete_table(TableName=name)
        assert_eventually(lambda: name in _table_names(client), False)


def _table_names(client: Any) -> list[str]:
    return [name for page in client.get_paginator("list_tables").paginate() for name in page["TableNames"]]
