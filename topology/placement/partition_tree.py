"""The data partitions as a family tree, with their ranges, sizes and loads. Pure.

Shared by `trizone status`, `trizone partition split` and the console. A parent keeps the lower part of its range, so
the order of the ring lists each partition directly before its descendants.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from topology.base.ring import HASH_BYTES, RING_SIZE
from topology.placement.splits import data_partitions
from wire import catalog_pb2, data_pb2

REASONS: Final[Mapping[int, str]] = {
    catalog_pb2.SPLIT_BY_COMMAND: "command",
    catalog_pb2.SPLIT_BY_SIZE: "size",
    catalog_pb2.SPLIT_BY_LOAD: "load",
    catalog_pb2.SPLIT_BY_THROTTLING: "throttling",
}
CAUSES: Final = {
    "command": "on request",
    "size": "because of its size",
    "load": "because of its load",
    "throttling": "because it was near its throughput limit",
}


@dataclass(frozen=True, slots=True)
class PendingSplit:
    """A split that is planned, but not yet recorded in the catalog."""

    child: int
    first_hash: str
    reason: str


@dataclass(frozen=True, slots=True)
class PartitionRange:
    """A data partition's hash range, origin and load. The hashes are in hex, and both are inclusive."""

    id: int
    first_hash: str
    last_hash: str
    # The fraction of all hashes that it owns.
    share: float
    # The partition that it was split from, when and why. None for a founding partition.
    parent: int | None
    created_at_ms: int | None
    reason: str | None
    pending_split: PendingSplit | None
    # None without a leader.
    size_bytes: int | None
    operations_per_s: float | None
    cpu_percent: float | None

    @property
    def range_text(self) -> str:
        """The hash range, abbreviated to eight digits at each end."""
        return f"{self.first_hash[:8]}-{self.last_hash[:8]}"

    @property
    def share_text(self) -> str:
        return f"{100 * self.share:.1f} %" if self.share >= 0.001 else "<0.1 %"


def family_of(layout: catalog_pb2.Catalog, statuses: Iterable[data_pb2.NodeStatus] = ()) -> list[PartitionRange]:
    """The data partitions in the order of the ring."""
    led = (replica for status in statuses for replica in status.replicas if replica.role == "leader")
    leaders = {replica.partition: replica for replica in sorted(led, key=lambda replica: replica.term)}
    ordered = sorted(data_partitions(layout), key=lambda partition: partition.first_hash)
    ends = [*(int.from_bytes(partition.first_hash, "big") for partition in ordered[1:]), RING_SIZE]
    return [_row(one, end, leaders.get(one.id)) for one, end in zip(ordered, ends, strict=False)]


def _row(partition: catalog_pb2.Partition, end: int, leader: data_pb2.ReplicaStatus | None) -> PartitionRange:
    plan = partition.split
    return PartitionRange(
        id=partition.id,
        first_hash=partition.first_hash.hex(),
        last_hash=f"{end - 1:0{2 * HASH_BYTES}x}",
        share=(end - int.from_bytes(partition.first_hash, "big")) / RING_SIZE,
        parent=partition.parent or None,
        created_at_ms=partition.created_at_ms if partition.parent else None,
        reason=REASONS[partition.reason] if partition.parent else None,
        pending_split=PendingSplit(plan.child, plan.first_hash.hex(), REASONS[plan.reason]) if plan.child else None,
        size_bytes=None if leader is None else leader.size_bytes,
        operations_per_s=None if leader is None else round(leader.operations_per_s, 1),
        cpu_percent=None if leader is None else round(leader.cpu_percent, 1),
    )


def branches(family: Iterable[PartitionRange]) -> dict[int, str]:
    """Return each partition's tree-drawing prefix, with one of `│`, ` `, `├` and `└` for each ancestor."""
    parents = {member.id: member.parent for member in family}
    last_children = {parent: child for child, parent in parents.items()}
    found: dict[int, str] = {}
    for child, parent in parents.items():
        above = "" if parent is None else found[parent].replace("├", "│").replace("└", " ")
        found[child] = "" if parent is None else above + ("└" if last_children[parent] == child else "├")
    return found
