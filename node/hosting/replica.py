"""One replica of one partition on this node: its Raft group, its state and, while it leads, its Leadership.

Driven by node.hosting.turn_scheduler. Operations are queued here for the next turn. A follower rejects them, and a new
leader keeps them queued until it is ready. The leader's logic is in node.leader.
"""

from collections.abc import Callable

from node.base.interfaces import Compute
from node.base.transaction_statistics import TransactionStatistics
from node.evaluation.split_ranges import belongs_to_child
from node.indexing.held_responses import HeldResponses
from node.indexing.incoming import IncomingFeeds
from node.indexing.partition_map import ClusterView
from node.leader.admission import SLOW_COMMIT_S, NodeWrites, QueuedOperation, WriteQueue
from node.leader.leadership import LeaderParts, Leadership, OwnEntry
from node.leader.proposals import EntryCallback
from node.leader.reads import read_when_confirmed
from node.leader.transfer import Transfer
from node.machine.state import PartitionState
from node.reads.disk_reads import DiskReads
from node.reads.eventual import EventualReads
from node.reads.old_items import ApplyGate
from node.reads.range_slices import RangeSlices
from node.sessions.expiry import ExpiryDone, ExpirySession
from node.sessions.partner import PartnerSession
from node.sessions.router import RouterSession
from replication.raft.quorum_loss import TERMS_SKIPPED
from replication.raft.replica import RaftReplica
from runtime.hybrid_clock import HybridClock
from topology.placement.assignment import CATALOG_PARTITION
from wire import data_pb2, log_pb2
from wire.operation_kinds import EVALUATED, EVENTUAL_READS, READ_ROUNDS, STRONG_READS
from wire.partition_messages import PartitionKind, PartitionMessage


class Replica:
    def __init__(
        self,
        group: RaftReplica,
        state: PartitionState,
        hybrid_clock: HybridClock,
        range_slices: RangeSlices,
        disk_reads: DiskReads,
        cluster: ClusterView,
        wall_ms: Callable[[], int],
        node_writes: NodeWrites,
        statistics: TransactionStatistics,
        compute: Compute,
        wake: Callable[[], None],
    ) -> None:
        self.group = group
        self.state = state
        # None unless this replica is the leader and ready to serve.
        self.leadership: Leadership | None = None
        self.transfer = Transfer(group)
        # The first hashes of the children that the catalog lists, in ascending order.
        self.child_hashes: list[bytes] = []
        # A term that the group had reached before this node's catalog was last known to be current.
        self.confirmed_term = 0
        self._hybrid_clock = hybrid_clock
        self._range_slices = range_slices
        self._disk_reads = disk_reads
        self._cluster = cluster
        self._wall_ms = wall_ms
        self._writes = WriteQueue(node_writes)
        self._reads: list[QueuedOperation] = []
        self._own_entries: list[OwnEntry] = []
        self._expiry = ExpirySession()
        self._partners = PartnerSession(group.group_id, cluster.send)
        self._incoming_feeds = IncomingFeeds(group, state, cluster, self.propose_own)
        # These responses outlive the leadership, because their writes are already committed.
        self._index_responses = HeldResponses()
        self.eventual_reads = EventualReads(group, state, self._incoming_feeds, range_slices, disk_reads)
        self._leader_parts = LeaderParts(
            group=group,
            state=state,
            writes=self._writes,
            index_pace=node_writes.index_pace,
            hybrid_clock=hybrid_clock,
            cluster=cluster,
            wall_ms=wall_ms,
            propose_own=self.propose_own,
            respond_when_indexed=self._respond_when_indexed,
            statistics=statistics,
            compute=compute,
            disk_reads=disk_reads,
            wake=wake,
        )
        self.on_ready_to_lead: Callable[[], None] = lambda: None
        group.on_leadership_lost(self._end_leadership)
        group.gate_applies(ApplyGate(group, state, disk_reads, wake).last_ready_index)

    # ------------------------------------------------------------------ arrivals
    @property
    def lacks_split(self) -> bool:
        """Whether the catalog lists a child whose range this replica still has.

        A leader must not serve that range: it may have lost the split in a recovery that the child has survived.
        """
        return bool(self.child_hashes) and self.state.lineage.can_split_at(self.child_hashes[0])

    @property
    def awaits_catalog(self) -> bool:
        """Whether the group may have been recovered since this node's catalog was last known to be current.

        A leader must not serve then: the recovery may have lost a split that only a newer catalog lists.
        """
        return self.group.term - self.confirmed_term >= TERMS_SKIPPED and self.group.group_id != CATALOG_PARTITION

    def arrive(self, session: RouterSession, operation: data_pb2.Operation, kind: int) -> bool:
        """Queue, serve or reject one operation. Return True if the partition needs a turn."""
        if kind in EVENTUAL_READS:
            return self.eventual_reads.arrive(session, operation)
        if self.awaits_catalog or (self.lacks_split and belongs_to_child(operation, self.child_hashes)):
            status = data_pb2.UNAVAILABLE if self.group.is_leader else data_pb2.NOT_LEADER
            session.refuse(operation.id, status, self.group.leader_id)
            return False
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
            # This time may come from another node's clock. The write's entry must get a later timestamp.
            self._hybrid_clock.observe(operation.issued_at)
        return True

    def _take_read_round(self, session: RouterSession, operation: data_pb2.Operation) -> bool:
        """Serve or queue one round of a read transaction, and return True if a turn is needed."""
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
        """Queue an entry that the node itself creates, such as a table drop or a catalog command, for the next turn.

        `ended` is called with True if the entry was committed, and with False if it was not or the outcome is unknown.
        """
        self._own_entries.append((entry, ended))

    def expire(self, table_id: int, key: bytes, expiry: data_pb2.Expiry, done: ExpiryDone) -> None:
        """Queue the deletion of an item if it is still expired when evaluated. The caller must schedule a turn.

        `done` gets True if the item was deleted, False if it is absent or not expired, and None if a retry is needed.
        """
        operation = self._expiry.operation(self.group.group_id, table_id, key, expiry, done)
        self.arrive(self._expiry, operation, data_pb2.EXPIRE)

    def partition_message(self, sender: str, message: PartitionMessage, now: float) -> None:
        """Handle a message from a replica of another partition. The caller must schedule a turn."""
        if message.kind is PartitionKind.FEED:
            is_splitting = self.leadership is not None and self.leadership.split.is_proposed
            self._incoming_feeds.arrived(sender, message, is_splitting or self.lacks_split or self.awaits_catalog)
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

    # ------------------------------------------------------------------ pending work
    @property
    def has_arrivals(self) -> bool:
        """Whether there is queued work that a turn could process now."""
        leadership, writes = self.leadership, self._writes
        if leadership is not None and leadership.split.is_proposed:
            return bool(self._reads)
        if self._reads or self._own_entries:
            return True
        if leadership is None:
            return bool(writes)
        # Work blocked by the in-flight limit needs no turn yet: the turn that completes a proposal checks this again.
        return writes.has_ready_writes or (leadership.indexing.wants_step() and not writes.is_full)

    @property
    def has_work(self) -> bool:
        """Whether the replica has unfinished work that a turn may advance, now or later."""
        state, has_writes = self.state, self.has_arrivals or bool(self._writes.parked)
        is_busy = has_writes or self.transfer.is_in_progress or state.lineage.waits_for_parent
        return is_busy or bool(state.outbox or state.unfinished_backfills or state.transactions.unfinished)

    @property
    def next_event_at(self) -> float:
        """The monotonic time at which the replica needs a turn even if nothing arrives."""
        if self.transfer.is_in_progress:
            return 0.0
        at = min(self.group.next_event_at(), self._index_responses.next_event_at, self.eventual_reads.next_event_at)
        leadership = self.leadership
        if leadership is None:
            return at
        at = min(at, self._writes.parked_until)
        return min(
            at, leadership.indexing.next_event_at, leadership.recovery.next_event_at, leadership.split.next_event_at
        )

    # ------------------------------------------------------------------ status and metrics
    @property
    def in_flight(self) -> int:
        """The number of operations that are waiting for a turn or a commit."""
        return self._writes.operations + len(self._reads)

    @property
    def proposals_total(self) -> int:
        return self._writes.entries_total

    @property
    def index_backlog(self) -> int:
        """The number of global index changes that their target partitions are not known to have applied."""
        return self.state.outbox_count

    def index_lag_ms(self) -> int:
        """Return the age of the oldest global index change in the outbox, or 0 if it is empty."""
        oldest = min([waiting[0].written_ms for waiting in self.state.outbox.values()], default=None)
        return max(0, self._wall_ms() - oldest) if oldest is not None else 0

    def is_backfilled(self, index_id: int) -> bool:
        """Whether every item of this partition is in the index. False if the index's backfill has not begun here."""
        return self.state.is_backfilled(index_id)

    # ------------------------------------------------------------------ the steps of a turn, in order
    @property
    def is_steady(self) -> bool:
        """Whether `write` and `commit` may replace a full turn: no transfer is running, and a leader is ready."""
        return not self.transfer.paused_until and (self.leadership is not None or not self.group.is_leader)

    def turn(self, now: float) -> None:
        """Evaluate and propose the queued writes, up to the in-flight limit, and start the queued strong reads."""
        leadership, writes = self.leadership, self._writes
        if leadership is None:
            # A new leader keeps its queue until it has applied its no-op entry, because it is about to be ready.
            if self.has_arrivals and not self.group.is_leader:
                self.refuse_held()
            return
        in_flight = leadership.proposals.in_flight
        if in_flight:
            writes.is_slow = now - in_flight[0].proposed_at > SLOW_COMMIT_S
        if now < self.transfer.paused_until:
            return
        if writes or now > writes.parked_until:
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
        """Propose the new writes and send the appends, without a Raft tick. Requires `is_steady`."""
        self.turn(now)
        self.group.ship(is_busy=is_busy)

    def begin_reads(self, now: float) -> bool:
        """Start the queued strong reads without a full turn. Return False if they need a full turn instead."""
        if self.leadership is None or now < self.transfer.paused_until or self._writes:
            return False
        if self._reads:
            self._read_arrived()
        return True

    def _read_arrived(self) -> None:
        reads, self._reads = self._reads, []
        read_when_confirmed(self.group, self.state, self._range_slices, self._disk_reads, reads, self._respond_to_watch)

    def advance(self, now: float, *, is_busy: bool) -> bool:
        """Tick the Raft group, apply committed entries and send appends. Return True if another turn is needed."""
        group, transfer = self.group, self.transfer
        group.tick()
        self.state.flush()
        if self.leadership is None and group.is_ready_leader:
            self.leadership = Leadership(self._leader_parts)
            self.on_ready_to_lead()
        transfer.pause_if_electable(now)
        if transfer.paused_until:
            group.ship(is_busy=is_busy, to_all=True)
            return transfer.advance(now, is_idle=self.leadership is None or not self.leadership.proposals.in_flight)
        group.ship(is_busy=is_busy)
        return self.has_arrivals and (self.leadership is not None or not group.is_leader)

    def commit(self) -> bool:
        """Commit and apply entries, without a Raft tick. Requires `is_steady`. Return True if queued work can run."""
        self.group.advance()
        self.state.flush()
        return self.has_arrivals

    def batch_written(self, now: float) -> bool:
        """Finish a turn after its batch is written and readable. Return True if another turn is needed."""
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
        """Call `respond` for the entry just applied at `index`, either now or once global indexes have its changes."""
        outbox = self.state.outbox
        if not (outbox and self._cluster.index_wait_s and self._index_responses.hold(index, outbox, respond)):
            respond()

    # ------------------------------------------------------------------ stepping down
    def _end_leadership(self) -> None:
        leadership, self.leadership = self.leadership, None
        if leadership is not None:
            leadership.close()

    def refuse_held(self) -> None:
        """Reject all queued operations with NOT_LEADER, and fail the queued internal entries."""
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
