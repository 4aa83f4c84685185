"""Seeded defects of transactions. Each public function patches one plausible mistake into the product."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from node.evaluation.writes import OK, Decision
from node.hosting.replica import Replica
from node.leader import abandoned_transactions
from node.leader.abandoned_transactions import TransactionRecovery
from node.leader.handlers import HANDLERS
from node.leader.locks import Locks
from node.leader.transactions import Transactions
from node.machine.transactions import TransactionRecords
from router.transactions import writing
from router.transactions.writing import TransactionWriter
from wire import data_pb2

Patch = pytest.MonkeyPatch


def write_locked_items(patch: Patch) -> None:
    """Writes of single items do not check whether a transaction has locked the item."""
    for kind in (data_pb2.PUT, data_pb2.UPDATE, data_pb2.DELETE):
        patch.setitem(HANDLERS, kind, _ignoring_locks(HANDLERS[kind]))


def _ignoring_locks(handler: Callable[..., None]) -> Callable[..., None]:
    def handle_without_locks(context: Any, *arguments: Any) -> None:
        guards, context.guards = context.guards, {}
        try:
            handler(context, *arguments)
        finally:
            context.guards = guards

    return handle_without_locks


def vote_yes_on_locked_items(patch: Patch) -> None:
    """A partition votes yes although another transaction has locked an item."""
    announce_write, handler = Locks.announce_write, HANDLERS[data_pb2.TRANSACT]

    def vote(*arguments: Any) -> None:
        with pytest.MonkeyPatch.context() as inner:
            inner.setattr(Locks, "announce_write", lambda self, key: announce_write(self, key) and False)
            handler(*arguments)

    patch.setitem(HANDLERS, data_pb2.TRANSACT, vote)


def read_locked_items(patch: Patch) -> None:
    """TransactGetItems reads an item that a transaction is about to change."""
    patch.setattr(Locks, "has_holder", lambda self, key: False)


def read_in_one_round(patch: Patch) -> None:
    """TransactGetItems does not check that the items that it has read are unchanged."""
    original = Locks.end_watch
    patch.setattr(Locks, "end_watch", lambda self, read_id, time: original(self, read_id, time) or True)


def abort_without_querying_the_votes(patch: Patch) -> None:
    """A leader aborts an abandoned transaction without querying the other partitions."""
    original = abandoned_transactions._Attempt.begin

    def begin(self: Any, step: Any) -> None:
        original(self, abandoned_transactions._Step.END if step is abandoned_transactions._Step.VOTE else step)

    patch.setattr(abandoned_transactions._Attempt, "begin", begin)


def forget_votes_at_failover(patch: Patch) -> None:
    """A new leader does not know its partition's yes votes."""
    original = Transactions.__init__

    def init(self: Any, state: Any, *arguments: Any) -> None:
        none = SimpleNamespace(transactions=SimpleNamespace(unfinished={}), group_id=state.group_id)
        original(self, none, *arguments)
        self._state = state

    patch.setattr(Transactions, "__init__", init)


def vote_no_without_logging_it(patch: Patch) -> None:
    """A queried partition that has not voted responds with no but does not log that, so it may vote yes later."""
    handler = HANDLERS[data_pb2.TRANSACTION_ASK]

    def handle_query(context: Any, proposal: Any, session: Any, operation: data_pb2.Operation) -> None:
        if context.transactions.response(operation.key) is not None:
            handler(context, proposal, session, operation)
            return
        no = data_pb2.TransactionAnswer(vote=data_pb2.VOTE_NO).SerializeToString()
        proposal.readers.append((session, operation.id, Decision(OK, returned=no)))

    patch.setitem(HANDLERS, data_pb2.TRANSACTION_ASK, handle_query)


def commit_at_the_time_of_the_first_vote(patch: Patch) -> None:
    """A transaction's commit time follows its earliest vote instead of its latest."""
    original = writing.commit_time

    def commit_time(votes: Any, partitions: Any) -> int | None:
        time = original(votes, partitions)
        return min(vote.time for vote in votes.values()) + 1 if time else time

    patch.setattr(writing, "commit_time", commit_time)
    patch.setattr(abandoned_transactions, "commit_time", commit_time)


def do_not_observe_the_commit_time(patch: Patch) -> None:
    """A leader stamps the end of a transaction by its own clock only."""
    original = Replica.arrive

    def arrive(self: Any, session: Any, operation: data_pb2.Operation, kind: int) -> bool:
        clock = self._hybrid_clock
        if kind == data_pb2.TRANSACTION_END:
            self._hybrid_clock = SimpleNamespace(observe=lambda _time: None)
        try:
            return original(self, session, operation, kind)
        finally:
            self._hybrid_clock = clock

    patch.setattr(Replica, "arrive", arrive)


def delete_the_record_before_all_have_applied(patch: Patch) -> None:
    """A committed transaction's row is deleted as soon as its own partition has applied it."""
    original = TransactionRecords._end

    def end(self: Any, prefix: bytes, end: Any, hybrid_time: int) -> Any:
        writes = original(self, prefix, end, hybrid_time)
        row = self.unfinished.get(end.id)
        if row is not None:
            self._close(prefix, end.id, row.stored, hybrid_time)
        return writes

    patch.setattr(TransactionRecords, "_end", end)


def ignore_tokens(patch: Patch) -> None:
    """A partition does not check whether the token belongs to another transaction."""
    patch.setattr(Transactions, "token_rejection", lambda self, request, time: None)


def respond_before_all_have_applied(patch: Patch) -> None:
    """A router responds as soon as all votes are yes."""
    original = TransactionWriter.end

    def end(self: Any, transaction_id: bytes, partitions: Any, time: int, ended: Any, *more: Any) -> None:
        original(self, transaction_id, partitions, time, lambda _failure: None, *more)
        ended(None)

    patch.setattr(TransactionWriter, "end", end)


def inspect_open_transactions_only_once(patch: Patch) -> None:
    """A leader never inspects a transaction again after it has found it in progress."""
    original = TransactionRecovery._inspect

    def inspect(self: Any, transaction_id: bytes, now: float) -> None:
        due = list(self._due)
        original(self, transaction_id, now)
        self._due = due

    patch.setattr(TransactionRecovery, "_inspect", inspect)


def vote_again_after_eviction(patch: Patch) -> None:
    """A partition votes yes on a transaction whose earlier vote it may have evicted."""
    patch.setattr(Transactions, "is_forgotten", lambda self, transaction_id: False)


def accept_responses_from_earlier_terms(patch: Patch) -> None:
    """A leader accepts a response to a query from an earlier term."""
    original = TransactionRecovery.handle_result

    def handle_result(self: Any, message: Any, now: float) -> None:
        message.term = self._group.term
        original(self, message, now)

    patch.setattr(TransactionRecovery, "handle_result", handle_result)


def abort_when_a_vote_is_missing(patch: Patch) -> None:
    """A router that lacks a vote at its deadline releases the other partitions' locks."""
    original = writing._WriteTransaction.vote_failed

    def vote_failed(self: Any, transaction_id: bytes, failure: Any) -> None:
        if not self._is_over and transaction_id == self._id:
            self._release_locks()
        original(self, transaction_id, failure)

    patch.setattr(writing._WriteTransaction, "vote_failed", vote_failed)
