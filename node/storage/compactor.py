"""Runs manual RocksDB compactions in short steps, each only if its output fits on the disk.

Invariant: a compaction may use the disk's reserve (node.base.disk_space), and needs space only for what it writes. It
can therefore free space while other jobs are waiting for space.
"""

import asyncio
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from typing import Final

from node.base.disk_space import COMPACTION_BYTES_MAX, MIB, RETRY_S, DiskSpace, Gauge, file_system_of
from node.storage.replica_sizes import files_of
from node.storage.rocks import RocksStore
from replication.ports import Family
from runtime.files import free_bytes, total_bytes

# Steps are small because a stopping node waits for the running step. An open scan pins the replaced files.
STEP_BYTES: Final = 256 * MIB
# Extra space for the manifest, the next log file and the writes that arrive during a step.
MARGIN_BYTES: Final = 4 * MIB
# An upper bound on what a table file stores per row besides the key and value.
_ROW_OVERHEAD_BYTES: Final = 32
# If a family's live rows do not fit, wait this many times the duration of the measurement before measuring again.
_MEASURE_PAUSE: Final = 50


def table_bytes(store: RocksStore, *families: Family) -> int:
    """Return the size of the SST files of the given column families, or of all if none is given."""
    return sum(int(store.property_text(one, "live-sst-files-size") or 0) for one in families or Family)


def memtable_bytes(store: RocksStore) -> int:
    """Return the size of the memtables, but no more than the bytes written so far.

    The cap is needed because RocksDB reports 1 MiB as soon as a memtable has one row.
    """
    counted_bytes = sum(int(store.property_text(one, "cur-size-all-mem-tables") or 0) for one in Family)
    return min(counted_bytes, store.written_bytes)


def gauge_of(store: RocksStore, folder: Path) -> Gauge:
    return Gauge(
        file_system_of(folder),
        lambda: free_bytes(folder),
        lambda: max(table_bytes(store, family) for family in Family),
        lambda: memtable_bytes(store),
        lambda: total_bytes(folder),
    )


def step_ranges(store: RocksStore, family: Family, start: bytes, end: bytes, step_bytes: int) -> list[bytes]:
    """Return boundary keys that divide [start, end] into ranges of about `step_bytes` of SST files each."""
    keys, size_bytes = [start], 0
    for file in sorted(files_of(store, family, store.table_files())):
        if keys[-1] < file.first_key < end and size_bytes >= step_bytes:
            keys.append(file.first_key)
            size_bytes = 0
        size_bytes += file.size_bytes if file.last_key >= start else 0
    return [*keys, end]


def _live_bytes(store: RocksStore, family: Family, limit_bytes: int) -> int | None:
    """The size of the rows that are not deleted, or None if it exceeds the limit. Blocks."""
    size_bytes = 0
    for key, value in store.freeze(family)(b"", b"\xff"):
        size_bytes += len(key) + len(value) + _ROW_OVERHEAD_BYTES
        if size_bytes > limit_bytes:
            return None
    return size_bytes


class Compactor:
    def __init__(
        self, store: RocksStore, space: DiskSpace, monotonic: Callable[[], float], step_bytes: int = STEP_BYTES
    ) -> None:
        self._store = store
        self._space = space
        self._monotonic = monotonic
        self._step_bytes = step_bytes
        # Two steps must not count on the same free space.
        self._one_step = asyncio.Lock()
        self._measure_at = dict.fromkeys(Family, 0.0)

    async def flush(self, job: str) -> None:
        """Flush all families, waiting for space if necessary."""
        await self._space.wait(job, self._flush_bytes())
        await asyncio.to_thread(self._store.flush_all)

    async def compact(self, family: Family, job: str) -> None:
        """Rewrite a whole family, waiting for space if necessary. Raises StoreError."""
        for start, end in pairwise(step_ranges(self._store, family, b"", b"\xff", self._step_bytes)):
            while not self._space.admit(job, await self._step(family, start, end, rewrites_all=True)):  # noqa: ASYNC110
                await asyncio.sleep(RETRY_S)

    async def try_compact(
        self, family: Family, start: bytes = b"", end: bytes = b"\xff", *, rewrites_all: bool = True
    ) -> bool:
        """Compact a range in steps. Return False if it stopped for lack of disk space. Raises StoreError."""
        for first, last in pairwise(step_ranges(self._store, family, start, end, self._step_bytes)):
            if await self._step(family, first, last, rewrites_all=rewrites_all):
                return False
        return True

    async def _step(self, family: Family, start: bytes, end: bytes, *, rewrites_all: bool) -> str:
        """Compact a range and return "", or return the disk shortage that prevents the compaction."""
        async with self._one_step:
            output_bytes = await self._output_bytes(family)
            if not (shortage := self._space.shortage(self._flush_bytes() + output_bytes)):
                await asyncio.to_thread(self._store.compact, family, start, end, rewrites_all=rewrites_all)
            return shortage

    def _flush_bytes(self) -> int:
        return memtable_bytes(self._store) + MARGIN_BYTES

    async def _output_bytes(self, family: Family) -> int:
        """Estimate the most bytes that one compaction step can write.

        New SST files span all keys, so any step may have to rewrite every file.
        """
        input_bytes = min(table_bytes(self._store, family), COMPACTION_BYTES_MAX)
        available_bytes, began_at = self._space.share_bytes() - self._flush_bytes(), self._monotonic()
        if not 0 < available_bytes < input_bytes or began_at < self._measure_at[family]:
            return input_bytes
        # The files may consist mostly of a deleted table, which RocksDB's statistics do not show.
        live_bytes = await asyncio.to_thread(_live_bytes, self._store, family, min(available_bytes, STEP_BYTES))
        if live_bytes is None:
            self._measure_at[family] = began_at + _MEASURE_PAUSE * (self._monotonic() - began_at)
        return input_bytes if live_bytes is None else live_bytes
