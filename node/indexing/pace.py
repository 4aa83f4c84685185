"""Limits the share of a node's disk time that goes to writes with very large index changes. Pure.

All partitions that a node leads share one instance. After each period with a large backlog, such writes are held off
for an equally long cooldown, up to COOLDOWN_S_MAX. A table with many indexes thus slows mostly its own writes.
"""

# At this backlog, writes with large index changes are rejected. Otherwise they would arrive faster than the disks can
# store their copies, until no write to any table commits in time.
LARGE_BACKLOG_BYTES = 4 * 1024 * 1024
# A longer backlog is caused by `trizone index delay` or by a target without a leader, not by busy disks.
COOLDOWN_S_MAX = 1.0


class IndexPace:
    __slots__ = ("_backlog_bytes", "_behind_since", "_cooldown_until")

    def __init__(self) -> None:
        # Bytes in the outboxes of all partitions that this node leads.
        self._backlog_bytes = 0
        self._behind_since: float | None = None
        self._cooldown_until = 0.0

    def count(self, size: int, now: float) -> None:
        """Add `size` bytes, which may be negative, to the backlog. Starts a cooldown when a large backlog clears."""
        self._backlog_bytes += size
        if self._backlog_bytes >= LARGE_BACKLOG_BYTES:
            if self._behind_since is None:
                self._behind_since = now
        elif self._behind_since is not None:
            self._cooldown_until = now + min(COOLDOWN_S_MAX, now - self._behind_since)
            self._behind_since = None

    def forget(self, size: int) -> None:
        """Remove `size` bytes from the backlog because another leader will deliver them. This starts no cooldown."""
        self._backlog_bytes -= size
        if self._backlog_bytes < LARGE_BACKLOG_BYTES:
            self._behind_since = None

    def is_behind(self, now: float) -> bool:
        """Whether writes with very large global index changes must be rejected now."""
        return self._behind_since is not None or now < self._cooldown_until
