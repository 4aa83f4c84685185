"""Checks whether a node's disk has space for more writes.

Used for the node's status only. A node stops when a write fails, not because of this check.
"""

from __future__ import annotations

import os
from pathlib import Path

# Less than one turn's batch of small writes may take.
ROOM_BYTES_MIN = 64 * 1024


def has_room(folder: Path) -> bool:
    """Would the file system of `folder` take another write? True where it does not say."""
    try:
        found = os.statvfs(folder)
    except OSError:
        return True
    # A part is kept back for root.
    blocks = found.f_bfree if os.geteuid() == 0 else found.f_bavail
    return blocks * found.f_frsize >= ROOM_BYTES_MIN
