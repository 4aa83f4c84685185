"""`trizone replica delay` and `trizone index wait` on real processes."""

import time
from collections.abc import Callable
from typing import Any

import pytest
from in_process_cli import run_on
from refusals import refusal
from table_builder import GlobalIndex, create_table

from testbed.harness.cluster import LocalCluster

pytestmark = pytest.mark.cluster

TABLE = "staleness"
INDEX = "by-maker"


def with_table(cluster: LocalCluster) -> Any:
    """A client of a table with a global index."""
    # A former leader serves all writes of its term regardless of the delay, so the leaders must settle first.
    cluster.wait_preferred()
    client = cluster.dynamodb()
    create_table(client, TABLE, "pk", GlobalIndex(INDEX, "maker"))
    return client


@pytest.fixture
def client(shared_cluster: LocalCluster) -> Any:
    client = with_table(shared_cluster)
    yield client
    client.delete_table(TableName=TABLE)


def put(client: Any, name: str) -> float:
    """Write an item, and return the time at which the write began."""
    began_at = time.monotonic()
    client.put_item(TableName=TABLE, Item={"pk": {"S": name}, "maker": {"S": f"maker of {name}"}})
    return began_at


@pytest.mark.fast
def test_injected_replica_delay_makes_eventual_reads_stale_but_not_strong_reads(
    shared_cluster: LocalCluster, client: Any
) -> None:
    ended = run_on(shared_cluster, "replica", "delay", "1500")
    assert (ended.code, ended.out) == (0, "eventually consistent reads lag behind writes by at least 1500 ms\n")
    try:
        for number in range(6):
            key = {"pk": {"S": f"late {number}"}}
            began_at = put(client, f"late {number}")
            assert "Item" in client.get_item(TableName=TABLE, Key=key, ConsistentRead=True)
            seen = "Item" in client.get_item(TableName=TABLE, Key=key)
            assert not seen or time.monotonic() - began_at >= 1.5
        deadline = time.monotonic() + 20
        while "Item" not in client.get_item(TableName=TABLE, Key=key):
            assert time.monotonic() < deadline
            time.sleep(0.05)
        assert time.monotonic() - began_at >= 1.5
    finally:
        ended = run_on(shared_cluster, "replica", "delay", "--setting")
        assert (ended.code, ended.out) == (0, "no delay\n")


def test_index_wait_setting_makes_writes_immediately_visible_in_the_gsi(
    shared_cluster: LocalCluster, client: Any
) -> None:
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


def test_index_wait_setting_must_be_shorter_than_the_operation_timeout(shared_cluster: LocalCluster) -> None:
    error = refusal(run_on, shared_cluster, "index", "wait", "3000")
    assert "must be less than timeouts.operation_ms" in error.usage_message
    assert run_on(shared_cluster, "replica", "delay").code == 2


def test_config_file_can_delay_replicas_and_make_writes_wait_for_indexes(
    make_cluster: Callable[..., LocalCluster],
) -> None:
    cluster = make_cluster(overrides={"replication": {"replica_delay_ms": 30_000}, "timeouts": {"index_wait_ms": 2000}})
    client = with_table(cluster)
    assert run_on(cluster, "index", "delay", "500").code == 0
    waited_s = []
    for number in range(3):
        began_at = put(client, f"late {number}")
        waited_s.append(time.monotonic() - began_at)
        assert "Item" not in client.get_item(TableName=TABLE, Key={"pk": {"S": f"late {number}"}})
    assert max(waited_s) >= 0.45, "a write waits for an index that is delayed"
