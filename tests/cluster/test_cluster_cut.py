"""A power cut of all nodes, whose disks lose their latest writes."""

import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from in_process_cli import run_on
from table_builder import create_table

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

TABLE = "things"
KEPT = 60
TRUNCATED = 120
VALUE = "x" * 1000


def put(client: Any, first: int, count: int) -> None:
    for number in range(first, first + count):
        client.put_item(TableName=TABLE, Item={"pk": {"S": str(number)}, "v": {"S": VALUE}})


def numbers_in(client: Any) -> set[int]:
    pages = client.get_paginator("scan").paginate(TableName=TABLE, ConsistentRead=True)
    return {int(item["pk"]["S"]) for page in pages for item in page["Items"]}


def log_of(cluster: LocalCluster, node: str) -> Path:
    return max((cluster.data / cluster.settings.node(node).data_folder).glob("*.log"))


def test_cluster_recovers_and_reports_the_loss_when_all_disks_lose_synced_writes(
    make_cluster: Callable[..., LocalCluster],
) -> None:
    cluster = make_cluster(overrides={"partitions": {"count": 2}})
    client = cluster.dynamodb(retries=True)
    create_table(client, TABLE)
    put(client, first=0, count=KEPT)
    cluster.wait_whole()
    log_sizes = {node: log_of(cluster, node).stat().st_size for node in ("n1", "n2", "n3")}
    began = time.time()
    put(client, first=KEPT, count=TRUNCATED)
    cluster.wait_whole()
    for node in ("n1", "n2", "n3"):
        cluster.kill(node)
    # Only n2 keeps half of the later writes. A write that any node still has must survive.
    half = (log_sizes["n2"] + log_of(cluster, "n2").stat().st_size) // 2
    for node, size in (log_sizes | {"n2": half}).items():
        os.truncate(log_of(cluster, node), size)

    cluster.start()
    cluster.wait_whole()
    found = numbers_in(client)
    assert found >= set(range(KEPT))
    assert TRUNCATED // 4 < len(found) - KEPT < TRUNCATED
    status = cluster.status()
    for partition in status.partitions:
        assert {replica.role for replica in partition.replicas} == {"leader", "follower"}
    since_ms = [partition.missing_since_ms for partition in status.partitions if partition.id != 0]
    assert all(since_ms)
    assert max(since_ms) >= began * 1000
    assert "may be missing because no replica has them on disk" in run_on(cluster, "status").out

    # New writes are durable as usual, and a new table does not reuse the id of a lost one.
    put(client, first=1000, count=30)
    create_table(client, "others")
    cluster.kill("n2")
    assert numbers_in(client) == found | set(range(1000, 1030))


def cut_power(cluster: LocalCluster, log_sizes: dict[str, int]) -> None:
    for name in ("r1", "n1", "n2", "n3"):
        cluster.kill(name)
    for node, size in log_sizes.items():
        os.truncate(log_of(cluster, node), size)


def start_with_lost_writes(cluster: LocalCluster) -> tuple[Any, dict[str, int]]:
    """Write items, and return a client and the sizes that the logs of n1 and n2 had after the first KEPT."""
    client = cluster.dynamodb(retries=True)
    create_table(client, TABLE)
    put(client, first=0, count=KEPT)
    cluster.wait_whole()
    log_sizes = {node: log_of(cluster, node).stat().st_size for node in ("n1", "n2")}
    put(client, first=KEPT, count=10)
    cluster.wait_whole()
    return client, log_sizes


def test_cluster_without_syncs_recovers_after_a_new_boot_but_not_after_a_kill_or_a_stop(make_cluster, monkeypatch):
    monkeypatch.setenv("TRIZONE_BOOT_ID", "first")
    cluster = make_cluster(overrides={"partitions": {"count": 1}, "durability": "os"})
    cut_power(cluster, {})
    cluster.start()
    cluster.stop()
    monkeypatch.setenv("TRIZONE_BOOT_ID", "second")
    cluster.start()
    client, log_sizes = start_with_lost_writes(cluster)
    assert "may be missing" not in run_on(cluster, "status").out

    cut_power(cluster, log_sizes)
    monkeypatch.setenv("TRIZONE_BOOT_ID", "third")
    cluster.start()
    put(client, first=KEPT + 10, count=1)
    # The recovery uses the log of n3, which has every write.
    assert numbers_in(client) == set(range(KEPT + 11))
    assert "partition 1: writes since 20" in run_on(cluster, "status").out


def test_replica_that_the_majority_contradicts_is_set_aside_and_rebuilt(make_cluster):
    cluster = make_cluster(overrides={"partitions": {"count": 1}, "durability": "os"})
    client, log_sizes = start_with_lost_writes(cluster)
    cut_power(cluster, log_sizes)
    cluster.supervisor.start_some(["n1", "n2", "r1"])
    put(client, first=1000, count=1)
    cluster.start_process("n3")
    report = "partition 1: it has taken the majority's data, and kept its own in"
    wait_until(lambda: report in run_on(cluster, "status").out or None, timeout_s=30, what="the status reports n3")
    cluster.wait_whole()

    assert "partition 1: writes since 20" in run_on(cluster, "status").out
    metrics = f"http://127.0.0.1:{cluster.settings.node('n3').metrics_port}/metrics"
    assert 'trizone_node_diverged{partition="1"} 1.0' in urlopen(metrics, timeout=10).read().decode()
    assert run_on(cluster, "inspect", "compare").code == 0
    (copy,) = (cluster.data / "nodes").glob("n3.damaged-*")
    assert f'"{KEPT + 9}"' in run_on(cluster, "inspect", "items", copy.name, "1").out
    cluster.kill("n1")
    assert numbers_in(client) == {*range(KEPT), 1000}
