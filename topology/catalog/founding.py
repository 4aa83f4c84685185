"""Builds and validates the initial catalog of a cluster."""

from topology.base.ring import HASH_BYTES, initial_boundaries
from topology.placement.assignment import CATALOG_PARTITION, PlacementNode, place, preferred_leaders
from topology.placement.splits import ring_of
from topology.settings.cluster import ClusterSettings
from wire import catalog_pb2 as pb
from wire.levels import LEVEL


def bootstrap_catalog(settings: ClusterSettings, cluster_id: str) -> pb.Catalog:
    """Return the initial catalog: the nodes, the catalog group (partition 0) and the placed data partitions.

    Every node computes the same catalog from the same settings. Raises PlacementError with fewer than three AZs.
    """
    founders = sorted(settings.nodes, key=lambda node: node.id)
    az_of = {node.id: node.az for node in founders}
    count = settings.partitions.count
    placement = place(range(count + 1), [PlacementNode(node.id, node.az) for node in founders])
    leaders = preferred_leaders(placement, az_of, settings.leaders_az)
    first_hashes = {CATALOG_PARTITION: bytes(HASH_BYTES)}
    first_hashes.update(enumerate(initial_boundaries(count), start=1))
    return pb.Catalog(
        version=1,
        cluster_id=cluster_id,
        nodes=[pb.Node(id=node.id, az=node.az, address=node.address) for node in founders],
        partitions=[
            pb.Partition(
                id=partition,
                first_hash=first_hashes[partition],
                replicas=placement[partition],
                preferred_leader=leaders[partition],
                generation=1,
            )
            for partition in range(count + 1)
        ],
        next_table_id=1,
        # All processes of a new cluster run this version.
        level=LEVEL,
    )


def is_complete(catalog: pb.Catalog) -> bool:
    """Whether the catalog has a cluster id, a catalog group, a full ring, valid replica sets and unique tables."""
    node_ids = {node.id for node in catalog.nodes}
    groups = [partition for partition in catalog.partitions if partition.id == CATALOG_PARTITION]
    if not catalog.cluster_id or len(groups) != 1:
        return False
    for partition in catalog.partitions:
        replicas = list(partition.replicas)
        if not replicas or len(set(replicas)) != len(replicas) or not node_ids.issuperset(replicas):
            return False
        if partition.preferred_leader not in replicas:
            return False
    names = {(table.region, table.name) for table in catalog.tables}
    ids = {table.table_id for table in catalog.tables}
    if 0 in ids or len(names) != len(catalog.tables) or len(ids) != len(catalog.tables):
        return False
    try:
        ring_of(catalog)
    except ValueError:
        return False
    return True
