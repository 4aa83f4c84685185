"""Concurrent large requests on real processes with a low memory limit.

Buffers that were sized for a large machine would exceed the limit within seconds.
"""

import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError
from table_builder import create_table

from testbed.harness.cluster import LocalCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(240)]

MIB = 1 << 20
MEMORY_BYTES = 256 * MIB
CONNECTIONS = 12
ITEMS = 60
ITEM = "x" * 390_000
ITEMS_PER_RESPONSE = 16 * MIB // len(ITEM)


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    limits = {"node_memory_bytes": MEMORY_BYTES, "router_memory_bytes": MEMORY_BYTES}
    cluster = make_cluster(overrides={"limits": limits})
    create_table(cluster.dynamodb(), "large")
    return cluster


def peak_bytes(cluster: LocalCluster) -> dict[str, int]:
    """The peak resident memory of each process."""
    peaks = {}
    for name in ("n1", "n2", "n3", "r1"):
        found = re.search(r"^VmHWM:\s+(\d+) kB", Path(f"/proc/{cluster.pid(name)}/status").read_text(), re.MULTILINE)
        assert found is not None
        peaks[name] = int(found[1]) * 1024
    return peaks


@pytest.mark.skipif(not Path("/proc/self/status").exists(), reason="reads memory use from /proc")
def test_concurrent_400_kb_items_keep_every_process_within_its_memory_limit(cluster: LocalCluster) -> None:
    client = cluster.dynamodb(retries=True)
    keys = [{"pk": {"S": f"k{number}"}} for number in range(ITEMS)]

    def put(key: dict[str, Any]) -> None:
        client.put_item(TableName="large", Item={**key, "data": {"S": ITEM}})

    def batch_get() -> dict[str, Any]:
        # On a slow machine, a request can be refused for longer than boto3 retries it.
        while True:
            try:
                return dict(client.batch_get_item(RequestItems={"large": {"Keys": keys, "ConsistentRead": True}}))
            except ClientError as error:
                if error.response["Error"]["Code"] != "ServiceUnavailable":
                    raise

    def read(_: int) -> int:
        found = batch_get()
        left = found["UnprocessedKeys"].get("large", {}).get("Keys", [])
        assert len(found["Responses"]["large"]) + len(left) == ITEMS
        return len(found["Responses"]["large"])

    with ThreadPoolExecutor(CONNECTIONS) as threads:
        list(threads.map(put, keys))
        # A small response must not make the router expect small ones for the large batches too.
        client.batch_get_item(RequestItems={"large": {"Keys": keys[:1]}})
        assert max(threads.map(read, range(CONNECTIONS))) == ITEMS_PER_RESPONSE
    peaks = peak_bytes(cluster)
    assert max(peaks.values()) <= MEMORY_BYTES, peaks
