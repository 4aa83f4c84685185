"""Keeps the entries of vector indexes in memory, in blocks that a search can score without reading the store.

A block holds all entries of one key range of one replica. Any change in the range discards the block, even while a
search is still filling it. Invariant: a cached block equals a scan of its range. Only the event loop changes the cache,
and the entries of a filled block never change.
"""

from bisect import bisect_left, bisect_right
from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Any, Final
from weakref import WeakSet

from node.storage import keyspace
from wire import log_pb2

# A block that was used this recently is not evicted. Otherwise, a search of an index that is larger than the cache
# would evict each block shortly before it is needed.
IDLE_S_MIN = 10.0
# Memory beyond the entries' own bytes. The first figure is generous, because it also bounds the number of blocks.
_BLOCK_OVERHEAD_BYTES: Final = 4096
_ENTRY_OVERHEAD_BYTES: Final = 64

_start_of: Final = attrgetter("start")
_end_of: Final = attrgetter("end")


@dataclass(eq=False, slots=True, weakref_slot=True)
class Block:
    """The entries with logical keys in [start, end), in key order."""

    start: bytes
    end: bytes
    # The JSON of each entry's attributes, and the packed vectors of all entries.
    attributes: list[bytes] = field(default_factory=list)
    vectors: bytes = b""
    # The total length of `attributes`, and the entries' size by DynamoDB's rules.
    attribute_bytes: int = 0
    bytes_read: int = 0
    # The vectors' squared lengths, which node.evaluation.vector_scores computes when it first needs them.
    squares: Any = None
    # A small block is merged into its predecessor when that is read again, so that inserts do not fragment a range.
    is_small: bool = False
    used_s: float = 0.0

    @property
    def size_bytes(self) -> int:
        overhead = _BLOCK_OVERHEAD_BYTES + _ENTRY_OVERHEAD_BYTES * len(self.attributes)
        return overhead + len(self.vectors) + self.attribute_bytes


class VectorCache:
    """Bounds the memory of all blocks on a node, and evicts those that have been idle for longest."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self.size_bytes = 0
        # The owner and size of each block, least recently used first.
        self._blocks: OrderedDict[Block, tuple[ReplicaBlocks, int]] = OrderedDict()

    def admit(self, owner: ReplicaBlocks, block: Block, now_s: float) -> bool:
        """Account for a new block. Return False if there is no room for it."""
        size = block.size_bytes
        while self.size_bytes + size > self._bytes_max:
            oldest = next(iter(self._blocks), None)
            if oldest is None or now_s - oldest.used_s < IDLE_S_MIN:
                return False
            self._blocks[oldest][0].evict(oldest.start, oldest.end)
        self._blocks[block], block.used_s = (owner, size), now_s
        self.size_bytes += size
        return True

    def touch(self, block: Block, now_s: float) -> None:
        self._blocks.move_to_end(block)
        block.used_s = now_s

    def release(self, block: Block) -> None:
        self.size_bytes -= self._blocks.pop(block)[1]


class ReplicaBlocks:
    """The cached blocks of one replica. Its state (node.machine.state) reports every change to an index here."""

    def __init__(self) -> None:
        # In key order. No two overlap, and none has an empty range.
        self.blocks: list[Block] = []
        # The blocks that searches are filling, and whose ranges have not changed. A search may abandon its block.
        self._filling: WeakSet[Block] = WeakSet()
        self._cache = VectorCache(0)
        # Whether the store's batch has changes that a scan cannot see yet.
        self.has_unwritten = False

    def find(self, start: bytes, end: bytes, now_s: float) -> Block | None:
        """Return the block that starts at `start`, if a page of a search that ends at `end` can consist of it."""
        for block in self.blocks[self._count_before(start) : self._count_before(start + b"\x00")]:
            if block.end == end or (block.end < end and _can_end_page(block.end)):
                self._cache.touch(block, now_s)
                return block
        return None

    def begin(self, start: bytes, end: bytes) -> Block:
        """Return an empty block to fill, which extends from `start` to the next large block, or else to `end`."""
        following = self.blocks[self._count_before(start + b"\x00") : self._count_before(end)]
        starts = (block.start for block in following if not block.is_small and _can_end_page(block.start))
        block = Block(start, next(starts, end))
        if start < end and not self.has_unwritten:
            self._filling.add(block)
        return block

    def keep(self, block: Block, cache: VectorCache, now_s: float) -> None:
        """Keep a filled block in the node's `cache`, if its range has not changed since `begin` and there is room."""
        if block in self._filling:
            self._filling.remove(block)
            self.evict(block.start, block.end)
            self._cache = cache
            if cache.admit(self, block, now_s):
                self.blocks.insert(self._count_before(block.start), block)

    def note_feeds(self, feeds: Iterable[log_pb2.IndexFeed]) -> None:
        """Report the index changes that have been added to the store's batch."""
        for feed in feeds:
            self.has_unwritten = True
            for change in feed.index_changes if self.blocks or self._filling else ():
                key = keyspace.item_key(change.index_id, change.key)
                self.note_change(key, key + b"\x00")

    def note_change(self, start: bytes = b"", end: bytes = keyspace.STREAMS) -> None:
        """Report that the store's batch changes rows in [start, end). The default range covers all indexes."""
        self.has_unwritten = True
        self._filling -= [block for block in self._filling if block.start < end and start < block.end]
        self.evict(start, end)

    def evict(self, start: bytes, end: bytes) -> None:
        """Remove the blocks that overlap [start, end)."""
        first, last = bisect_right(self.blocks, start, key=_end_of), self._count_before(end)
        for block in self.blocks[first:last]:
            self._cache.release(block)
        del self.blocks[first:last]

    def _count_before(self, key: bytes) -> int:
        return bisect_left(self.blocks, key, key=_start_of)


def _can_end_page(key: bytes) -> bool:
    """Whether a page can end before `key`. A page reports its last key, and the router appends a zero byte to it."""
    return key.endswith(b"\x00")
