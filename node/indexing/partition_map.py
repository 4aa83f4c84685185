"""This node's view of the cluster's partitions, which is used to address global index changes and feeds.

Invariant: the ring comes only from the catalog. Until the node has one, a write that needs the ring is rejected rather
than sent to the wrong partition.
"""

from collections.abc import Callable, Mapping
from typing import Protocol

from node.base.disk_space import DiskSpace
from node.indexing.backfill_pace import backfill_rates
from topology.base.ring import PartitionRing
from topology.base.tunables import effective_value
from topology.catalog.records import CatalogRecords
from topology.placement.moves import holders
from topology.placement.splits import founding_ring, ring_of
from topology.settings.capacity import CapacitySettings
from wire.partition_messages import PartitionMessage

# Limits for one feed batch, and for all feeds over one link even if one node leads every partition. A link that queues
# too much is closed, and Raft's messages share it.
BATCH_BYTES_MAX = 256 * 1024
BATCH_BYTES_MIN = 4 * 1024
LINK_FEED_BYTES_MAX = 16 * 1024 * 1024


def _feed_bytes_max(groups: int) -> int:
    pairs = max(1, groups**2 // 2)
    return max(BATCH_BYTES_MIN, min(BATCH_BYTES_MAX, LINK_FEED_BYTES_MAX // pairs))


class CatalogUnknown(Exception):
    """This node has not received a catalog yet."""


class ClusterView(Protocol):
    """How a partition looks up the other partitions and sends messages to them."""

    def locate(self, hash16: bytes) -> int:
        """Return the partition that owned a hash before any split. Index changes go there. Raises CatalogUnknown."""
        ...

    def owner_of(self, hash16: bytes) -> int:
        """Return the partition that currently owns a hash, according to the catalog. Raises CatalogUnknown."""
        ...

    def replicas_of(self, partition: int) -> tuple[str, ...]:
        """Return the ids of the nodes that host a partition. The result is never empty."""
        ...

    def is_loading(self, table_id: int) -> bool:
        """Whether a restore or an import is filling the table."""
        ...

    def backfill_rate(self, index_id: int) -> float | None:
        """Return the write units per second that one partition may use to backfill an index, or None for no limit."""
        ...

    @property
    def space(self) -> DiskSpace:
        """The free disk space of this node and the others."""
        ...

    @property
    def leader_of(self) -> Callable[[int], str | None]:
        """A function that returns the last known leader of a partition, or None."""
        ...

    @property
    def is_known(self) -> bool:
        """Whether this node has a catalog, so that hashes can be located."""
        ...

    @property
    def is_encrypting(self) -> bool:
        """Whether a router has reported that the cluster uses encryption."""
        ...

    @property
    def feed_bytes_max(self) -> int:
        """The size limit of a feed batch. A batch ends with the record that reaches it."""
        ...

    @property
    def index_delay_ms(self) -> int:
        """The minimum age of a global index change before it is sent to its target."""
        ...

    @property
    def index_wait_s(self) -> float:
        """The longest time that a write's response waits for its global index changes. 0 disables the wait."""
        ...

    @property
    def send(self) -> Callable[[str, int, PartitionMessage], None]:
        """A function that sends a message to a partition on a node, possibly this one. The message may be lost."""
        ...


class CatalogCluster:
    """Implements ClusterView from the node's catalog and the leaders known to its replicas."""

    def __init__(
        self,
        catalog: Callable[[], CatalogRecords],
        first_replicas: Mapping[int, tuple[str, ...]],
        *,
        leader_of: Callable[[int], str | None],
        send: Callable[[str, int, PartitionMessage], None],
        space: DiskSpace,
        index_wait_ms: int = 0,
        capacity: CapacitySettings | None = None,
    ) -> None:
        """`first_replicas` and `index_wait_ms` come from the settings, and apply until the catalog overrides them."""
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
        self._capacity = capacity or CapacitySettings()
        self._backfill_rates: dict[int, float] | None = None
        self._index_wait_setting_ms = self._index_wait_ms = index_wait_ms

    def _refresh(self) -> None:
        catalog = self._catalog().head
        if catalog.version == self._version:
            return
        self._version = catalog.version
        self._index_delay_ms = catalog.index_delay_ms
        self._index_wait_ms = effective_value(catalog, "index_wait_ms", self._index_wait_setting_ms)
        self._ring, self._founding_ring = ring_of(catalog), founding_ring(catalog)
        self._backfill_rates = None
        replicas = {one.id: holders(one) for one in catalog.partitions if one.replicas}
        self._replicas = {**self._first_replicas, **replicas}
        self.feed_bytes_max = _feed_bytes_max(len(self._replicas))

    def locate(self, hash16: bytes) -> int:
        self._refresh()
        if self._founding_ring is None:
            raise CatalogUnknown
        return self._founding_ring.locate(hash16)

    def owner_of(self, hash16: bytes) -> int:
        self._refresh()
        if self._ring is None:
            raise CatalogUnknown
        return self._ring.locate(hash16)

    def replicas_of(self, partition: int) -> tuple[str, ...]:
        """Return the nodes that host a partition, then the nodes that are joining it, one of which may already lead."""
        self._refresh()
        # A child that is not in this catalog yet starts on the nodes of its unknown parent, so try all nodes.
        return self._replicas.get(partition) or tuple(sorted({one for ids in self._replicas.values() for one in ids}))

    def is_loading(self, table_id: int) -> bool:
        table = self._catalog().tables.by_id.get(table_id)
        return table is not None and bool(table.load_job_json)

    def backfill_rate(self, index_id: int) -> float | None:
        self._refresh()
        if self._backfill_rates is None:
            self._backfill_rates = backfill_rates(self._catalog(), self._capacity)
        return self._backfill_rates.get(index_id)

    @property
    def is_known(self) -> bool:
        self._refresh()
        return self._ring is not None

    @property
    def index_delay_ms(self) -> int:
        self._refresh()
        return self._index_delay_ms

    @property
    def index_wait_s(self) -> float:
        self._refresh()
        return self._index_wait_ms / 1000
