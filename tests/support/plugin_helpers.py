"""A table and a few calls that the tests of the pytest plugin share."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from pytest_trizone.options import Options
from pytest_trizone.shared import SharedCluster

from local.harness.waiting import wait_until
from trizone_server.testing import Cluster

ORDERS: dict[str, Any] = {
    "TableName": "orders",
    "BillingMode": "PAY_PER_REQUEST",
    "AttributeDefinitions": [{"AttributeName": name, "AttributeType": "S"} for name in ("id", "owner")],
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "by_owner",
            "KeySchema": [{"AttributeName": "owner", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
    ],
    "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
}


def options(**changes: Any) -> Options:
    default = Options(
        region="us-east-1", regions=(), partitions=None, durability=None, dax=False, secure=False, config=None
    )
    return replace(default, **changes)


@contextmanager
def as_a_test(
    shared: SharedCluster, seed: Sequence[Path] | None = (), note: Callable[[str], None] = print
) -> Iterator[Cluster]:
    """What the fixture does around one test."""
    with pytest.MonkeyPatch.context() as monkeypatch, shared.for_test(seed, monkeypatch, note) as cluster:
        yield cluster


def trizone(*arguments: str) -> str:
    """The output of a command, which finds the cluster through TRIZONE_DATA."""
    return subprocess.check_output([sys.executable, "-m", "trizone_server", *arguments], text=True)


def order(key: str) -> dict[str, Any]:
    return {"id": key, "owner": "ann"}


def increment(table: Any) -> Any:
    return table.update_item(
        Key={"id": "a"}, UpdateExpression="ADD n :one", ExpressionAttributeValues={":one": 1}, ReturnValues="ALL_NEW"
    )


def count_of(table: Any, *, consistent: bool = False) -> int:
    return int(table.get_item(Key={"id": "a"}, ConsistentRead=consistent).get("Item", {"n": 0})["n"])


def add_replica(cluster: Cluster, region: str) -> Any:
    """Make `orders` a global table, and return its replica in `region` once that is active."""
    cluster.client.update_table(TableName="orders", ReplicaUpdates=[{"Create": {"RegionName": region}}])

    def is_active() -> bool:
        table = cluster.client.describe_table(TableName="orders")["Table"]
        return {table["TableStatus"], *(replica["ReplicaStatus"] for replica in table["Replicas"])} == {"ACTIVE"}

    wait_until(is_active, timeout_s=60, what="the replica is active")
    return cluster.resource_for(region).Table("orders")
