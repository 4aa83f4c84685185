"""Readers that are late on purpose, and writes that wait for their indexes: the commands, on real processes."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

import pytest
from in_process_cli import run_on

from testbed.harness.cluster import LocalCluster

pytestmark = pytest.mark.cluster

TABLE = "staleness"
INDEX = "by-maker"


def with_table(cluster: LocalCluster) -> Any:
    """A client of a table with a global index."""
    # A replica that has just led shows everything up to then, whatever the delay.
    cluster.wait_preferred()
    made = cluster.dynamodb()
    made.create_table(
        TableName=TABLE,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "maker")],
        GlobalSecondaryIndexes=[
            {
                "IndexName": INDEX,
                "KeySchema": [{"AttributeName": "maker", "KeyType": "HASH"}],
                "Projection": {"ProjectionType": "ALL"},
            }
        ],
        BillingMode="PAY_PER_REQUEST",
    )
    made.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1})
    return made


@pytest.fixture
def client(shared_cluster: LocalCluster) -> Any:
    made = with_table(shared_cluster)
    yield made
    made.delete_table(TableName=TABLE)


def put(client: Any, name: str) -> float:
    """Write an item; returns when that began."""
    began_at = time.monotonic()
    client.put_item(TableName=TABLE, Item={"pk": {"S": name}, "maker": {"S": f"maker of {name}"}})
    return began_at


@pytest.mark.fast
def test_plain_reads_are_stale_for_as_long_as_was_asked_and_strong_ones_never(
    shared_cluster: LocalCluster, client: Any
) -> None:
    ended = run_on(shared_cluster, "replica", "delay", "3000")
    assert (ended.code, ended.out) == (
        0,
        "eventually consistent reads lag behind writes by at least 3000 ms\n",
    )
    try:
        for number in range(6):
            key = {"pk": {"S": f"late {number}"}}
            began_at = put(client, f"late {number}")
            assert "Item" in client.get_item(TableName=TABLE, Key=key, ConsistentRead=True)
            seen = "Item" in client.get_item(TableName=TABLE, Key=key)
            assert not seen or time.monotonic() - began_at >= 3.0
        deadline = time.monotonic() + 20
        while "Item" not in client.get_item(TableName=TABLE, Key=key):
            assert time.monotonic() < deadline
            time.sleep(0.05)
        assert time.monotonic() - began_at >= 3.0
    finally:
        ended = run_on(shared_cluster, "replica", "delay", "--setting")
        assert (ended.code, ended.out) == (0, "no delay\n")


def test_writes_that_wait_are_in_the_index_when_they_are_answered(shared_cluster: LocalCluster, client: Any) -> None:
    ended = run_on(shared_cluster, "index", "wait", "2500")
    assert (ended.code, ended.out) == (0, "writes wait at most 2500 ms for global index updates\n")
    try:
        for number in range(30):
            put(client, f"waited {number}")
            found = client.query(
                TableName=TABLE,
                IndexName=INDEX,
                KeyConditionExpression="maker = :m",
                ExpressionAttributeValues={":m": {"S": f"maker of waited {number}"}},
            )
            assert found["Count"] == 1
    finally:
        ended = run_on(shared_cluster, "index", "wait", "0")
        assert (ended.code, ended.out) == (0, "writes do not wait\n")


def test_a_wait_that_no_client_would_sit_out_is_refused(shared_cluster: LocalCluster) -> None:
    ended = run_on(shared_cluster, "index", "wait", "3000")
    assert ended.code == 2
    assert "must be less than timeouts.operation_ms" in ended.err
    assert run_on(shared_cluster, "replica", "delay").code == 2


def test_both_are_settings_too(make_cluster: Callable[..., LocalCluster]) -> None:
    cluster = make_cluster(overrides={"replication": {"replica_delay_ms": 30_000}, "timeouts": {"index_wait_ms": 2000}})
    client = with_table(cluster)
    assert run_on(cluster, "index", "delay", "500").code == 0
    waited_s = []
    for number in range(3):
        began_at = put(client, f"late {number}")
        waited_s.append(time.monotonic() - began_at)
        assert "Item" not in client.get_item(TableName=TABLE, Key={"pk": {"S": f"late {number}"}})
    assert max(waited_s) >= 0.45, "a write waits for an index that is delayed"
