"""The consistent-hash ring, which maps a 128-bit hash to the partition that owns it.

Routers use it to route operations, and nodes to check the routing. Invariant: the boundaries cover the ring without
gaps or overlaps, and equal boundaries give the same mapping in every process.
"""

from bisect import bisect_right
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

HASH_BYTES: Final = 16
RING_SIZE: Final = 1 << (8 * HASH_BYTES)
# The hard limit on the number of data partitions, and the highest partition id.
PARTITIONS_MAX: Final = 1024


def initial_boundaries(count: int) -> list[bytes]:
    """Divide the ring into `count` equal slices and return the first hash of each. Raises ValueError if count < 1."""
    if count < 1:
        raise ValueError(f"a ring must have at least one partition, not {count}")
    return [(number * RING_SIZE // count).to_bytes(HASH_BYTES, "big") for number in range(count)]


class PartitionRing:
    """Maps hashes to partitions. It is immutable, so a split creates a new ring."""

    __slots__ = ("_boundaries", "_ids")

    def __init__(self, boundaries: Sequence[bytes], ids: Sequence[int]) -> None:
        """`boundaries[i]` is the first hash of partition `ids[i]`. Raises ValueError unless they cover the ring."""
        if not boundaries or len(boundaries) != len(ids):
            raise ValueError(f"{len(boundaries)} boundaries for {len(ids)} partitions")
        if boundaries[0] != bytes(HASH_BYTES):
            raise ValueError("the first partition must begin at hash zero, or low hashes would have no owner")
        if any(len(boundary) != HASH_BYTES for boundary in boundaries):
            raise ValueError(f"a boundary must be {HASH_BYTES} bytes")
        if any(low >= high for low, high in pairwise(boundaries)):
            raise ValueError("boundaries must ascend strictly")
        if len(set(ids)) != len(ids):
            raise ValueError("a partition must own exactly one slice of the ring")
        self._boundaries = tuple(boundaries)
        self._ids = tuple(ids)

    @property
    def ids(self) -> tuple[int, ...]:
        """Partition ids in ring order."""
        return self._ids

    def locate(self, hash16: bytes) -> int:
        """Return the id of the partition that owns a hash. This is a hot path, so hashes are compared as raw bytes."""
        return self._ids[bisect_right(self._boundaries, hash16) - 1]

    def range_of(self, partition: int) -> tuple[bytes, bytes | None]:
        """Return a partition's first hash and exclusive end (None for the last one). Raises ValueError if unknown."""
        position = self._ids.index(partition)
        end = self._boundaries[position + 1] if position + 1 < len(self._boundaries) else None
        return self._boundaries[position], end
