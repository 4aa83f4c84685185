"""Validates the initial catalog of a cluster."""

from topology.placement.assignment import CATALOG_PARTITION
from topology.placement.splits import ring_of
from wire import catalog_pb2 as pb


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
