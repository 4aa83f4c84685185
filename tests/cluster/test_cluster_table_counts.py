"""The item counts and sizes that DescribeTable reports for a table and its indexes."""

from collections.abc import Callable
from typing import Any

import pytest
from table_builder import GlobalIndex, LocalIndex, create_table

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

TABLE = "counted"
SETTLE_S = 30.0


def put(client: Any, numbers: range) -> None:
    for number in numbers:
        item = {"pk": {"S": f"{number:04}"}, "sk": {"S": "a"}, "v": {"S": "x" * 100}}
        if number % 2:
            item["g"] = {"S": "b"}
        client.put_item(TableName=TABLE, Item=item)


def reported_counts(client: Any) -> dict[str, tuple[int, int]]:
    table = client.describe_table(TableName=TABLE)["Table"]
    indexes = (*table["LocalSecondaryIndexes"], *table["GlobalSecondaryIndexes"])
    return {"": (table["ItemCount"], table["TableSizeBytes"])} | {
        index["IndexName"]: (index["ItemCount"], index["IndexSizeBytes"]) for index in indexes
    }


def expected_counts(items: int) -> dict[str, tuple[int, int]]:
    """An item has 110 bytes of names and values, and 2 more with `g`. An index entry has 11."""
    indexed = items // 2
    return {"": (items, items * 110 + indexed * 2), "local": (indexed, indexed * 11), "global": (indexed, indexed * 11)}


def wait_for_counts(client: Any, items: int) -> None:
    """Global indexes are updated asynchronously."""
    expected = expected_counts(items)
    wait_until(lambda: reported_counts(client) == expected, timeout_s=SETTLE_S, what=f"{items} items are counted")


def test_item_counts_and_sizes_are_exact_after_a_failover_and_a_restart(
    make_cluster: Callable[..., LocalCluster],
) -> None:
    cluster = make_cluster(routers=2, overrides={"partitions": {"count": 3}})
    first, second = cluster.dynamodb(retries=True), cluster.dynamodb(router=1, retries=True)
    indexes = LocalIndex("local", "pk, g", "KEYS_ONLY"), GlobalIndex("global", "g", "KEYS_ONLY")
    create_table(first, TABLE, "pk, sk", *indexes)
    put(first, range(100))
    # Each router keeps its own counts.
    wait_for_counts(first, 100)
    wait_for_counts(second, 100)
    cluster.kill("n1")
    put(first, range(100, 120))
    wait_for_counts(first, 120)
    first.delete_item(TableName=TABLE, Key={"pk": {"S": "0000"}, "sk": {"S": "a"}})
    first.delete_item(TableName=TABLE, Key={"pk": {"S": "0001"}, "sk": {"S": "a"}})
    cluster.stop()
    cluster.start()
    cluster.wait_whole()
    client = cluster.dynamodb(retries=True)
    wait_for_counts(client, 118)
