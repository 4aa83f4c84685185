"""Decides which partitions a Scan page reads and with what limits, and merges their results. Does no I/O.

The page is identical to that of a sequential scan of the ring, so no entry is skipped or returned twice. A result is
merged only after all earlier ones. If it does not fit in the rest of the page, it is discarded and read again with the
exact remaining limits.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from dynamo.keys import PARTITION_HASH_BYTES
from router.limits import SCAN_PARTITIONS_AT_ONCE_MAX
from router.operations.range_pages import Page
from router.routing.partition_map import RangeSlice
from wire import data_pb2

_RING_END = 1 << (8 * PARTITION_HASH_BYTES)


class SliceRead(NamedTuple):
    """A read of the slice at `position`, with the limits that remained in the page when it was sent."""

    position: int
    limit: int  # in entries; 0 means no limit
    bytes_max: int
    # The number of times the range had been resliced when the read was sent. Identifies obsolete reads.
    recuts: int = 0


class ScanMerge:
    """Builds a page from one or more slices. It ends at `limit` entries (0 means no limit) or at `bytes_max`."""

    def __init__(self, slices: Sequence[RangeSlice], limit: int, bytes_max: int) -> None:
        self.page = Page()
        self.ended = False
        self.slices = slices
        self._spans = [_span(part) for part in slices]
        self._recuts = 0
        self._limit = limit
        self._bytes_max = bytes_max
        self._head = 0
        self._width = 1
        self._in_flight: set[int] = set()
        self._held: dict[int, tuple[SliceRead, data_pb2.Result]] = {}

    def begin(self) -> list[SliceRead]:
        return [self._start_read(0)]

    def received(self, read: SliceRead, result: data_pb2.Result) -> list[SliceRead]:
        """Merge a result and return the reads to send next. Once `ended` is true, further results are ignored."""
        if self._is_obsolete(read):
            return []
        self._in_flight.discard(read.position)
        self._held[read.position] = (read, result)
        while (held := self._held.pop(self._head, None)) is not None:
            if not self._fits(*held):
                # This slice will fill the page, so the results of later slices are not needed.
                self._held.clear()
                return [self._start_read(self._head)]
            if self._merge(held[1]):
                return []
        return [] if self._in_flight else self._next_reads()

    def moved(self, read: SliceRead, cut: Callable[[bytes, bytes], list[RangeSlice]]) -> list[SliceRead]:
        """Handle a split: use `cut` to slice the rest of the key range anew, and return the reads to send next."""
        if self._is_obsolete(read):
            return []
        self.slices = [*self.slices[: self._head], *cut(self.slices[self._head].start, self.slices[-1].end)]
        self._spans = [_span(part) for part in self.slices]
        # Positions have changed, so results that are held or in flight cannot be used.
        self._recuts += 1
        self._in_flight.clear()
        self._held.clear()
        return [self._start_read(self._head)]

    def _is_obsolete(self, read: SliceRead) -> bool:
        return self.ended or read.recuts != self._recuts

    def _remaining(self) -> tuple[int, int]:
        limit_left = self._limit - self.page.scanned if self._limit else 0
        return limit_left, max(1, self._bytes_max - self.page.stored_bytes)

    def _start_read(self, position: int) -> SliceRead:
        self._in_flight.add(position)
        return SliceRead(position, *self._remaining(), self._recuts)

    def _fits(self, read: SliceRead, result: data_pb2.Result) -> bool:
        limit_left, bytes_left = self._remaining()
        if (read.limit, read.bytes_max) == (limit_left, bytes_left):
            return True
        within_limit = not limit_left or result.scanned < limit_left
        return not result.last_key and within_limit and result.bytes_read - result.packing_bytes < bytes_left

    def _merge(self, result: data_pb2.Result) -> bool:
        """Append the next slice's result to the page, and return whether the page is complete."""
        self.page.add(result)
        self._head += 1
        self.ended = bool(result.last_key) or self._head == len(self._spans)
        if self.ended:
            self._held.clear()
        return self.ended

    def _next_reads(self) -> list[SliceRead]:
        """Return enough parallel reads to fill the page, assuming that the rest of the ring is equally dense."""
        left = len(self._spans) - self._head
        self._width = max(1, min(self._estimate(), left, SCAN_PARTITIONS_AT_ONCE_MAX))
        return [self._start_read(position) for position in range(self._head, self._head + self._width)]

    def _estimate(self) -> int:
        page = self.page
        if not page.scanned:
            return 2 * self._width
        limit_left, bytes_left = self._remaining()
        read_span = sum(self._spans[: self._head])
        spans = [bytes_left * read_span // max(1, page.stored_bytes)]
        if limit_left:
            spans.append(limit_left * read_span // page.scanned)
        span_left = min(spans)
        width = 0
        for span in self._spans[self._head :]:
            span_left -= span
            if span_left < 0:
                break
            width += 1
        return width


def _span(part: RangeSlice) -> int:
    """Return a slice's width on the ring, at least 1. Hashes are uniform, so this approximates its share of entries."""
    start = int.from_bytes(part.start[:PARTITION_HASH_BYTES].ljust(PARTITION_HASH_BYTES, b"\x00"), "big")
    end = part.end[:PARTITION_HASH_BYTES].ljust(PARTITION_HASH_BYTES, b"\x00")
    return max(1, (int.from_bytes(end, "big") if part.end else _RING_END) - start)
