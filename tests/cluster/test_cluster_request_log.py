"""The request log of a secure cluster with two routers, read as `trizone requests` reads it."""

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import pytest
from in_process_cli import run_on
from refusals import refusal, refused
from table_builder import GlobalIndex, create_table

from local.clients.dynamo_client import DynamoClient
from local.clients.request_log import RequestLogs
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster

pytestmark = pytest.mark.cluster

Json = dict[str, Any]
KEY, OTHER = {"pk": {"S": "a"}}, {"pk": {"S": "b"}}
ITEM = KEY | {"group": {"S": "g"}, "text": {"S": "x" * 1500}}
INDEX = GlobalIndex("by-group", "group")
PUT_IF_ABSENT = {"TableName": "things", "Item": KEY, "ConditionExpression": "attribute_not_exists(pk)"}


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    overrides = {"fault_injection": {"enabled": True}, "partitions": {"count": 2}}
    cluster = make_cluster(secure=True, routers=2, overrides=overrides)
    create_table(cluster.dynamodb(retries=True), "things", "pk", INDEX)
    return cluster


@pytest.fixture(scope="module")
def db(cluster: LocalCluster) -> Any:
    return cluster.dynamodb()


@pytest.fixture
def read_log(cluster: LocalCluster, db: Any) -> Iterator[Callable[[], Json]]:
    """Reads what has been logged since the test began, or since the last call."""
    db.put_item(TableName="things", Item=ITEM)
    with closing(RequestLogs(ClusterFolder(cluster.data))) as logs:
        pages = [logs.read(last=0)]

        def read() -> Json:
            pages.append(logs.read(pages[-1]["cursor"]))
            return pages[-1]

        yield read


def test_logged_capacity_equals_the_consumed_capacity_in_the_response(db: Any, read_log: Callable[[], Json]) -> None:
    change = {"TableName": "things", "Key": KEY, "UpdateExpression": "REMOVE absent"}
    requests = {
        "get_item": {"TableName": "things", "Key": KEY, "ConsistentRead": True},
        "update_item": {
            "TableName": "things",
            "Key": KEY,
            "AttributeUpdates": {"n": {"Action": "ADD", "Value": {"N": "1"}}},
        },
        "transact_write_items": {
            "TransactItems": [{"Update": change}, {"Delete": {"TableName": "things", "Key": OTHER}}]
        },
        "transact_get_items": {"TransactItems": [{"Get": {"TableName": "things", "Key": KEY}}]},
        "batch_execute_statement": {"Statements": [{"Statement": "UPDATE things SET n = n + 1 WHERE pk = 'a'"}]},
    }
    db.update_item(**requests["update_item"])
    for method, request in requests.items():
        assert "ConsumedCapacity" not in getattr(db, method)(**request)
        reported = getattr(db, method)(**request, ReturnConsumedCapacity="TOTAL")["ConsumedCapacity"]
        units = (reported[0] if isinstance(reported, list) else reported)["CapacityUnits"]
        assert [entry["capacity_units"] for entry in read_log()["requests"][-2:]] == [units, units], method


@pytest.mark.parametrize("is_requested", [False, True])
def test_failed_condition_logs_the_stored_item_but_returns_it_only_on_request(
    db: Any, read_log: Callable[[], Json], is_requested: bool
) -> None:
    option = {"ReturnValuesOnConditionCheckFailure": "ALL_OLD"} if is_requested else {}
    statement = {"Statement": "UPDATE things SET n = 1 WHERE pk = 'a' AND n = 'x'", **option}
    requests = {
        "put_item": PUT_IF_ABSENT | option,
        "transact_write_items": {
            "TransactItems": [{"Put": PUT_IF_ABSENT | {"Item": OTHER}}, {"Put": PUT_IF_ABSENT | option}]
        },
        "execute_statement": statement,
        "execute_transaction": {"TransactStatements": [statement]},
    }
    for method, request in requests.items():
        failure = refusal(getattr(db, method), **request)
        assert "ConditionalCheckFailed" in str(failure)
        assert ("xxx" in str(failure.error.response)) == is_requested
        (entry,) = read_log()["requests"]
        assert (entry["stored"], entry["returns_stored"]) == (ITEM, is_requested)
    assert (entry["reasons"], len(entry["invocation_id"])) == (["ConditionalCheckFailed"], 36)
    with refused("ConditionalCheckFailedException"):
        db.delete_item(TableName="things", Key=OTHER, ConditionExpression="attribute_exists(pk)")
    assert read_log()["requests"][0]["stored"] == {}


def test_request_log_records_client_requests_but_not_cli_requests(
    cluster: LocalCluster, read_log: Callable[[], Json]
) -> None:
    item = {"pk": {"S": "large"}, "list": {"L": [{"N": "1"}] * 20_000}}
    with closing(cluster.http()) as connection:
        connection.call("PutItem", {"TableName": "things", "Item": item})
    settings = cluster.settings
    commands = ClusterFolder(cluster.data).commands
    with closing(DynamoClient(settings, settings.routers, "us-east-1", commands)) as command_client:
        command_client.call("DeleteItem", TableName="things", Key={"pk": item["pk"]})
    (entry,) = read_log()["requests"]
    assert (entry["operation"], entry["outcome"], entry["capacity_units"]) == ("PutItem", "ok", 59)


def test_request_log_hides_a_table_whose_kms_key_is_disabled(
    cluster: LocalCluster, db: Any, read_log: Callable[[], Json]
) -> None:
    kms = cluster.client("kms")
    key = kms.create_key()["KeyMetadata"]["Arn"]
    encryption = {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key}
    create_table(db, "secrets", "pk", INDEX, SSESpecification=encryption)
    db.get_item(TableName="secrets", Key=KEY)
    assert 'GetItem secrets {pk: "a"}' in run_on(cluster, "requests", "--last", 1).out
    kms.disable_key(KeyId=key)
    ended = run_on(cluster, "requests", "--table", "secrets")
    assert (ended.code, ended.out, "hidden by a policy or an unusable KMS key" in ended.err) == (0, "", True)
    assert read_log()["requests"] == []


def test_following_the_request_log_survives_a_router_restart(
    cluster: LocalCluster, read_log: Callable[[], Json]
) -> None:
    second = cluster.dynamodb(router=1, retries=True)
    for _ in range(3):
        second.get_item(TableName="things", Key=KEY)
    assert [entry["router"] for entry in read_log()["requests"]] == ["r2"] * 3
    command = [sys.executable, "-m", "trizone_server", "requests", "--follow", "--json", "--last=1"]
    with subprocess.Popen(
        [*command, f"--data={cluster.data}"], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as follower:
        try:
            assert json.loads(follower.stdout.readline())["operation"] == "GetItem"
            cluster.kill("r2")
            assert list(read_log()["unreachable"]) == ["r2"]
            cluster.start_process("r2")
            second.scan(TableName="things")
            assert read_log()["requests"][0]["number"] == json.loads(follower.stdout.readline())["number"] == 1
            follower.stdout.close()
            follower.wait(60)
            assert b"Traceback" not in follower.stderr.read()
        finally:
            follower.kill()
