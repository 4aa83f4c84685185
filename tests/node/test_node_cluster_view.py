"""How a node's catalog maps hashes to partitions and replicas, and how much of a link index feeds may use."""

import pytest
from changing_catalog import records_of

from node.base.disk_space import DiskSpace
from node.indexing.partition_map import BATCH_BYTES_MAX, BATCH_BYTES_MIN, CatalogCluster, CatalogUnknown
from topology.base.ring import initial_boundaries
from wire import catalog_pb2

pytestmark = pytest.mark.unit

LOW, HIGH = bytes(16), b"\xff" * 16


def catalog(version: int, *owners: int, delay_ms: int = 0) -> catalog_pb2.Catalog:
    """Return a catalog whose ring is divided equally among `owners`. Partition 0 holds the catalog itself."""
    new_catalog = catalog_pb2.Catalog(version=version, index_delay_ms=delay_ms)
    new_catalog.partitions.add(id=0)
    for owner, first_hash in reversed(list(zip(owners, initial_boundaries(len(owners)), strict=True))):
        new_catalog.partitions.add(id=owner, first_hash=first_hash)
    return new_catalog


class CatalogHolder:
    """A node's newest catalog."""

    def __init__(self, newest: catalog_pb2.Catalog | None) -> None:
        self.newest = newest


def view(holder: CatalogHolder, partitions: int = 2) -> CatalogCluster:
    replicas = dict.fromkeys(range(partitions), ("n1", "n2", "n3"))
    return CatalogCluster(
        lambda: records_of(holder.newest or catalog_pb2.Catalog()),
        replicas,
        leader_of=lambda _: None,
        send=lambda *_: None,
        space=DiskSpace("n1", lambda: 0.0),
    )


def test_partition_lookup_by_hash_fails_without_a_catalog() -> None:
    cluster = view(CatalogHolder(None))
    assert not cluster.is_known
    assert cluster.index_delay_ms == 0
    with pytest.raises(CatalogUnknown):
        cluster.locate(LOW)


def test_key_hashes_are_routed_by_the_latest_partition_map() -> None:
    holder = CatalogHolder(catalog(1, 1))
    cluster = view(holder)
    assert (cluster.is_known, cluster.locate(LOW), cluster.locate(HIGH)) == (True, 1, 1)
    holder.newest = catalog(2, 1, 2, delay_ms=50)
    assert (cluster.locate(LOW), cluster.locate(HIGH), cluster.index_delay_ms) == (1, 2, 50)


@pytest.mark.parametrize(
    ("partitions", "batch_bytes"),
    [(1, BATCH_BYTES_MAX), (7, BATCH_BYTES_MAX), (25, 53773), (1000, BATCH_BYTES_MIN)],
    ids=lambda value: str(value),
)
def test_gsi_update_batches_get_smaller_as_the_number_of_partitions_grows(partitions: int, batch_bytes: int) -> None:
    assert view(CatalogHolder(None), partitions).feed_bytes_max == batch_bytes


def test_replica_list_includes_the_destination_node_during_a_move() -> None:
    holder = CatalogHolder(None)
    cluster = view(holder)
    assert cluster.replicas_of(1) == ("n1", "n2", "n3")
    holder.newest = catalog(1, 1)
    holder.newest.partitions[1].replicas.extend(("n1", "n2", "n3"))
    holder.newest.partitions[1].target_replicas.extend(("n1", "n2", "n4"))
    assert cluster.replicas_of(1) == ("n1", "n2", "n3", "n4")
    holder.newest = catalog(2, 1)
    holder.newest.partitions[1].replicas.extend(("n1", "n2", "n4"))
    assert cluster.replicas_of(1) == ("n1", "n2", "n4")
    assert cluster.replicas_of(0) == ("n1", "n2", "n3"), "the catalog lists no replicas, so the initial ones apply"
