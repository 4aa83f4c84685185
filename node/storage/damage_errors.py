"""Which errors are damage, by what RocksDB's texts and the system's error numbers say. Pure.

Called by node.storage.rocks and node.damage, for rocksdict hands a status over as its text alone. Invariants: a store
whose data cannot be had any more is damaged, whatever the error is called, or its node would end at each start for
ever; one that merely cannot be reached now is not, or a whole store would be set aside for a full disk.

A text: `Corruption: ...`, `IO error: <what was done>: <file>: <the system's words>`, also one within the other.
"""

from __future__ import annotations

import errno
import os

from node.storage.errors import StoreDamaged, StoreError

# What the system says of a sector, a checksum or a file system's block that is bad. A disk's medium error is ENODATA
# where it passes the page cache by, EIO elsewhere.
_BAD_MEDIUM = tuple(
    getattr(errno, name)
    for name in ("EIO", "ENODATA", "EILSEQ", "EBADMSG", "EUCLEAN", "EREMOTEIO")
    if hasattr(errno, name)
)
# What may be well at the next start. RocksDB calls also these "Corruption" where it meets them while opening a table.
_TRANSIENT = tuple(
    getattr(errno, name)
    for name in (
        *("EMFILE", "ENFILE", "ENOMEM", "EAGAIN", "EINTR", "EBUSY", "ETIMEDOUT", "ENOLCK"),
        *("ENOSPC", "EDQUOT", "EROFS", "EACCES", "EPERM"),
        *("ESTALE", "ENODEV", "ENXIO", "ENOTCONN", "ESHUTDOWN"),
    )
    if hasattr(errno, name)
)
_BAD_MEDIUM_MESSAGES = tuple(os.strerror(number) for number in _BAD_MEDIUM)
_TRANSIENT_MESSAGES = tuple(os.strerror(number) for number in _TRANSIENT)
_NOT_FOUND_MESSAGE = os.strerror(errno.ENOENT)
# What RocksDB was doing when it could not have what lies in a file. A write that fails loses nothing that is there.
_READ_OPERATIONS = (
    "While pread",
    "While reading",
    "While read",
    "While mmap read",
    "While fseek to skip",
    "While prefetching",
    "While open a file for random read",
    "While opening a file for sequentially reading",
    "While opening file for sequentially read",
)


def is_bad_medium(error: OSError) -> bool:
    """Whether the system says that what lies there cannot be read."""
    return error.errno in _BAD_MEDIUM


def indicates_damage(text: str) -> bool:
    """Whether a status of RocksDB says that what was written cannot be had any more."""
    if any(message in text for message in _TRANSIENT_MESSAGES):
        return False
    if "Corruption" in text:
        return True
    if "IO error" not in text or not any(operation in text for operation in _READ_OPERATIONS):
        return False
    return _NOT_FOUND_MESSAGE in text or any(message in text for message in _BAD_MEDIUM_MESSAGES)


def store_error(error: Exception, what: str) -> StoreError:
    """The exception for a failure of RocksDB or the system while doing `what`."""
    is_damage = is_bad_medium(error) if isinstance(error, OSError) else indicates_damage(str(error))
    return (StoreDamaged if is_damage else StoreError)(f"{what}: {error}")
