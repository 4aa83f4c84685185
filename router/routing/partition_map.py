"""Maps keys to partitions, and partitions to replicas. Each catalog version or split produces a new map. Pure.

Invariant: a map is immutable and built from a single catalog, so a key is never routed by a mix of old and new data.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from topology.base.tunables import HELD_MS, override_of
from topology.placement.splits import ring_of
from wire import catalog_pb2 as pb


class RangeSlice(NamedTuple):
    """The part of a key range that one partition holds. `start` is inclusive. `end` is exclusive, or b"" for no end."""

    partition: int
    start: bytes
    end: bytes


class PartitionMap:
    """The hash ring and the replica placement of one catalog."""

    __slots__ = (
        "_holder_azs",
        "_ranges",
        "_replica_delay_ms",
        "addresses",
        "azs",
        "count",
        "founding_count",
        "locate",
        "parents",
        "preferred_leaders",
        "replicas",
        "splits",
        "version",
    )

    def __init__(self, catalog: pb.Catalog) -> None:
        """Raises ValueError if the partitions do not cover the ring. No leader commits such a catalog."""
        ring = ring_of(catalog)
        # Storing the bound method saves a call on the hot path.
        self.locate = ring.locate
        self._ranges = tuple((partition, *ring.range_of(partition)) for partition in ring.ids)
        # The number of data partitions.
        self.count = len(ring.ids)
        self.version = catalog.version
        # Maps each partition that a split created to its parent. In ring order, so parents come first.
        ordered = sorted(catalog.partitions, key=lambda partition: partition.first_hash)
        self.parents: Mapping[int, int] = {one.id: one.parent for one in ordered if one.parent}
        self.founding_count = self.count - len(self.parents)
        # `splits` maps each data partition to its number of children, as in Operation.splits. Parents come first.
        children = Counter(self.parents.values())
        self.splits: Mapping[int, int] = {partition: children[partition] for partition in ring.ids}
        # The delay set by `trizone replica delay`, or None if the value in cluster.yaml applies.
        self._replica_delay_ms = override_of(catalog, "replica_delay_ms")
        self.replicas: Mapping[int, tuple[str, ...]] = {one.id: tuple(one.replicas) for one in catalog.partitions}
        self.preferred_leaders: Mapping[int, str] = {one.id: one.preferred_leader for one in catalog.partitions}
        self.azs: Mapping[str, str] = {node.id: node.az for node in catalog.nodes}
        self.addresses: Mapping[str, str] = {node.id: node.address for node in catalog.nodes}
        holders = {node_id for replicas in self.replicas.values() for node_id in replicas}
        # Only nodes that hold replicas count, because a new or drained node cannot serve anything.
        self._holder_azs: Mapping[str, str] = {node_id: az for node_id, az in self.azs.items() if node_id in holders}

    def is_majority(self, node_ids: Iterable[str]) -> bool:
        """Whether these nodes hold replicas in a majority of the AZs that have any."""
        azs = self._holder_azs
        return 2 * len({azs[node_id] for node_id in node_ids if node_id in azs}) > len(set(azs.values()))

    @property
    def holds_followers(self) -> bool:
        """Whether followers are being kept behind so that a fault rule can inject a stale read.

        While they are, every read except the injected one must go to a leader.
        """
        return self._replica_delay_ms == HELD_MS

    def delays_replicas(self, setting_ms: int) -> bool:
        """Whether a replica delay is in effect. `setting_ms` is the value in cluster.yaml."""
        return 0 < (setting_ms if self._replica_delay_ms is None else self._replica_delay_ms) < HELD_MS

    def slices(self, start: bytes, end: bytes) -> list[RangeSlice]:
        """Split a key range at partition boundaries, and return the slices in ring order.

        `end` is exclusive, or b"" for no end. The first and last slice may cover only part of a partition. An empty
        range has no slices.
        """
        found = []
        for partition, first, limit in self._ranges:
            low = max(start, first)
            high = end if limit is None or (end and end < limit) else limit
            if not high or low < high:
                found.append(RangeSlice(partition, low, high))
        return found


def read_order(partition: int, replicas: tuple[str, ...], azs: Mapping[str, str], own_az: str) -> tuple[str, ...]:
    """Order replicas for eventually consistent reads: the router's AZ first, then the others rotated by partition.

    The rotation spreads the reads of a router whose AZ has no replicas, instead of sending all to the first node.
    """
    near = [node for node in replicas if azs.get(node) == own_az]
    far = [node for node in replicas if azs.get(node) != own_az]
    offset = partition % len(far) if far else 0
    return (*near, *far[offset:], *far[:offset])
