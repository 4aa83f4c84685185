"""Tracks the memory that a process holds for requests in flight."""

from typing import Final


class MemoryBudget:
    """The number of bytes held for requests in flight, and the limits on that number.

    Only batches and large payloads are counted. Above `large_bytes_max`, only small requests are admitted, so that a
    few large requests cannot cause all others to be rejected.
    """

    __slots__ = ("bytes_max", "large_bytes_max", "peak_bytes", "pushed_back", "used_bytes")

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.large_bytes_max = bytes_max * 3 // 4
        self.used_bytes = 0
        self.peak_bytes = 0
        # The number of requests that were rejected or delayed by this budget.
        self.pushed_back = 0

    def take(self, size: int) -> None:
        """Add `size` to the bytes in use. A negative size releases bytes."""
        self.used_bytes = used = self.used_bytes + size
        if used > self.peak_bytes:
            self.peak_bytes = used

    def has_capacity(self, size: int) -> bool:
        """Whether a request of `size` bytes may start. A request of any size may start if no bytes are in use."""
        return self.used_bytes < (self.large_bytes_max if size >= LARGE_BYTES_MIN else self.bytes_max)


# A request of at least this size counts as large.
LARGE_BYTES_MIN: Final = 16 * 1024
