"""An in-memory store for tests and the simulation, which passes the same contract tests as node.storage.rocks.

It also models RocksDB's behavior on a full disk and at power loss: batches are appended to one journal, a crash loses
the journal from some byte on, and a batch that has lost any byte is dropped completely.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from sortedcontainers import SortedDict

from node.storage.errors import StoreError
from node.storage.keyspace import may_be_deferred
from node.storage.recent_loads import RecentLoads
from replication.ports import Family, FrozenScan, Miss

_Operation = tuple[Family, bytes, bytes | None, bytes | None]  # family, key, value, end of a range
_Families = dict[Family, SortedDict[bytes, bytes]]
# The journal overhead of a batch and of each operation, in addition to keys and values.
_BATCH_BYTES = 20
_OPERATION_BYTES = 6
# The number of rows that one load of a range covers.
_LOADED_ROWS = 8


@dataclass(frozen=True, slots=True)
class _UnsyncedBatch:
    """A batch that is written but not synced, with the data needed to undo it."""

    # The family, key and previous value of each write, in order.
    before: list[tuple[Family, bytes, bytes | None]]
    journal_bytes: int


class StateSums:
    """A checksum of the pairs under each key prefix in some column families, updated by every write.

    Two states have the same checksum exactly if they are equal, except for a 2^-64 chance of collision. Keys are hashed
    without their prefix. Rows that may be deferred are excluded, because replicas store them at different times.
    """

    def __init__(self, families: tuple[Family, ...], prefix_bytes: int, sums: dict[bytes, int] | None = None) -> None:
        self.families = frozenset(families)
        self.prefix_bytes = prefix_bytes
        self.sums = sums if sums is not None else {}
        # Decrypts a stored pair, so that replicas can be compared although each node has its own keys.
        self.decode: Callable[[bytes, bytes], tuple[bytes, bytes]] = lambda key, value: (key, value)

    def count(self, family: Family, key: bytes, value: bytes) -> None:
        """Add a pair to the checksum or remove it. With XOR, both are the same operation."""
        key, value = self.decode(key, value)
        length = self.prefix_bytes
        prefix = key[:length]
        if family is Family.HISTORY and may_be_deferred(value):
            return
        self.sums[prefix] = self.sums.get(prefix, 0) ^ hash((int(family), key[length:], value))

    def of(self, prefix: bytes) -> int:
        return self.sums.get(prefix, 0)

    def copy(self) -> StateSums:
        copy = StateSums(tuple(self.families), self.prefix_bytes, dict(self.sums))
        copy.decode = self.decode
        return copy


class MemoryStore:
    """Implements replication.ports.Store in memory. `crash` simulates a power loss."""

    def __init__(self, sums: StateSums | None = None) -> None:
        self.sums = sums
        # Simulates a full disk: every write fails while this is set.
        self.is_full = False
        # Simulates data on disk: if this is set, only the rows that it lists are cached.
        self.cached: RecentLoads | None = None
        self._families: _Families = {family: SortedDict() for family in Family}
        self._batch: list[_Operation] = []
        self._unsynced: list[_UnsyncedBatch] = []

    def get(self, family: Family, key: bytes) -> bytes | None:
        return self._families[family].get(key)

    def scan(self, family: Family, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        data = self._families[family]
        return iter([(key, data[key]) for key in data.irange(start, end, inclusive=(True, False))])

    def scan_back(self, family: Family, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        return reversed(list(self.scan(family, start, end)))

    def get_cached(self, family: Family, key: bytes) -> bytes | None:
        return self.get(family, key) if self.cached is None else self.cached.get(self, family, key)

    def scan_cached(self, family: Family, start: bytes, end: bytes, backward: bool) -> Iterator[tuple[bytes, bytes]]:
        if self.cached is not None:
            return self.cached.scan(self, family, start, end, backward)
        return self.scan_back(family, start, end) if backward else self.scan(family, start, end)

    def load(self, misses: list[Miss]) -> None:
        if self.cached is None:
            return  # nothing misses, so this is a probe
        for family, start, end, backward in misses:
            if not end:
                self.cached.add_keys(family, [start])
                continue
            keys = list(self._families[family].irange(start, end, inclusive=(True, False)))
            if len(keys) <= _LOADED_ROWS:
                self.cached.add_range(family, start, end)
            elif backward:
                self.cached.add_range(family, keys[-_LOADED_ROWS], end)
            else:
                self.cached.add_range(family, start, keys[_LOADED_ROWS])

    def freeze(self, family: Family) -> FrozenScan:
        pairs = list(self._families[family].items())
        return lambda start, end: iter([pair for pair in pairs if start <= pair[0] < end])

    def put(self, family: Family, key: bytes, value: bytes) -> None:
        self._batch.append((family, key, value, None))

    def delete(self, family: Family, key: bytes) -> None:
        self._batch.append((family, key, None, None))

    def delete_range(self, family: Family, start: bytes, end: bytes) -> None:
        self._batch.append((family, start, None, end))

    def write_batch(self) -> bool:
        """Write the batch atomically. Returns False if it was empty. Raises StoreError if the store is full."""
        if not self._batch:
            return False
        batch, self._batch = self._batch, []
        if self.is_full:
            raise StoreError("cannot write to memory: No space left on device")
        written = _UnsyncedBatch([], sum(map(_journal_bytes, batch), _BATCH_BYTES))
        before = written.before
        for family, key, value, end in batch:
            if end is None:
                before.append((family, key, self._set(family, key, value)))
            else:
                for doomed in list(self._families[family].irange(key, end, inclusive=(True, False))):
                    before.append((family, doomed, self._set(family, doomed, None)))
        self._unsynced.append(written)
        return True

    def _set(self, family: Family, key: bytes, value: bytes | None) -> bytes | None:
        """Set a key, or delete it if `value` is None. Return the previous value."""
        data = self._families[family]
        old = data.get(key)
        if value is not None:
            data[key] = value
        elif old is not None:
            del data[key]
        sums = self.sums
        if sums is not None and family in sums.families:
            if old is not None:
                sums.count(family, key, old)
            if value is not None:
                sums.count(family, key, value)
        return old

    def sync(self) -> None:
        """Make everything written so far survive `crash`."""
        self.sync_first(len(self._unsynced))

    def sync_first(self, batches: int) -> None:
        """Make the oldest `batches` unsynced batches durable."""
        del self._unsynced[:batches]

    @property
    def unsynced_batches(self) -> int:
        return len(self._unsynced)

    @property
    def unsynced_bytes(self) -> int:
        return sum(written.journal_bytes for written in self._unsynced)

    def batches_within(self, journal_bytes: int) -> int:
        """Return how many unsynced batches are intact if only the first `journal_bytes` of them survive."""
        for count, written in enumerate(self._unsynced):
            journal_bytes -= written.journal_bytes
            if journal_bytes < 0:
                return count
        return len(self._unsynced)

    def crash(self, batches_kept: int = 0) -> MemoryStore:
        """Return the store after a power loss, with the synced batches and the first `batches_kept` unsynced ones."""
        survivor = MemoryStore(self.sums.copy() if self.sums is not None else None)
        survivor.is_full = self.is_full
        survivor._families = {family: SortedDict(data) for family, data in self._families.items()}
        for written in reversed(self._unsynced[batches_kept:]):
            for family, key, value in reversed(written.before):
                survivor._set(family, key, value)
        return survivor

    def close(self) -> None:
        """Do nothing, because an in-memory store holds no resources."""


def _journal_bytes(operation: _Operation) -> int:
    _, key, value, end = operation
    return _OPERATION_BYTES + len(key) + len(value or b"") + len(end or b"")
