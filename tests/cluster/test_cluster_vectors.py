"""Vector search on real processes: which of them load NumPy, and searches after a split, a kill and a restart."""

import sys
from collections.abc import Callable

import psutil
import pytest
from table_builder import create_table
from vector_requests import numbers, vector_index

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.skipif(sys.platform != "linux", reason="reads memory maps")]


def test_vector_search_survives_a_partition_split_a_crash_and_a_restart(
    make_cluster: Callable[..., LocalCluster],
) -> None:
    cluster = make_cluster(overrides={"partitions": {"count": 1}})
    client = cluster.dynamodb()
    create_table(client, "docs", "pk N", VectorIndexes=[vector_index("near", "EUCLIDEAN")])
    for number in range(30):
        client.put_item(TableName="docs", Item={"pk": {"N": str(number)}, "v": {"L": numbers(number, 0)}})

    def has_numpy(name: str) -> bool:
        return any("numpy" in mapped.path for mapped in psutil.Process(cluster.pid(name)).memory_maps())

    def finds_all() -> bool:
        found = client.search_vectors(TableName="docs", IndexName="near", SearchVector=numbers(0, 0), TopK=100)
        return [result["Score"] for result in found["SearchResults"]] == list(range(30))

    assert not any(map(has_numpy, ("n1", "n2", "n3", "r1")))
    wait_until(finds_all, timeout_s=20, what="the index has all items")
    assert any(map(has_numpy, ("n1", "n2", "n3")))
    assert not has_numpy("r1")
    child = cluster.split(1)
    assert finds_all()
    cluster.wait_whole()
    cluster.kill(cluster.leader(child))
    assert finds_all()
    cluster.stop()
    cluster.start()
    cluster.wait_whole()
    assert finds_all()
