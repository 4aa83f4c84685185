"""How much of a node's disk goes to writes that bring megabytes for indexes. Pure.

One for each node, shared by the partitions that lead there (node.leader.admission). Invariant: after every time in
which such changes kept the disks busy comes as long a time for all other writes, so that one table with many indexes
slows down itself and hardly anybody else.
"""

from __future__ import annotations

# From here on the next write with megabytes for its indexes waits: they would come faster than disks take their copies,
# until no write of any table is committed in time.
LARGE_BACKLOG_BYTES = 4 * 1024 * 1024
# What waits long is held back on purpose (`trizone index delay`), or its partition has no leader: the disks were idle.
COOLDOWN_S_MAX = 1.0


class IndexPace:
    __slots__ = ("_backlog_bytes", "_behind_since", "_cooldown_until")

    def __init__(self) -> None:
        # Of changes that wait to be delivered by the partitions that lead here.
        self._backlog_bytes = 0
        self._behind_since: float | None = None
        self._cooldown_until = 0.0

    def count(self, size: int, now: float) -> None:
        """So many bytes more wait to be delivered; fewer when negative."""
        self._backlog_bytes += size
        if self._backlog_bytes >= LARGE_BACKLOG_BYTES:
            if self._behind_since is None:
                self._behind_since = now
        elif self._behind_since is not None:
            self._cooldown_until = now + min(COOLDOWN_S_MAX, now - self._behind_since)
            self._behind_since = None

    def forget(self, size: int) -> None:
        """So many bytes are another node's to deliver."""
        self._backlog_bytes -= size
        if self._backlog_bytes < LARGE_BACKLOG_BYTES:
            self._behind_since = None

    def is_behind(self, now: float) -> bool:
        """Whether a write that changes global indexes by megabytes has to wait."""
        return self._behind_since is not None or now < self._cooldown_until
