"""Where partitions lie, as this node knows it: what feeds and changes of global indexes are addressed by.

Made by node.host, asked by node.leader and node.indexing. Invariant: the ring is the catalog's; without a catalog
nothing is located, and a write that needs it is refused rather than sent astray.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Protocol

from node.disk_space import DiskSpace
from node.indexing.backfill_pace import backfill_rates
from topology.base.ring import PartitionRing
from topology.base.tunables import in_force
from topology.placement.moves import holders
from topology.placement.splits import founding_ring, ring_of
from topology.settings.capacity import CapacitySettings
from wire import catalog_pb2
from wire.partition_messages import PartitionMessage

# A batch of a feed, and what all feeds over one link may take together, even when one node leads everything: a link
# that queues too much is broken, and Raft's messages share it.
BATCH_BYTES_MAX = 256 * 1024
BATCH_BYTES_MIN = 4 * 1024
LINK_FEED_BYTES_MAX = 16 * 1024 * 1024


def _feed_bytes_max(groups: int) -> int:
    pairs = max(1, groups**2 // 2)
    return max(BATCH_BYTES_MIN, min(BATCH_BYTES_MAX, LINK_FEED_BYTES_MAX // pairs))


class CatalogUnknown(Exception):
    """This node has not heard of a catalog yet."""


class ClusterView(Protocol):
    """What a partition asks about the others, and how it reaches them."""

    def locate(self, hash16: bytes) -> int:
        """The founding partition of a 16-byte hash, to which its changes are addressed. Raises CatalogUnknown."""
        ...

    def owner_of(self, hash16: bytes) -> int:
        """The partition that owns a 16-byte hash now, according to the catalog. Raises CatalogUnknown."""
        ...

    def replicas_of(self, partition: int) -> tuple[str, ...]:
        """Ids of the nodes that hold a partition, never none."""
        ...

    def is_loading(self, table_id: int) -> bool:
        """Whether a restore or an import fills the table."""
        ...

    def backfill_rate(self, index_id: int) -> float | None:
        """The write units per second that one partition may use to backfill an index; None: there is no limit."""
        ...

    @property
    def space(self) -> DiskSpace:
        """The free disk space of this node and the others."""
        ...

    @property
    def leader_of(self) -> Callable[[int], str | None]:
        """Who leads a partition, as far as this node has seen."""
        ...

    @property
    def is_known(self) -> bool:
        """Whether hashes can be located."""
        ...

    @property
    def is_encrypting(self) -> bool:
        """Whether a router has said that the cluster encrypts."""
        ...

    @property
    def feed_bytes_max(self) -> int:
        """A batch of a feed ends with the record that reaches this."""
        ...

    @property
    def index_delay_ms(self) -> int:
        """Entries of global indexes are not applied before they are this old."""
        ...

    @property
    def index_wait_s(self) -> float:
        """So long the answer to a write waits for its entries in global indexes; 0: not at all."""
        ...

    @property
    def send(self) -> Callable[[str, int, PartitionMessage], None]:
        """Hand a message to a partition on a node, perhaps this one; it may be lost."""
        ...


class CatalogCluster:
    """The cluster by a node's catalog and what its own replicas see; implements ClusterView."""

    def __init__(
        self,
        catalog: Callable[[], catalog_pb2.Catalog | None],
        first_replicas: Mapping[int, tuple[str, ...]],
        *,
        leader_of: Callable[[int], str | None],
        send: Callable[[str, int, PartitionMessage], None],
        space: DiskSpace,
        index_wait_ms: int = 0,
        capacity: CapacitySettings | None = None,
    ) -> None:
        """`first_replicas` and `index_wait_ms` are what the settings say: that holds until a catalog is known."""
        self.leader_of = leader_of
        self.send = send
        self.space = space
        self.is_encrypting = False
        self.feed_bytes_max = _feed_bytes_max(len(first_replicas))
        self._catalog = catalog
        self._first_replicas = self._replicas = first_replicas
        # The ring, the replicas and the delay are computed once for each catalog version.
        self._version = 0
        self._ring: PartitionRing | None = None
        self._founding_ring: PartitionRing | None = None
        self._index_delay_ms = 0
        self._loading: set[int] | None = None
        self._capacity = capacity or CapacitySettings()
        self._backfill_rates: dict[int, float] | None = None
        self._index_wait_setting_ms = self._index_wait_ms = index_wait_ms

    def _refresh(self) -> None:
        catalog = self._catalog()
        if catalog is None or catalog.version == self._version:
            return
        self._version = catalog.version
        self._index_delay_ms = catalog.index_delay_ms
        self._index_wait_ms = in_force(catalog, "index_wait_ms", self._index_wait_setting_ms)
        self._ring, self._founding_ring = ring_of(catalog), founding_ring(catalog)
        self._loading = None
        self._backfill_rates = None
        replicas = {one.id: holders(one) for one in catalog.partitions if one.replicas}
        self._replicas = {**self._first_replicas, **replicas}
        self.feed_bytes_max = _feed_bytes_max(len(self._replicas))

    def locate(self, hash16: bytes) -> int:
        """The founding partition of a 16-byte hash, to which its changes are addressed. Raises CatalogUnknown."""
        self._refresh()
        if self._founding_ring is None:
            raise CatalogUnknown
        return self._founding_ring.locate(hash16)

    def owner_of(self, hash16: bytes) -> int:
        """The partition that owns a 16-byte hash now, according to the catalog. Raises CatalogUnknown."""
        self._refresh()
        if self._ring is None:
            raise CatalogUnknown
        return self._ring.locate(hash16)

    def replicas_of(self, partition: int) -> tuple[str, ...]:
        """Ids of the nodes that hold a partition, and last those that come to hold it: they may lead it already."""
        self._refresh()
        # A child that is not in this catalog yet starts on the nodes of its parent, whichever that is.
        return self._replicas.get(partition) or tuple(sorted({one for ids in self._replicas.values() for one in ids}))

    def is_loading(self, table_id: int) -> bool:
        """Whether a restore or an import fills the table."""
        self._refresh()
        if self._loading is None:
            tables = (self._catalog() or catalog_pb2.Catalog()).tables
            self._loading = {table.table_id for table in tables if table.load_job_json}
        return table_id in self._loading

    def backfill_rate(self, index_id: int) -> float | None:
        """The write units per second that one partition may use to backfill an index; None: there is no limit."""
        self._refresh()
        if self._backfill_rates is None:
            self._backfill_rates = backfill_rates(self._catalog() or catalog_pb2.Catalog(), self._capacity)
        return self._backfill_rates.get(index_id)

    @property
    def is_known(self) -> bool:
        """Whether hashes can be located."""
        self._refresh()
        return self._ring is not None

    @property
    def index_delay_ms(self) -> int:
        """The catalog's minimum age of a change."""
        self._refresh()
        return self._index_delay_ms

    @property
    def index_wait_s(self) -> float:
        """The wait that is in force."""
        self._refresh()
        return self._index_wait_ms / 1000
