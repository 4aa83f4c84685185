"""The entries that a leader has dropped from memory, but keeps on disk for a follower that is catching up.

Invariants: they are applied, and end at the base of the log. They are no longer part of the log, so a restart deletes
them.
"""

from collections import deque
from typing import NamedTuple

from replication.log.records import LOG_KEY, JournalCorrupt, decode_log_entry
from replication.messages import LogEntry
from replication.ports import Family, Store


class Segment(NamedTuple):
    """The entries that one truncation has dropped, and the base that preceded them."""

    base: LogEntry
    base_checksum: int
    last_index: int
    payload_bytes: int


class Spill:
    def __init__(self, store: Store, group_id: int) -> None:
        self._store = store
        self._group_id = group_id
        self._needed_after: int | None = None
        self.segments: deque[Segment] = deque()
        # How often entries that were kept have been deleted. Their space is free only after a compaction.
        self.deletions = 0

    @property
    def payload_bytes(self) -> int:
        return sum([segment.payload_bytes for segment in self.segments])

    def has_entries_after(self, index: int) -> bool:
        return bool(self.segments) and self.segments[0].base.index <= index

    def add(self, segment: Segment) -> None:
        """Keep the segment if it is needed, and delete it otherwise."""
        self.segments.append(segment)
        self._delete_unneeded()

    def keep_after(self, index: int | None) -> None:
        """From now on, keep only the segments with entries after `index`. None keeps nothing."""
        self._needed_after = index
        self.deletions += self._delete_unneeded()

    def _delete_unneeded(self) -> bool:
        index, last_index = self._needed_after, 0
        while self.segments and (index is None or self.segments[0].last_index <= index):
            last_index = self.segments.popleft().last_index
        if last_index:
            self._store.delete_range(Family.LOG, self._key(0), self._key(last_index + 1))
        return last_index > 0

    def delete_leftovers(self, base_index: int) -> None:
        """Delete what an earlier process has kept."""
        start, end = self._key(0), self._key(base_index + 1)
        if next(self._store.scan(Family.LOG, start, end), None) is not None:
            self._store.delete_range(Family.LOG, start, end)

    def read(self, index: int, bytes_max: int) -> list[LogEntry]:
        """Return the entry at `index`, followed by about `bytes_max` of later ones. Raises JournalCorrupt."""
        base, size = self.segments[0].base, 0
        entries = [base] if index == base.index else []
        start, end = self._key(index + len(entries)), self._key(self.segments[-1].last_index + 1)
        # A frozen scan does not evict the blocks that clients read.
        for key, record in self._store.freeze(Family.LOG)(start, end):
            entry = LogEntry(*decode_log_entry(key, record))
            if entry.index != index + len(entries):
                break
            entries.append(entry)
            size += len(record)
            if size >= bytes_max and entry.index > index:
                break
        if len(entries) < 2:
            raise JournalCorrupt(f"group {self._group_id}: entry {index + len(entries)} is missing on disk")
        return entries

    def _key(self, index: int) -> bytes:
        return LOG_KEY.pack(self._group_id, index)
