"""Handlers for the operations of transactions: voting, committing or aborting, and reading several items atomically.

The invariants of node.leader.transactions apply. A transaction with a single partition is applied together with its yes
vote. The first round of a multi-partition read gets an immediate response. That is safe because the second round proves
that the values read are committed and unchanged, and that this replica is still the leader.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from node.evaluation.split_ranges import has_moved_part
from node.evaluation.writes import OK, Decision
from node.indexing.changes import Effects
from node.leader.pending import Draft
from node.leader.proposals import Proposal
from node.leader.transaction_vote import Ballot
from node.leader.transactions import OpenVote
from node.leader.write_context import OperationHandler, WriteContext, add_effects, unconditional_effects
from node.sessions.router import RouterSession
from node.storage import keyspace
from topology.base.transaction_outcome import ID_BYTES
from wire import data_pb2, log_pb2


def handle_transact(
    context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle TRANSACT: vote on the transaction, or repeat the existing vote."""
    request = data_pb2.Transaction.FromString(operation.item)
    transactions, time = context.transactions, proposal.hybrid_time
    transaction_id = request.id
    known = transactions.response(transaction_id)
    if known is not None:
        proposal.readers.append((session, operation.id, Decision(OK, returned=known)))
        return
    if transactions.is_forgotten(transaction_id):
        forgotten = data_pb2.TransactionAnswer(vote=data_pb2.VOTE_FORGOTTEN).SerializeToString()
        proposal.readers.append((session, operation.id, Decision(OK, returned=forgotten)))
        return
    lineage, partition = context.state.lineage, context.state.group_id
    if lineage.splits and has_moved_part(request, partition, lineage.end):
        # This is as final as a no vote: the partition has not voted, and will never own these keys again.
        proposal.readers.append((session, operation.id, Decision(data_pb2.MOVED, returned=lineage.moved)))
        return
    closed_from = transactions.closed_from
    if closed_from and len(request.partitions) > 1 and has_moved_part(request, partition, closed_from):
        proposal.readers.append((session, operation.id, Decision(data_pb2.UNAVAILABLE)))
        return
    refused = transactions.token_rejection(request, time)
    if refused is not None:
        vote = log_pb2.TransactionVote(id=request.id, partitions=request.partitions, answer=refused)
        transactions.add_vote(proposal, session, operation, vote)
        return
    if not transactions.has_room:
        proposal.readers.append((session, operation.id, Decision(data_pb2.OVERLOADED)))
        return
    ballot = Ballot(context, request, time)
    vote, answer = ballot.vote, ballot.answer
    if ballot.status != OK:
        proposal.readers.append((session, operation.id, Decision(ballot.status)))
        return
    if ballot.votes_no:
        answer.vote = data_pb2.VOTE_NO
        transactions.add_vote(proposal, session, operation, vote)
        return
    answer.vote = data_pb2.VOTE_APPLIED if ballot.is_single_partition else data_pb2.VOTE_YES
    answer.time = time
    if ballot.is_single_partition:
        _add_pending_items(context, proposal, ballot.yes)
        _add_effects(context, proposal, vote.writes[:], ballot.effects)
    transactions.add_vote(proposal, session, operation, vote, ballot.yes)


def handle_transaction_end(
    context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle TRANSACTION_END: commit at the time in `operation.issued_at`, or abort if that time is 0.

    If an abort arrives before this partition has voted, the partition logs a no vote.
    """
    transactions, transaction_id, time = context.transactions, operation.key, operation.issued_at
    vote = transactions.open.get(transaction_id)
    if vote is None:
        if not time and transactions.response(transaction_id) is None and not transactions.is_forgotten(transaction_id):
            _vote_no(context, proposal, session, operation)
        else:
            # The transaction has already ended, possibly in an entry that is still in flight.
            proposal.readers.append((session, operation.id, Decision(OK)))
        return
    effects: list[Effects | None] = []
    if time and context.state.indexes:
        if not context.cluster.is_known:
            proposal.readers.append((session, operation.id, Decision(data_pb2.UNAVAILABLE)))
            return
        effects = _effects_now(context, vote)
    end = transactions.add_end(proposal, session, operation.id, transaction_id, time)
    if time:
        _add_pending_items(context, proposal, vote)
    if any(effects):
        _add_effects(context, proposal, [end.effects.add() for _ in effects], effects)
        proposal.size += end.ByteSize()


def handle_vote_query(
    context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle TRANSACTION_ASK: respond with this partition's vote. If it has not voted, log a vote of "no"."""
    known = context.transactions.response(operation.key)
    if known is not None:
        proposal.readers.append((session, operation.id, Decision(OK, returned=known)))
    elif context.transactions.is_forgotten(operation.key):
        # A yes vote is evicted only when no partition needs it any more, and a late TRANSACT is now rejected.
        no = data_pb2.TransactionAnswer(vote=data_pb2.VOTE_NO).SerializeToString()
        proposal.readers.append((session, operation.id, Decision(OK, returned=no)))
    else:
        _vote_no(context, proposal, session, operation)


def _vote_no(context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation) -> None:
    vote = log_pb2.TransactionVote(id=operation.key, answer=data_pb2.TransactionAnswer(vote=data_pb2.VOTE_NO))
    context.transactions.add_vote(proposal, session, operation, vote)


def handle_applied_everywhere(
    _context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle TRANSACTIONS_APPLIED: log that all partitions applied the transactions, so their rows can expire."""
    ids = operation.item
    record = proposal.add_record(len(ids), session, operation.id, None)
    record.applied_everywhere.extend([ids[at : at + ID_BYTES] for at in range(0, len(ids), ID_BYTES)])


def handle_read_together(
    context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle READ_TOGETHER: read the latest values of the items, unless a transaction has locked one of them."""
    request = data_pb2.Transaction.FromString(operation.item)
    answer = read_together(context, request, proposal.hybrid_time)
    decision = Decision(OK, returned=answer.SerializeToString())
    if len(request.partitions) == 1:
        proposal.readers.append((session, operation.id, decision))
        return
    context.writes.operations -= 1
    session.respond_to_write(operation.id, decision)


def read_together(context: WriteContext, request: data_pb2.Transaction, time: int) -> data_pb2.TransactionAnswer:
    """Read the items' latest values. A successful multi-partition read also watches them for writes from `time` on."""
    locks, dropped_tables = context.transactions.locks, context.state.dropped_tables
    answer = data_pb2.TransactionAnswer(vote=data_pb2.VOTE_YES)
    keys = []
    for action in request.actions[:]:
        key = keyspace.item_key(action.table_id, action.key)
        keys.append(key)
        result = answer.actions.add(id=action.id, status=OK)
        if action.table_id in dropped_tables:
            result.status = data_pb2.TABLE_GONE
        elif context.guards and locks.has_holder(key):
            context.transactions.statistics.note_conflict(action.table_id, action.key)
            result.status = data_pb2.TRANSACTION_CONFLICT
        else:
            result.item = context.pending.newest(key) or b""
            continue
        answer.vote = data_pb2.VOTE_NO
    if answer.vote == data_pb2.VOTE_YES and len(request.partitions) > 1:
        answer.time = locks.watch(request.id, keys, time)
    return answer


def handle_read_unchanged(
    context: WriteContext, proposal: Proposal, session: RouterSession, operation: data_pb2.Operation
) -> None:
    """Handle READ_UNCHANGED: report whether the items that the first round read are unchanged."""
    is_unchanged = context.transactions.locks.end_watch(operation.key, operation.issued_at)
    status = OK if is_unchanged else data_pb2.TRANSACTION_CONFLICT
    proposal.readers.append((session, operation.id, Decision(status)))


def _effects_now(context: WriteContext, vote: OpenVote) -> list[Effects | None]:
    """Compute the effects of a vote's writes on the current indexes, which may have changed since the vote."""
    draft = Draft(context.pending)
    found: list[Effects | None] = []
    for key, item in zip(vote.keys, vote.items, strict=False):
        (table_id,) = keyspace.table_ids_of([key])
        old = context.evaluator.newest(key) if table_id in context.state.indexes else None
        found.append(
            unconditional_effects(context, draft, table_id, keyspace.without_table(key), old or b"", item or b"")
        )
    return found


def _add_pending_items(context: WriteContext, proposal: Proposal, vote: OpenVote) -> None:
    """Record the items that a committing transaction writes as in flight, so that later writes see the new values."""
    in_flight = context.pending.in_flight
    for place, item in enumerate(vote.items):
        proposal.keys.append(vote.keys[place])
        in_flight[vote.keys[place]] = (item, proposal)


def _add_effects(
    context: WriteContext,
    proposal: Proposal,
    targets: Iterable[log_pb2.Mutation | log_pb2.IndexEffects],
    effects: Iterable[Effects | None],
) -> None:
    for target, of_write in zip(targets, effects, strict=True):
        if of_write is not None:
            add_effects(context.pending, proposal, target, of_write)


TRANSACTION_HANDLERS: Final[Mapping[int, OperationHandler]] = {
    data_pb2.TRANSACT: handle_transact,
    data_pb2.TRANSACTION_END: handle_transaction_end,
    data_pb2.TRANSACTION_ASK: handle_vote_query,
    data_pb2.TRANSACTIONS_APPLIED: handle_applied_everywhere,
    data_pb2.READ_TOGETHER: handle_read_together,
    data_pb2.READ_UNCHANGED: handle_read_unchanged,
}
