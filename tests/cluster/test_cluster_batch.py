"""What a batch returns when its partitions have lost their majority."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster

pytestmark = pytest.mark.cluster


def test_what_no_partition_can_serve_comes_back_unprocessed(make_cluster: Callable[..., LocalCluster]) -> None:
    cluster = make_cluster()
    client = cluster.dynamodb()
    make_table(client, "table")
    puts = [{"PutRequest": {"Item": {"pk": {"S": f"k{number}"}}}} for number in range(10)]
    assert client.batch_write_item(RequestItems={"table": puts})["UnprocessedItems"] == {}
    # A majority of every partition: no write and no strong read can be served.
    cluster.kill("n2")
    cluster.kill("n3")
    assert client.batch_write_item(RequestItems={"table": puts})["UnprocessedItems"] == {"table": puts}
    keys = {"Keys": [put["PutRequest"]["Item"] for put in puts], "ConsistentRead": True}
    answer = client.batch_get_item(RequestItems={"table": keys})
    assert (answer["Responses"], answer["UnprocessedKeys"]) == ({"table": []}, {"table": keys})
