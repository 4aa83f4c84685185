"""Time to live on real processes: expired items and their index entries stay visible until a sweep deletes them."""

import re
import time
import urllib.request
from collections.abc import Callable
from itertools import count
from typing import Any

import pytest
from in_process_cli import run_on
from refusals import refusal
from table_builder import GlobalIndex, LocalIndex, create_table

from testbed.harness.cluster import LocalCluster
from testbed.harness.settings import HOST
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

HOUR_S = 3600
_numbers = count(1)


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    """Sweeps only on request."""
    return make_cluster(overrides={"background": {"ttl_sweep_interval_ms": 24 * HOUR_S * 1000}})


@pytest.fixture(scope="module")
def client(cluster: LocalCluster) -> Any:
    return cluster.dynamodb()


def expiring_table(client: Any, *indexes: GlobalIndex | LocalIndex) -> str:
    """An ACTIVE table with partition key `pk`, sort key `sk` and the TTL attribute `ttl`."""
    name = f"expiring-{next(_numbers)}"
    create_table(client, name, "pk, sk", *indexes)
    client.update_time_to_live(TableName=name, TimeToLiveSpecification={"AttributeName": "ttl", "Enabled": True})
    return name


def put(client: Any, table: str, key: str, ttl: object, **more: Any) -> None:
    client.put_item(TableName=table, Item={"pk": {"S": key}, "sk": {"S": "s"}, "ttl": ttl, **more})


def number(seconds: int) -> dict[str, str]:
    return {"N": str(seconds)}


def keys(client: Any, table: str, **options: Any) -> set[str]:
    pages = client.get_paginator("scan").paginate(TableName=table, **options)
    return {item["pk"]["S"] for page in pages for item in page["Items"]}


def sweep(cluster: LocalCluster) -> int:
    ended = run_on(cluster, "ttl", "sweep")
    assert ended.code == 0, ended.err
    found = re.fullmatch(r"(\d+) expired items? deleted\n", ended.out)
    assert found is not None, ended.out
    return int(found[1])


def metric(cluster: LocalCluster, name: str) -> float:
    """A metric without labels, summed over the nodes."""
    total = 0.0
    for node in cluster.settings.nodes:
        with urllib.request.urlopen(f"http://{HOST}:{node.metrics_port}/metrics") as response:
            found = re.search(rf"^{name} (\S+)$", response.read().decode(), re.MULTILINE)
        assert found is not None, f"{name} of {node.id}"
        total += float(found[1])
    return total


@pytest.mark.fast
def test_expired_items_stay_visible_until_a_sweep(cluster: LocalCluster, client: Any) -> None:
    table = expiring_table(client)
    now_s = int(time.time())
    kept = {
        "later": number(now_s + HOUR_S),
        "text": {"S": str(now_s - HOUR_S)},
        "older than five years": number(now_s - 6 * 365 * 24 * HOUR_S),
        "milliseconds": number((now_s - HOUR_S) * 1000),
    }
    expired = {f"expired {offset}": number(now_s - offset) for offset in range(1, 60)}
    for key, ttl in (kept | expired).items():
        put(client, table, key, ttl)
    assert keys(client, table, ConsistentRead=True) == kept.keys() | expired.keys()
    before = metric(cluster, "trizone_ttl_deleted_total")
    assert sweep(cluster) == len(expired)
    assert keys(client, table, ConsistentRead=True) == kept.keys()
    assert metric(cluster, "trizone_ttl_deleted_total") == before + len(expired)
    assert metric(cluster, "trizone_ttl_last_sweep_timestamp_seconds") >= now_s
    assert sweep(cluster) == 0


def test_sweep_keeps_an_item_whose_ttl_was_extended(cluster: LocalCluster, client: Any) -> None:
    table = expiring_table(client)
    now_s = int(time.time())
    put(client, table, "revived", number(now_s - HOUR_S))
    put(client, table, "not revived", number(now_s - HOUR_S))
    client.update_item(
        TableName=table,
        Key={"pk": {"S": "revived"}, "sk": {"S": "s"}},
        UpdateExpression="SET #ttl = :later",
        ExpressionAttributeNames={"#ttl": "ttl"},
        ExpressionAttributeValues={":later": number(now_s + HOUR_S)},
    )
    assert sweep(cluster) == 1
    assert keys(client, table, ConsistentRead=True) == {"revived"}


def test_sweep_deletes_nothing_after_ttl_is_disabled(cluster: LocalCluster, client: Any) -> None:
    table = expiring_table(client)
    put(client, table, "expired", number(int(time.time()) - HOUR_S))
    client.update_time_to_live(TableName=table, TimeToLiveSpecification={"AttributeName": "ttl", "Enabled": False})
    assert sweep(cluster) == 0
    assert keys(client, table, ConsistentRead=True) == {"expired"}


def test_sweep_deletes_the_index_entries_of_expired_items(cluster: LocalCluster, client: Any) -> None:
    table = expiring_table(client, GlobalIndex("global", "g"), LocalIndex("local", "pk, l"))
    now_s = int(time.time())
    for key in range(40):
        ttl = number(now_s + (HOUR_S if key % 4 == 0 else -HOUR_S))
        put(client, table, str(key), ttl, g={"S": f"g{key % 7}"}, l={"S": f"l{key}"})
    all_keys, left = {str(key) for key in range(40)}, {str(key) for key in range(0, 40, 4)}

    def global_is(expected: set[str]) -> bool:
        return keys(client, table, IndexName="global") == expected

    wait_until(lambda: global_is(all_keys), timeout_s=20, what="every item is in the global index")
    assert keys(client, table, IndexName="local", ConsistentRead=True) == all_keys
    assert sweep(cluster) == 30
    # Local entries are deleted together with their item, and global ones asynchronously.
    assert keys(client, table, IndexName="local", ConsistentRead=True) == left
    wait_until(lambda: global_is(left), timeout_s=20, what="no expired item is left in the global index")


def test_sweep_command_reports_an_unreachable_node(cluster: LocalCluster, client: Any) -> None:
    table = expiring_table(client)
    for key in range(30):
        put(client, table, str(key), number(int(time.time()) - HOUR_S))
    cluster.kill("n3")
    try:
        code, message = refusal(run_on, cluster, "ttl", "sweep")
        assert code == 1
        assert "no response from n3 (unavailable)" in message
    finally:
        cluster.start_process("n3")
    cluster.wait_whole()
    sweep(cluster)
    assert keys(client, table, ConsistentRead=True) == set()


def test_nodes_sweep_automatically_at_the_configured_interval(make_cluster: Callable[..., LocalCluster]) -> None:
    overrides = {"partitions": {"count": 2}, "background": {"ttl_sweep_interval_ms": 200}}
    client = make_cluster(overrides=overrides).dynamodb()
    table = expiring_table(client)
    now_s = int(time.time())
    # More items than one slice of a sweep deletes.
    items = [
        {"pk": {"S": str(key)}, "sk": {"S": "s"}, "ttl": number(now_s + (HOUR_S if key < 3 else -HOUR_S))}
        for key in range(300)
    ]
    for start in range(0, len(items), 25):
        left = {table: [{"PutRequest": {"Item": item}} for item in items[start : start + 25]]}
        while left:
            left = client.batch_write_item(RequestItems=left)["UnprocessedItems"]
    wait_until(
        lambda: keys(client, table, ConsistentRead=True) == {"0", "1", "2"},
        timeout_s=20,
        what="the expired items are deleted",
    )
