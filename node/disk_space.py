"""Checks whether a node's disk has space for more writes.

Used for the node's status, and to decide whether it can receive a replica. A node stops when a write fails, not
because of this check.
"""

from __future__ import annotations

import os
from pathlib import Path

# Less than one turn's batch of small writes may take.
ROOM_BYTES_MIN = 64 * 1024
UNLIMITED_BYTES = 1 << 62


def free_bytes(folder: Path) -> int:
    """The free space on the file system of `folder`, or UNLIMITED_BYTES if that is unknown."""
    try:
        found = os.statvfs(folder)
    except OSError:
        return UNLIMITED_BYTES
    # A part is reserved for root.
    return (found.f_bfree if os.geteuid() == 0 else found.f_bavail) * found.f_frsize


def has_room(folder: Path) -> bool:
    """Whether the file system of `folder` would accept another write."""
    return free_bytes(folder) >= ROOM_BYTES_MIN
