"""Finishes transactions that their router has abandoned, by collecting the votes and sending the outcome.

The leader of any participating partition may do this, even concurrently with other leaders or a live router. They all
see the same votes and so reach the same outcome (topology.base.transaction_outcome). Invariant: the outcome follows
from the logged votes alone, and this module keeps no state that a later leader would need.
"""

import math
from collections import deque
from collections.abc import Callable
from enum import IntEnum
from heapq import heappop, heappush
from itertools import count
from typing import Final, Protocol

from node.indexing.partition_map import ClusterView
from node.leader.transactions import OpenVote, Transactions
from node.machine.state import PartitionState
from runtime.logs import get_logger
from topology.base.transaction_outcome import commit_time
from wire import data_pb2
from wire.partition_messages import PartitionKind, PartitionMessage

log = get_logger()

# How long items may stay locked before recovery starts in a transaction's first partition. Others add OTHERS_WAIT_S.
OPEN_S_MAX: Final = 0.5
OTHERS_WAIT_S: Final = 0.2
# How long a committed transaction may wait for the confirmation that all of its partitions have applied it.
UNCONFIRMED_S_MAX: Final = 5.0
# A request is retried after this time without a response, or sooner after a rejection.
RESPONSE_TIMEOUT_S: Final = 0.3
REFUSED_WAIT_S: Final = 0.03


class _Step(IntEnum):
    """The steps of a recovery, in order. Each is a request to all partitions of the transaction."""

    VOTE = data_pb2.TRANSACTION_ASK
    END = data_pb2.TRANSACTION_END
    FORGET = data_pb2.TRANSACTIONS_APPLIED


class _Request:
    """A request to one partition, which is retried until it succeeds."""

    __slots__ = ("node", "send_at")

    def __init__(self, node: str) -> None:
        self.node = node
        self.send_at = 0.0


class _Attempt:
    __slots__ = ("partitions", "step", "time", "transaction_id", "votes", "waiting")

    def __init__(self, transaction_id: bytes, partitions: tuple[int, ...]) -> None:
        self.transaction_id = transaction_id
        self.partitions = partitions
        self.votes: dict[int, data_pb2.TransactionAnswer] = {}
        self.time = 0
        self.step = _Step.VOTE
        # The requests of the current step that have not succeeded yet, by partition.
        self.waiting: dict[int, _Request] = {}

    def begin(self, step: _Step) -> None:
        self.step = step
        self.waiting = {partition: _Request("") for partition in self.partitions}

    def operation(self, operation_id: int, partition: int) -> data_pb2.Operation:
        operation = data_pb2.Operation(
            id=operation_id, partition=partition, kind=data_pb2.OperationKind.Name(self.step)
        )
        if self.step is _Step.FORGET:
            operation.item = self.transaction_id
            return operation
        operation.key = self.transaction_id
        operation.issued_at = self.time
        return operation


class HasTerm(Protocol):
    """The part of a Raft group that transaction recovery uses."""

    @property
    def term(self) -> int: ...


class TransactionRecovery:
    """Finds and finishes the abandoned transactions of one partition during one term."""

    __slots__ = (
        "_attempts",
        "_cluster",
        "_due",
        "_group",
        "_ids",
        "_inherited",
        "_recent_votes",
        "_sent",
        "_state",
        "_transactions",
        "_unconfirmed",
        "_wall_ms",
    )

    def __init__(
        self,
        state: PartitionState,
        transactions: Transactions,
        cluster: ClusterView,
        group: HasTerm,
        wall_ms: Callable[[], int],
    ) -> None:
        self._state = state
        self._transactions = transactions
        self._cluster = cluster
        self._group = group
        self._wall_ms = wall_ms
        self._ids = count(1)
        # A heap of (time, transaction id): when to inspect each transaction next.
        self._due: list[tuple[float, bytes]] = []
        # Committed transactions that the next inspection recovers, unless all partitions confirm them first. Their age
        # cannot decide this, because they would look recent for hours after the wall clock is set back.
        self._unconfirmed: set[bytes] = set()
        self._attempts: dict[bytes, _Attempt] = {}
        # The transaction id, step and partition of each request that was sent, by operation id.
        self._sent: dict[int, tuple[bytes, _Step, int]] = {}
        self._inherited = list(state.transactions.unfinished)
        transactions.opened = []
        # Per turn: when its yes votes become OPEN_S_MAX old, and their transaction ids. Most end before that time.
        self._recent_votes: deque[tuple[float, list[bytes]]] = deque()

    @property
    def next_event_at(self) -> float:
        """The time of the next inspection or retry, or infinity."""
        at = self._due[0][0] if self._due else math.inf
        if self._recent_votes:
            at = min(at, self._recent_votes[0][0])
        for attempt in self._attempts.values():
            at = min(at, *[request.send_at for request in attempt.waiting.values()])
        return at

    def batch_written(self, now: float) -> None:
        """At the end of a turn, inspect the overdue transactions and send the requests that are due."""
        transactions = self._transactions
        while self._inherited:
            transaction_id = self._inherited.pop()
            heappush(self._due, (self._first_inspection_at(transaction_id, now), transaction_id))
        if transactions.opened:
            self._recent_votes.append((now + OPEN_S_MAX, transactions.opened))
            transactions.opened = []
        while self._recent_votes and self._recent_votes[0][0] <= now:
            at, opened = self._recent_votes.popleft()
            for transaction_id in opened:
                if (vote := transactions.open.get(transaction_id)) is not None:
                    heappush(self._due, (at + self._extra_wait_s(vote), transaction_id))
                elif transaction_id in self._state.transactions.unfinished:
                    heappush(self._due, (at, transaction_id))
        while self._due and self._due[0][0] <= now:
            self._inspect(heappop(self._due)[1], now)
        if not self._attempts:
            return
        for attempt in list(self._attempts.values()):
            if attempt.transaction_id in self._state.transactions.unfinished:
                self._send_requests(attempt, now)
            else:
                # The transaction was finished in the meantime.
                self._end(attempt)

    def _extra_wait_s(self, opened: OpenVote) -> float:
        return 0.0 if opened.is_first else OTHERS_WAIT_S

    def _first_inspection_at(self, transaction_id: bytes, now: float) -> float:
        vote = self._transactions.open.get(transaction_id)
        if vote is None:
            self._unconfirmed.add(transaction_id)
            return now + UNCONFIRMED_S_MAX
        wait_s = OPEN_S_MAX + self._extra_wait_s(vote)
        # An inherited transaction has already waited under the previous leader, so subtract its age.
        age_s = (self._wall_ms() - (vote.time >> 16)) / 1000
        return now + max(0.0, wait_s - max(0.0, age_s))

    def _inspect(self, transaction_id: bytes, now: float) -> None:
        row = self._state.transactions.unfinished.get(transaction_id)
        if row is None and transaction_id in self._transactions.open:
            # The vote is not committed yet, but it already holds locks, so check again later.
            heappush(self._due, (now + OTHERS_WAIT_S, transaction_id))
            return
        is_unconfirmed = transaction_id in self._unconfirmed
        self._unconfirmed.discard(transaction_id)
        if row is None or transaction_id in self._attempts:
            return
        vote = row.vote
        attempt = _Attempt(transaction_id, tuple(vote.partitions))
        if not row.is_applied:
            if transaction_id not in self._transactions.open:
                heappush(self._due, (now + UNCONFIRMED_S_MAX, transaction_id))  # its commit or abort is in flight
                return
            attempt.begin(_Step.VOTE)
        elif not is_unconfirmed:
            self._unconfirmed.add(transaction_id)
            heappush(self._due, (now + UNCONFIRMED_S_MAX, transaction_id))
            return
        else:
            attempt.time = vote.answer.time
            attempt.begin(_Step.END)
        log.info("transaction_recovery", partition=self._state.group_id, transaction=transaction_id.hex())
        self._attempts[transaction_id] = attempt

    def _send_requests(self, attempt: _Attempt, now: float) -> None:
        for partition, request in list(attempt.waiting.items()):
            if now < request.send_at:
                continue
            request.node = self._next_node(partition, request.node)
            request.send_at = now + RESPONSE_TIMEOUT_S
            operation_id = next(self._ids)
            self._sent[operation_id] = attempt.transaction_id, attempt.step, partition
            message = PartitionMessage(
                PartitionKind.OPERATION,
                self._group.term,
                partition=self._state.group_id,
                sequence=operation_id,
                body=attempt.operation(operation_id, partition).SerializeToString(),
            )
            # A partition that this node leads may respond synchronously, which modifies `attempt.waiting`.
            self._cluster.send(request.node, partition, message)

    def _next_node(self, partition: int, previous: str) -> str:
        """Return the node to try next: first the presumed leader, then each replica in turn."""
        replicas = self._cluster.replicas_of(partition)
        if not previous:
            return self._cluster.leader_of(partition) or replicas[0]
        return replicas[(replicas.index(previous) + 1) % len(replicas)] if previous in replicas else replicas[0]

    def handle_result(self, message: PartitionMessage, now: float) -> None:
        """Handle a partition's RESULT for a recovery request, and start the next step when this one is complete."""
        if message.term != self._group.term:
            # This is a response to an earlier term, which used the same operation ids. Accepting it could attribute one
            # transaction's vote to another transaction.
            return
        transaction_id, step, partition = self._sent.pop(message.sequence, (b"", _Step.VOTE, 0))
        attempt = self._attempts.get(transaction_id)
        if attempt is None or attempt.step is not step or partition not in attempt.waiting:
            return
        result = data_pb2.Result.FromString(message.body)
        if result.status != data_pb2.OK:
            request = attempt.waiting[partition]
            request.send_at = now + REFUSED_WAIT_S
            if result.leader:
                request.node = self._replica_before(partition, result.leader)
            return
        del attempt.waiting[partition]
        if step is _Step.VOTE:
            attempt.votes[partition] = data_pb2.TransactionAnswer.FromString(result.item)
            time = commit_time(attempt.votes, attempt.partitions)
            if time is not None:
                attempt.time = time
                self._transactions.statistics.recovered += 1
                attempt.begin(_Step.END)
        elif not attempt.waiting:
            if step is _Step.END and attempt.time:
                attempt.begin(_Step.FORGET)
            else:
                self._end(attempt)

    def _replica_before(self, partition: int, node: str) -> str:
        """Return the replica that precedes `node`, so that `_next_node` chooses `node`."""
        replicas = self._cluster.replicas_of(partition)
        return replicas[replicas.index(node) - 1] if node in replicas else ""

    def _end(self, attempt: _Attempt) -> None:
        del self._attempts[attempt.transaction_id]
        self._sent = {
            operation_id: previous
            for operation_id, previous in self._sent.items()
            if previous[0] != attempt.transaction_id
        }
