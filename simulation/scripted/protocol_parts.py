"""The partitions and routers of simulation.scripted.protocol: production code over a log that commits on demand.

They guarantee no more than Raft and the streams do. An entry commits in order or is lost with its leader, a request may
arrive late or twice, and a response may be lost.
"""

import math
import random
from collections import deque
from collections.abc import Callable, Mapping
from types import SimpleNamespace
from typing import Any, cast

from node.base.disk_space import DiskSpace
from node.base.interfaces import compute_at_once
from node.base.transaction_statistics import TransactionStatistics
from node.evaluation.writes import Decision
from node.hosting.replica import Replica
from node.leader.admission import NodeWrites
from node.machine.state import PartitionState
from node.reads.disk_reads import DiskReads
from node.reads.range_slices import RangeSlices
from node.sessions.router import RouterSession, Rows
from node.storage.in_memory import MemoryStore
from node.storage.shared_prefixes import SharedPrefixes
from replication.outcomes import ProposalOutcome
from replication.raft.replica import RaftReplica
from router.routing.pending import Failure, Pending
from router.transactions.reading import TransactionReader
from router.transactions.writing import TransactionWriter
from runtime.hybrid_clock import HybridClock
from simulation.safety.transactions import TransactionChecks
from wire import data_pb2, log_pb2
from wire.partition_messages import PartitionMessage

# Offsets of a leader's wall clock from true time.
WALL_OFFSETS_MS = (0, 0, 0, 15, -2000, 60_000)
OPERATION_S = 3.0
_FIRST_WALL_MS = 1_700_000_000_000
# Statuses that complete an operation. Any other status means that it was not evaluated or has an unknown outcome.
_FINAL = frozenset(
    (
        data_pb2.OK,
        data_pb2.CONDITION_FAILED,
        data_pb2.VALIDATION_FAILED,
        data_pb2.TRANSACTION_CONFLICT,
    )
)
OnResponse = Callable[[int, data_pb2.Result], None]


class LeaderClock:
    """The clock of one leader, whose wall time has a fixed offset. Implements runtime.clock.Clock."""

    def __init__(self, seconds: Callable[[], float], offset_ms: int) -> None:
        self.monotonic = self.continuous = seconds
        self._offset_ms = offset_ms

    def wall_ms(self) -> int:
        return _FIRST_WALL_MS + self._offset_ms + int(self.monotonic() * 1000)


class Session(RouterSession):
    """A router session that passes each result to a callback immediately."""

    def __init__(self, on_response: OnResponse) -> None:
        super().__init__(lambda _: None)
        self._on_response = on_response

    def respond(self, operation_id: int, status: data_pb2.ResultStatus, item: bytes = b"") -> None:
        self._on_response(operation_id, data_pb2.Result(status=status, item=item))

    def refuse(self, operation_id: int, status: data_pb2.ResultStatus, leader: str | None = None) -> None:  # noqa: ARG002
        self._on_response(operation_id, data_pb2.Result(status=status))

    def respond_to_read(self, rows: Rows, operation: data_pb2.Operation, item: bytes | None) -> None:  # noqa: ARG002
        self._on_response(operation.id, data_pb2.Result(status=data_pb2.OK, item=item or b""))

    def respond_to_write(self, operation_id: int, decision: Decision) -> None:
        result = data_pb2.Result()
        decision.fill(result)
        self._on_response(operation_id, result)


class Partition:
    """A partition and its leader. It stands in for the whole Raft group that node.hosting.replica uses.

    It also implements node.machine.state.Births.
    """

    leader_id = "n1"
    is_leader = is_ready_leader = True
    members = SimpleNamespace(is_committed=True)
    membership = SimpleNamespace(voters=("n1", "n2", "n3"), learners=())

    def __init__(
        self,
        group_id: int,
        draw: random.Random,
        seconds: Callable[[], float],
        checks: TransactionChecks,
        send: Callable[[str, int, PartitionMessage], None],
        on_split: Callable[[Partition, log_pb2.Split], None],
        parent: Partition | None = None,
    ) -> None:
        self.group_id = group_id
        self._on_split = on_split
        self.term = 0
        self._leadership_lost: Callable[[], None] = lambda: None
        self.journal = SimpleNamespace(last_index=parent.applied_index if parent else 1)
        self._draw = draw
        self._seconds = seconds
        self._checks = checks
        self._cluster = SimpleNamespace(
            replicas_of=lambda _partition: ("n1",),
            leader_of=lambda _partition: "n1",
            backfill_rate=lambda _index_id: None,
            space=DiskSpace("n1", lambda: 0.0),
            is_known=True,
            is_encrypting=False,
            feed_bytes_max=1 << 20,
            index_delay_ms=0,
            index_wait_s=0.0,
            send=send,
        )
        self._store: MemoryStore = parent._store if parent else MemoryStore()
        self._shared: SharedPrefixes = parent._shared if parent else SharedPrefixes(self._store)
        # Appended entries that are not committed yet, and read barriers that wait for `confirm`.
        self.entries: deque[tuple[int, bytes, Callable[[ProposalOutcome, object], None]]] = deque()
        self.barriers: list[Callable[[int | None], None]] = []
        self._lead()

    def on_leadership_lost(self, callback: Callable[[], None]) -> None:
        self._leadership_lost = callback

    def gate_applies(self, _last_ready_index: Callable[[], int]) -> None:
        """Do nothing, because this replica is never a follower."""

    def _lead(self) -> None:
        """Start a new term, with a new leader that has its own clock and loads the stored state."""
        self.term += 1
        now = LeaderClock(self._seconds, self._draw.choice(WALL_OFFSETS_MS))
        self.clock = HybridClock(now)
        self.state = PartitionState(self._store, self.group_id, self.clock, self._shared)
        self.state.births = self
        disk_reads = DiskReads(self._store.load, compute_at_once, lambda _: None, self._seconds)
        self.replica = Replica(
            cast("RaftReplica", self),
            self.state,
            self.clock,
            RangeSlices(lambda: None, self._seconds, compute_at_once, disk_reads.try_load),
            disk_reads,
            cast("Any", self._cluster),
            now.wall_ms,
            NodeWrites(1 << 30, 1000),
            TransactionStatistics(now.wall_ms),
            compute_at_once,
            lambda: None,
        )
        self.turn()

    # ------------------------------------------------------------------ events
    def receive(self, operation: data_pb2.Operation, on_response: OnResponse) -> None:
        self.replica.arrive(Session(on_response), operation, operation.kind)

    def turn(self) -> None:
        """Evaluate the operations that have arrived and write the resulting batch."""
        now = self._seconds()
        self.replica.turn(now)
        self.replica.advance(now, is_busy=False)
        self._written(now)

    def start_split(self, split: log_pb2.Split) -> None:
        """Start a split on the leader, unless the partition has already split there."""
        leadership = self.replica.leadership
        if leadership is not None and self.state.lineage.can_split_at(split.first_hash):
            leadership.split.start(split, self._seconds())
            self.turn()

    def _written(self, now: float) -> None:
        self.state.flush()
        self._store.write_batch()
        self.replica.batch_written(now)

    def commit(self, count: int) -> None:
        for _ in range(min(count, len(self.entries))):
            index, payload, ended = self.entries.popleft()
            ended(ProposalOutcome.COMMITTED, self._apply(index, payload))
        self._written(self._seconds())

    def _apply(self, index: int, payload: bytes) -> object:
        self._checks.applied(self.group_id, payload)
        return self.state.apply(index, payload)

    def confirm(self) -> None:
        """Complete the pending read barriers, as if a majority had confirmed the leader."""
        barriers, self.barriers = self.barriers, []
        for confirmed in barriers:
            confirmed(self.applied_index)

    def elect(self) -> None:
        """Replace the leader. All entries in flight are reported as unknown, and a random prefix of them commits."""
        entries, self.entries = self.entries, deque()
        barriers, self.barriers = self.barriers, []
        self.is_leader = self.is_ready_leader = False
        for _, _, ended in entries:
            ended(ProposalOutcome.UNKNOWN, None)
        for confirmed in barriers:
            confirmed(None)
        self._leadership_lost()
        self.replica.refuse_held()
        for _ in range(self._draw.randint(0, len(entries))):
            index, payload, _ = entries.popleft()
            self._apply(index, payload)
        self.state.flush()
        self._store.write_batch()
        self.journal.last_index = self.applied_index
        self.is_leader = self.is_ready_leader = True
        self._lead()

    # ------------------------------------------------------------------ as node.machine.state.Births
    def begin(self, parent_id: int, split: log_pb2.Split) -> bool:  # noqa: ARG002
        return True

    def finish(self, parent_id: int, split: log_pb2.Split) -> None:  # noqa: ARG002
        self._on_split(self, split)

    def catch_up(self, parent_id: int, split: log_pb2.Split, snapshot_index: int) -> bool:  # noqa: ARG002
        return False

    # ------------------------------------------------------------------ as replication.raft.replica.RaftReplica
    @property
    def applied_index(self) -> int:
        return self.state.applied_index

    def propose(self, payload: bytes, callback: Callable[[ProposalOutcome, object], None]) -> int:
        index: int = self.journal.last_index + 1
        self.journal.last_index = index
        self.entries.append((index, payload, callback))
        return index

    def read_barrier(self, callback: Callable[[int | None], None]) -> None:
        self.barriers.append(callback)

    def next_event_at(self) -> float:
        return math.inf

    def tick(self) -> None:
        """Do nothing: there is no Raft engine."""

    def ship(self, *, is_busy: bool = False, to_all: bool = False) -> None:
        """Do nothing: there are no followers."""

    def batch_written(self) -> None:
        """Do nothing: no message waits for the batch."""


class Router:
    """One incarnation of a router. Implements router.transactions.writing.TransactionPort."""

    def __init__(
        self, draw: random.Random, seconds: Callable[[], float], cluster_time: int, first_hashes: Mapping[int, bytes]
    ) -> None:
        # Partition -> the start of its range. The router learns about children only from MOVED results.
        self._first_hashes = dict(first_hashes)
        self.cluster_time = cluster_time
        self.is_alive = True
        self.writer = TransactionWriter(self, draw.randbytes, self.locate)
        self.reader = TransactionReader(self, draw.randbytes, self.locate)
        self.to_send: list[Pending] = []
        self.sent: dict[int, Pending] = {}
        self.responses: list[tuple[Pending, data_pb2.Result]] = []
        self._timers: list[tuple[float, Callable[[], None]]] = []
        self._seconds = seconds
        self._number = 0

    def locate(self, key: bytes) -> int:
        """Return the partition that owns a key according to this router's map, which may be stale."""
        return max((first, partition) for partition, first in self._first_hashes.items() if first <= key)[1]

    def submit(self, pending: Pending) -> None:
        pending.deadline_s = pending.deadline_s or self.new_deadline_s()
        self.to_send.append(pending)

    def new_deadline_s(self) -> float:
        return self._seconds() + OPERATION_S

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> None:
        self._timers.append((self._seconds() + delay_ms / 1000, callback))

    def take(self, pending: Pending) -> data_pb2.Operation:
        """Mark an operation as sent under a new id, and return its wire form."""
        self._number += 1
        pending.id, pending.sent = self._number, True
        self.sent[pending.id] = pending
        frame = data_pb2.RouterFrame()
        pending.write_to(frame.operations.add)
        return frame.operations[0]

    def on_response(self, number: int, result: data_pb2.Result) -> None:
        """Queue a response for delivery, unless it belongs to an attempt that has timed out."""
        pending = self.sent.pop(number, None)
        if pending is not None:
            self.responses.append((pending, result))

    def handle_response(self, pending: Pending, result: data_pb2.Result | None) -> None:
        """Complete, retry or fail an operation. A `result` of None means that the response was lost."""
        if pending.done:
            return
        if result is not None and result.status in _FINAL:
            pending.done = True
            pending.complete(result)
            return
        if result is not None and result.status == data_pb2.MOVED:
            moved = data_pb2.Moved.FromString(result.item)
            self._first_hashes |= {child.partition: child.first_hash for child in moved.children}
            if not pending.follow(moved, 0):
                pending.done = True
                pending.give_up(Failure.MOVED)
                return
        if (result is None or result.status == data_pb2.UNKNOWN) and not pending.is_read:
            pending.in_doubt = True
            if not pending.is_retryable:
                self._give_up(pending)
                return
        pending.sent = False
        self.to_send.append(pending)

    def _give_up(self, pending: Pending) -> None:
        pending.done = True
        in_doubt = pending.in_doubt or (pending.sent and not pending.is_read)
        pending.give_up(Failure.UNKNOWN if in_doubt else Failure.NOT_DONE)

    def fire_timers(self) -> None:
        """Run the timers that are due and fail the operations whose deadline has passed."""
        now = self._seconds()
        due = [callback for at, callback in self._timers if at <= now]
        self._timers = [timer for timer in self._timers if timer[0] > now]
        for callback in due:
            callback()
        waiting = [*self.to_send, *self.sent.values(), *(pending for pending, _ in self.responses)]
        late = [pending for pending in waiting if pending.deadline_s <= now]
        self.to_send = [pending for pending in self.to_send if pending.deadline_s > now]
        for pending in late:
            self.sent.pop(pending.id, None)
            if not pending.done:
                self._give_up(pending)
