"""One replica of one partition on this node: its Raft group, its state, and its leadership while it has one.

Driven by node.turns. Operations wait here for the next turn. A replica that has won an election but is not yet ready
to lead keeps them, and a follower rejects them. The leader's logic is in node.leader.
"""

from __future__ import annotations

from collections.abc import Callable

from node.eventual_reads import EventualReads
from node.expiry import ExpiryDone, ExpirySession
from node.indexing.cluster import ClusterView
from node.indexing.held_responses import HeldResponses
from node.indexing.incoming import IncomingFeeds
from node.leader.admission import SLOW_COMMIT_S, NodeWrites, QueuedOperation, WriteQueue
from node.leader.leadership import LeaderParts, Leadership, OwnEntry
from node.leader.proposals import EntryCallback
from node.leader.reads import read_when_confirmed
from node.leader.transfer import Transfer
from node.machine.state import PartitionState
from node.partner_session import PartnerSession
from node.ports import Compute
from node.range_slices import RangeSlices
from node.sessions import RouterSession
from node.transaction_statistics import TransactionStatistics
from replication.raft.replica import RaftReplica
from runtime.hybrid_clock import HybridClock
from wire import data_pb2, log_pb2
from wire.operation_kinds import EVALUATED, EVENTUAL_READS, READ_ROUNDS, STRONG_READS
from wire.partition_messages import PartitionKind, PartitionMessage


class Replica:
    """What this node has of one partition."""

    def __init__(
        self,
        group: RaftReplica,
        state: PartitionState,
        hybrid_clock: HybridClock,
        range_slices: RangeSlices,
        proposals_in_flight_max: int,
        cluster: ClusterView,
        wall_ms: Callable[[], int],
        node_writes: NodeWrites,
        statistics: TransactionStatistics,
        compute: Compute,
        wake: Callable[[], None],
    ) -> None:
        self.group = group
        self.state = state
        # None: it does not lead, or is not ready to.
        self.leadership: Leadership | None = None
        self.transfer = Transfer(group)
        self._hybrid_clock = hybrid_clock
        self._range_slices = range_slices
        self._cluster = cluster
        self._wall_ms = wall_ms
        self._writes = WriteQueue(proposals_in_flight_max, node_writes)
        self._reads: list[QueuedOperation] = []
        self._own_entries: list[OwnEntry] = []
        self._expiry = ExpirySession()
        self._partners = PartnerSession(group.group_id, cluster.send)
        self._incoming_feeds = IncomingFeeds(group, state, cluster, self.propose_own)
        # They leave also when the leadership is over: what they answer is committed.
        self._index_responses = HeldResponses()
        self.eventual_reads = EventualReads(group, state, self._incoming_feeds, range_slices)
        self._leader_parts = LeaderParts(
            group=group,
            state=state,
            writes=self._writes,
            index_pace=node_writes.index_pace,
            hybrid_clock=hybrid_clock,
            cluster=cluster,
            wall_ms=wall_ms,
            propose_own=self.propose_own,
            answer_when_indexed=self._respond_when_indexed,
            statistics=statistics,
            compute=compute,
            wake=wake,
        )
        self.on_ready_to_lead: Callable[[], None] = lambda: None
        group.on_leadership_lost = self._end_leadership

    # ------------------------------------------------------------------ arrivals
    def arrive(self, session: RouterSession, operation: data_pb2.Operation, kind: int) -> bool:
        """Take one operation of `kind`. True: the partition wants a turn."""
        if kind in EVENTUAL_READS:
            return self.eventual_reads.arrive(session, operation)
        if kind in STRONG_READS:
            if kind in READ_ROUNDS:
                return self._take_read_round(session, operation)
            self._reads.append((session, operation, 0))
        elif kind not in EVALUATED:
            session.refuse(operation.id, data_pb2.UNAVAILABLE)
            return False
        elif not self._writes.add(session, operation):
            session.refuse(operation.id, data_pb2.OVERLOADED)
            return False
        elif operation.issued_at:
            # Another node may have told the sender this time: whatever holds the write is to be stamped later.
            self._hybrid_clock.observe(operation.issued_at)
        return True

    def _take_read_round(self, session: RouterSession, operation: data_pb2.Operation) -> bool:
        """A round of a transaction that reads: most need neither a turn nor a place among the writes."""
        leadership = self.leadership
        if leadership is not None:
            if operation.kind == data_pb2.READ_TOGETHER:
                if leadership.read_first_round(session, operation):
                    return False
            elif leadership.is_watch_committed(operation.key):
                self._reads.append((session, operation, 0))
                return True
        if self._writes.add(session, operation):
            return True
        session.refuse(operation.id, data_pb2.OVERLOADED)
        return False

    def _respond_to_watch(self, session: RouterSession, operation: data_pb2.Operation) -> None:
        if self.leadership is None:
            session.refuse(operation.id, data_pb2.NOT_LEADER, self.group.leader_id)
        else:
            self.leadership.respond_to_watch(session, operation)

    def propose_own(self, entry: log_pb2.LogEntry, ended: EntryCallback | None = None) -> None:
        """Let an entry of this node's own (table drops, catalog commands, feeds) go with the next turn.

        `ended` is told whether it was committed; False means that it was not or that this is not known.
        """
        self._own_entries.append((entry, ended))

    def expire(self, table_id: int, key: bytes, expiry: data_pb2.Expiry, done: ExpiryDone) -> None:
        """Delete an item if it is expired by the time that it is judged. The partition wants a turn.

        `done` gets True when the item was deleted, False when it is not expired, None when refused or unknown.
        """
        operation = self._expiry.operation(self.group.group_id, table_id, key, expiry, done)
        self.arrive(self._expiry, operation, data_pb2.EXPIRE)

    def partition_message(self, sender: str, message: PartitionMessage, now: float) -> None:
        """Take what a replica of another partition says to this one. The partition wants a turn."""
        if message.kind is PartitionKind.FEED:
            is_splitting = self.leadership is not None and self.leadership.split.is_proposed
            self._incoming_feeds.arrived(sender, message, is_splitting)
        elif message.kind is PartitionKind.DELIVERY_QUERY:
            if self.state.has_delivered_for(message.partition):
                self._cluster.send(sender, message.partition, PartitionMessage(PartitionKind.DELIVERED, 0))
        elif message.kind is PartitionKind.OPERATION:
            operation = self._partners.take(sender, message)
            self.arrive(self._partners, operation, operation.kind)
        elif self.leadership is None:
            return
        elif message.kind is PartitionKind.RESULT:
            self.leadership.recovery.handle_result(message, now)
        elif message.kind is PartitionKind.DELIVERED:
            self.leadership.indexing.parent_delivered()
        else:
            self.leadership.indexing.handle_feed_response(sender, message, now)

    # ------------------------------------------------------------------ what it waits for
    @property
    def has_arrivals(self) -> bool:
        """Whether work waits for a turn."""
        leadership, writes = self.leadership, self._writes
        if leadership is not None and leadership.split.is_proposed:
            return bool(self._reads)
        if self._reads or self._own_entries:
            return True
        if leadership is None:
            return bool(writes)
        # Full: a proposal ends within a turn, which asks again behind it.
        return writes.has_ready_writes or (leadership.indexing.wants_step() and not writes.is_full)

    @property
    def has_work(self) -> bool:
        """Whether there is anything that a turn may further, now or later."""
        state = self.state
        is_busy = self.has_arrivals or self.transfer.is_in_progress or state.lineage.waits_for_parent
        return is_busy or bool(state.outbox or state.unfinished_backfills or state.transactions.unfinished)

    @property
    def next_event_at(self) -> float:
        """When time alone makes this want a turn."""
        if self.transfer.is_in_progress:
            return 0.0
        at = min(self.group.next_event_at(), self._index_responses.next_event_at, self.eventual_reads.next_event_at)
        leadership = self.leadership
        if leadership is None:
            return at
        return min(
            at, leadership.indexing.next_event_at, leadership.recovery.next_event_at, leadership.split.next_event_at
        )

    # ------------------------------------------------------------------ for people
    @property
    def in_flight(self) -> int:
        """Operations that wait for a commit or a turn."""
        return self._writes.operations + len(self._reads)

    @property
    def proposals_total(self) -> int:
        """Log entries proposed here since the process began."""
        return self._writes.entries_total

    @property
    def index_backlog(self) -> int:
        """Changes of global indexes that are not known to be applied by their partitions."""
        return self.state.outbox_count

    def index_lag_ms(self) -> int:
        """Age of the oldest of them, 0 without any."""
        oldest = min([waiting[0].written_ms for waiting in self.state.outbox.values()], default=None)
        return max(0, self._wall_ms() - oldest) if oldest is not None else 0

    def is_backfilled(self, index_id: int) -> bool:
        """Whether every item of this partition is in the index; false for an index that has not begun here."""
        return self.state.is_backfilled(index_id)

    # ------------------------------------------------------------------ one turn, in this order
    @property
    def is_steady(self) -> bool:
        """Whether it leads or follows and nothing changes in that: a turn need not do more than is known to be due."""
        return not self.transfer.paused_until and (self.leadership is not None or not self.group.is_leader)

    def turn(self, now: float) -> None:
        """Judge and propose everything that arrived, as far as the log has room."""
        leadership, writes = self.leadership, self._writes
        if leadership is None:
            # A leader that has not applied its own no-op yet is not refused work: it is about to be ready.
            if self.has_arrivals and not self.group.is_leader:
                self.refuse_held()
            return
        in_flight = leadership.proposals.in_flight
        if in_flight:
            writes.is_slow = now - in_flight[0].proposed_at > SLOW_COMMIT_S
        if now < self.transfer.paused_until:
            return
        if writes:
            for session, operation, _ in writes.expire_waiting(now):
                session.refuse(operation.id, data_pb2.OVERLOADED)
        split = leadership.split
        if not split.is_proposed:
            if (
                self._own_entries
                or writes.has_ready_writes
                or (leadership.indexing.wants_step() and not writes.is_full)
            ):
                own, self._own_entries = self._own_entries, []
                leadership.propose(own, now)
            if split.wanted is not None:
                split.advance(now)
        if self._reads:
            self._read_arrived()

    def write(self, now: float, *, is_busy: bool) -> None:
        """A turn of a steady replica in which nothing but writes arrived."""
        self.turn(now)
        self.group.ship(is_busy=is_busy)

    def begin_reads(self, now: float) -> bool:
        """Begin the strong reads that arrived, if nothing else did. False: they need a whole turn."""
        if self.leadership is None or now < self.transfer.paused_until or self._writes:
            return False
        if self._reads:
            self._read_arrived()
        return True

    def _read_arrived(self) -> None:
        reads, self._reads = self._reads, []
        read_when_confirmed(self.group, self.state, self._range_slices, reads, self._respond_to_watch)

    def advance(self, now: float, *, is_busy: bool) -> bool:
        """Commit, apply and ship. True: the partition wants another turn."""
        group, transfer = self.group, self.transfer
        group.tick()
        self.state.flush()
        if self.leadership is None and group.is_ready_leader:
            self.leadership = Leadership(self._leader_parts)
            self.on_ready_to_lead()
        if transfer.is_in_progress:
            group.ship(is_busy=is_busy, to_all=True)
            return transfer.advance(now, is_idle=self.leadership is None or not self.leadership.proposals.in_flight)
        group.ship(is_busy=is_busy)
        return self.has_arrivals and (self.leadership is not None or not group.is_leader)

    def commit(self) -> bool:
        """A turn of a steady replica that has only to commit and to apply. True: there is room for what waits."""
        self.group.advance()
        self.state.flush()
        return self.has_arrivals

    def batch_written(self, now: float) -> bool:
        """The end of a turn: what it applied can be read. True: the partition wants another one."""
        self.state.batch_written()
        self.group.batch_written()
        self.eventual_reads.batch_written(now)
        leadership, responses = self.leadership, self._index_responses
        if leadership is None:
            if responses:
                responses.release_all()
            return False
        wants_turn = leadership.indexing.batch_written(now)
        leadership.recovery.batch_written(now)
        if responses:
            leadership.indexing.release_responses(responses, now)
        return wants_turn

    def _respond_when_indexed(self, index: int, respond: Callable[[], None]) -> None:
        """Call `respond` for the entry at `index`, just applied: now, or when its changes are in the indexes."""
        outbox = self.state.outbox
        if not (outbox and self._cluster.index_wait_s and self._index_responses.hold(index, outbox, respond)):
            respond()

    # ------------------------------------------------------------------ ends
    def _end_leadership(self) -> None:
        leadership, self.leadership = self.leadership, None
        if leadership is not None:
            leadership.close()

    def refuse_held(self) -> None:
        """Say of everything that waits for a turn that nothing happened."""
        leader = self.group.leader_id
        writes = self._writes.clear()
        reads, self._reads = self._reads, []
        own, self._own_entries = self._own_entries, []
        self.transfer.paused_until = 0.0
        for session, operation, _ in (*writes, *reads):
            session.refuse(operation.id, data_pb2.NOT_LEADER, leader)
        for _, ended in own:
            if ended is not None:
                ended(False)
