"""A global table in one partition: the writes that other regions have to get, and the versions of its items.

Owned by node.machine.history. Versions lie under the outbox's id as items do under their table's, also those of deleted
items. Invariant: a write's version is its place in the outbox, and positions rise above every version that was merged;
so a write beats all that this partition has seen, without reading anything (docs/decisions/0034).
"""

from __future__ import annotations

from typing import Final

from node.machine.lineage import Lineage
from node.machine.stream import StreamRecords
from node.storage import keyspace
from replication.ports import Family, Store
from wire import changes, data_pb2
from wire.versions import encode_version, time_of

_DATA: Final = Family.DATA
# Versions that one log entry looks at to drop them: about a millisecond.
VERSIONS_PER_STEP: Final = 512


class RegionOutbox(StreamRecords):
    """As of what is applied."""

    def __init__(
        self, store: Store, prefix: bytes, stream_id: int, stored: data_pb2.StreamShards, lineage: Lineage
    ) -> None:
        super().__init__(store, prefix, stream_id, stored)
        self.member_id = stored.view.member_id
        self.needs_old_item = False
        self._has_new = True
        # Not replicated: a leader raises it when it judges, or a merge could slip in behind the one that fences it.
        self.epoch = stored.epoch
        self._lineage = lineage
        self._versions_head = lineage.rows_prefix + keyspace.item_key(stream_id, b"")
        # Not replicated: versions that were dropped since node.background.compaction has been over them.
        self.forgotten_count = 0

    @property
    def versions_range(self) -> tuple[bytes, bytes]:
        """Where they lie in the store."""
        return self._lineage.stored_range(keyspace.item_key(self.stream_id, b""))

    @property
    def implied_version(self) -> bytes:
        """Of an item that has none. Until all regions have it, it counts as written when the table became global."""
        stored = self.stored
        return encode_version(
            0 if stored.horizon or stored.view.is_strong else stored.shards[0].start, 0, self.member_id
        )

    def add_write(self, key: bytes, item: bytes, hybrid_time: int) -> None:
        """Give a write of this region its version, and record it. Hot path."""
        self.put_version(key, encode_version(max(hybrid_time, self.last_position + 1), len(self._row), self.member_id))
        self.add(changes.WRITE, key, item, b"", hybrid_time)

    def put_version(self, key: bytes, version: bytes) -> None:
        """Collect the version of an item."""
        self._store.put(_DATA, self._versions_head + key, version)

    def observe(self, clock: int, epoch: int, hybrid_time: int) -> None:
        """Take what a merge says in the entry of `hybrid_time`."""
        stored = self.stored
        if clock >= hybrid_time or epoch > stored.epoch:
            # The versions of the open row are given already.
            self.end_row(hybrid_time)
            stored.clock = self.last_position = max(self.last_position, clock)
            stored.epoch = max(stored.epoch, epoch)
            self.epoch = max(self.epoch, epoch)
            self.save()

    def forget(self, horizon: int) -> None:
        """Drop some more of the versions up to a time. All that is applied must be written."""
        stored, head = self.stored, self._versions_head
        if horizon > stored.horizon:
            stored.horizon, stored.forgotten_key = horizon, b"\x00"
        first, stored.forgotten_key = stored.forgotten_key, b""
        if not first:
            return
        start, end = self.versions_range
        for count, (key, version) in enumerate(self._store.scan(_DATA, min(max(start, head + first), end), end)):
            if count == VERSIONS_PER_STEP:
                stored.forgotten_key = key[len(head) :]
                return
            if time_of(version) <= stored.horizon:
                self._store.delete(_DATA, key)
                self.forgotten_count += 1

    def drop(self) -> None:
        """Collect the deletion of everything."""
        super().drop()
        self._store.delete_range(_DATA, *self.versions_range)
