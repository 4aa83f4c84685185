"""Opens a store's files through symlinks, so that inspecting it changes nothing, and finds the holder of its lock.

Invariant: the store's directory is only read. Whatever RocksDB or rocksdict writes (a configuration, a log or a
repaired manifest) goes into a temporary directory, and is deleted with the links.
"""

import os
import shutil
import tempfile
from pathlib import Path

from node.storage.errors import StoreError
from node.storage.sync_mark import kept_logs
from runtime.system.files import locking_process

_LOCK = "LOCK"
# The files that make up a database. The others (LOCK, LOG, SYNCED and markers) would be written to, or hold no data.
_PATTERNS = ("CURRENT", "IDENTITY", "MANIFEST-*", "OPTIONS-*", "*.sst", "*.log")
_CONFIGURATION = "rocksdict-config.json"


class LinkedFolder:
    """A temporary directory with symlinks to the data files of a store. The caller must close it."""

    def __init__(self, store: Path) -> None:
        """Raises StoreError if the directory contains no store."""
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
        """Link the log files that were kept when a node found the store damaged. Returns False if there are none."""
        logs = kept_logs(self._store)
        for log in logs:
            link = self.path / log.name
            link.unlink(missing_ok=True)
            link.symlink_to(log)
        return bool(logs)

    def with_real_paths(self, text: str) -> str:
        """Replace the temporary directory in a RocksDB message with the store's real directory."""
        return text.replace(str(self.path), str(self._store))

    def close(self) -> None:
        shutil.rmtree(self.path, ignore_errors=True)


def lock_holder(store: Path) -> int | None:
    """Return the pid of the process that has the store open. 0 if that process is not visible, None if there is none.

    This only queries the lock. Taking the lock even briefly could keep a node from starting.
    """
    try:
        handle = os.open(store / _LOCK, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return None
    try:
        return locking_process(handle)
    finally:
        os.close(handle)
