"""Transactions that their router has left: a leader asks all partitions for their votes and brings them to the end.

Owned by node.leader.leadership, which gives it a moment at the end of each turn. Any partition's leader may do it, also
several at once and beside a living router: all find the same votes, so the same end
(topology.base.transaction_outcome). Invariant: it decides nothing by itself, and keeps nothing that a next leadership
would need.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable
from enum import IntEnum
from heapq import heappop, heappush
from itertools import count
from typing import Final, Protocol

from node.indexing.cluster import ClusterView
from node.leader.transactions import OpenVote, Transactions
from node.machine.state import PartitionState
from runtime.logs import get_logger
from topology.base.transaction_outcome import commit_time
from wire import data_pb2
from wire.partition_messages import PartitionKind, PartitionMessage

log = get_logger()

# How long items may be locked before their partition's leader asks; the first partition's does it before the others.
OPEN_S_MAX: Final = 0.5
OTHERS_WAIT_S: Final = 0.2
# How long a committed transaction may wait for the word that all partitions have applied it.
UNCONFIRMED_S_MAX: Final = 5.0
# Without an answer for this long another replica is asked; after a refusal sooner.
RESPONSE_TIMEOUT_S: Final = 0.3
REFUSED_WAIT_S: Final = 0.03


class _Step(IntEnum):
    """What all partitions are asked to do, one after the other."""

    VOTE = data_pb2.TRANSACTION_ASK
    END = data_pb2.TRANSACTION_END
    FORGET = data_pb2.TRANSACTIONS_APPLIED


class _Request:
    """To one partition, sent until it is answered."""

    __slots__ = ("node", "send_at")

    def __init__(self, node: str) -> None:
        self.node = node
        self.send_at = 0.0


class _Attempt:
    """One transaction on its way."""

    __slots__ = ("partitions", "step", "time", "transaction_id", "votes", "waiting")

    def __init__(self, transaction_id: bytes, partitions: tuple[int, ...]) -> None:
        self.transaction_id = transaction_id
        self.partitions = partitions
        self.votes: dict[int, data_pb2.TransactionAnswer] = {}
        self.time = 0
        self.step = _Step.VOTE
        # By partition, who has not answered this step.
        self.waiting: dict[int, _Request] = {}

    def begin(self, step: _Step) -> None:
        """Ask all partitions for the next step."""
        self.step = step
        self.waiting = {partition: _Request("") for partition in self.partitions}

    def operation(self, operation_id: int, partition: int) -> data_pb2.Operation:
        """What one partition is asked."""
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
    """The Raft group, as far as it says which leadership this is."""

    @property
    def term(self) -> int:
        """The current term."""
        ...


class TransactionRecovery:
    """The transactions that one leadership brings to their end."""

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
        # When to look at which transaction, the next one first.
        self._due: list[tuple[float, bytes]] = []
        # Those that are committed here and wait for their next look: then nobody will say that all have applied them.
        # Not by their age: a wall clock that was set back makes them young for hours.
        self._unconfirmed: set[bytes] = set()
        self._attempts: dict[bytes, _Attempt] = {}
        # By operation id: transaction, step and partition.
        self._sent: dict[int, tuple[bytes, _Step, int]] = {}
        self._inherited = list(state.transactions.unfinished)
        transactions.opened = []
        # Votes of this leadership, turn by turn, with when they are OPEN_S_MAX old: nearly all have ended by then.
        self._recent_votes: deque[tuple[float, list[bytes]]] = deque()

    @property
    def next_event_at(self) -> float:
        """When time alone makes this want a turn."""
        at = self._due[0][0] if self._due else math.inf
        if self._recent_votes:
            at = min(at, self._recent_votes[0][0])
        for attempt in self._attempts.values():
            at = min(at, *[request.send_at for request in attempt.waiting.values()])
        return at

    def batch_written(self, now: float) -> None:
        """The end of a turn: look at what has waited for long, and ask whoever has not answered."""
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
                # Somebody else did it.
                self._end(attempt)

    def _extra_wait_s(self, opened: OpenVote) -> float:
        return 0.0 if opened.is_first else OTHERS_WAIT_S

    def _first_inspection_at(self, transaction_id: bytes, now: float) -> float:
        vote = self._transactions.open.get(transaction_id)
        if vote is None:
            self._unconfirmed.add(transaction_id)
            return now + UNCONFIRMED_S_MAX
        wait_s = OPEN_S_MAX + self._extra_wait_s(vote)
        # Of one from before an election the leader that is gone may have waited already.
        age_s = (self._wall_ms() - (vote.time >> 16)) / 1000
        return now + max(0.0, wait_s - max(0.0, age_s))

    def _inspect(self, transaction_id: bytes, now: float) -> None:
        row = self._state.transactions.unfinished.get(transaction_id)
        if row is None and transaction_id in self._transactions.open:
            # The vote is not committed yet: it will be locked here all the same.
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
                heappush(self._due, (now + UNCONFIRMED_S_MAX, transaction_id))  # its end is under way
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
            # A partition that this node leads may answer at once, and so change what is waited for.
            self._cluster.send(request.node, partition, message)

    def _next_node(self, partition: int, previous: str) -> str:
        """Whom to ask: who is believed to lead, then one replica after the other."""
        replicas = self._cluster.replicas_of(partition)
        if not previous:
            return self._cluster.leader_of(partition) or replicas[0]
        return replicas[(replicas.index(previous) + 1) % len(replicas)] if previous in replicas else replicas[0]

    def handle_result(self, message: PartitionMessage, now: float) -> None:
        """The RESULT of another partition, or of this one."""
        if message.term != self._group.term:
            # An earlier leadership here asked, which counted its operations as this one does: the vote on one
            # transaction would be taken for that on another.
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
        """The replica after which `_next_node` asks `node`."""
        replicas = self._cluster.replicas_of(partition)
        return replicas[replicas.index(node) - 1] if node in replicas else ""

    def _end(self, attempt: _Attempt) -> None:
        del self._attempts[attempt.transaction_id]
        self._sent = {
            operation_id: previous
            for operation_id, previous in self._sent.items()
            if previous[0] != attempt.transaction_id
        }
