"""Records in a separate file how far the write-ahead log is synced, so that a truncated log can be detected.

node.storage.rocks updates the mark after each sync, and checks it when the store is opened. Invariant: the mark never
exceeds what a completed sync covers, so a torn tail is never mistaken for damage. The mark itself is synced only on
close, so it may lag after a power loss. Damage that hides only the last seconds of writes then goes undetected.

The file `SYNCED` is `magic(8) sequence(8) crc(4)`, and is overwritten in place with a single write.
"""

import contextlib
import os
import shutil
import struct
import zlib
from pathlib import Path

from runtime.system.files import sync_file

_FILE = "SYNCED"
_MAGIC = b"TRZSYNC1"
_RECORD = struct.Struct("<8sQI")
_LOGS = "logs-before-open"


class SyncedMark:
    """The sync mark of one open store. Raises OSError if the file cannot be opened or written."""

    def __init__(self, folder: Path) -> None:
        self._handle = os.open(folder / _FILE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        # The mark's value when the store was opened, or 0 if nothing is known to be synced.
        self.sequence = _read(os.pread(self._handle, _RECORD.size, 0))

    def note(self, sequence: int) -> None:
        """Record that a completed sync covers all writes up to `sequence`."""
        body = _RECORD.pack(_MAGIC, sequence, 0)[:-4]
        os.pwrite(self._handle, body + struct.pack("<I", zlib.crc32(body)), 0)

    def close(self) -> None:
        """Sync and close the file. Idempotent."""
        if self._handle >= 0:
            # Ignore a failure: the log's sync has then failed too, and a mark that lags is safe.
            with contextlib.suppress(OSError):
                sync_file(self._handle)
            os.close(self._handle)
            self._handle = -1


def synced_sequence(folder: Path) -> int:
    """Read the sync mark in `folder` without opening it for writing. Returns 0 if it is missing or invalid."""
    try:
        return _read((folder / _FILE).read_bytes())
    except FileNotFoundError:
        return 0


def _read(record: bytes) -> int:
    if len(record) != _RECORD.size:
        return 0
    magic, sequence, checksum = _RECORD.unpack(record)
    is_intact = magic == _MAGIC and checksum == zlib.crc32(record[:-4])
    return int(sequence) if is_intact else 0


def log_bytes_in(folder: Path) -> int:
    """Return the size of the write-ahead log files, including those kept for recycling."""
    total = 0
    for log in folder.glob("*.log"):
        with contextlib.suppress(FileNotFoundError):  # a flush may have just deleted the file
            total += log.stat().st_size
    return total


def kept_logs(folder: Path) -> list[Path]:
    """Return the log files that were kept from before a failed attempt to open the store."""
    return sorted((folder / _LOGS).glob("*.log"))


class KeptLogs:
    """Hard links to a store's log files, which preserve them as evidence in case opening the store reveals damage."""

    def __init__(self, folder: Path) -> None:
        self._store = folder
        self.folder = folder / _LOGS

    def keep(self) -> None:
        """Link every log file. A failure to link is ignored, because it only loses evidence."""
        # Remove links left by an unfinished open. Nothing is lost, because the store still has those log files.
        self.drop()
        self.folder.mkdir()
        for log in self._store.glob("*.log"):
            with contextlib.suppress(OSError):
                os.link(log, self.folder / log.name)

    def drop(self) -> None:
        shutil.rmtree(self.folder, ignore_errors=True)
