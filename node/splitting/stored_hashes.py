"""Samples the hashes that a partition stores, weighted by size. Pure.

A large partition is estimated from the first and last keys of its table files. A small partition is counted row by row,
because most of it may be in a memtable, which exposes no key range.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from node.storage import keyspace
from node.storage.replica_sizes import Span
from topology.base.ring import HASH_BYTES
from topology.placement.split_policy import Sample

SAMPLES_PER_SPAN: Final = 16
SAMPLES_MAX: Final = 2048


def samples_of_spans(spans: Iterable[Span]) -> Iterator[Sample]:
    """Yield evenly spaced samples for each span. For a file with only one item collection, all have the same hash."""
    for first, end, size_bytes in spans:
        for place in range(SAMPLES_PER_SPAN):
            number = first + (end - first) * (2 * place + 1) // (2 * SAMPLES_PER_SPAN)
            yield number.to_bytes(HASH_BYTES, "big"), size_bytes / SAMPLES_PER_SPAN


class RowCount:
    """Adds up the sizes of rows, and samples their hashes at regular byte intervals."""

    def __init__(self) -> None:
        self.size_bytes = 0
        self._step_bytes = 64
        self._hashes: list[bytes] = []

    def add(self, stored_key: bytes, value: bytes) -> None:
        self.size_bytes += len(stored_key) + len(value)
        while (len(self._hashes) + 1) * self._step_bytes <= self.size_bytes:
            self._hashes.append(stored_key[keyspace.ITEM_HEAD_BYTES :][:HASH_BYTES])
            if len(self._hashes) == SAMPLES_MAX:
                self._hashes, self._step_bytes = self._hashes[1::2], 2 * self._step_bytes

    def samples(self) -> list[Sample]:
        return [(ring_hash, float(self._step_bytes)) for ring_hash in self._hashes]
