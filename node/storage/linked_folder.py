"""A store's files under other names, so that reading it changes nothing where it lies; and who holds a store.

Used by node.storage.rocks.RocksView and by whoever looks at a stopped node's folder. Invariant: the folder itself is
only read: what RocksDB or rocksdict write meanwhile (a configuration, a log, a repaired manifest) is written beside the
links and goes with them.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path

from node.storage.errors import StoreError
from node.storage.sync_mark import kept_logs
from runtime.system.files import locking_process

_LOCK = "LOCK"
# What makes a database; the rest (LOCK, LOG, SYNCED, marks) would be written to, or says nothing about data.
_PATTERNS = ("CURRENT", "IDENTITY", "MANIFEST-*", "OPTIONS-*", "*.sst", "*.log")
_CONFIGURATION = "rocksdict-config.json"


class LinkedFolder:
    """A temporary folder with links to all files of a store; close it."""

    def __init__(self, store: Path) -> None:
        """Raises StoreError when there is no store."""
        self._store = store.resolve()
        files = {path.name: path for pattern in _PATTERNS for path in self._store.glob(pattern)}
        if not any(name.startswith("MANIFEST") or name.endswith((".sst", ".log")) for name in files):
            raise StoreError(f"there is no store in {store}")
        self.path = Path(tempfile.mkdtemp(prefix="trizone-inspect-"))
        for name, path in files.items():
            (self.path / name).symlink_to(path)
        configuration = self._store / _CONFIGURATION
        if configuration.exists():
            shutil.copyfile(configuration, self.path / _CONFIGURATION)

    def use_kept_logs(self) -> bool:
        """Take the log files as they were before a node opened the store and found it damaged; False: none are kept."""
        logs = kept_logs(self._store)
        for log in logs:
            link = self.path / log.name
            link.unlink(missing_ok=True)
            link.symlink_to(log)
        return bool(logs)

    def with_real_paths(self, text: str) -> str:
        """A message of RocksDB with the real folder in it."""
        return text.replace(str(self.path), str(self._store))

    def close(self) -> None:
        """Remove the links and what was written beside them."""
        shutil.rmtree(self.path, ignore_errors=True)


def lock_holder(store: Path) -> int | None:
    """The pid of the process that has the store open (0: one that this process cannot see), or None.

    Only asks: a lock taken for a moment could keep a node from starting.
    """
    try:
        handle = os.open(store / _LOCK, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return None
    try:
        return locking_process(handle)
    finally:
        os.close(handle)
