"""Prints the end of a log file and follows it as it grows, for `trizone logs`.

Invariant: each byte is printed once, even if the file is replaced by a new one with the same name.
"""

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from local.base.processes import wait_for_end
from local.base.signals import StopRequests

Write = Callable[[str], None]

# There is no portable notification when a file grows, so it is polled.
POLL_INTERVAL_S = 0.2
BLOCK_BYTES = 64 * 1024


@dataclass(frozen=True, slots=True)
class Position:
    """The identity of a file, and the offset up to which it has been printed."""

    inode: int
    offset: int


def tail_file(path: Path, count: int, write: Write) -> Position:
    """Print the last `count` lines, and return the position of the end of the file."""
    with path.open("rb") as file:
        status = os.fstat(file.fileno())
        offset = status.st_size
        blocks: list[bytes] = []
        newlines = 0
        # Read one extra newline, which ends the line before the first one to print.
        while offset > 0 and newlines <= count:
            size = min(BLOCK_BYTES, offset)
            offset -= size
            file.seek(offset)
            blocks.insert(0, file.read(size))
            newlines += blocks[0].count(b"\n")
        lines = b"".join(blocks).splitlines(keepends=True)
        if count:
            write(b"".join(lines[-count:]).decode("utf-8", errors="replace"))
        return Position(status.st_ino, status.st_size)


def follow_file(path: Path, position: Position, write: Write, stops: StopRequests) -> None:
    """Print the data that is appended after `position`, until a stop is requested."""
    while not stops.take():
        position = print_new(path, position, write)
        wait_for_end([], POLL_INTERVAL_S, stops.wake)


def print_new(path: Path, position: Position, write: Write) -> Position:
    """Print the data that was appended after `position`. A replaced or truncated file is printed from its start."""
    try:
        with path.open("rb") as file:
            status = os.fstat(file.fileno())
            fresh = status.st_ino != position.inode or status.st_size < position.offset
            offset = 0 if fresh else position.offset
            file.seek(offset)
            while block := file.read(BLOCK_BYTES):
                write(block.decode("utf-8", errors="replace"))
                offset += len(block)
            return Position(status.st_ino, offset)
    except FileNotFoundError:
        # The old file was rotated, and the new one does not exist yet.
        return position
