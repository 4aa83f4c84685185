"""One partition's state for a global table: the outbox of writes for other regions, and the versions of the items.

Each item's version is stored under the outbox's id and the item's key, even if the item was deleted. Invariant: the
version of a local write is its position in the outbox, and new positions are higher than every version merged from
another region. So a local write wins over every write that this partition has seen, and no stored version has to be
read (docs/decisions/0034).
"""

from typing import Final

from node.machine.lineage import Lineage
from node.machine.stream import StreamRecords
from node.storage import keyspace
from replication.ports import Family, Store
from wire import changes, data_pb2
from wire.versions import encode_version, time_of

_DATA: Final = Family.DATA
# The number of versions that one log entry scans for deletion, which takes about a millisecond.
VERSIONS_PER_STEP: Final = 512


class RegionOutbox(StreamRecords):
    def __init__(
        self, store: Store, prefix: bytes, stream_id: int, stored: data_pb2.StreamShards, lineage: Lineage
    ) -> None:
        super().__init__(store, prefix, stream_id, stored)
        self.member_id = stored.view.member_id
        self.needs_old_item = False
        self._has_new = True
        # Not replicated. A leader raises it as soon as it evaluates a merge, so that no merge from an older epoch can
        # enter the log after that merge.
        self.epoch = stored.epoch
        self._lineage = lineage
        self._versions_head = lineage.rows_prefix + keyspace.item_key(stream_id, b"")
        # Not replicated. The number of versions deleted since node.background.compaction last compacted their range.
        self.forgotten_count = 0

    @property
    def versions_range(self) -> tuple[bytes, bytes]:
        return self._lineage.stored_range(keyspace.item_key(self.stream_id, b""))

    @property
    def implied_version(self) -> bytes:
        """The version of an item that has no stored version.

        Its timestamp is the time at which the table became global. The timestamp is 0 instead in a strongly consistent
        table, or once all regions are known to have these items (`horizon` is set).
        """
        stored = self.stored
        return encode_version(
            0 if stored.horizon or stored.view.is_strong else stored.shards[0].start, 0, self.member_id
        )

    def add_write(self, key: bytes, item: bytes, hybrid_time: int) -> None:
        """Assign a version to a local write, and record the write in the outbox. Hot path."""
        self.put_version(key, encode_version(max(hybrid_time, self.last_position + 1), len(self._row), self.member_id))
        self.add(changes.WRITE, key, item, b"", hybrid_time)

    def put_version(self, key: bytes, version: bytes) -> None:
        self._store.put(_DATA, self._versions_head + key, version)

    def observe(self, clock: int, epoch: int, hybrid_time: int) -> None:
        """Advance to the `clock` and `epoch` of a merge of remote writes. `hybrid_time` is its log entry's time."""
        stored = self.stored
        if clock >= hybrid_time or epoch > stored.epoch:
            # End the open row first, because its versions were assigned from the current position.
            self.end_row(hybrid_time)
            stored.clock = self.last_position = max(self.last_position, clock)
            stored.epoch = max(stored.epoch, epoch)
            self.epoch = max(self.epoch, epoch)
            self.save()

    def forget(self, horizon: int) -> None:
        """Delete the item versions with a time up to `horizon`, scanning at most VERSIONS_PER_STEP per call.

        This scans the store, so the caller must write the pending write batch first.
        """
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
        """Add the deletion of the outbox and of all item versions to the write batch."""
        super().drop()
        self._store.delete_range(_DATA, *self.versions_range)
