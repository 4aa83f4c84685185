"""Finds a key's partition by querying the cluster, which is needed if the table's partition hash is secret.

A table that was created encrypted has a secret hash. The lookup tries the key as the start key of a parallel Scan with
one segment per partition. Only the segment that contains the key accepts it.
"""

from __future__ import annotations

from chaos.targets.base import TargetError
from testbed.harness.http import ConnectionLost, HttpConnection


def find_partition(http: HttpConnection, region: str, table: str, partitions: int, key: str) -> int:
    """Return the partition of the item whose `pk` is `key`. This call blocks, and raises TargetError on failure."""
    request = {"TableName": table, "TotalSegments": partitions, "ExclusiveStartKey": {"pk": {"S": key}}, "Limit": 1}
    for segment in range(partitions):
        try:
            response = http.call("Scan", request | {"Segment": segment}, region=region)
        except ConnectionLost as lost:
            raise TargetError(f"cannot find the partition of {key}: {lost}") from lost
        # The router rejects a wrong segment before it queries any node, so even a 5xx error means a match.
        if response.status != 400:
            return segment + 1
    raise TargetError(f"cannot find the partition of {key}: {response.body[:200]!r}")
