"""Classifies errors as damage or not, from RocksDB's status text and the system's error numbers. Pure.

rocksdict exposes a status only as text: `Corruption: ...` or `IO error: <operation>: <file>: <system message>`,
possibly nested. Invariants: permanently unreadable data counts as damage, because the node would otherwise crash at
every start. A temporary failure is not damage, because a full disk must not cause a store to be set aside.
"""

import errno
import os

from node.storage.errors import StoreDamaged, StoreError

# Errors for a bad sector, checksum or file system block. A medium error is ENODATA if the read bypasses the page cache,
# and EIO otherwise.
_BAD_MEDIUM = tuple(
    getattr(errno, name)
    for name in ("EIO", "ENODATA", "EILSEQ", "EBADMSG", "EUCLEAN", "EREMOTEIO")
    if hasattr(errno, name)
)
# Errors that may be gone at the next start. RocksDB reports even these as "Corruption" while it opens a table file.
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
# The operations in RocksDB's messages that read a file. A failed write loses no existing data.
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
    """Whether the error means that the data on the disk is unreadable."""
    return error.errno in _BAD_MEDIUM


def indicates_damage(text: str) -> bool:
    """Whether a RocksDB status text means that written data is permanently unreadable."""
    if any(message in text for message in _TRANSIENT_MESSAGES):
        return False
    if "Corruption" in text:
        return True
    if "IO error" not in text or not any(operation in text for operation in _READ_OPERATIONS):
        return False
    return _NOT_FOUND_MESSAGE in text or any(message in text for message in _BAD_MEDIUM_MESSAGES)


def store_error(error: Exception, what: str) -> StoreError:
    """Return StoreDamaged or StoreError for a RocksDB or system error. `what` is the start of the message."""
    is_damage = is_bad_medium(error) if isinstance(error, OSError) else indicates_damage(str(error))
    return (StoreDamaged if is_damage else StoreError)(f"{what}: {error}")
