"""Everything that a node knows and has under way because it leads a partition, in one term.

Made by node.replica when the replica is ready to lead, and closed once, when it leads no more. Each turn it judges what
arrived, proposes it as one log entry, and answers when that is committed.

Invariants: what a next leadership must not inherit lies here, and ends with it. A write is answered OK only after
commit and apply. An answer that only reads (a strong get, a failed condition) is given only when, after its arrival, a
quorum confirmed this leader and everything it saw is committed: it rides on an entry appended after it, or on a read
barrier. A repeat of a write is never proposed when the write is applied or under way, nor when nobody can know that any
more; nor is a write whose id is a client's, for it may be one.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from node.evaluate import Decision
from node.indexing.cluster import ClusterView
from node.indexing.leader import IndexLeader, ProposeOwn
from node.indexing.pace import IndexPace
from node.leader.admission import WriteGroup, WriteQueue
from node.leader.evaluator import Deferred, Evaluator
from node.leader.handlers import HANDLERS
from node.leader.pending import PendingValues
from node.leader.proposals import EntryCallback, Proposal, Proposals
from node.leader.recovery import TransactionRecovery
from node.leader.transaction_handlers import read_together
from node.leader.transactions import Transactions
from node.leader.write_context import WriteContext
from node.machine.entries import ENCRYPTION_ENTRY_VERSION
from node.machine.state import PartitionState
from node.ports import Compute
from node.sessions import RouterSession
from node.splitting.leader import SplitLeader
from node.splitting.range_rule import is_moved, must_ask_parent
from node.storage.errors import StoreError
from node.transaction_statistics import TransactionStatistics
from replication.raft.replica import RaftReplica
from runtime.hybrid_clock import HybridClock
from runtime.logs import get_logger
from wire import data_pb2, log_pb2

log = get_logger()

# One log entry never grows beyond this by more than one operation: an append must fit into a frame.
PROPOSAL_BYTES_MAX: Final = 1024 * 1024
# A write that has been here for so long and needs yet another step of evaluation is refused: its router has given up
# (timeouts.operation_ms, 3 s by default), and the other writes of the partition are waiting behind it.
EVALUATION_S_MAX: Final = 3.0

# An entry of this node's own, and who wants to know whether it was committed.
OwnEntry = tuple[log_pb2.LogEntry, EntryCallback | None]


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaderParts:
    """What each leadership of a replica works with."""

    group: RaftReplica
    state: PartitionState
    # Writes that wait for a turn: they may have come before this replica was ready to lead.
    writes: WriteQueue
    # All partitions of the node share it.
    index_pace: IndexPace
    hybrid_clock: HybridClock
    cluster: ClusterView
    wall_ms: Callable[[], int]
    propose_own: ProposeOwn
    # See node.leader.proposals.
    respond_when_indexed: Callable[[int, Callable[[], None]], None]
    statistics: TransactionStatistics
    # Runs expensive evaluations off the event loop.
    compute: Compute
    # Asks for a turn.
    wake: Callable[[], None]


@dataclass(slots=True)
class MoveProgress:
    """What node.background.replicas remembers of a partition whose members it changes."""

    # When it first looked at this leadership; None: not yet.
    since: float | None = None
    transferred_at: float = -math.inf
    # Why it got no further when last looked at: said once, not every time.
    logged_reason: str | None = None


class Leadership:
    """One replica's, in one term."""

    __slots__ = (
        "_context",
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
        self.pending = PendingValues(state.get)
        self.proposals = Proposals(group, parts.writes, self.pending.entry_ended, parts.respond_when_indexed)
        self.move = MoveProgress()
        transactions = Transactions(state, self.pending, parts.statistics)
        self.recovery = TransactionRecovery(state, transactions, parts.cluster, group, parts.wall_ms)
        self.split = SplitLeader(group, self.proposals, transactions, parts.hybrid_clock)
        self._wake = parts.wake
        # In this turn.
        self._has_deferred = False
        self._evaluator = evaluator = Evaluator(self.pending.newest, parts.compute, self._resume)
        self._context = WriteContext(
            state, self.pending, parts.cluster, self.indexing, transactions, parts.writes, evaluator
        )

    def close(self) -> None:
        """It is over: everybody who waited for its entries has been told that their outcome is not known."""
        assert not self.proposals.in_flight
        self.indexing.close()
        self._evaluator.close()
        self._writes.resume()
        # Only a leader keeps it true.
        self._state.history.is_full = False

    def read_first_round(self, session: RouterSession, operation: data_pb2.Operation) -> bool:
        """Answer the first round of a read of several partitions at once: its second round proves what it saw."""
        request = data_pb2.Transaction.FromString(operation.item)
        if len(request.partitions) == 1 or is_moved(self._state.lineage, operation):
            return False
        answer = read_together(self._context, request, self._hybrid_clock.next())
        session.respond(operation.id, data_pb2.OK, answer.SerializeToString())
        return True

    def is_settled(self, key: bytes) -> bool:
        """Whether no transaction holds an item and no write of it is under way, as that of one that has just ended."""
        return key not in self.pending.in_flight and not self._context.transactions.locks.has_holder(key)

    def is_watch_committed(self, read_id: bytes) -> bool:
        """Whether nothing that a read watches is still under way."""
        return self.pending.in_flight.keys().isdisjoint(self._context.transactions.locks.watched_by(read_id))

    def respond_to_watch(self, session: RouterSession, operation: data_pb2.Operation) -> None:
        """The second round, when a majority has confirmed this leader and all that it watched was committed before."""
        is_unchanged = self._context.transactions.locks.end_watch(operation.key, operation.issued_at)
        session.respond(operation.id, data_pb2.OK if is_unchanged else data_pb2.TRANSACTION_CONFLICT)

    def propose(self, own: list[OwnEntry], now: float) -> None:
        """Judge and propose what waits, as far as the log has room; `own` entries of this node go first."""
        proposal = Proposal(self._hybrid_clock.next())
        if self._context.cluster.is_encrypting and not self._state.encryption.is_started:
            # This leader may have been deposed, and have missed the entry that started the encryption.
            proposal.entry.version = ENCRYPTION_ENTRY_VERSION
        proposal = self._add_own(proposal, own, now)
        writes = self._writes
        self.indexing.turn_begins(now)
        self._evaluator.begin_turn()
        self._has_deferred = False
        while not self._has_deferred and (batch := writes.next_batch()) is not None:
            if batch.is_large and not proposal.is_empty:
                # Small writes need not wait until megabytes are committed.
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
        """Judge until the log has no room; the rest waits."""
        context, term, dropped_tables = self._context, self._term, self._state.dropped_tables
        known, lineage = self._evaluator.known, self._state.lineage
        has_split = lineage.splits > 0
        for position, (session, operation, size) in enumerate(batch.writes):
            if proposal.size >= PROPOSAL_BYTES_MAX:
                proposal = self._next_if_full(proposal, now)
                proposal.is_large = batch.is_large
                if not (batch.is_urgent or self._writes.has_room(is_large=batch.is_large)):
                    self._writes.put_back(batch, position)
                    break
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
            except StoreError:
                raise
            except Exception as error:
                # A fault of ours in judging one request must not end the process: its client would carry it to the next
                # leader. Nothing of it is in the entry, for what can fail comes before.
                log.error("operation_not_judged", partition=self._group.group_id, exc_info=error)
                proposal.readers.append((session, operation.id, Decision(data_pb2.UNAVAILABLE)))
            if known:
                known.clear()
        return proposal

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
        """Behind everything judged so far: the step sees it."""
        if self._writes.is_full or not self.indexing.wants_step():
            return proposal
        proposal = self._next_if_full(proposal, now)
        ended = self.indexing.add_step(proposal.entry, self.pending.newest_or)
        if ended is not None:
            proposal.size += proposal.entry.backfill_steps[-1].ByteSize()
            proposal.holds_own = True
            proposal.ended.append(ended)
        return proposal

    def _handle_without_evaluation(
        self, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
    ) -> bool:
        """Whether a write is for another leader, or was sent before and is applied, under way or forgotten."""
        if operation.kind == data_pb2.CATALOG_COMMAND:
            return False
        if operation.term and operation.term != self._term:
            # Its router may have asked another leader since, and believed what that one answered.
            self._refuse(session, operation, data_pb2.NOT_LEADER)
            return True
        return bool(operation.is_repeat or operation.owner) and self._handle_retry(proposal, session, operation)

    def _handle_retry(self, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation) -> bool:
        """Whether a write that was sent before needs no judging: it is applied, under way, or of a forgotten time."""
        request_id = operation.request_id
        answer = self._state.stored_response(request_id)
        if answer is not None:
            # Applied is committed, whoever leads: this needs no proof.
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
        """Send a write to a relative. This follows from applied entries, so it needs no proof of leadership."""
        self._writes.operations -= 1
        session.respond(operation.id, status, body)

    def _refuse(self, session: RouterSession, operation: data_pb2.Operation, status: data_pb2.ResultStatus) -> None:
        """Answer a write that is not proposed."""
        self._writes.operations -= 1
        session.refuse(operation.id, status, self._group.leader_id)
