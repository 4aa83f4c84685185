"""The partitions of a real cluster split automatically, because of throttling and because of their size."""

from collections.abc import Callable
from contextlib import suppress
from itertools import count, cycle, islice
from typing import Any

import pytest
from botocore.exceptions import ClientError
from in_process_cli import run_on
from table_builder import create_table

from dynamo.keys import KeyAttribute, KeySchema
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.cluster

SCHEMA = KeySchema(KeyAttribute("pk", "S"))
SETTINGS = {
    "durability": "os",
    "partitions": {"count": 1, "count_max": 4},
    # The threshold is far below the limit, so a writer that pauses to poll the cluster still exceeds it.
    "splits": {"size_bytes": 200_000, "key_range_percent": 40, "sustained_ms": 2000, "rest_ms": 0},
    "capacity": {"key_range_write_units": 10, "save_interval_ms": 200},
}


def keys_of_one_range(wanted: int) -> list[dict[str, Any]]:
    keys = ({"pk": {"S": f"key-{number}"}} for number in count())
    return list(islice((key for key in keys if SCHEMA.item_key_of_key(key)[15] == 0), wanted))


def reasons(cluster: LocalCluster) -> list[int]:
    return [partition.reason for partition in cluster.layout().partitions if partition.parent]


def leaders(cluster: LocalCluster) -> list[Any]:
    replicas = [replica for node in cluster.settings.nodes for replica in cluster.replicas(node.id).values()]
    return [replica for replica in replicas if replica.role == "leader" and replica.partition]


def test_throttled_or_large_partitions_split_until_the_maximum_count(make_cluster: Callable[..., LocalCluster]) -> None:
    cluster = make_cluster(routers=2, overrides=SETTINGS)
    clients = [cluster.dynamodb(router=number) for number in range(2)]
    for name in ("hot", "large"):
        create_table(clients[0], name)
    assert run_on(cluster, "throttle", "on", "hot").code == 0
    keys, busiest = cycle(keys_of_one_range(21)), [0.0]

    def write_hot_range() -> list[int]:
        for client in clients * 10:
            with suppress(ClientError):
                client.put_item(TableName="hot", Item=next(keys))
        busiest.extend(replica.operations_per_s for replica in leaders(cluster))
        return reasons(cluster)

    assert wait_until(write_hot_range, timeout_s=40, what="a split")[0] == pb.SPLIT_BY_THROTTLING
    assert max(busiest) > 0
    items = [{"pk": {"S": str(number)}, "text": {"S": "x" * 3500}} for number in range(200)]
    for first in range(0, len(items), 25):
        writes = [{"PutRequest": {"Item": item}} for item in items[first : first + 25]]
        assert not clients[0].batch_write_item(RequestItems={"large": writes})["UnprocessedItems"]
    wait_until(lambda: len(reasons(cluster)) == 3, timeout_s=40, what="three splits")
    assert reasons(cluster)[-1] == pb.SPLIT_BY_SIZE
    assert clients[1].scan(TableName="large", Select="COUNT", ConsistentRead=True)["Count"] == len(items)
    wait_until(
        lambda: not any(row.awaits_placement for row in cluster.layout().partitions), timeout_s=40, what="placed"
    )
    assert all(replica.size_bytes for replica in leaders(cluster))
    assert "partitions.count_max is 4" in run_on(cluster, "partition", "split", "1").err
