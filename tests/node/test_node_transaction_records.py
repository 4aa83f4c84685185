"""The stored transaction rows and tokens of a partition: their lifetime, and that a restart does not change them."""

import random

import pytest
from property_tests import examples

from node.machine.lineage import Lineage
from node.machine.transactions import WINDOW_MS, TransactionRecords
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from replication.ports import Family
from topology.base.transaction_outcome import TOKEN_MS, new_id
from wire import data_pb2, log_pb2

pytestmark = pytest.mark.unit

PREFIX = keyspace.prefix(1, 0)
YES, NO, APPLIED = data_pb2.VOTE_YES, data_pb2.VOTE_NO, data_pb2.VOTE_APPLIED
MINUTE_MS = 60_000


class Partition:
    """The transaction records of partition 1, applied one entry at a time."""

    def __init__(self) -> None:
        self.store = MemoryStore()
        self.records = TransactionRecords(self.store, 1, Lineage(self.store, PREFIX))
        self.now_ms = 1_000_000

    def apply(self, **record: object) -> list[str]:
        """Apply one record, and return the items that it writes."""
        writes = self.records.apply(PREFIX, log_pb2.Mutation(**record), self.now_ms << 16)
        self.store.write_batch()
        return [write.item.decode() for write, _ in writes]

    def vote(self, txn_id: bytes, vote: int, token: bytes = b"") -> list[str]:
        claim = data_pb2.TokenClaim(key=token, digest=b"digest") if token else None
        return self.apply(
            vote=log_pb2.TransactionVote(
                id=txn_id,
                partitions=[1] if vote == APPLIED else [1, 2],
                writes=[log_pb2.Mutation(table_id=7, key=b"x", item=b"new")] if vote != NO else [],
                token=claim,
                answer=data_pb2.TransactionAnswer(vote=vote, time=self.now_ms << 16),
            )
        )

    def end(self, txn_id: bytes, *, commits: bool = True) -> list[str]:
        time = (self.now_ms << 16) - 1 if commits else 0
        return self.apply(end=log_pb2.TransactionEnd(id=txn_id, time=time))

    def stored_vote(self, txn_id: bytes) -> int | None:
        response = self.records.response(PREFIX, txn_id)
        return response.vote if response is not None else None

    def restart(self) -> None:
        """Reload the records from the store."""
        self.records = TransactionRecords(self.store, 1, Lineage(self.store, PREFIX))
        start, end = PREFIX + keyspace.TRANSACTIONS, PREFIX + keyspace.TRANSACTIONS + b"\xff" * 20
        stored = self.store.scan(Family.OUTBOX, start, end)
        self.records.load((key[len(PREFIX) :], value) for key, value in stored)

    def stored(self) -> list[tuple[bytes, bytes]]:
        return list(self.store.scan(Family.OUTBOX, PREFIX, PREFIX + b"\xff" * 40))


def new_txn_id(number: int, begun_ms: int = 1_000_000) -> bytes:
    return new_id(begun_ms << 16, number.to_bytes(8, "big"))


def test_transaction_is_applied_once_despite_duplicate_votes_commits_and_aborts() -> None:
    partition = Partition()
    assert partition.vote(new_txn_id(1), YES) == []
    assert partition.vote(new_txn_id(1), NO) == []
    assert partition.end(new_txn_id(1)) == ["new"]
    assert partition.end(new_txn_id(1)) == []
    assert partition.end(new_txn_id(1), commits=False) == []
    assert partition.stored_vote(new_txn_id(1)) == APPLIED


def test_a_cancelled_transaction_writes_nothing_and_stays_cancelled() -> None:
    partition = Partition()
    partition.vote(new_txn_id(1), YES)
    assert partition.end(new_txn_id(1), commits=False) == []
    assert partition.end(new_txn_id(1)) == []
    assert partition.stored_vote(new_txn_id(1)) == NO


def test_committed_transaction_record_is_kept_until_all_partitions_have_applied_it() -> None:
    partition = Partition()
    partition.vote(new_txn_id(1), YES)
    partition.end(new_txn_id(1))
    for _ in range(3):
        partition.now_ms += 2 * WINDOW_MS
        partition.vote(new_txn_id(2, partition.now_ms), NO)
    assert partition.stored_vote(new_txn_id(1)) == APPLIED
    partition.apply(applied_everywhere=[new_txn_id(1)])
    partition.now_ms += 2 * WINDOW_MS
    partition.vote(new_txn_id(3, partition.now_ms), NO)
    assert partition.stored_vote(new_txn_id(1)) is None
    # The time of the dropped row is kept, so that a late request for it gets no new vote.
    assert partition.records.forgotten_time > 1_000_000 << 16


def test_client_request_token_expires_after_ten_minutes() -> None:
    partition = Partition()
    partition.vote(new_txn_id(1), APPLIED, token=b"token")

    def found() -> bytes | None:
        row = partition.records.token(PREFIX, b"token", partition.now_ms << 16)
        return row.id if row is not None else None

    for minute in range(10):
        assert found() == new_txn_id(1), minute
        partition.now_ms += MINUTE_MS
        partition.vote(new_txn_id(minute + 2, partition.now_ms), APPLIED, token=b"other%d" % minute)
        if minute % 3 == 0:
            partition.restart()
    partition.now_ms += 1
    assert found() is None
    partition.now_ms += 2 * TOKEN_MS
    partition.vote(new_txn_id(99, partition.now_ms), APPLIED, token=b"last")
    assert sum(keyspace.token_key(0, b"")[:1] == key[len(PREFIX) :][:1] for key, _ in partition.stored()) < 10


@pytest.mark.parametrize("seed", range(examples(20)))
def test_transaction_state_survives_restarts_at_random_points(seed: int) -> None:
    rng = random.Random(seed)
    steady, restarted = Partition(), Partition()
    txn_ids = []
    for number in range(150):
        now_ms = steady.now_ms + rng.choice((0, 1, 1000, 20_000))
        steady.now_ms = restarted.now_ms = now_ms
        kind = rng.random()
        if kind < 0.5 or not txn_ids:
            txn_ids.append(new_txn_id(number, now_ms - rng.choice((0, 5000))))
            vote, token = rng.choice((YES, YES, NO, APPLIED)), rng.choice((b"", b"token%d" % number))
            done = [partition.vote(txn_ids[-1], vote, token) for partition in (steady, restarted)]
        elif kind < 0.8:
            chosen, commits = rng.choice(txn_ids[-10:]), rng.random() < 0.7
            done = [partition.end(chosen, commits=commits) for partition in (steady, restarted)]
        else:
            chosen = rng.choice(txn_ids[-10:])
            done = [partition.apply(applied_everywhere=[chosen]) for partition in (steady, restarted)]
        assert done[0] == done[1]
        if rng.random() < 0.2:
            restarted.restart()
        assert steady.stored() == restarted.stored()
        assert steady.records.forgotten_time == restarted.records.forgotten_time
        assert steady.records.unfinished.keys() == restarted.records.unfinished.keys()
    assert steady.records.forgotten_time > 0
