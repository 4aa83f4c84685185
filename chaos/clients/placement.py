"""Finds a key's partition from its hash, or by querying the cluster if the table's partition hash is secret.

A table that was created encrypted has a secret hash. The lookup tries the key as the start key of a parallel Scan with
one segment per partition. Only the segment that contains the key accepts it.
"""

from collections.abc import Callable

from chaos.targets.base import TargetError
from dynamo.keys import KeyAttribute, KeySchema, partition_hash
from testbed.harness.http import ConnectionLost, HttpConnection
from topology.base.ring import PartitionRing, initial_boundaries


def partition_of_key(text: str, partitions: int) -> int:
    key = KeySchema(KeyAttribute("pk", "S"), None).item_key_of_key({"pk": {"S": text}})
    return PartitionRing(initial_boundaries(partitions), range(1, partitions + 1)).locate(partition_hash(key))


def keys_for_partitions(
    partitions: int, each: int, prefix: str = "key", locate: Callable[[str], int] | None = None
) -> dict[str, int]:
    """Generate `each` keys with the given prefix for every partition, and map each key to its partition.

    `locate` returns the partition of a key. Pass it for a table that does not use the public hash.
    """
    found: dict[str, int] = {}
    left = dict.fromkeys(range(1, partitions + 1), each)
    number = 0
    while any(left.values()):
        key = f"{prefix}-{number}"
        number += 1
        partition = locate(key) if locate else partition_of_key(key, partitions)
        if left[partition]:
            left[partition] -= 1
            found[key] = partition
    return found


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
