"""Write transactions: collects the partitions' votes, then sends them the outcome.

A transaction is cancelled only after a partition has voted no. Otherwise a leader that recovers the transaction could
find that all partitions voted yes (topology.base.transaction_outcome). A commit is reported only after all partitions
have applied it, so that every later strong read sees it. A MOVED response counts as a no, because its partition has not
voted and will never vote yes.
"""

from collections import OrderedDict
from collections.abc import Callable, Sequence
from functools import partial
from typing import Protocol

from router import limits
from router.routing.pending import Failure, Pending
from router.routing.port import SubmitPort
from router.transactions.outcome import Ending, TransactionOutcome
from router.transactions.parts import Locate, partitions_of, parts_of, regroup
from topology.base.transaction_outcome import TOKEN_MS, commit_time, new_id, start_time_of
from wire import data_pb2

Ended = Callable[[TransactionOutcome], None]
_NO_RESULTS: dict[int, data_pb2.Result] = {}


class TransactionPort(SubmitPort, Protocol):
    """A SubmitPort that also provides the cluster time, which transaction IDs are based on."""

    @property
    def cluster_time(self) -> int:
        """The newest hybrid time reported by a live node, or 0 if there is none."""
        ...


def _is_unevaluated(response: data_pb2.TransactionAnswer) -> bool:
    """Whether a partition voted no without a reason, as it does when a leader has presumed this router dead."""
    is_no = response.vote == data_pb2.VOTE_NO and response.token == data_pb2.TOKEN_FREE
    return is_no and all(result.status == data_pb2.OK for result in response.actions)


class _Vote(Pending):
    """Requests one partition's vote."""

    __slots__ = ("transaction",)

    transaction: _WriteTransaction

    def complete(self, result: data_pb2.Result) -> None:
        response = data_pb2.TransactionAnswer.FromString(result.item)
        if response.vote == data_pb2.VOTE_FORGOTTEN:
            if self.in_doubt:
                # The partition may have voted on an earlier attempt, and the transaction may even have committed.
                self.transaction.vote_failed(self.key, Failure.UNKNOWN)
                return
            # This router's cluster time was stale, so the ID is too old and the partition will never vote yes.
            response.vote = data_pb2.VOTE_NO
        self.transaction.voted(self.key, self.partition, response)

    def give_up(self, failure: Failure) -> None:
        if failure is Failure.MOVED:
            self.transaction.moved(self.key, self.partition)
        else:
            self.transaction.vote_failed(self.key, failure)


class _End(Pending):
    """Sends a transaction's outcome to one partition."""

    __slots__ = ("ended",)

    ended: Callable[[int, Failure | None], None]

    def complete(self, _result: data_pb2.Result) -> None:
        self.ended(self.partition, None)

    def give_up(self, failure: Failure) -> None:
        self.ended(self.partition, failure)


class _Applied(Pending):
    """Tells a partition which transactions are fully applied. If this is lost, the leader's recovery finds out."""

    __slots__ = ()

    def complete(self, _result: data_pb2.Result) -> None:
        """Ignore the result."""

    def give_up(self, _failure: Failure) -> None:
        """Ignore the failure."""


class TransactionWriter:
    def __init__(self, port: TransactionPort, random_bytes: Callable[[int], bytes], locate: Locate) -> None:
        self._port = port
        self.locate = locate
        self._random_bytes = random_bytes
        # Partition -> IDs of fully applied transactions that it has not been notified of yet.
        self._applied: dict[int, list[bytes]] = {}
        # Token key -> request digest, for transactions in flight. `_done` has (digest, hybrid time) of recent commits.
        self._in_flight: dict[bytes, bytes] = {}
        self._done: OrderedDict[bytes, tuple[bytes, int]] = OrderedDict()

    def write(self, actions: Sequence[data_pb2.Operation], token: data_pb2.TokenClaim | None, ended: Ended) -> None:
        """Apply the actions atomically. `ended` is called once, possibly before this returns.

        Each action must target a different item, have its partition set, and have its position in `actions` as `id`.
        `token.key` is the hashed client token; this class adds the prefix that assigns the token to a partition. After
        a split, this class modifies the actions to name their new partitions.
        """
        partitions = partitions_of(actions)
        if token is None:
            _WriteTransaction(self, actions, partitions, None, ended).begin()
            return
        refusal = self._refusal(token)
        if refusal is not None:
            ended(TransactionOutcome(refusal, _NO_RESULTS))
            return
        self._in_flight[token.key] = token.digest

        def note_end(outcome: TransactionOutcome) -> None:
            del self._in_flight[token.key]
            if outcome.ending in (Ending.COMMITTED, Ending.REPEATED):
                self._done[token.key] = token.digest, self._port.cluster_time
                if len(self._done) > limits.TOKENS_MAX:
                    self._done.popitem(last=False)
            ended(outcome)

        _WriteTransaction(self, actions, partitions, token, note_end).begin()

    def _refusal(self, token: data_pb2.TokenClaim) -> Ending | None:
        """Check a token against this router's own records. The first partition makes the complete check."""
        digest = self._in_flight.get(token.key)
        if digest is not None:
            return Ending.IN_PROGRESS if digest == token.digest else Ending.MISMATCH
        digest, time = self._done.get(token.key, (token.digest, 0))
        is_unexpired = (self._port.cluster_time - time) >> 16 <= TOKEN_MS
        return Ending.MISMATCH if digest != token.digest and is_unexpired else None

    def new_id(self) -> bytes:
        return new_id(self._port.cluster_time, self._random_bytes(8))

    @property
    def port(self) -> TransactionPort:
        return self._port

    def end(
        self,
        transaction_id: bytes,
        partitions: Sequence[int],
        time: int,
        ended: Callable[[Failure | None], None],
        deadline_s: float = 0.0,
    ) -> None:
        """Commit a transaction at `time` in all partitions, or abort it if `time` is 0.

        After all partitions have ended, `ended` receives the first failure, or None.
        """
        waiting = set(partitions)
        failures: list[Failure] = []

        def one_ended(partition: int, failure: Failure | None) -> None:
            waiting.discard(partition)
            if failure is not None:
                failures.append(failure)
            if waiting:
                return
            if time and not failures:
                self._note_applied(transaction_id, partitions)
            ended(failures[0] if failures else None)

        for partition in partitions:
            end = _End(data_pb2.TRANSACTION_END, partition, 0, transaction_id)
            end.issued_at, end.deadline_s = time, deadline_s
            end.ended = one_ended
            self._port.submit(end)

    def _note_applied(self, transaction_id: bytes, partitions: Sequence[int]) -> None:
        if not self._applied:
            self._port.call_later(limits.TRANSACTIONS_APPLIED_MS, self._send_applied)
        for partition in partitions:
            self._applied.setdefault(partition, []).append(transaction_id)

    def _send_applied(self) -> None:
        applied, self._applied = self._applied, {}
        for partition, ids in applied.items():
            notice = _Applied(data_pb2.TRANSACTIONS_APPLIED, partition)
            notice.item = b"".join(ids)
            self._port.submit(notice)


class _WriteTransaction:
    """One write transaction, including its retries under new IDs."""

    __slots__ = (
        "_actions",
        "_deadline_s",
        "_ended",
        "_has_no_vote",
        "_has_waited",
        "_id",
        "_is_over",
        "_partitions",
        "_token",
        "_votes",
        "_writer",
    )

    def __init__(
        self,
        writer: TransactionWriter,
        actions: Sequence[data_pb2.Operation],
        partitions: tuple[int, ...],
        token: data_pb2.TokenClaim | None,
        ended: Ended,
    ) -> None:
        self._writer = writer
        self._actions = actions
        self._partitions = partitions
        self._token = token
        self._ended = ended
        self._deadline_s = writer.port.new_deadline_s()
        self._id = b""
        self._votes: dict[int, data_pb2.TransactionAnswer] = {}
        self._has_no_vote = False
        # Whether the wait for the remaining votes after a no vote has expired.
        self._has_waited = False
        # Once true, further votes are ignored.
        self._is_over = False

    def begin(self) -> None:
        """Start an attempt under a new ID, and request every partition's vote."""
        self._id = self._writer.new_id()
        self._votes = {}
        self._has_no_vote = self._has_waited = False
        claim = None
        if self._token is not None:
            first_hash = min(action.key for action in self._actions)[:16]
            claim = data_pb2.TokenClaim(key=first_hash + self._token.key, digest=self._token.digest)
        for partition, item in parts_of(self._id, self._partitions, self._actions, claim).items():
            # The key carries the attempt's ID, which distinguishes late responses to earlier attempts.
            vote = _Vote(data_pb2.TRANSACT, partition, 0, self._id)
            vote.item = item
            # Advance the clock of a lagging partition. The IDs that the partition evicts are then older than the time
            # that it reports, so it never rejects a router's next transaction as too old.
            vote.issued_at = start_time_of(self._id)
            vote.deadline_s = self._deadline_s
            vote.transaction = self
            self._writer.port.submit(vote)

    def _finish(self, outcome: TransactionOutcome) -> None:
        self._is_over = True
        self._ended(outcome)

    def voted(self, transaction_id: bytes, partition: int, response: data_pb2.TransactionAnswer) -> None:
        """Record a partition's vote, and commit or cancel if the outcome can now be reported."""
        if self._is_over or transaction_id != self._id:
            return
        had_no_vote = self._has_no_vote
        self._votes[partition] = response
        self._has_no_vote = had_no_vote or response.vote == data_pb2.VOTE_NO
        if len(self._votes) == len(self._partitions):
            # All votes are needed even if a leader has finished the transaction: each has part of the response.
            time = commit_time(self._votes, self._partitions)
            if time:
                self._commit(time)
            else:
                self._cancel()
        elif self._has_waited:
            self._cancel_if_known()
        elif self._has_no_vote and not had_no_vote:
            # Wait briefly for the other votes, so that the client gets all cancellation reasons.
            self._writer.port.call_later(limits.OTHER_VOTES_MS_MAX, partial(self._waited, transaction_id))

    def moved(self, transaction_id: bytes, partition: int) -> None:
        """Retry the transaction, because `partition` has split and no longer owns all the items that were sent to it.

        The other partitions' votes are discarded, even those with a failed condition. Until the idempotency token has
        been checked, such a failure does not prove that the transaction must be cancelled.
        """
        if not self._is_over and transaction_id == self._id:
            self._votes[partition] = data_pb2.TransactionAnswer(vote=data_pb2.VOTE_NO)
            self._retry()

    def _retry(self) -> None:
        """Abort this attempt, and only then start the next, which could otherwise conflict with its locks or token."""
        # Late votes are ignored from here on.
        cancelled, self._id = self._id, b""
        if others := self._may_hold_locks:
            self._writer.end(cancelled, others, 0, self._begin_again, self._deadline_s)
        else:
            self._begin_again(None)

    def _begin_again(self, failure: Failure | None) -> None:
        if failure is None:
            self._partitions = regroup(self._actions, self._writer.locate)
            self.begin()
        else:
            self._finish(TransactionOutcome(Ending.FAILED, _NO_RESULTS, Failure.NOT_DONE))

    def _waited(self, transaction_id: bytes) -> None:
        if not self._is_over and transaction_id == self._id:
            self._has_waited = True
            self._cancel_if_known()

    def _cancel_if_known(self) -> None:
        """Cancel the transaction. If it has an idempotency token, first wait for the vote of the token's partition.

        An earlier transaction with the same token may have committed, and its writes may be why this transaction's
        conditions failed. Cancelling would then wrongly tell the client that nothing was written.
        """
        if self._token is None or self._partitions[0] in self._votes:
            self._cancel()

    def vote_failed(self, transaction_id: bytes, failure: Failure) -> None:
        """Handle a vote that did not arrive by the deadline. A leader will resolve any locks that are left."""
        if self._is_over or transaction_id != self._id:
            return
        if self._has_no_vote and (self._token is None or self._partitions[0] in self._votes):
            self._cancel()
            return
        if self._has_no_vote:
            self._release_locks()
        self._finish(TransactionOutcome(Ending.FAILED, _NO_RESULTS, failure))

    def _commit(self, time: int) -> None:
        self._is_over = True
        results = {result.id: result for response in self._votes.values() for result in response.actions[:]}

        def applied(failure: Failure | None) -> None:
            if failure is None:
                self._ended(TransactionOutcome(Ending.COMMITTED, results))
            else:
                self._ended(TransactionOutcome(Ending.FAILED, _NO_RESULTS, Failure.UNKNOWN))

        if len(self._partitions) == 1:
            applied(None)
        else:
            self._writer.end(self._id, self._partitions, time, applied)

    def _release_locks(self) -> None:
        """Abort in the partitions that may hold locks. Safe only after a no vote."""
        if others := self._may_hold_locks:
            self._writer.end(self._id, others, 0, lambda _failure: None)

    def _cancel(self) -> None:
        """End the attempt after a partition has voted no.

        If the idempotency token was already in use, report that or the earlier result. Otherwise report the actions
        that failed. If no action failed, or the token has not been checked, retry the transaction.
        """
        votes = self._votes
        is_token_unchecked = self._token is not None and _is_unevaluated(votes[self._partitions[0]])
        if is_token_unchecked or all(_is_unevaluated(one) for one in votes.values() if one.vote == data_pb2.VOTE_NO):
            self._retry()
            return
        results = {result.id: result for response in votes.values() for result in response.actions}
        self._release_locks()
        for response in votes.values():
            if response.token == data_pb2.TOKEN_DONE:
                self._is_over = True
                self._finish_earlier(response)
                return
            if response.token != data_pb2.TOKEN_FREE:
                is_mismatch = response.token == data_pb2.TOKEN_MISMATCH
                self._finish(TransactionOutcome(Ending.MISMATCH if is_mismatch else Ending.IN_PROGRESS, _NO_RESULTS))
                return
        self._finish(TransactionOutcome(Ending.CANCELLED, results))

    @property
    def _may_hold_locks(self) -> list[int]:
        """The partitions that have not voted no."""
        votes = self._votes
        return [one for one in self._partitions if one not in votes or votes[one].vote != data_pb2.VOTE_NO]

    def _finish_earlier(self, response: data_pb2.TransactionAnswer) -> None:
        """Report REPEATED, but only after all partitions have applied the earlier transaction with this token."""

        def applied(failure: Failure | None) -> None:
            if failure is None:
                self._ended(TransactionOutcome(Ending.REPEATED, _NO_RESULTS))
            else:
                # Always UNKNOWN: the earlier transaction committed, so the error must not claim that nothing happened.
                self._ended(TransactionOutcome(Ending.FAILED, _NO_RESULTS, Failure.UNKNOWN))

        self._writer.end(response.done_id, response.done_partitions, response.done_time, applied)
