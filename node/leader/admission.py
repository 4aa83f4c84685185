"""Admission control for the writes of one partition: which are accepted, which wait and which are rejected. Pure.

Invariants: a partition limits both the bytes that it holds and the bytes that it has proposed but not committed. A
proposed write is counted by its size in the log, which is many times its request size if it changes many indexes. A
write that is rejected here has had no effect. While commits are slow, the limit on proposed bytes is lower, because a
write that times out after it was proposed has an unknown outcome.
"""

import math
from bisect import insort_left
from collections import deque
from operator import attrgetter
from typing import Final

from node.indexing.pace import IndexPace
from node.sessions.router import RouterSession
from runtime.memory import LARGE_BYTES_MIN, MemoryBudget
from wire import data_pb2
from wire.operation_kinds import URGENT

# Writes wait once this many bytes are proposed but not committed, because links drop what they cannot queue and
# heartbeats wait behind the entries. The last entry may exceed the limit. For large writes, all entries count towards
# the limit. For small writes, only the entries of small writes count.
PROPOSED_BYTES_MAX = 2 * 1024 * 1024
# SLOW_PROPOSED_BYTES_MAX applies instead while the oldest entry has been uncommitted for SLOW_COMMIT_S. The disks or
# followers cannot keep up, so further writes would commit only after their clients have timed out.
SLOW_COMMIT_S: Final = 0.25
SLOW_PROPOSED_BYTES_MAX: Final = 256 * 1024
# The limit on uncommitted large writes in all partitions that a node leads. It leaves disk time for small writes.
NODE_LARGE_BYTES_MAX: Final = 4 * 1024 * 1024
# A write that has been queued or parked for longer than this is rejected as OVERLOADED.
WAIT_S_MAX = 0.5
# New writes are rejected as OVERLOADED once the queued and uncommitted writes of a partition hold this many bytes.
HELD_BYTES_MAX = 64 * 1024 * 1024


# The session to respond to, the operation, and the bytes charged for it until it is in the log. This is a plain tuple
# because a NamedTuple takes ten times as long to create.
QueuedOperation = tuple[RouterSession, data_pb2.Operation, int]


class WriteGroup:
    """Writes that were queued in the same turn, at the time `since`."""

    __slots__ = ("is_large", "is_urgent", "since", "writes")

    def __init__(self, since: float, writes: list[QueuedOperation], is_large: bool, is_urgent: bool = False) -> None:
        self.since = since
        self.writes = writes
        self.is_large = is_large
        # Urgent writes ignore the limits on bytes in flight, because other writes are waiting for their locks.
        self.is_urgent = is_urgent


# Writes with the same table id and key, or without a key the same request id, are evaluated in the order of arrival.
OrderKey = tuple[int, bytes]


def order_key(operation: data_pb2.Operation) -> OrderKey:
    return operation.table_id, operation.key or operation.request_id


class NodeWrites(MemoryBudget):
    """The write budget that the partitions of a node share: memory for requests, and disk bandwidth for their logs."""

    __slots__ = ("index_pace", "large_entry_bytes", "operations_max")

    def __init__(self, bytes_max: int, operations_max: int) -> None:
        super().__init__(bytes_max)
        # The limit on the queued and uncommitted writes of each partition.
        self.operations_max = operations_max
        # Bytes of large writes that this node has proposed and not yet committed.
        self.large_entry_bytes = 0
        self.index_pace = IndexPace()


class _Lane:
    __slots__ = ("is_large", "new", "old")

    def __init__(self, *, is_large: bool) -> None:
        self.is_large = is_large
        self.new: list[QueuedOperation] = []
        self.old: deque[WriteGroup] = deque()

    def __bool__(self) -> bool:
        return bool(self.new or self.old)

    def expire_waiting(self, now: float, late: list[QueuedOperation]) -> None:
        """Stamp the new writes with `now`, and move writes that have waited longer than WAIT_S_MAX to `late`."""
        if self.new:
            self.old.append(WriteGroup(now, self.new, self.is_large))
            self.new = []
        while self.old and now - self.old[0].since > WAIT_S_MAX:
            late += self.old.popleft().writes

    def clear(self) -> list[QueuedOperation]:
        """Remove and return all writes, oldest first."""
        writes = [arrived for batch in self.old for arrived in batch.writes] + self.new
        self.old.clear()
        self.new = []
        return writes


class WriteQueue:
    """The writes of a partition that wait to be evaluated, and the accounting for the writes in flight.

    Large writes have their own lane, so that small writes do not wait until the log can take megabytes. A retry has the
    size of the original write, so it cannot overtake the original in another lane. Operations that end transactions
    release locks, so they are always accepted and go ahead of both lanes.
    """

    def __init__(self, node: NodeWrites) -> None:
        self._node = node
        self._counted_bytes = 0
        self._small = _Lane(is_large=False)
        self._large = _Lane(is_large=True)
        self._urgent: list[QueuedOperation] = []
        # A write whose evaluation was deferred (node.leader.evaluator). The queue pauses, then resumes with it.
        self._deferred: WriteGroup | None = None
        self._is_paused = False
        # The number of writes in the four queues above. It is cached because every turn of every replica checks it.
        self._waiting = 0
        # Writes that wait for a disk read, each followed by the later writes that must not overtake it, such as its
        # retries. All other writes go ahead.
        self.parked: dict[OrderKey, list[WriteGroup]] = {}
        # No parked write expires before this time.
        self.parked_until = math.inf
        # The number and the bytes of accepted writes that are still queued or uncommitted.
        self.operations = 0
        self.held_bytes = 0
        # Bytes of uncommitted entries, for each lane.
        self._small_entry_bytes = self._large_entry_bytes = 0
        # Whether the oldest uncommitted entry is older than SLOW_COMMIT_S.
        self.is_slow = False
        # The number of entries proposed since the replica was opened, committed or not.
        self.entries_total = 0

    def __bool__(self) -> bool:
        return self._waiting > 0

    @property
    def has_ready_writes(self) -> bool:
        return (
            self._waiting > 0
            and not self._is_paused
            and (
                self._deferred is not None
                or (bool(self._small) and self.has_room(is_large=False))
                or bool(self._urgent)
                or (bool(self._large) and self.has_room(is_large=True))
            )
        )

    @property
    def is_full(self) -> bool:
        """Whether the uncommitted entries have reached the byte limit, so that large writes and backfills must wait."""
        return self._small_entry_bytes + self._large_entry_bytes >= self._entry_bytes_max

    @property
    def _entry_bytes_max(self) -> int:
        return SLOW_PROPOSED_BYTES_MAX if self.is_slow else PROPOSED_BYTES_MAX

    def has_room(self, *, is_large: bool) -> bool:
        """Whether the limits on bytes in flight allow more writes from the given lane."""
        if is_large:
            return not self.is_full and self._node.large_entry_bytes < NODE_LARGE_BYTES_MAX
        return self._small_entry_bytes < self._entry_bytes_max

    def add(self, session: RouterSession, operation: data_pb2.Operation) -> bool:
        """Queue a write. Returns False if a limit rejects it."""
        if operation.kind in URGENT:
            self._take(self._urgent, session, operation, 0)
            return True
        if self.operations >= self._node.operations_max or self.held_bytes >= HELD_BYTES_MAX:
            return False
        size = len(operation.item) + len(operation.expressions)
        if size < LARGE_BYTES_MIN:
            self._take(self._small.new, session, operation, size)
            return True
        if not self._node.has_capacity(size):
            self._node.pushed_back += 1
            return False
        self._take(self._large.new, session, operation, size)
        self.count()
        return True

    def _take(
        self, writes: list[QueuedOperation], session: RouterSession, operation: data_pb2.Operation, size: int
    ) -> None:
        self._waiting += 1
        self.operations += 1
        self.held_bytes += size
        writes.append((session, operation, size))

    def count(self) -> None:
        """Charge the change in `held_bytes` since the last call to the node's memory budget.

        This is called for each log entry and each large write, but not for each small write.
        """
        self._node.take(self.held_bytes - self._counted_bytes)
        self._counted_bytes = self.held_bytes

    def proposed(self, size: int, held_bytes: int, *, is_large: bool) -> None:
        """Count a proposed entry of `size` bytes as in flight. When the entry ends, call this with negative amounts.

        `held_bytes` is the change in the memory that is held for accepted writes.
        """
        if is_large:
            self._large_entry_bytes += size
            self._node.large_entry_bytes += size
        else:
            self._small_entry_bytes += size
        self.held_bytes += held_bytes
        self.count()

    def expire_waiting(self, now: float) -> list[QueuedOperation]:
        """Stamp the new writes with `now`. Remove and return the writes that have waited longer than WAIT_S_MAX."""
        if now > self.parked_until:
            self._unpark_late(now)
        late: list[QueuedOperation] = []
        self._small.expire_waiting(now, late)
        if self._large:
            self._large.expire_waiting(now, late)
        if late:
            self._release(late)
        return late

    def next_batch(self) -> WriteGroup | None:
        """Remove and return the next group of writes, or None if no group may be evaluated now.

        A deferred group comes first, then the urgent operations, then small writes, and then large writes.
        """
        if not self._waiting or self._is_paused:
            return None
        deferred = self._deferred
        if deferred is not None:
            self._deferred = None
            self._waiting -= 1
            return deferred
        if self._urgent:
            urgent, self._urgent = self._urgent, []
            self._waiting -= len(urgent)
            return WriteGroup(0.0, urgent, is_large=False, is_urgent=True)
        for lane in (self._small, self._large):
            if lane.old and self.has_room(is_large=lane.is_large):
                batch = lane.old.popleft()
                self._waiting -= len(batch.writes)
                return batch
        return None

    def put_back(self, batch: WriteGroup, position: int) -> None:
        """Return the writes of `batch` from `position` on to their queue, ahead of all that are not older."""
        rest = batch.writes[position:]
        self._waiting += len(rest)
        if batch.is_urgent:
            self._urgent = rest + self._urgent
        elif rest:
            lane = self._large if batch.is_large else self._small
            insort_left(lane.old, WriteGroup(batch.since, rest, batch.is_large), key=attrgetter("since"))

    def defer(self, batch: WriteGroup, position: int) -> None:
        """Requeue `batch` from `position` on and pause until `resume`. The write at `position` then goes first."""
        self.put_back(batch, position + 1)
        self._deferred = WriteGroup(batch.since, [batch.writes[position]], batch.is_large, batch.is_urgent)
        self._waiting += 1
        self._is_paused = True

    def resume(self) -> None:
        self._is_paused = False

    def park(self, batch: WriteGroup, position: int) -> None:
        """Set the write at `position` aside until `unpark` is called with its `order_key`."""
        session, operation, _ = write = batch.writes[position]
        session.waiting_for_disk += 1
        alone = WriteGroup(batch.since, [write], batch.is_large, batch.is_urgent)
        self.parked.setdefault(order_key(operation), []).append(alone)
        if not batch.is_urgent:
            self.parked_until = min(self.parked_until, batch.since + WAIT_S_MAX)

    def _unpark_late(self, now: float) -> None:
        """Return the writes that have been parked for too long to their queues, together with those behind them."""
        self.parked_until = math.inf
        for key, groups in list(self.parked.items()):
            if groups[0].is_urgent:
                continue
            if now - groups[0].since > WAIT_S_MAX:
                self.unpark(key)
            else:
                self.parked_until = min(self.parked_until, groups[0].since + WAIT_S_MAX)

    def unpark(self, key: OrderKey) -> None:
        """Return parked writes to their queues. The time that they were parked counts as waiting."""
        for group in reversed(self.parked.pop(key, [])):
            session, _, _ = group.writes[0]
            session.waiting_for_disk -= 1
            self.put_back(group, 0)

    def unpark_all(self) -> None:
        for key in list(self.parked):
            self.unpark(key)

    def clear(self) -> list[QueuedOperation]:
        self.unpark_all()
        writes = self._urgent + self._small.clear() + self._large.clear()
        if self._deferred is not None:
            writes = self._deferred.writes + writes
        self._urgent, self._deferred, self._is_paused = [], None, False
        self._release(writes)
        return writes

    def _release(self, writes: list[QueuedOperation]) -> None:
        self._waiting -= len(writes)
        self.operations -= len(writes)
        self.held_bytes -= sum([size for _, _, size in writes])
        self.count()
