"""Syncs that reached no disk, and a power cut of all nodes: the cluster serves again, and says what is missing."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from in_process_cli import run_on

from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

TABLE = "things"
KEPT = 60
FORGOTTEN = 120
VALUE = "x" * 1000


def put(client: Any, first: int, count: int) -> None:
    for number in range(first, first + count):
        client.put_item(TableName=TABLE, Item={"pk": {"S": str(number)}, "v": {"S": VALUE}})


def numbers_in(client: Any) -> set[int]:
    pages = client.get_paginator("scan").paginate(TableName=TABLE, ConsistentRead=True)
    return {int(item["pk"]["S"]) for page in pages for item in page["Items"]}


def log_of(cluster: LocalCluster, node: str) -> Path:
    return max(Path(cluster.settings.node(node).data).glob("*.log"))


def kill_all(cluster: LocalCluster) -> None:
    for node in ("n1", "n2", "n3"):
        cluster.kill(node)


def test_a_cluster_whose_disks_all_forgot_serves_again_and_says_so(make_cluster: Callable[..., LocalCluster]) -> None:
    cluster = make_cluster(overrides={"partitions": {"count": 2}})
    client = cluster.dynamodb(retries=True)
    make_table(client, TABLE)
    put(client, 0, KEPT)
    cluster.wait_whole()
    reached = {node: log_of(cluster, node).stat().st_size for node in ("n1", "n2", "n3")}
    began = time.time()
    put(client, KEPT, FORGOTTEN)
    cluster.wait_whole()
    kill_all(cluster)
    # Of the second part n2 has half, the others nothing: what any of them has is not to be lost.
    half = (reached["n2"] + log_of(cluster, "n2").stat().st_size) // 2
    for node, size in (reached | {"n2": half}).items():
        os.truncate(log_of(cluster, node), size)

    cluster.start()
    cluster.wait_whole()
    found = numbers_in(client)
    assert found >= set(range(KEPT))
    assert FORGOTTEN // 4 < len(found) - KEPT < FORGOTTEN
    status = cluster.status()
    for partition in status.partitions:
        assert {replica.role for replica in partition.replicas} == {"leader", "follower"}
    since_ms = [partition.missing_since_ms for partition in status.partitions if partition.id != 0]
    assert all(since_ms)
    assert max(since_ms) >= began * 1000
    assert "may be missing because no replica has them on disk" in run_on(cluster, "status").out

    # What is written from now on is as safe as ever, and new tables get ids that no forgotten one had.
    put(client, 1000, 30)
    make_table(client, "others")
    cluster.kill("n2")
    assert numbers_in(client) == found | set(range(1000, 1030))
