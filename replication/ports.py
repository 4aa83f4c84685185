"""The interfaces that a host provides to replication: a store, a state machine and a way to send messages.

The node implements them, and the simulation has in-memory versions.
"""

import enum
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple, Protocol

from replication.messages import Message

# The keys and values that a scan finds.
Pairs = Iterator[tuple[bytes, bytes]]
# Scans the keys in [start, end). Each call invalidates the iterator that the previous call returned.
FrozenScan = Callable[[bytes, bytes], Pairs]


class Family(enum.IntEnum):
    LOG = 0
    DATA = 1
    META = 2
    # Changes waiting to be sent to other groups. They are deleted constantly, and would slow down scans of DATA.
    OUTBOX = 3
    # Stream records. They are appended at one end and trimmed at the other, so they are compacted separately.
    HISTORY = 4


class Miss(NamedTuple):
    """A key that is not in memory. If `end` is set, the miss is the range [key, end) that a scan has left to read."""

    family: Family
    key: bytes
    end: bytes = b""
    backward: bool = False

    @property
    def position(self) -> bytes:
        """The key at which the scan continues."""
        return self.end if self.backward else self.key


class NotCached(Exception):
    """A read would have to wait for the disk. Pass `misses`, its only argument, to `Store.load`, and read again."""

    @property
    def misses(self) -> list[Miss]:
        misses: list[Miss] = self.args[0]
        return misses


def misses_of(get_cached: Callable[[bytes], object], keys: Iterable[bytes]) -> list[Miss]:
    """Try to read all of `keys`, and return the misses, so that they can be loaded in parallel."""
    misses = []
    for key in keys:
        try:
            get_cached(key)
        except NotCached as error:
            misses += error.misses
    return misses


class StoreReader(Protocol):
    """Read access to a node's ordered byte store, which may have been opened read-only."""

    def get(self, family: Family, key: bytes) -> bytes | None:
        """Return the value as of the last `write_batch`."""
        ...

    def scan(self, family: Family, start: bytes, end: bytes) -> Pairs:
        """Iterate over the keys in [start, end) in byte order, in a consistent view as of this call."""
        ...

    def scan_back(self, family: Family, start: bytes, end: bytes) -> Pairs:
        """Like `scan`, but in descending order."""
        ...

    def close(self) -> None: ...


class Store(StoreReader, Protocol):
    """One node's ordered byte store, with one shared write batch.

    `put`, `delete` and `delete_range` add to the batch, and reads see their effects only after `write_batch`. Written
    data survives a crash of the process. It survives a power failure only after the next `sync`.
    """

    def get_cached(self, family: Family, key: bytes) -> bytes | None:
        """Like `get`, but raises NotCached instead of waiting for the disk."""
        ...

    def scan_cached(self, family: Family, start: bytes, end: bytes, backward: bool) -> Pairs:
        """Like `scan` or `scan_back`, but the call or its iterator raises NotCached instead of waiting for the disk."""
        ...

    def load(self, misses: list[Miss]) -> None:
        """Read from disk, so that the reads that missed get further. This blocks, so call it in a thread.

        Read errors are not raised here. The repeated read raises them.
        """
        ...

    def freeze(self, family: Family) -> FrozenScan:
        """Return a function that scans the family as it is now. Holding the function pins the memtable and files."""
        ...

    def put(self, family: Family, key: bytes, value: bytes) -> None: ...

    def delete(self, family: Family, key: bytes) -> None: ...

    def delete_range(self, family: Family, start: bytes, end: bytes) -> None:
        """Delete the keys in [start, end)."""
        ...

    def write_batch(self) -> bool:
        """Write the batch atomically. Returns False if it was empty."""
        ...

    def sync(self) -> None:
        """Make everything written so far durable. This blocks, so call it in a thread."""
        ...


class StateInstaller(Protocol):
    """Stages a snapshot's state alongside the current state."""

    def put(self, key: bytes, value: bytes) -> None: ...

    def commit(self, applied_index: int) -> None:
        """Make the staged state the current one. The change is added to the write batch."""
        ...

    def finish(self) -> None:
        """Called after `commit`, once the batch also restarts the log. Only from now on may the batch be written."""
        ...

    def abort(self) -> None:
        """Discard the staged state."""
        ...


class StateMachine(Protocol):
    """The replicated state of one group."""

    @property
    def applied_index(self) -> int:
        """The last index whose effect is in the store. It is read once, at startup."""
        ...

    @property
    def applied_time(self) -> int:
        """The hybrid time of the last applied payload, or 0. Times rise along a log."""
        ...

    def time_of(self, payload: bytes) -> int:
        """The hybrid time of an entry's payload."""
        ...

    def apply(self, index: int, payload: bytes) -> object:
        """Add a committed entry's effects to the batch, and record `index`. Must be deterministic and total."""
        ...

    def recover_from_quorum_loss(self) -> int:
        """Accept the current state, although later log entries may have been lost with the quorum.

        Ids and versions that the lost entries may have assigned are skipped, so that none is used twice. Returns the
        time of the last surviving write, in milliseconds since the Unix epoch.
        """
        ...

    def note_applied(self, index: int) -> None:
        """Record `index` as applied, for an entry that has no effect on the state."""
        ...

    def release_entries(self, last_index: int) -> None:
        """Save any data still needed from the entries up to `last_index`, because the current batch deletes them."""
        ...

    def flush(self) -> None:
        """Add the applied index to the batch that contains its effects. Called once per turn, before `write_batch`."""
        ...

    def snapshot(self) -> Pairs:
        """Iterate over all key-value pairs of the state, as of the last `write_batch`."""
        ...

    def begin_install(self) -> StateInstaller:
        """Start staging a snapshot, and discard any unfinished earlier staging."""
        ...


class Host(Protocol):
    """The node, as seen by its Raft groups."""

    def send(self, group_id: int, target: str, message: Message, *, durable: bool) -> None:
        """Send a message. If `durable` is set, hold it until all journal writes so far are synced."""
        ...

    def journal_changed(self, group_id: int) -> None:
        """Note that the group has added writes that need a sync."""
        ...

    def wake(self, group_id: int) -> None:
        """Schedule a turn for the group."""
        ...

    def leadership_changed(self, group_id: int) -> None:
        """Note that the group's leader, term or role may have changed."""
        ...

    def follower_diverged(self, group_id: int) -> None:
        """Note that the group, which this node leads, has lost entries that one of its followers had committed."""
        ...
