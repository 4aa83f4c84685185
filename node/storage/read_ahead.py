"""Reads the parts of the table files that a scan is about to need into the page cache. It runs in threads.

rocksdict's iterators hold the interpreter lock while they wait for the disk, so a scan in a thread would still stop the
event loop. Plain file reads release the lock. The bytes are discarded, and only RocksDB interprets the rows.
"""

import mmap
import os
import re
from bisect import bisect_left
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from operator import attrgetter
from pathlib import Path
from typing import Final, NamedTuple

from node.storage.table_index import TableIndex, read_index
from replication.ports import Family, Miss

# Loading this miss reads from the disk, whatever is cached. No row has an empty key.
DISK_PROBE: Final = Miss(Family.DATA, b"")
# Above every stored key, since keys start with a group id.
_LAST_KEY: Final = b"\xff" * 32
# A load reads at most this many chunks of each sorted run, in the direction of the scan.
_CHUNKS_MAX: Final = 8
# If a family fits into the block cache, a load also reads this many chunks on each side, so that few loads cover it.
_CHUNKS_AROUND: Final = 16
# The index of a file of 64 MiB takes about 200 KB.
_INDEXES_MAX: Final = 256
_READ_BYTES_MAX: Final = 1024 * 1024
# A line of the property `rocksdb.sstables`: the file's number, its size, and its last key.
_FILE_LINE: Final = re.compile(r"^ (\d+):(\d+)\[.* \.\. '([0-9A-F]*)'", re.MULTILINE)


class _File(NamedTuple):
    path: Path
    size_bytes: int
    last_key: bytes


class _Files(NamedTuple):
    """The table files of a family. A sorted run is a file of level 0, or all files of another level."""

    version: str
    runs: list[list[_File]]
    size_bytes: int


class Loaded(NamedTuple):
    """A range of keys that can now be scanned without the disk, and the number of bytes that were read for it."""

    start: bytes
    end: bytes
    size_bytes: int


class ReadAhead:
    def __init__(self, folder: Path, property_text: Callable[[Family, str], str], cache_bytes: int) -> None:
        self._folder = folder
        self._property_text = property_text
        self._cache_bytes = cache_bytes
        self._files: dict[Family, _Files] = {}
        self._index_of: Callable[[Path], TableIndex] = lru_cache(_INDEXES_MAX)(read_index)

    def load(self, miss: Miss) -> Loaded:
        """Read ahead from where the scan stands. The returned range includes at least the scan's next key."""
        files = self._files_of(miss.family)
        around = _CHUNKS_AROUND if files.size_bytes <= self._cache_bytes else 0
        start, end, size_bytes = b"", max(_LAST_KEY, miss.end), 0
        for run in files.runs:
            at = min(bisect_left(run, miss.position, key=attrgetter("last_key")), len(run) - 1)
            if at:
                start = max(start, run[at - 1].last_key)
            if at < len(run) - 1:
                end = min(end, run[at].last_key + b"\0")
            # A compaction may have just deleted the file. If it is damaged, the scan itself reports that.
            with suppress(OSError, ValueError):
                part = self._load_file(run, at, miss, around)
                start, end, size_bytes = max(start, part.start), min(end, part.end), size_bytes + part.size_bytes
        return Loaded(start, end, size_bytes)

    def probe(self) -> None:
        """Read one page of a table file, if there is one. On Linux, the read bypasses the page cache."""
        if not (runs := self._files_of(DISK_PROBE.family).runs):
            return
        # A compaction may have just deleted the file. Direct I/O needs an aligned buffer, which mmap provides.
        with suppress(OSError), mmap.mmap(-1, mmap.PAGESIZE) as page:
            descriptor = os.open(runs[-1][0].path, os.O_RDONLY | getattr(os, "O_DIRECT", 0))
            try:
                os.readv(descriptor, [page])
            finally:
                os.close(descriptor)

    def _files_of(self, family: Family) -> _Files:
        version, files = self._property_text(family, "current-super-version-number"), self._files.get(family)
        if files is None or files.version != version:
            level_0, *others = [
                [
                    _File(self._folder / f"{number:0>6}.sst", int(size), bytes.fromhex(last_key))
                    for number, size, last_key in _FILE_LINE.findall(level)
                ]
                for level in self._property_text(family, "sstables").split("--- level")[1:]
            ]
            runs = [[file] for file in level_0] + [level for level in others if level]
            files = self._files[family] = _Files(version, runs, sum(file.size_bytes for run in runs for file in run))
        return files

    def _load_file(self, run: list[_File], at: int, miss: Miss, around: int) -> Loaded:
        separators = self._index_of(run[at].path).separators
        first, last = bisect_left(separators, miss.key), bisect_left(separators, miss.end)
        if miss.backward:
            first = max(first, last - _CHUNKS_MAX + 1)
        else:
            last = min(last, first + _CHUNKS_MAX - 1)
        first, last = max(0, first - around), min(len(separators), last + around)
        # An iterator looks at one row beyond its range. That row may be in the next chunk, or in the next file.
        size_bytes = self._read(run[at], slice(max(0, first - 1), last + 3))
        if first == 0 and at > 0:
            size_bytes += self._read(run[at - 1], slice(-2, None))
        if last == len(separators) and at < len(run) - 1:
            size_bytes += self._read(run[at + 1], slice(2))
        end = separators[last] + b"\0" if last < len(separators) else max(_LAST_KEY, miss.end)
        return Loaded(separators[first - 1] if first else b"", end, size_bytes)

    def _read(self, file: _File, boundaries: slice) -> int:
        """Read the chunks between these boundaries of the file's index, and return their size."""
        offsets = self._index_of(file.path).offsets[boundaries]
        # No file stays open, because that would keep the space of a file that a compaction deletes.
        descriptor = os.open(file.path, os.O_RDONLY)
        try:
            for offset in range(offsets[0], offsets[-1], _READ_BYTES_MAX):
                os.pread(descriptor, min(_READ_BYTES_MAX, offsets[-1] - offset), offset)
        finally:
            os.close(descriptor)
        return offsets[-1] - offsets[0]
