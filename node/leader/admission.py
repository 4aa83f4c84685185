"""Writes of one partition from their arrival to their answer: which may come in, which wait, which are sent away. Pure.

Owned by node.replica. Invariant: what a partition holds and what it has under way in the log are bounded in bytes of
what really lies in the log, which is many times what arrived when a write changes many indexes; a write that is sent
away has not happened, and nothing large is put into a log that does not move, for then nobody could say what became of
it.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from node.indexing.pace import IndexPace
from node.sessions import RouterSession
from runtime.memory import LARGE_BYTES_MIN, MemoryBudget
from wire import data_pb2
from wire.operation_kinds import URGENT

# Bytes of entries that are proposed and not committed; beyond this, by one entry at most, writes wait: links drop what
# they cannot queue, and heartbeats stand in line behind it.
PROPOSED_BYTES_MAX = 2 * 1024 * 1024
# While the oldest entry has waited so long for its commit, the log takes no more than these: disks or followers cannot
# follow, and what is added now would be committed after its client has given up.
SLOW_COMMIT_S: Final = 0.25
SLOW_PROPOSED_BYTES_MAX: Final = 256 * 1024
# The same for large writes of all partitions that a node leads: they share its disk with small ones.
NODE_LARGE_BYTES_MAX: Final = 4 * 1024 * 1024
# A write that waited this long for others to be committed is refused as OVERLOADED.
WAIT_S_MAX = 0.5
# Bytes of writes that wait for a turn (what arrived) or for a commit (what is in the log); beyond this new ones are
# refused as OVERLOADED.
HELD_BYTES_MAX = 64 * 1024 * 1024


# Where the answer goes, the operation, and the bytes that a write is charged with until it is in the log. A plain
# tuple: a named one takes ten times as long to make.
QueuedOperation = tuple[RouterSession, data_pb2.Operation, int]


class WriteGroup:
    """Writes that wait for a turn since the same moment."""

    __slots__ = ("is_large", "is_urgent", "since", "writes")

    def __init__(self, since: float, writes: list[QueuedOperation], is_large: bool, is_urgent: bool = False) -> None:
        self.since = since
        self.writes = writes
        self.is_large = is_large
        # Goes whatever is under way in the log: others wait for it.
        self.is_urgent = is_urgent


class NodeWrites(MemoryBudget):
    """What the partitions of a node share: memory for requests, and the disk that their logs go to."""

    __slots__ = ("index_pace", "large_entry_bytes")

    def __init__(self, bytes_max: int) -> None:
        super().__init__(bytes_max)
        # Of large writes that are proposed here and not committed.
        self.large_entry_bytes = 0
        self.index_pace = IndexPace()


class _Lane:
    """Writes that are judged in the order in which they came."""

    __slots__ = ("is_large", "new", "old")

    def __init__(self, *, is_large: bool) -> None:
        self.is_large = is_large
        self.new: list[QueuedOperation] = []
        self.old: deque[WriteGroup] = deque()

    def __bool__(self) -> bool:
        return bool(self.new or self.old)

    def expire_waiting(self, now: float, late: list[QueuedOperation]) -> None:
        """Note since when new writes wait, and move those that waited too long to `late`."""
        if self.new:
            self.old.append(WriteGroup(now, self.new, self.is_large))
            self.new = []
        while self.old and now - self.old[0].since > WAIT_S_MAX:
            late += self.old.popleft().writes

    def clear(self) -> list[QueuedOperation]:
        """All of them, oldest first; they wait no more."""
        writes = [arrived for batch in self.old for arrived in batch.writes] + self.new
        self.old.clear()
        self.new = []
        return writes


class WriteQueue:
    """The writes of a partition that wait for a turn, and what those under way hold.

    Large ones have a lane of their own: small ones do not wait until a log has room for megabytes. A repeat is as large
    as what it repeats, and stays behind it. What ends transactions goes before all others and is always taken: it frees
    items.
    """

    def __init__(self, operations_max: int, node: NodeWrites) -> None:
        self._operations_max = operations_max
        self._node = node
        self._counted_bytes = 0
        self._small = _Lane(is_large=False)
        self._large = _Lane(is_large=True)
        self._urgent: list[QueuedOperation] = []
        # A write that was deferred (node.leader.evaluator). It goes first, and nothing goes while it is paused.
        self._deferred: WriteGroup | None = None
        self._is_paused = False
        # How many are in these four: every turn of every replica asks whether any is.
        self._waiting = 0
        # Of writes that are not answered.
        self.operations = 0
        self.held_bytes = 0
        # Of entries that are not committed, by the lane of their writes.
        self._small_entry_bytes = self._large_entry_bytes = 0
        # Whether the oldest of them is late.
        self.is_slow = False
        # Since the process began, whatever became of them.
        self.entries_total = 0

    def __bool__(self) -> bool:
        return self._waiting > 0

    @property
    def has_ready_writes(self) -> bool:
        """Whether something waits for which the log has room."""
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
        """Whether so much is under way in the log that nothing large may be added."""
        return self._small_entry_bytes + self._large_entry_bytes >= self._entry_bytes_max

    @property
    def _entry_bytes_max(self) -> int:
        return SLOW_PROPOSED_BYTES_MAX if self.is_slow else PROPOSED_BYTES_MAX

    def has_room(self, *, is_large: bool) -> bool:
        """Whether the log takes more of these writes."""
        if is_large:
            return not self.is_full and self._node.large_entry_bytes < NODE_LARGE_BYTES_MAX
        return self._small_entry_bytes < self._entry_bytes_max

    def add(self, session: RouterSession, operation: data_pb2.Operation) -> bool:
        """Take a write; false: there is no room for it."""
        if operation.kind in URGENT:
            self._take(self._urgent, session, operation, 0)
            return True
        if self.operations >= self._operations_max or self.held_bytes >= HELD_BYTES_MAX:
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
        """Tell the node's budget what is held by now: for each entry and each large write, not for each small one."""
        self._node.take(self.held_bytes - self._counted_bytes)
        self._counted_bytes = self.held_bytes

    def proposed(self, size: int, held_bytes: int, *, is_large: bool) -> None:
        """An entry of `size` is in the log, or has ended when negative; so many bytes more are held."""
        if is_large:
            self._large_entry_bytes += size
            self._node.large_entry_bytes += size
        else:
            self._small_entry_bytes += size
        self.held_bytes += held_bytes
        self.count()

    def expire_waiting(self, now: float) -> list[QueuedOperation]:
        """Note since when new writes wait; returns those that waited too long, which wait no more."""
        late: list[QueuedOperation] = []
        self._small.expire_waiting(now, late)
        if self._large:
            self._large.expire_waiting(now, late)
        if late:
            self._release(late)
        return late

    def next_batch(self) -> WriteGroup | None:
        """The oldest writes whose time was noted and for which there is room, to be judged; None without any."""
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
        """Let what was taken last wait on, from `position` of the batch on."""
        rest = batch.writes[position:]
        self._waiting += len(rest)
        if batch.is_urgent:
            self._urgent = rest + self._urgent
        elif rest:
            lane = self._large if batch.is_large else self._small
            lane.old.appendleft(WriteGroup(batch.since, rest, batch.is_large))

    def defer(self, batch: WriteGroup, position: int) -> None:
        """The same, but nothing is handed out until `resume`, and then the write at `position` comes first."""
        self.put_back(batch, position + 1)
        self._deferred = WriteGroup(batch.since, [batch.writes[position]], batch.is_large, batch.is_urgent)
        self._waiting += 1
        self._is_paused = True

    def resume(self) -> None:
        """The deferred write can be judged again."""
        self._is_paused = False

    def clear(self) -> list[QueuedOperation]:
        """Everything that waits for a turn; it waits no more."""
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
