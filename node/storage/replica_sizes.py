"""Estimates the size of each replica from the store's list of table files, without reading any data.

Used to limit how much data a node receives, for the progress of moves, and for splits. Invariant: every byte counts for
at most one partition, even if several keep their rows under one prefix.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, Protocol

from node.storage import keyspace
from replication.ports import Family
from runtime.files import UNLIMITED_BYTES
from topology.base.ring import HASH_BYTES, RING_SIZE

_HEAD: Final = keyspace.ITEM_HEAD_BYTES
_PREFIX: Final = keyspace.PREFIX_BYTES


class Share(NamedTuple):
    """The location of a partition's rows: their key prefix, and the partition's hash range as integers."""

    rows_prefix: bytes
    first: int
    end: int

    @staticmethod
    def of(rows_prefix: bytes, first_hash: bytes, end: bytes) -> Share:
        """Build a Share from hashes in bytes. An empty `end` is the end of the ring."""
        return Share(rows_prefix, int.from_bytes(first_hash, "big"), int.from_bytes(end, "big") or RING_SIZE)


class Span(NamedTuple):
    """Bytes that are assumed to be spread evenly over a range of hashes."""

    first: int
    end: int
    size_bytes: int


@dataclass(slots=True)
class Size:
    # `keys` and `stored_bytes` include stream records. `stored_bytes` is the compressed size in SST files.
    keys: int = 0
    stored_bytes: int = 0
    # The items and index entries in table files.
    spans: list[Span] = field(default_factory=list)
    # The partition's share of the memtables, which also hold overwritten versions.
    memtable_bytes: int = 0

    @property
    def row_bytes(self) -> int:
        """The estimated size of the items and index entries."""
        return sum(span.size_bytes for span in self.spans) + self.memtable_bytes


class Disk(NamedTuple):
    """Functions that measure a node's disk. The defaults describe an empty disk of unlimited size."""

    # Returns the sizes of the given groups. It must be given all data groups of the node.
    sizes: Callable[[Mapping[int, Share]], dict[int, Size]] = lambda _: {}
    free_bytes: Callable[[], int] = lambda: UNLIMITED_BYTES


NO_DISK: Final = Disk()


class FileStore(Protocol):
    """The part of node.storage.rocks.RocksStore that describes its files."""

    def table_files(self) -> list[dict[str, Any]]: ...

    def property_text(self, family: Family, name: str) -> str: ...


class TableFile(NamedTuple):
    first_key: bytes
    last_key: bytes
    keys: int
    size_bytes: int


def files_of(store: FileStore, family: Family, described: list[dict[str, Any]]) -> Iterator[TableFile]:
    numbers = re.findall(r"^ (\d+):", store.property_text(family, "sstables"), re.MULTILINE)
    names = {f"/{int(number):06d}.sst" for number in numbers}
    for file in described:
        if file["name"] in names and file["start_key"] and file["end_key"]:
            yield TableFile(
                file["start_key"], file["end_key"], file["num_entries"] - file["num_deletions"], file["size"]
            )


def _hash_in(key: bytes) -> int:
    return int.from_bytes(key[_HEAD : _HEAD + HASH_BYTES].ljust(HASH_BYTES, b"\0"), "big")


def _by_width(shares: Mapping[int, Share]) -> Iterator[tuple[int, int, int, float]]:
    total = sum(share.end - share.first for share in shares.values())
    for group_id, share in shares.items():
        yield group_id, share.first, share.end, (share.end - share.first) / total


def _parts(file: TableFile, shares: Mapping[int, Share]) -> Iterator[tuple[int, int, int, float]]:
    """Yield (group id, first hash, end hash, fraction of the file) for each group that may have rows in `file`."""
    low, high = file.first_key[:_PREFIX], file.last_key[:_PREFIX]
    sharing = {group_id: share for group_id, share in shares.items() if low <= share.rows_prefix <= high}
    if file.first_key[:_HEAD] != file.last_key[:_HEAD] or file.first_key[_PREFIX:_HEAD] == keyspace.OWN_RECORDS:
        yield from _by_width(sharing)
        return
    # Within one table, rows are in the order of their hashes.
    file_first, file_end = _hash_in(file.first_key), _hash_in(file.last_key) + 1
    for group_id, share in sharing.items():
        first, end = max(file_first, share.first), min(file_end, share.end)
        if first < end:
            yield group_id, first, end, (end - first) / (file_end - file_first)


def estimate(store: FileStore, shares: Mapping[int, Share]) -> dict[int, Size]:
    """Estimate each group's size. OUTBOX is excluded, because its short-lived rows stay in files after deletion."""
    sizes, described = {group_id: Size() for group_id in shares}, store.table_files()
    for file in files_of(store, Family.DATA, described):
        for group_id, first, end, fraction in _parts(file, shares):
            size, size_bytes = sizes[group_id], round(file.size_bytes * fraction)
            size.keys += round(file.keys * fraction)
            size.stored_bytes += size_bytes
            size.spans.append(Span(first, end, size_bytes))
    ranges = {group_id: keyspace.group_range(group_id) for group_id in shares}
    for file in files_of(store, Family.HISTORY, described):
        sharing = [one for one, (start, end) in ranges.items() if file.first_key < end and file.last_key >= start]
        for group_id in sharing:
            sizes[group_id].keys += file.keys // len(sharing)
            sizes[group_id].stored_bytes += file.size_bytes // len(sharing)
    keys = sum(
        int(store.property_text(one, "num-entries-active-mem-table") or 0) for one in (Family.DATA, Family.HISTORY)
    )
    memtable_bytes = int(store.property_text(Family.DATA, "cur-size-all-mem-tables") or 0)
    for group_id, _, _, fraction in _by_width(shares):
        sizes[group_id].keys += round(keys * fraction)
        sizes[group_id].memtable_bytes = round(memtable_bytes * fraction)
    return sizes
