"""Estimates the size of each replica from the store's list of table files, without reading any data.

Used to limit how much data a node receives, and for the progress of moves.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple, Protocol

from node.disk_space import UNLIMITED_BYTES
from node.storage import keyspace
from replication.ports import Family


class Size(NamedTuple):
    keys: int = 0
    # After compression.
    stored_bytes: int = 0


class Disk(NamedTuple):
    """What a node can find out about its disk. The defaults describe an empty one without a limit."""

    # The sizes of the given groups.
    sizes: Callable[[Sequence[int]], dict[int, Size]] = lambda _: {}
    free_bytes: Callable[[], int] = lambda: UNLIMITED_BYTES


NO_DISK: Final = Disk()


class FileStore(Protocol):
    """The part of node.storage.rocks.RocksStore that describes its files."""

    def table_files(self) -> list[dict[str, Any]]: ...

    def property_text(self, family: Family, name: str) -> str: ...


def _files(store: FileStore) -> Iterator[tuple[bytes, bytes, Size]]:
    """The first key, last key and size of each table file and memtable that holds items or stream records."""
    numbers: set[int] = set()
    # Most rows of the outbox are deleted within seconds, but would still be counted.
    for family in (Family.DATA, Family.HISTORY):
        numbers.update(map(int, re.findall(r"^ (\d+):", store.property_text(family, "sstables"), re.MULTILINE)))
        yield b"", b"\xff", Size(keys=int(store.property_text(family, "num-entries-active-mem-table") or 0))
    names = {f"/{number:06d}.sst" for number in numbers}
    for file in store.table_files():
        if file["name"] in names and file["start_key"] and file["end_key"]:
            yield file["start_key"], file["end_key"], Size(file["num_entries"] - file["num_deletions"], file["size"])


def estimate(store: FileStore, groups: Sequence[int]) -> dict[int, Size]:
    """Divide each file equally among the groups whose keys it may contain."""
    sizes = dict.fromkeys(groups, Size())
    ranges = {group_id: keyspace.group_range(group_id) for group_id in groups}
    for first, last, size in _files(store):
        sharing = [group_id for group_id, (start, end) in ranges.items() if first < end and last >= start]
        for group_id in sharing:
            keys, stored_bytes = sizes[group_id]
            sizes[group_id] = Size(keys + size.keys // len(sharing), stored_bytes + size.stored_bytes // len(sharing))
    return sizes
