"""A partition's range of hashes, its parent and children, and where in the store its rows are.

A founding partition that has never split has no record, because it owns everything under its prefix. Invariant: a range
only shrinks, and only at its upper end.
"""

from typing import Final

from node.storage import keyspace
from node.storage.shared_rows import span
from replication.ports import Family, Store
from wire import data_pb2, log_pb2

_TABLE_BYTES: Final[int] = keyspace.ITEM_HEAD_BYTES - keyspace.PREFIX_BYTES


class Lineage:
    def __init__(self, store: Store, prefix: bytes, shared_prefix: bytes = b"") -> None:
        """`shared_prefix` is the prefix of the partition's rows, if other partitions may store rows under it too."""
        self._store = store
        self._prefix = prefix
        # Not replicated.
        self.rows_prefix = shared_prefix or prefix
        self.is_shared = bool(shared_prefix)
        self.record = log_pb2.LineageRecord()
        # Copies of the record's fields, because protobuf access is slow.
        self.first_hash = self.end = b""
        self.parent = 0
        self.waits_for_parent = False
        # The number of children, and the body of a MOVED result that lists them.
        self.splits = 0
        self.moved = b""

    def load(self, own: dict[bytes, bytes]) -> None:
        self.record = log_pb2.LineageRecord.FromString(own.get(keyspace.LINEAGE, b""))
        self._read_record()

    def save(self) -> None:
        """Add `record` to the batch and refresh the copies of its fields. Call it after modifying `record`."""
        self._store.put(Family.DATA, self._prefix + keyspace.LINEAGE, self.record.SerializeToString())
        self._read_record()

    def _read_record(self) -> None:
        record = self.record
        self.first_hash, self.end = record.first_hash, record.end
        self.parent, self.waits_for_parent = record.parent, record.waits_for_parent
        self.splits = len(record.children)
        children = [data_pb2.ChildRange(partition=one.child, first_hash=one.first_hash) for one in record.children]
        self.moved = data_pb2.Moved(children=children).SerializeToString()

    def split_of(self, child: int) -> log_pb2.Split | None:
        for split in self.record.children:
            if split.child == child:
                return split
        return None

    def can_split_at(self, first_hash: bytes) -> bool:
        return first_hash > self.first_hash and not (self.end and first_hash >= self.end)

    def has_moved(self, key: bytes) -> bool:
        """Whether a key, which starts with its ring hash, now belongs to a descendant."""
        return self.splits > 0 and key >= self.end

    def clamp(self, start: bytes, end: bytes) -> tuple[bytes, bytes]:
        """Restrict a range of logical keys within one table to this partition's hashes."""
        if not self.first_hash:
            return start, end
        low, high = span(start[:_TABLE_BYTES], self.first_hash, self.end)
        start = max(start, low)
        return start, max(start, min(end, high))

    def stored_range(self, head: bytes) -> tuple[bytes, bytes]:
        """Return the physical key range of this partition's rows in the table or token bucket with prefix `head`."""
        head = self.rows_prefix + head
        return span(head, self.first_hash, self.end) if self.is_shared else (head, keyspace.after(head))
