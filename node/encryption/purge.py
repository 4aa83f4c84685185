"""Purges overwritten and deleted data from RocksDB's files while the node keeps serving.

Old keys and values survive in table files until they are compacted, in the unused ends of recycled log files, and in
the manifest, which lists the first and last key of every table file that has ever existed.
"""

import asyncio
import glob
import os
from pathlib import Path
from typing import Final

from node.encryption.upkeep import JOB
from node.storage.compactor import Compactor, table_bytes
from node.storage.errors import StoreError
from node.storage.rocks import MANIFEST_BYTES_MAX, RocksStore
from node.storage.sync_mark import KeptLogs
from replication.ports import Family

_POLL_S: Final = 0.2
# No other META key starts with this.
_FILLER: Final = b"z"


class FilePurger:
    """Implements node.encryption.upkeep.StoreFiles."""

    def __init__(self, store: RocksStore, folder: Path, compactor: Compactor, stall_timeout_s: float = 30.0) -> None:
        """`is_waiting_for_scan` becomes true once a scan has blocked a purge for `stall_timeout_s`."""
        self._store = store
        self._folder = folder
        self._compactor = compactor
        self._stall_timeout_s = stall_timeout_s
        self.is_waiting_for_scan = False

    def old_copies(self) -> list[str]:
        """Return the paths of stores set aside after damage or by `trizone start --rebuild`."""
        patterns = [f"{glob.escape(self._folder.name)}.{reason}-*" for reason in ("damaged", "lost")]
        return sorted(str(path) for pattern in patterns for path in self._folder.parent.glob(pattern))

    async def purge(self) -> None:
        """Remove from all files the data that is obsolete now, and make the live data durable.

        Waits while the disk is short of space. Raises StoreError.
        """
        try:
            await self._purge_tables()
            await self._purge_logs()
            await self._purge_manifest()
            await asyncio.to_thread(self._purge_diagnostics)
        except OSError as error:
            raise StoreError(f"cannot purge the files in {self._folder}: {error}") from error

    def _names(self, pattern: str) -> set[str]:
        return {path.name for path in self._folder.glob(pattern)}

    def _live_tables(self) -> set[str]:
        return {file["name"].lstrip("/") for file in self._store.table_files()}

    async def _flush(self, filler: bytes = _FILLER) -> None:
        """Flush all families and start a new log file. RocksDB does so only after a write, hence the `filler` key."""
        self._store.write_now(Family.META, filler, b"")
        await self._compactor.flush(JOB)
        self._store.write_now(Family.META, filler, None)

    async def _purge_tables(self) -> None:
        await self._flush()
        old = self._live_tables()
        while old & self._live_tables():
            # Compact the smallest family first, because each compaction may free the space that the next one needs.
            for family in sorted(Family, key=lambda one: table_bytes(self._store, one)):
                await self._compactor.compact(family, JOB)
        # A scan in progress, such as that of a backup, keeps the files that it started with.
        obsolete = self._names("[0-9]*.sst") - self._live_tables()
        polls = 0
        while obsolete:
            await asyncio.sleep(_POLL_S)
            obsolete = (obsolete & self._names("[0-9]*.sst")) - self._live_tables()
            polls += 1
            self.is_waiting_for_scan = bool(obsolete) and polls * _POLL_S >= self._stall_timeout_s

    async def _purge_logs(self) -> None:
        """Flush until every recycled log file was reused. When RocksDB leaves a log file, it truncates the old tail."""
        for _ in range(len(self._names("[0-9]*.log")) + 1):
            await self._flush()

    async def _purge_manifest(self) -> None:
        """Force a new manifest by flushing a very long key, which pushes the current manifest past its size limit."""
        old = self._names("MANIFEST-*")
        while old & self._names("MANIFEST-*"):
            await self._flush(_FILLER * MANIFEST_BYTES_MAX)
            await self._compactor.compact(Family.META, JOB)

    def _purge_diagnostics(self) -> None:
        """Delete the saved copies of write-ahead logs and RocksDB's text logs, which can contain item keys."""
        KeptLogs(self._folder).drop()
        for path in self._folder.glob("LOG.old.*"):
            path.unlink(missing_ok=True)
        os.truncate(self._folder / "LOG", 0)
