"""The state of a partition's leader for one term.

node.hosting.replica creates a Leadership when the replica is ready to lead, and closes it when the replica steps down.
In each turn the Leadership evaluates the queued writes and proposes them, usually as one log entry. Invariants:
- State that a later term must not inherit is kept here, and is discarded when the term ends.
- A write is acknowledged only after it is committed and applied.
- A read-only response, such as a failed condition, waits for a later entry or a read barrier. It is sent only after
  every write that it saw is committed, and a lease or a quorum has confirmed this leader since the request arrived.
  Stored responses, redirects and the first round of a multi-partition read (which the second validates) do not wait.
- A retry is never proposed if the original write is applied or in flight, or if its request id may have been evicted.
  Every write with a client's request id is treated as a retry, because the first attempt may arrive last.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

from node.base.interfaces import Compute
from node.base.transaction_statistics import TransactionStatistics
from node.evaluation.split_ranges import is_moved, must_ask_parent
from node.evaluation.writes import Decision
from node.indexing.pace import IndexPace
from node.indexing.partition_map import ClusterView
from node.leader.abandoned_transactions import TransactionRecovery
from node.leader.admission import OrderKey, WriteGroup, WriteQueue, order_key
from node.leader.evaluator import Deferred, Evaluator
from node.leader.handlers import HANDLERS
from node.leader.indexes import IndexLeader, ProposeOwn
from node.leader.pending import PendingValues
from node.leader.proposals import EntryCallback, Proposal, Proposals
from node.leader.splits import SplitLeader
from node.leader.transaction_handlers import read_together
from node.leader.transactions import Transactions
from node.leader.write_context import WriteContext
from node.machine.entries import ENCRYPTION_ENTRY_VERSION
from node.machine.state import PartitionState
from node.reads.disk_reads import DiskReads
from node.reads.old_items import collection_keys, keys_read_by
from node.sessions.router import RouterSession
from node.storage.errors import StoreError
from replication.ports import Miss, NotCached, misses_of
from replication.raft.replica import RaftReplica
from runtime.hybrid_clock import HybridClock
from runtime.logs import get_logger
from wire import data_pb2, log_pb2
from wire.operation_kinds import URGENT

log = get_logger()

# An entry exceeds this size by at most one operation, so that an append fits into a frame.
PROPOSAL_BYTES_MAX: Final = 1024 * 1024
# A write older than this is rejected rather than deferred. Its router has timed out (timeouts.operation_ms, 3 s by
# default), and the partition's other writes are waiting behind it.
EVALUATION_S_MAX: Final = 3.0

# An entry that originates on this node, and an optional callback for its outcome.
OwnEntry = tuple[log_pb2.LogEntry, EntryCallback | None]


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaderParts:
    """The dependencies of a Leadership. They belong to the replica and outlive each term."""

    group: RaftReplica
    state: PartitionState
    # The queue may already hold writes that arrived before this replica was ready to lead.
    writes: WriteQueue
    # Shared by all partitions of the node.
    index_pace: IndexPace
    hybrid_clock: HybridClock
    cluster: ClusterView
    wall_ms: Callable[[], int]
    propose_own: ProposeOwn
    # Receives the index of a committed entry and a callback that sends its responses, now or later.
    respond_when_indexed: Callable[[int, Callable[[], None]], None]
    statistics: TransactionStatistics
    # Runs expensive evaluations off the event loop.
    compute: Compute
    disk_reads: DiskReads
    # Schedules a turn for this partition.
    wake: Callable[[], None]


@dataclass(slots=True)
class MoveProgress:
    """The state that node.background.replica_mover keeps during one term for a partition's membership change."""

    # When the background task first saw this leadership, or None if it has not yet.
    since: float | None = None
    transferred_at: float = -math.inf
    transfers: int = 0
    # Why the move was blocked at the last poll. It is kept so that a reason is not logged at every poll.
    logged_reason: str | None = None


class Leadership:
    """Evaluates and proposes the writes of one partition during one term."""

    __slots__ = (
        "_context",
        "_disk_reads",
        "_evaluator",
        "_group",
        "_has_deferred",
        "_hybrid_clock",
        "_state",
        "_term",
        "_wake",
        "_writes",
        "indexing",
        "move",
        "pending",
        "proposals",
        "recovery",
        "split",
    )

    def __init__(self, parts: LeaderParts) -> None:
        group, state = parts.group, parts.state
        self._group = group
        self._state = state
        self._term = group.term
        self._writes = parts.writes
        self._hybrid_clock = parts.hybrid_clock
        self.indexing = IndexLeader(group, state, parts.cluster, parts.wall_ms, parts.propose_own, parts.index_pace)
        self.pending = PendingValues(state.get_cached)
        self.proposals = Proposals(group, parts.writes, self.pending.entry_ended, parts.respond_when_indexed)
        self.move = MoveProgress()
        transactions = Transactions(state, self.pending, parts.statistics)
        self.recovery = TransactionRecovery(state, transactions, parts.cluster, group, parts.wall_ms)
        self.split = SplitLeader(group, self.proposals, transactions, parts.hybrid_clock)
        self._wake = parts.wake
        self._disk_reads = parts.disk_reads
        # Whether a write was deferred in this turn.
        self._has_deferred = False
        self._evaluator = evaluator = Evaluator(self.pending.newest, parts.compute, self._resume)
        self._context = WriteContext(
            state, self.pending, parts.cluster, self.indexing, transactions, parts.writes, evaluator
        )

    def close(self) -> None:
        """Release the term's resources. Call it only after all proposals have ended."""
        assert not self.proposals.in_flight
        self.indexing.close()
        self._evaluator.close()
        self._writes.resume()
        self._writes.unpark_all()
        # Only a leader keeps this flag up to date.
        self._state.history.is_full = False

    def read_first_round(self, session: RouterSession, operation: data_pb2.Operation) -> bool:
        """Serve the first round of a multi-partition read at once. Returns False if it must be queued instead."""
        request = data_pb2.Transaction.FromString(operation.item)
        if len(request.partitions) == 1 or is_moved(self._state.lineage, operation):
            return False
        try:
            answer = read_together(self._context, request, self._hybrid_clock.next())
        except NotCached:
            return False
        session.respond(operation.id, data_pb2.OK, answer.SerializeToString())
        return True

    def is_settled(self, key: bytes) -> bool:
        """Whether an item has neither a lock nor a write in flight.

        Testing the lock is not enough: a transaction that has just committed leaves writes in flight.
        """
        return key not in self.pending.in_flight and not self._context.transactions.locks.has_holder(key)

    def is_watch_committed(self, read_id: bytes) -> bool:
        """Whether none of the keys that a read watches has a write in flight."""
        return self.pending.in_flight.keys().isdisjoint(self._context.transactions.locks.watched_by(read_id))

    def respond_to_watch(self, session: RouterSession, operation: data_pb2.Operation) -> None:
        """Respond to the second round of a transactional read: report whether its watched keys are unchanged.

        The caller must have confirmed leadership, and checked that no watched key has a write in flight.
        """
        is_unchanged = self._context.transactions.locks.end_watch(operation.key, operation.issued_at)
        session.respond(operation.id, data_pb2.OK if is_unchanged else data_pb2.TRANSACTION_CONFLICT)

    def propose(self, own: list[OwnEntry], now: float) -> None:
        """Propose this node's `own` entries, then evaluate and propose as many queued writes as the limits allow."""
        proposal = Proposal(self._hybrid_clock.next())
        if self._context.cluster.is_encrypting and not self._state.encryption.is_started:
            # This leader may have been deposed and missed the entry that started encryption, so start it here too.
            proposal.entry.version = ENCRYPTION_ENTRY_VERSION
        proposal = self._add_own(proposal, own, now)
        writes = self._writes
        self.indexing.turn_begins(now)
        self._evaluator.begin_turn()
        self._has_deferred = False
        while not self._has_deferred and (batch := writes.next_batch()) is not None:
            if batch.is_large and not proposal.is_empty:
                # Start a new entry, so that the small writes do not wait for megabytes to commit.
                self.proposals.append(proposal, now)
                proposal = Proposal(self._hybrid_clock.next())
            proposal.is_large = batch.is_large
            proposal = self._evaluate_batch(proposal, batch, now)
        proposal = self._add_backfill_step(proposal, now)
        if not proposal.is_empty:
            self.proposals.append(proposal, now)
            return
        writes.held_bytes -= proposal.held_bytes
        writes.count()
        if proposal.readers:
            self.proposals.confirm(proposal.readers)

    def _evaluate_batch(self, proposal: Proposal, batch: WriteGroup, now: float) -> Proposal:
        """Evaluate the writes of `batch`, and requeue the rest if a limit is reached. Returns the open proposal."""
        context, term, dropped_tables = self._context, self._term, self._state.dropped_tables
        known, lineage, parked = self._evaluator.known, self._state.lineage, self._writes.parked
        has_split = lineage.splits > 0
        for position, (session, operation, size) in enumerate(batch.writes):
            if proposal.size >= PROPOSAL_BYTES_MAX:
                proposal = self._next_if_full(proposal, now)
                proposal.is_large = batch.is_large
                if not (batch.is_urgent or self._writes.has_room(is_large=batch.is_large)):
                    self._writes.put_back(batch, position)
                    break
            if parked and order_key(operation) in parked:
                self._writes.park(batch, position)
                continue
            proposal.held_bytes += size
            try:
                meant_for = operation.term
                is_special = (meant_for and meant_for != term) or operation.is_repeat or operation.owner
                if is_special and self._handle_without_evaluation(proposal, session, operation):
                    pass
                elif has_split and is_moved(lineage, operation):
                    self._redirect(session, operation, data_pb2.MOVED, lineage.moved)
                elif dropped_tables and operation.table_id in dropped_tables:
                    proposal.readers.append((session, operation.id, Decision(data_pb2.TABLE_GONE)))
                else:
                    HANDLERS[operation.kind](context, proposal, session, operation)
            except Deferred:
                if batch.is_urgent or now - batch.since <= EVALUATION_S_MAX:
                    proposal.held_bytes -= size
                    self._has_deferred = True
                    self._writes.defer(batch, position)
                    self._evaluator.start()
                    break
                proposal.readers.append((session, operation.id, Decision(data_pb2.OVERLOADED)))
            except NotCached as missed:
                proposal.held_bytes -= size
                self._writes.park(batch, position)
                self._load(operation, missed.misses)
            except StoreError:
                raise
            except Exception as error:
                # A bug that one request triggers must not crash the node, or the client's retry would crash the next
                # leader too. The entry is intact, because handlers modify it only after the steps that can fail.
                log.error("operation_not_judged", partition=self._group.group_id, exc_info=error)
                proposal.readers.append((session, operation.id, Decision(data_pb2.UNAVAILABLE)))
            if known:
                known.clear()
        return proposal

    def _load(self, operation: data_pb2.Operation, misses: list[Miss]) -> None:
        """Load what a parked write has missed, together with its other items, which would otherwise miss one by one."""
        vote = self._context.transactions.open.get(operation.key)
        keys = keys_read_by(operation, self._state) if vote is None else vote.keys
        others = misses_of(self.pending.newest, keys + collection_keys(keys, self._state))
        loaded = partial(self._loaded, order_key(operation))
        # A write whose load is refused expires. An urgent one never expires, so it must get its load.
        if operation.kind in URGENT:
            self._disk_reads.load(misses + others, loaded)
        else:
            self._disk_reads.try_load(misses + others, loaded)

    def _loaded(self, key: OrderKey) -> None:
        self._writes.unpark(key)
        self._wake()

    def _resume(self) -> None:
        self._writes.resume()
        self._wake()

    def _next_if_full(self, proposal: Proposal, now: float) -> Proposal:
        if proposal.size < PROPOSAL_BYTES_MAX:
            return proposal
        self.proposals.append(proposal, now)
        return Proposal(self._hybrid_clock.next())

    def _add_own(self, proposal: Proposal, own: list[OwnEntry], now: float) -> Proposal:
        for entry, ended in own:
            proposal = self._next_if_full(proposal, now)
            version = max(proposal.entry.version, entry.version)
            proposal.entry.MergeFrom(entry)
            proposal.entry.version = version
            proposal.size += entry.ByteSize()
            proposal.holds_own = True
            if ended is not None:
                proposal.ended.append(ended)
        return proposal

    def _add_backfill_step(self, proposal: Proposal, now: float) -> Proposal:
        """Add a backfill step, if one is due. It goes after all writes evaluated so far, and sees their values."""
        if self._writes.is_full or not self.indexing.wants_step():
            return proposal
        proposal = self._next_if_full(proposal, now)
        try:
            ended = self.indexing.add_step(proposal.entry, self.pending.newest_or)
        except NotCached as missed:
            self._disk_reads.load(missed.misses, self._resume_backfill)
            return proposal
        if ended is not None:
            proposal.size += proposal.entry.backfill_steps[-1].ByteSize()
            proposal.holds_own = True
            proposal.ended.append(ended)
        return proposal

    def _resume_backfill(self) -> None:
        self.indexing.rows_loaded()
        self._wake()

    def _handle_without_evaluation(
        self, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
    ) -> bool:
        """Handle a write that is meant for another term or may be a duplicate. Return False if it needs evaluation."""
        if operation.kind == data_pb2.CATALOG_COMMAND:
            return False
        if operation.term and operation.term != self._term:
            # The router may since have retried with another leader, and relied on that leader's response.
            self._refuse(session, operation, data_pb2.NOT_LEADER)
            return True
        return bool(operation.is_repeat or operation.owner) and self._handle_retry(proposal, session, operation)

    def _handle_retry(self, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation) -> bool:
        """Handle a write that may be a duplicate. Return False if it must be evaluated as a new write.

        True means that the write got the stored response, joined an attempt in flight, or got FORGOTTEN or ASK_PARENT.
        """
        request_id = operation.request_id
        answer = self._state.stored_response(request_id)
        if answer is not None:
            # An applied write is committed, so this response needs no confirmation of leadership.
            self._writes.operations -= 1
            session.replay_response(operation.id, answer)
            return True
        for in_flight in (proposal, *self.proposals.in_flight):
            place = in_flight.position_of(request_id)
            if place is not None:
                in_flight.joined.append((place, session, operation.id))
                return True
        forgotten = self._state.forgotten_time
        if forgotten and operation.issued_at <= forgotten:
            self._refuse(session, operation, data_pb2.FORGOTTEN)
            return True
        lineage = self._state.lineage
        if lineage.parent and must_ask_parent(lineage, operation):
            body = data_pb2.Moved(parent=lineage.parent).SerializeToString()
            self._redirect(session, operation, data_pb2.ASK_PARENT, body)
            return True
        return False

    def _redirect(
        self, session: RouterSession, operation: data_pb2.Operation, status: data_pb2.ResultStatus, body: bytes
    ) -> None:
        """Redirect a write to the parent or a child. Splits are applied state, so leadership need not be confirmed."""
        self._writes.operations -= 1
        session.respond(operation.id, status, body)

    def _refuse(self, session: RouterSession, operation: data_pb2.Operation, status: data_pb2.ResultStatus) -> None:
        self._writes.operations -= 1
        session.refuse(operation.id, status, self._group.leader_id)
