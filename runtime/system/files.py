"""Makes files durable, and finds the holder of a file lock.

On Linux, fsync also empties the drive's write cache. On macOS it only hands the data to the drive. There, F_FULLFSYNC
empties the cache, and so makes durable everything that was synced on that drive before.
"""

import errno
import fcntl
import os
import struct
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

from runtime.system import USES_LINUX

_FULL_SYNC: Final[int | None] = getattr(fcntl, "F_FULLFSYNC", None)
# The errors with which network and FUSE file systems reject F_FULLFSYNC. Any other error is a failed sync.
_UNSUPPORTED: Final = frozenset({errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY})


def sync_file(
    handle: int, full_sync: int | None = _FULL_SYNC, control: Callable[[int, int], object] = fcntl.fcntl
) -> None:
    """Make an open file or directory survive a power failure. Blocks, but releases the GIL. Raises OSError."""
    if full_sync is not None:
        try:
            control(handle, full_sync)
            return
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
    os.fsync(handle)


def sync_folder(folder: Path, *, flushes_drive: bool = True) -> None:
    """Make the creation, renaming and deletion of the files in `folder` durable.

    Without `flushes_drive`, the caller must call `flush_drive` afterwards. One flush can then cover several syncs.
    """
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        sync_file(handle, _FULL_SYNC if flushes_drive else None)
    finally:
        os.close(handle)


def flush_drive(folder: Path) -> None:
    """Make earlier plain fsyncs, such as RocksDB's, durable on the drive that holds `folder`. A no-op on Linux."""
    if not USES_LINUX:
        sync_folder(folder)


def locking_process(handle: int) -> int | None:
    """Return the pid of another process that has a POSIX lock on the file (0 if its pid is hidden), or None."""
    # The kernel defines the layout of struct flock, so the portable mode cannot change it.
    if sys.platform == "linux":
        query = struct.pack("@hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
        kind, _, _, _, pid = struct.unpack("@hhqqi4x", fcntl.fcntl(handle, fcntl.F_GETLK, query))
    else:
        query = struct.pack("@qqihh", 0, 0, 0, fcntl.F_WRLCK, os.SEEK_SET)
        _, _, pid, kind, _ = struct.unpack("@qqihh", fcntl.fcntl(handle, fcntl.F_GETLK, query))
    return None if kind == fcntl.F_UNLCK else int(pid)
