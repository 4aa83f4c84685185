"""A leader completes the transactions that a router abandoned: which responses it accepts, and when it checks."""

from types import SimpleNamespace

import pytest

from node.leader.abandoned_transactions import OPEN_S_MAX, TransactionRecovery
from node.leader.transactions import OpenVote
from node.machine.transactions import UnfinishedTransaction
from wire import data_pb2, log_pb2
from wire.partition_messages import PartitionKind, PartitionMessage

pytestmark = [pytest.mark.unit, pytest.mark.interpreted]

TXN_ID = bytes(16)
TERM = 7
VOTE = log_pb2.TransactionVote(
    id=TXN_ID, partitions=[1, 2], answer=data_pb2.TransactionAnswer(vote=data_pb2.VOTE_YES, time=5)
)
ROW = UnfinishedTransaction(log_pb2.TransactionRow(vote=VOTE).SerializeToString(), is_applied=False)


class Partition:
    """The transaction recovery of partition 1, which has voted yes on one transaction."""

    def __init__(self, *, is_committed: bool = True) -> None:
        self.sent: list[tuple[int, PartitionMessage]] = []
        self.rows = {TXN_ID: ROW} if is_committed else {}
        cluster = SimpleNamespace(
            replicas_of=lambda _partition: ("n1", "n2", "n3"),
            leader_of=lambda _partition: "n1",
            send=lambda _node, partition, message: self.sent.append((partition, message)),
        )
        state = SimpleNamespace(group_id=1, transactions=SimpleNamespace(unfinished=self.rows))
        leader = SimpleNamespace(
            open={TXN_ID: OpenVote([], [], VOTE.answer.time, None, is_first=True)},
            opened=[],
            statistics=SimpleNamespace(recovered=0),
        )
        self.recovery = TransactionRecovery(state, leader, cluster, SimpleNamespace(term=TERM), lambda: 0)
        leader.opened = [] if is_committed else [TXN_ID]
        self.recovery.batch_written(0.0)

    def take_requests(self) -> list[tuple[int, int]]:
        """Return the kind and the partition of each operation sent since the last call."""
        sent, self.sent = self.sent, []
        return [(data_pb2.Operation.FromString(message.body).kind, partition) for partition, message in sent]

    def vote_yes(self, partition: int, sequence: int, term: int = TERM) -> None:
        yes = data_pb2.TransactionAnswer(vote=data_pb2.VOTE_YES, time=9).SerializeToString()
        body = data_pb2.Result(status=data_pb2.OK, item=yes).SerializeToString()
        message = PartitionMessage(PartitionKind.RESULT, term, partition=partition, sequence=sequence, body=body)
        self.recovery.handle_result(message, 1.0)


def test_transaction_recovery_ignores_votes_from_an_earlier_term() -> None:
    # An earlier term used the same sequence numbers for other transactions, so only half of this one could commit.
    partition = Partition()
    partition.recovery.batch_written(1.0)
    assert partition.take_requests() == [(data_pb2.TRANSACTION_ASK, 1), (data_pb2.TRANSACTION_ASK, 2)]
    partition.vote_yes(partition=1, sequence=1)
    partition.vote_yes(partition=2, sequence=2, term=TERM - 2)
    partition.recovery.batch_written(1.0)
    assert partition.take_requests() == []
    partition.vote_yes(partition=2, sequence=2)
    partition.recovery.batch_written(1.0)
    assert partition.take_requests() == [(data_pb2.TRANSACTION_END, 1), (data_pb2.TRANSACTION_END, 2)]


def test_abandoned_transaction_is_recovered_after_a_slow_prepare_phase() -> None:
    # The router is gone by then, so nothing else would ever release the locks.
    partition = Partition(is_committed=False)
    partition.recovery.batch_written(OPEN_S_MAX + 0.1)
    assert partition.take_requests() == []
    partition.rows[TXN_ID] = ROW
    assert partition.recovery.next_event_at < 1.0
    partition.recovery.batch_written(1.0)
    assert partition.take_requests() == [(data_pb2.TRANSACTION_ASK, 1), (data_pb2.TRANSACTION_ASK, 2)]
