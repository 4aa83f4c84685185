"""Batch operations on partitions that have lost their majority."""

from collections.abc import Callable

import pytest
from table_builder import create_table

from testbed.harness.cluster import LocalCluster

pytestmark = pytest.mark.cluster


def test_batches_return_all_items_as_unprocessed_when_quorum_is_lost(make_cluster: Callable[..., LocalCluster]) -> None:
    cluster = make_cluster()
    client = cluster.dynamodb()
    create_table(client, "table")
    puts = [{"PutRequest": {"Item": {"pk": {"S": f"k{number}"}}}} for number in range(10)]
    assert client.batch_write_item(RequestItems={"table": puts})["UnprocessedItems"] == {}
    # Every partition loses its majority, so it can serve neither writes nor strong reads.
    cluster.kill("n2")
    cluster.kill("n3")
    assert client.batch_write_item(RequestItems={"table": puts})["UnprocessedItems"] == {"table": puts}
    keys = {"Keys": [put["PutRequest"]["Item"] for put in puts], "ConsistentRead": True}
    response = client.batch_get_item(RequestItems={"table": keys})
    assert (response["Responses"], response["UnprocessedKeys"]) == ({"table": []}, {"table": keys})
