"""Transactions, each with one promise broken: the product's own code but for one piece that looks as good."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from node.evaluation.writes import OK, Decision
from node.hosting.replica import Replica
from node.leader import recovery
from node.leader.handlers import HANDLERS
from node.leader.locks import Locks
from node.leader.recovery import TransactionRecovery
from node.leader.transactions import Transactions
from node.machine.transactions import TransactionRecords
from router.transactions import writing
from router.transactions.writing import TransactionWriter
from wire import data_pb2

Patch = pytest.MonkeyPatch


def write_what_is_locked(patch: Patch) -> None:
    """Writes of single items do not look whether a transaction holds the item."""
    for kind in (data_pb2.PUT, data_pb2.UPDATE, data_pb2.DELETE):
        patch.setitem(HANDLERS, kind, _careless(HANDLERS[kind]))


def _careless(judge: Callable[..., None]) -> Callable[..., None]:
    def judge_without_locks(context: Any, *arguments: Any) -> None:
        guards, context.guards = context.guards, {}
        try:
            judge(context, *arguments)
        finally:
            context.guards = guards

    return judge_without_locks


def vote_on_what_is_locked(patch: Patch) -> None:
    """A partition says yes although another transaction holds an item."""
    announce_write, judge = Locks.announce_write, HANDLERS[data_pb2.TRANSACT]

    def vote(*arguments: Any) -> None:
        with pytest.MonkeyPatch.context() as careless:
            careless.setattr(Locks, "announce_write", lambda self, key: announce_write(self, key) and False)
            judge(*arguments)

    patch.setitem(HANDLERS, data_pb2.TRANSACT, vote)


def read_what_is_locked(patch: Patch) -> None:
    """TransactGetItems reads an item that a transaction is about to change."""
    patch.setattr(Locks, "has_holder", lambda self, key: False)


def read_in_one_round(patch: Patch) -> None:
    """TransactGetItems does not ask whether what it has read is unchanged."""
    original = Locks.end_watch
    patch.setattr(Locks, "end_watch", lambda self, read_id, time: original(self, read_id, time) or True)


def guess_that_nobody_committed(patch: Patch) -> None:
    """A leader that finds a transaction left calls it off without asking."""
    original = recovery._Attempt.begin

    def begin(self: Any, step: Any) -> None:
        original(self, recovery._Step.END if step is recovery._Step.VOTE else step)

    patch.setattr(recovery._Attempt, "begin", begin)


def forget_votes_at_failover(patch: Patch) -> None:
    """A new leader does not know what its partition has said yes to."""
    original = Transactions.__init__

    def init(self: Any, state: Any, *arguments: Any) -> None:
        none = SimpleNamespace(transactions=SimpleNamespace(unfinished={}), group_id=state.group_id)
        original(self, none, *arguments)
        self._state = state

    patch.setattr(Transactions, "__init__", init)


def say_no_without_a_record(patch: Patch) -> None:
    """Who is asked by a leader and has not voted says no, and may say yes later."""
    judge = HANDLERS[data_pb2.TRANSACTION_ASK]

    def judge_question(context: Any, proposal: Any, session: Any, operation: data_pb2.Operation) -> None:
        if context.transactions.response(operation.key) is not None:
            judge(context, proposal, session, operation)
            return
        no = data_pb2.TransactionAnswer(vote=data_pb2.VOTE_NO).SerializeToString()
        proposal.readers.append((session, operation.id, Decision(OK, returned=no)))

    patch.setitem(HANDLERS, data_pb2.TRANSACTION_ASK, judge_question)


def take_the_time_of_one_vote(patch: Patch) -> None:
    """A transaction is of the time behind its first vote, not behind its last."""
    original = writing.commit_time

    def commit_time(votes: Any, partitions: Any) -> int | None:
        time = original(votes, partitions)
        return min(vote.time for vote in votes.values()) + 1 if time else time

    patch.setattr(writing, "commit_time", commit_time)
    patch.setattr(recovery, "commit_time", commit_time)


def leave_the_clock(patch: Patch) -> None:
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


def forget_what_others_have_not_applied(patch: Patch) -> None:
    """A committed row may go as soon as its own partition has applied it."""
    original = TransactionRecords._end

    def end(self: Any, prefix: bytes, end: Any, hybrid_time: int) -> Any:
        writes = original(self, prefix, end, hybrid_time)
        row = self.unfinished.get(end.id)
        if row is not None:
            self._close(prefix, end.id, row.stored, hybrid_time)
        return writes

    patch.setattr(TransactionRecords, "_end", end)


def ignore_tokens(patch: Patch) -> None:
    """A partition does not look whether the token stands for another transaction."""
    patch.setattr(Transactions, "token_rejection", lambda self, request, time: None)


def answer_before_all_have_applied(patch: Patch) -> None:
    """A router answers as soon as all votes are yes."""
    original = TransactionWriter.end

    def end(self: Any, transaction_id: bytes, partitions: Any, time: int, ended: Any, *more: Any) -> None:
        original(self, transaction_id, partitions, time, lambda _failure: None, *more)
        ended(None)

    patch.setattr(TransactionWriter, "end", end)


def look_only_once(patch: Patch) -> None:
    """A leader does not come back to a transaction that it has once found under way."""
    original = TransactionRecovery._inspect

    def look_at(self: Any, transaction_id: bytes, now: float) -> None:
        due = list(self._due)
        original(self, transaction_id, now)
        self._due = due

    patch.setattr(TransactionRecovery, "_inspect", look_at)


def vote_on_what_is_forgotten(patch: Patch) -> None:
    """A partition says yes to a transaction that it may have voted on, and forgotten."""
    patch.setattr(Transactions, "is_forgotten", lambda self, transaction_id: False)


def believe_answers_to_earlier_terms(patch: Patch) -> None:
    """A leader takes the answer to an earlier leadership's question for one to its own."""
    original = TransactionRecovery.handle_result

    def handle_result(self: Any, message: Any, now: float) -> None:
        message.term = self._group.term
        original(self, message, now)

    patch.setattr(TransactionRecovery, "handle_result", handle_result)


def call_off_without_a_no(patch: Patch) -> None:
    """A router that misses a vote at its deadline frees the others."""
    original = writing._WriteTransaction.vote_failed

    def vote_failed(self: Any, transaction_id: bytes, failure: Any) -> None:
        if not self._is_over and transaction_id == self._id:
            self._release_locks()
        original(self, transaction_id, failure)

    patch.setattr(writing._WriteTransaction, "vote_failed", vote_failed)
