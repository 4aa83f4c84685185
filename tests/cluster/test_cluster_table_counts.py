"""DescribeTable tells what tables and indexes hold, whatever became of the processes meanwhile."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

TABLE = "counted"
SETTLE_S = 30.0


def make_table(client: Any) -> None:
    key = [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}]
    projection = {"ProjectionType": "KEYS_ONLY"}
    client.create_table(
        TableName=TABLE,
        KeySchema=key,
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk", "g")],
        BillingMode="PAY_PER_REQUEST",
        LocalSecondaryIndexes=[
            {
                "IndexName": "local",
                "KeySchema": [key[0], {"AttributeName": "g", "KeyType": "RANGE"}],
                "Projection": projection,
            }
        ],
        GlobalSecondaryIndexes=[
            {"IndexName": "global", "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}], "Projection": projection}
        ],
    )
    client.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1, "MaxAttempts": 20})


def put(client: Any, numbers: range) -> None:
    for number in numbers:
        item = {"pk": {"S": f"{number:04}"}, "sk": {"S": "a"}, "v": {"S": "x" * 100}}
        if number % 2:
            item["g"] = {"S": "b"}
        client.put_item(TableName=TABLE, Item=item)


def shown(client: Any) -> dict[str, tuple[int, int]]:
    table = client.describe_table(TableName=TABLE)["Table"]
    indexes = (*table["LocalSecondaryIndexes"], *table["GlobalSecondaryIndexes"])
    return {"": (table["ItemCount"], table["TableSizeBytes"])} | {
        index["IndexName"]: (index["ItemCount"], index["IndexSizeBytes"]) for index in indexes
    }


def held(items: int) -> dict[str, tuple[int, int]]:
    """By hand: names and values of an item are 110 bytes, two more with `g`; of an index's entry 11."""
    indexed = items // 2
    return {"": (items, items * 110 + indexed * 2), "local": (indexed, indexed * 11), "global": (indexed, indexed * 11)}


def settles(client: Any, items: int) -> None:
    """A count is told for some seconds, and global indexes follow after a while."""
    wait_until(lambda: shown(client) == held(items) or None, timeout_s=SETTLE_S, what=f"{items} items are counted")


def test_counts_are_true_after_failovers_and_restarts(make_cluster: Callable[..., LocalCluster]) -> None:
    cluster = make_cluster(routers=2, overrides={"partitions": {"count": 3}})
    one, other = cluster.dynamodb(retries=True), cluster.dynamodb(router=1, retries=True)
    make_table(one)
    put(one, range(100))
    # Each router counts for itself.
    settles(one, 100)
    settles(other, 100)
    cluster.kill("n1")
    put(one, range(100, 120))
    settles(one, 120)
    one.delete_item(TableName=TABLE, Key={"pk": {"S": "0000"}, "sk": {"S": "a"}})
    one.delete_item(TableName=TABLE, Key={"pk": {"S": "0001"}, "sk": {"S": "a"}})
    cluster.stop()
    cluster.start()
    cluster.wait_whole()
    client = cluster.dynamodb(retries=True)
    settles(client, 118)
