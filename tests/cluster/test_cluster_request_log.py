"""The request log of a secure cluster with two routers, read as `trizone requests` reads it."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import pytest
from botocore.exceptions import ClientError
from in_process_cli import run_on

from local.clients.dynamo_client import DynamoClient
from local.clients.request_log import RequestLogs
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.cluster

Json = dict[str, Any]
KEY, OTHER = {"pk": {"S": "a"}}, {"pk": {"S": "b"}}
ITEM = KEY | {"group": {"S": "g"}, "text": {"S": "x" * 1500}}
NEW = {"TableName": "things", "Item": KEY, "ConditionExpression": "attribute_not_exists(pk)"}


def create(db: Any, name: str, **members: object) -> None:
    index = {"IndexName": "by-group", "KeySchema": [{"AttributeName": "group", "KeyType": "HASH"}]}
    db.create_table(
        TableName=name,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": one, "AttributeType": "S"} for one in ("pk", "group")],
        GlobalSecondaryIndexes=[index | {"Projection": {"ProjectionType": "ALL"}}],
        BillingMode="PAY_PER_REQUEST",
        **members,
    )
    wait_until(
        lambda: db.describe_table(TableName=name)["Table"]["TableStatus"] == "ACTIVE", timeout_s=60, what="the table"
    )


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    overrides = {"fault_injection": {"enabled": True}, "partitions": {"count": 2}}
    cluster = make_cluster(secure=True, routers=2, overrides=overrides)
    create(cluster.dynamodb(retries=True), "things")
    return cluster


@pytest.fixture(scope="module")
def db(cluster: LocalCluster) -> Any:
    return cluster.dynamodb()


@pytest.fixture
def new(cluster: LocalCluster, db: Any) -> Iterator[Callable[[], Json]]:
    """Reads what has been logged since the test began, or since the last call."""
    db.put_item(TableName="things", Item=ITEM)
    with closing(RequestLogs(ClusterFolder(cluster.data))) as logs:
        pages = [logs.read(last=0)]

        def read() -> Json:
            pages.append(logs.read(pages[-1]["cursor"]))
            return pages[-1]

        yield read


def test_capacity_is_what_a_client_that_asks_is_told(db: Any, new: Callable[[], Json]) -> None:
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
        told = getattr(db, method)(**request, ReturnConsumedCapacity="TOTAL")["ConsumedCapacity"]
        units = (told[0] if isinstance(told, list) else told)["CapacityUnits"]
        assert [entry["capacity_units"] for entry in new()["requests"][-2:]] == [units, units], method


@pytest.mark.parametrize("asks", [False, True])
def test_the_stored_item_reaches_the_client_only_if_it_asks(db: Any, new: Callable[[], Json], asks: bool) -> None:
    option = {"ReturnValuesOnConditionCheckFailure": "ALL_OLD"} if asks else {}
    statement = {"Statement": "UPDATE things SET n = 1 WHERE pk = 'a' AND n = 'x'", **option}
    requests = {
        "put_item": NEW | option,
        "transact_write_items": {"TransactItems": [{"Put": NEW | {"Item": OTHER}}, {"Put": NEW | option}]},
        "execute_statement": statement,
        "execute_transaction": {"TransactStatements": [statement]},
    }
    for method, request in requests.items():
        with pytest.raises(ClientError, match="ConditionalCheckFailed") as raised:
            getattr(db, method)(**request)
        assert ("xxx" in str(raised.value.response)) == asks
        (entry,) = new()["requests"]
        assert (entry["stored"], entry["returns_stored"]) == (ITEM, asks)
    assert (entry["reasons"], len(entry["invocation_id"])) == (["ConditionalCheckFailed"], 36)
    with pytest.raises(ClientError):
        db.delete_item(TableName="things", Key=OTHER, ConditionExpression="attribute_exists(pk)")
    assert new()["requests"][0]["stored"] == {}


def test_a_large_request_is_logged_once_and_commands_not_at_all(cluster: LocalCluster, new: Callable[[], Json]) -> None:
    item = {"pk": {"S": "large"}, "list": {"L": [{"N": "1"}] * 20_000}}
    with closing(cluster.http()) as connection:
        connection.call("PutItem", {"TableName": "things", "Item": item})
    settings = cluster.settings
    with closing(DynamoClient(settings, settings.routers, "us-east-1", ClusterFolder(cluster.data).commands)) as own:
        own.call("DeleteItem", TableName="things", Key={"pk": item["pk"]})
    assert [(one["operation"], one["outcome"], one["capacity_units"]) for one in new()["requests"]] == [
        ("PutItem", "ok", 59)
    ]


def test_a_disabled_key_hides_entries(cluster: LocalCluster, db: Any, new: Callable[[], Json]) -> None:
    kms = cluster.client("kms")
    key = kms.create_key()["KeyMetadata"]["Arn"]
    create(db, "secrets", SSESpecification={"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key})
    db.get_item(TableName="secrets", Key=KEY)
    assert 'GetItem secrets {pk: "a"}' in run_on(cluster, "requests", "--last", 1).out
    kms.disable_key(KeyId=key)
    ended = run_on(cluster, "requests", "--table", "secrets")
    assert (ended.code, ended.out, "hidden by a policy or an unusable KMS key" in ended.err) == (0, "", True)
    assert new()["requests"] == []


def test_following_survives_a_restart_and_ends_with_its_reader(cluster: LocalCluster, new: Callable[[], Json]) -> None:
    second = cluster.dynamodb(router=1, retries=True)
    for _ in range(3):
        second.get_item(TableName="things", Key=KEY)
    assert [entry["router"] for entry in new()["requests"]] == ["r2"] * 3
    command = [sys.executable, "-m", "trizone_server", "requests", "--follow", "--json", "--last=1"]
    with subprocess.Popen(
        [*command, f"--data={cluster.data}"], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as follower:
        try:
            assert json.loads(follower.stdout.readline())["operation"] == "GetItem"
            cluster.kill("r2")
            assert list(new()["unreachable"]) == ["r2"]
            cluster.start_process("r2")
            second.scan(TableName="things")
            assert new()["requests"][0]["number"] == json.loads(follower.stdout.readline())["number"] == 1
            follower.stdout.close()
            follower.wait(60)
            assert b"Traceback" not in follower.stderr.read()
        finally:
            follower.kill()
