"""Which partition owns a key, and where its replicas are: one immutable value for each catalog version and split.

Called by router.operations (locate, hot path) and router.routing.state. Pure. Invariant: made from one catalog only, so
that a key is never routed by half an old and half a new map.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from topology.splits import ring_of
from topology.tunables import HELD_MS, told
from wire import catalog_pb2 as pb


class RangeSlice(NamedTuple):
    """The part of a key range that one partition holds: `start` inclusive, `end` exclusive, b"" for no end."""

    partition: int
    start: bytes
    end: bytes


class PartitionMap:
    """Ring and replicas of one catalog."""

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
        """Raises ValueError when the partitions do not cover the ring (a catalog no leader commits)."""
        ring = ring_of(catalog)
        # A bound method: one call on the hot path instead of two.
        self.locate = ring.locate
        self._ranges = tuple((partition, *ring.range_of(partition)) for partition in ring.ids)
        # Of data partitions.
        self.count = len(ring.ids)
        self.version = catalog.version
        # For each partition that was split from another, that one.
        self.parents: Mapping[int, int] = {one.id: one.parent for one in catalog.partitions if one.parent}
        self.founding_count = self.count - len(self.parents)
        # For each data partition, how many children it has, as Operation.splits states it. Parents come first.
        children = Counter(self.parents.values())
        self.splits: Mapping[int, int] = {partition: children[partition] for partition in sorted(ring.ids)}
        # What a command said; None: nothing, and cluster.yaml holds.
        self._replica_delay_ms = told(catalog, "replica_delay_ms")
        self.replicas: Mapping[int, tuple[str, ...]] = {one.id: tuple(one.replicas) for one in catalog.partitions}
        self.preferred_leaders: Mapping[int, str] = {one.id: one.preferred_leader for one in catalog.partitions}
        self.azs: Mapping[str, str] = {node.id: node.az for node in catalog.nodes}
        self.addresses: Mapping[str, str] = {node.id: node.address for node in catalog.nodes}
        holders = {node_id for replicas in self.replicas.values() for node_id in replicas}
        # Only the nodes that hold replicas: one that has just joined or is drained cannot serve anything.
        self._holder_azs: Mapping[str, str] = {node_id: az for node_id, az in self.azs.items() if node_id in holders}

    def is_majority(self, node_ids: Iterable[str]) -> bool:
        """Whether these nodes hold replicas in most of the AZs that have any."""
        azs = self._holder_azs
        return 2 * len({azs[node_id] for node_id in node_ids if node_id in azs}) > len(set(azs.values()))

    @property
    def holds_followers(self) -> bool:
        """Whether followers are held back for one stale read, so that all others are to go to the leaders."""
        return self._replica_delay_ms == HELD_MS

    def delays_replicas(self, setting_ms: int) -> bool:
        """Whether followers are to be stale, given what cluster.yaml says."""
        return 0 < (setting_ms if self._replica_delay_ms is None else self._replica_delay_ms) < HELD_MS

    def slices(self, start: bytes, end: bytes) -> list[RangeSlice]:
        """The key range from `start` to `end` (exclusive, b"": no end) cut at partition boundaries, in ring order.

        Empty when the range is. A range that begins or ends within a partition gets only that part of it.
        """
        found = []
        for partition, first, limit in self._ranges:
            low = max(start, first)
            high = end if limit is None or (end and end < limit) else limit
            if not high or low < high:
                found.append(RangeSlice(partition, low, high))
        return found


def read_order(partition: int, replicas: tuple[str, ...], azs: Mapping[str, str], own_az: str) -> tuple[str, ...]:
    """Replicas in the order an eventual read prefers them: own AZ first, the others turned by partition.

    Turned, so that a router in an AZ without replicas spreads its reads instead of sending all to the first node.
    """
    near = [node for node in replicas if azs.get(node) == own_az]
    far = [node for node in replicas if azs.get(node) != own_az]
    offset = partition % len(far) if far else 0
    return (*near, *far[offset:], *far[:offset])
