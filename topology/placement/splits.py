"""Builds the ring of a catalog, and applies the two commands that split a partition.

A split is planned (SplitPartition), carried out by the partition's leader, and finally recorded (SetSplit). Invariants:
the parent keeps the lower part of its range. A partition has one plan at a time. Partitions are never removed, and a
recovery skips the ids of lost plans, so no id is used twice (limits: docs/decisions/0012). Ids wrap around to the
skipped ones, so their order does not reflect ancestry or age.
"""

from collections.abc import Iterable

from topology.base.ring import HASH_BYTES, PARTITIONS_MAX, RING_SIZE, PartitionRing
from topology.placement.assignment import CATALOG_PARTITION
from topology.placement.moves import find
from topology.placement.nodes import layout_of
from wire import catalog_pb2 as pb
from wire.levels import REUSED_PARTITION_IDS_LEVEL, SKIPPED_PARTITION_IDS_LEVEL

# The assumed maximum number of split plans that a crash can lose. Partition ids are too scarce to skip as many as table
# ids.
FORGOTTEN_SPLITS_MAX = 32


class Refused(Exception):
    """The catalog rejects the command. The message gives the reason."""


def data_partitions(catalog: pb.Catalog) -> list[pb.Partition]:
    return [partition for partition in catalog.partitions if partition.id != CATALOG_PARTITION]


def ring_of(catalog: pb.Catalog) -> PartitionRing:
    """Return the ring of the data partitions. Raises ValueError if they do not cover it."""
    return _ring(data_partitions(catalog))


def child_hashes(catalog: pb.Catalog) -> dict[int, list[bytes]]:
    """Return the first hashes of each parent's children, in ascending order."""
    hashes: dict[int, list[bytes]] = {}
    for first_hash, parent in sorted((child.first_hash, child.parent) for child in catalog.partitions if child.parent):
        hashes.setdefault(parent, []).append(first_hash)
    return hashes


def founding_ring(catalog: pb.Catalog) -> PartitionRing:
    """The ring as it was before any split."""
    return _ring([partition for partition in data_partitions(catalog) if not partition.parent])


def _ring(partitions: Iterable[pb.Partition]) -> PartitionRing:
    slices = sorted((partition.first_hash, partition.id) for partition in partitions)
    return PartitionRing([first_hash for first_hash, _ in slices], [number for _, number in slices])


def middle_of(catalog: pb.Catalog, partition_id: int) -> bytes:
    """The hash that divides the range of a data partition into equal halves."""
    first, end = ring_of(catalog).range_of(partition_id)
    total = int.from_bytes(first, "big") + (RING_SIZE if end is None else int.from_bytes(end, "big"))
    return (total // 2).to_bytes(HASH_BYTES, "big")


def child_at(catalog: pb.Catalog, parent_id: int, first_hash: bytes) -> int:
    """Return the id of the planned or existing child that starts at `first_hash`, or 0 if there is none."""
    for partition in catalog.partitions:
        if partition.parent == parent_id != CATALOG_PARTITION and partition.first_hash == first_hash:
            return partition.id
        if partition.id == parent_id and partition.split.first_hash == first_hash:
            return partition.split.child
    return 0


def children_of(catalog: pb.Catalog, partition_id: int) -> list[pb.Partition]:
    return [partition for partition in catalog.partitions if partition.parent == partition_id != CATALOG_PARTITION]


def last_splits_ms(catalog: pb.Catalog) -> dict[int, int]:
    """Map each partition to the time of the last split that created or shrank it, or to 0 if there was none."""
    oldest_first = sorted(catalog.partitions, key=lambda partition: partition.created_at_ms)
    return {related: child.created_at_ms for child in oldest_first for related in (child.id, child.parent)}


def planned_count(catalog: pb.Catalog) -> int:
    """The number of data partitions after all planned splits."""
    return sum(1 + bool(partition.split.child) for partition in data_partitions(catalog))


def has_plans(catalog: pb.Catalog) -> bool:
    return any(partition.split.child for partition in catalog.partitions)


def skip_forgotten_ids(catalog: pb.Catalog, newest: pb.Catalog | None = None) -> None:
    """Skip the partition ids that the catalog may have assigned to splits before it lost its latest changes.

    A partition may still know of such a split. If another split reused the id, the rows of its child would be deleted.
    """
    newest = newest or catalog
    level = max(catalog.level, newest.level)
    if level >= REUSED_PARTITION_IDS_LEVEL:
        # If few ids are free, stop at the last one. A full cycle would return to the id that was most likely lost.
        catalog.last_partition_id = _free_serials(catalog, newest)[: FORGOTTEN_SPLITS_MAX + 1][-1] - 1
    elif level >= SKIPPED_PARTITION_IDS_LEVEL:
        catalog.last_partition_id = _last_serial(catalog, newest) + FORGOTTEN_SPLITS_MAX


def _used_ids(*catalogs: pb.Catalog) -> set[int]:
    return {used for catalog in catalogs for one in catalog.partitions for used in (one.id, one.split.child)}


def _last_serial(*catalogs: pb.Catalog) -> int:
    """Return the last serial number used or skipped. Unlike an id, it never wraps, so two copies can be compared."""
    return max(_used_ids(*catalogs) | {catalog.last_partition_id for catalog in catalogs})


def _id_at(serial: int) -> int:
    return (serial - 1) % PARTITIONS_MAX + 1


def _free_serials(*catalogs: pb.Catalog) -> list[int]:
    """Return the serial numbers of the next cycle whose ids are free, or just the next number if there are none."""
    first, used = _last_serial(*catalogs) + 1, _used_ids(*catalogs)
    return [serial for serial in range(first, first + PARTITIONS_MAX) if _id_at(serial) not in used] or [first]


def apply(catalog: pb.Catalog, command: pb.CatalogCommand) -> bool:
    """Apply a SplitPartition or a SetSplit, and return whether the catalog has changed. Raises Refused."""
    if command.HasField("split_partition"):
        return _plan(catalog, command.split_partition)
    return _record(catalog, command.set_split)


def refusal(catalog: pb.Catalog, command: pb.CatalogCommand) -> str:
    """Why the catalog would refuse the command. Empty if it would not."""
    try:
        apply(layout_of(catalog), command)
    except Refused as error:
        return str(error)
    return ""


def _plan(catalog: pb.Catalog, command: pb.SplitPartition) -> bool:
    if child_at(catalog, command.partition, command.first_hash):
        return False
    parent = _parent(catalog, command.partition, command.first_hash)
    if parent.split.child:
        raise Refused(f"partition {parent.id} is already being split")
    if command.HasField("if_children") and command.if_children != len(children_of(catalog, parent.id)):
        raise Refused(f"partition {parent.id} has been split in the meantime")
    count, count_max = planned_count(catalog), min(command.count_max, PARTITIONS_MAX)
    ids_wrap = catalog.level >= REUSED_PARTITION_IDS_LEVEL
    serial = _free_serials(catalog)[0] if ids_wrap else _last_serial(catalog) + 1
    # Until ids have been skipped, the result must match that of older versions, which compare the id with the limit.
    if (count if catalog.last_partition_id else serial - 1) >= count_max:
        raise Refused(f"the cluster already has {count} partitions, and partitions.count_max is {count_max}")
    if serial > PARTITIONS_MAX and not ids_wrap:
        raise Refused("no partition id is left, because recoveries of the catalog have skipped the unused ones")
    if catalog.last_partition_id:
        catalog.last_partition_id = serial  # reserve the id, because recording a lost split may withdraw this plan
    parent.split.CopyFrom(pb.SplitPlan(child=_id_at(serial), first_hash=command.first_hash, reason=command.reason))
    return True


def _record(catalog: pb.Catalog, command: pb.SetSplit) -> bool:
    if find(catalog, command.child) is not None:
        return False
    parent = _parent(catalog, command.parent, command.first_hash)
    zones = {node.id: node.az for node in catalog.nodes}
    replicas = sorted(zones.keys() & set(command.replicas), key=lambda node_id: (zones[node_id], node_id))
    if not replicas:
        raise Refused(f"none of the replicas of partition {command.child} is on a node of the cluster")
    child = pb.Partition(
        id=command.child,
        first_hash=command.first_hash,
        replicas=replicas,
        preferred_leader=parent.preferred_leader if parent.preferred_leader in replicas else replicas[0],
        generation=1,
        parent=parent.id,
        created_at_ms=command.created_at_ms,
        reason=parent.split.reason,
        awaits_placement=True,
    )
    parent.ClearField("split")
    catalog.partitions.append(child)
    catalog.partitions.sort(key=lambda partition: partition.id)
    return True


def _parent(catalog: pb.Catalog, partition_id: int, first_hash: bytes) -> pb.Partition:
    """Return the record of the partition to split. Raises Refused if it cannot be split at `first_hash`."""
    if partition_id == CATALOG_PARTITION:
        raise Refused("partition 0 holds the catalog, and cannot be split")
    partition = find(catalog, partition_id)
    if partition is None:
        raise Refused(f"there is no partition {partition_id}")
    if len(first_hash) != HASH_BYTES or ring_of(catalog).locate(first_hash) != partition_id:
        raise Refused(f"the split point is outside the range of partition {partition_id}")
    if first_hash == partition.first_hash:
        raise Refused(f"the split point is the first hash of partition {partition_id}, which would be left empty")
    return partition
