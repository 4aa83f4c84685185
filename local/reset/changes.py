"""Detects whether anything was written to a cluster, so that a seed which is still intact need not be loaded again.

Invariant: if `position_of` returns the same Position twice, no table, setting or item changed in between. If in doubt,
it returns None.
"""

from collections.abc import Sequence

from topology.placement.assignment import CATALOG_PARTITION
from wire.data_pb2 import NodeStatus

# For each partition: its id, its leader's term, and the number of catalog changes or the log index of the last write.
Position = frozenset[tuple[int, int, int]]


def position_of(statuses: Sequence[NodeStatus]) -> Position | None:
    """Return the cluster's write position, or None if a node did not respond or a partition has no leader."""
    if {node.id for status in statuses for node in status.layout.nodes} - {status.node_id for status in statuses}:
        return None
    partitions = {replica.partition for status in statuses for replica in status.replicas}
    leaders = [(status, replica) for status in statuses for replica in status.replicas if replica.role == "leader"]
    if not leaders or sorted(replica.partition for _, replica in leaders) != sorted(partitions):
        return None
    return frozenset(
        (one.partition, one.term, status.catalog_version - status.layout.cleanups)
        if one.partition == CATALOG_PARTITION
        else (one.partition, one.term, one.written_index or one.applied_index)
        for status, one in leaders
    )
