"""Counts the memory that requests make a process hold."""

from __future__ import annotations

from typing import Final


class MemoryBudget:
    """Bytes that requests under way make a process hold, and how many it may hold.

    Counted where bytes come in batches or are many. Beyond `large_bytes_max` nothing large is begun, so that what is
    left is for small requests: a few that are large must not get all others refused.
    """

    __slots__ = ("bytes_max", "large_bytes_max", "peak_bytes", "pushed_back", "used_bytes")

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.large_bytes_max = bytes_max * 3 // 4
        self.used_bytes = 0
        self.peak_bytes = 0
        # Requests that were refused or had to wait because of it.
        self.pushed_back = 0

    def take(self, size: int) -> None:
        """So many bytes more are held; fewer when negative."""
        self.used_bytes = used = self.used_bytes + size
        if used > self.peak_bytes:
            self.peak_bytes = used

    def has_capacity(self, size: int) -> bool:
        """Whether a request of `size` may begin. One of any size may when nothing is under way."""
        return self.used_bytes < (self.large_bytes_max if size >= LARGE_BYTES_MIN else self.bytes_max)


# From here on a request is large.
LARGE_BYTES_MIN: Final = 16 * 1024
