"""Transactions on partitions: each votes once, locks its items, and reaches the same outcome despite crashes."""

import pytest
from node_support import make_leader
from transaction_support import Transactions, key_in, put, transaction_id

from dynamo.records import encode_record
from replication.group import ReplicationSettings
from simulation.base.table import key_item
from simulation.scripted.quiet import QuietCluster
from wire import data_pb2

pytestmark = pytest.mark.unit

X, Y, OTHER = key_in(1), key_in(2), key_in(1, 1)
YES, NO, APPLIED = data_pb2.VOTE_YES, data_pb2.VOTE_NO, data_pb2.VOTE_APPLIED
CONFLICT = data_pb2.TRANSACTION_CONFLICT


@pytest.fixture
def transactions() -> Transactions:
    return Transactions(QuietCluster())


def put_both(value: str) -> list[data_pb2.Operation]:
    return [put(X, value), put(Y, value)]


# ---------------------------------------------------------------------------------------------- without a router
def test_abandoned_transaction_commits_if_all_partitions_voted_yes(transactions: Transactions) -> None:
    txn_id = transaction_id()
    assert [response.vote for response in transactions.votes(txn_id, put_both("new")).values()] == [YES, YES]
    assert transactions.value(X) is None
    transactions.cluster.run(2.0)
    assert (transactions.value(X), transactions.value(Y)) == ("new", "new")
    assert transactions.unfinished() == 0


def test_transaction_abandoned_during_the_prepare_phase_stays_cancelled(transactions: Transactions) -> None:
    txn_id = transaction_id()
    assert transactions.vote(txn_id, 1, put_both("new")).vote == YES
    transactions.cluster.run(2.0)
    assert transactions.write(X, "free") == data_pb2.OK
    # The request to the second partition arrives late.
    assert transactions.vote(txn_id, 2, put_both("new")).vote == NO
    assert (transactions.value(X), transactions.value(Y)) == ("free", None)
    assert transactions.unfinished() == 0


def test_transaction_records_are_cleaned_up_even_if_wall_clocks_are_set_back(transactions: Transactions) -> None:
    # By the wall clock the rows would seem recent for hours, and would stay in memory that long.
    txn_id = transaction_id()
    transactions.commit(txn_id, transactions.votes(txn_id, put_both("new")))
    assert transactions.unfinished() == 6
    for machine in transactions.cluster.machines.values():
        machine.clock.jump(-4 * 3_600_000)
    transactions.cluster.run(12.0)
    assert transactions.unfinished() == 0


# ---------------------------------------------------------------------------------------------- one vote, and locks
def test_transaction_without_a_start_time_is_not_rejected_as_too_old(transactions: Transactions) -> None:
    assert transactions.vote(transaction_id(begun=0), 1, put_both("new")).vote == YES


def test_partition_keeps_its_first_vote_and_locks_the_items_until_commit(transactions: Transactions) -> None:
    txn_id, other = transaction_id(), transaction_id()
    votes = transactions.votes(txn_id, put_both("new"))
    assert transactions.vote(txn_id, 1, put_both("another")) == votes[1]
    assert transactions.write(X, "single") == CONFLICT
    refused = transactions.vote(other, 1, put_both("other"))
    assert (refused.vote, refused.actions[0].status) == (NO, CONFLICT)
    assert transactions.value(X) is None
    transactions.commit(txn_id, votes)
    assert (transactions.value(X), transactions.write(X, "single")) == ("new", data_pb2.OK)
    assert transactions.value(Y) == "new"
    # The no vote is final, although the items are unlocked by now.
    assert transactions.vote(other, 1, put_both("other")).vote == NO


def test_a_cancelled_transaction_unlocks_its_items_without_writing_them(transactions: Transactions) -> None:
    txn_id = transaction_id()
    assert transactions.vote(txn_id, 1, put_both("new")).vote == YES
    assert (transactions.cancel(txn_id, 1), transactions.cancel(txn_id, 2)) == (data_pb2.OK, data_pb2.OK)
    assert (transactions.write(X, "single"), transactions.value(X)) == (data_pb2.OK, "single")
    assert transactions.vote(txn_id, 2, put_both("new")).vote == NO


def test_an_item_does_not_expire_while_it_is_locked(transactions: Transactions) -> None:
    old, txn_id = put(X, ""), transaction_id()
    old.item = encode_record({**key_item(X), "until": {"N": "1700000000"}})
    assert transactions.submit(1, old).status == data_pb2.OK

    def expire() -> list[bool | None]:
        outcomes: list[bool | None] = []
        host, expiry = transactions.cluster.settle(1).host, data_pb2.Expiry(attribute="until", now_s=1_700_000_100)
        host.replicas[1].expire(old.table_id, old.key, expiry, outcomes.append)
        host.wake(1)
        transactions.cluster.run(0.1)
        return outcomes

    assert transactions.vote(txn_id, 1, put_both("new")).vote == YES
    assert expire() in ([None], [False])
    assert transactions.cancel(txn_id, 1) == data_pb2.OK
    assert expire() == [True]


def test_single_partition_transaction_commits_in_one_phase(transactions: Transactions) -> None:
    response = transactions.vote(transaction_id(), 1, [put(X, "a"), put(OTHER, "b")], partitions=[1])
    assert (response.vote, transactions.value(X), transactions.value(OTHER)) == (APPLIED, "a", "b")
    failing = [put(X, "c"), put(OTHER, "d", "attribute_not_exists(v)")]
    assert transactions.vote(transaction_id(), 1, failing, partitions=[1]).vote == NO
    assert (transactions.value(X), transactions.value(OTHER), transactions.unfinished()) == ("a", "b", 0)


# ---------------------------------------------------------------------------------------------- restarts and snapshots
@pytest.mark.parametrize("power_loss", [False, True])
def test_locks_survive_a_restart_of_all_nodes(transactions: Transactions, power_loss: bool) -> None:
    txn_id, cluster = transaction_id(), transactions.cluster
    votes = transactions.votes(txn_id, put_both("new"))
    for machine in cluster.machines.values():
        machine.crash(power_loss=power_loss, restart_after_s=0.01)
    # Write as soon as a leader is ready, because the leaders resolve the transaction soon afterwards.
    fake_router = None
    while fake_router is None:
        cluster.run(0.01)
        ready = [machine.process for machine in cluster.machines.values() if machine.process is not None]
        ready = [process for process in ready if process.host.replicas[1].leadership is not None]
        fake_router = cluster.fake_router(ready[0]) if ready else None
    (number,) = fake_router.submit(put(X, "single"))
    cluster.run(0.05)
    assert fake_router.statuses[number] == CONFLICT
    transactions.commit(txn_id, votes)
    assert (transactions.value(X), transactions.value(Y)) == ("new", "new")


def test_raft_snapshot_includes_transaction_votes_and_client_request_tokens() -> None:
    transactions = Transactions(QuietCluster(replication=ReplicationSettings(log_entries_kept=2, log_bytes_kept=1000)))
    cluster, token = transactions.cluster, data_pb2.TokenClaim(key=b"token", digest=b"digest")
    cluster.settle(1)
    lagging = cluster.follower(1).machine
    lagging.crash(power_loss=False, restart_after_s=3.0)
    used = transaction_id()
    assert transactions.vote(used, 1, [put(OTHER, "a")], partitions=[1], token=token).vote == APPLIED
    for number in range(20):
        transactions.write(OTHER, f"later{number}")
    txn_id = transaction_id()
    votes = transactions.votes(txn_id, put_both("new"))
    # The follower returns while the items are locked.
    lagging.start()
    cluster.settle(1)
    assert cluster.checks.snapshots > 0
    assert lagging.process is not None
    records = lagging.process.host.replicas[1].state.transactions
    assert txn_id in records.known
    assert used in records.known
    transactions.commit(txn_id, votes)
    make_leader(cluster, lagging.node_id, 1)
    retry = transactions.vote(transaction_id(), 1, [put(OTHER, "a")], partitions=[1], token=token)
    assert (retry.vote, retry.token, retry.done_id) == (NO, data_pb2.TOKEN_DONE, used)


# ---------------------------------------------------------------------------------------------- tokens
def test_client_request_token_cannot_be_claimed_by_a_second_transaction(transactions: Transactions) -> None:
    token, other = (data_pb2.TokenClaim(key=b"token", digest=digest) for digest in (b"digest", b"other"))

    def token_status(claim: data_pb2.TokenClaim) -> int:
        return transactions.vote(transaction_id(), 1, put_both("again"), token=claim).token

    txn_id = transaction_id()
    votes = {partition: transactions.vote(txn_id, partition, put_both("new"), token=token) for partition in (1, 2)}
    assert (token_status(token), token_status(other)) == (data_pb2.TOKEN_IN_PROGRESS, data_pb2.TOKEN_MISMATCH)
    transactions.commit(txn_id, votes)
    assert (token_status(token), token_status(other)) == (data_pb2.TOKEN_DONE, data_pb2.TOKEN_MISMATCH)
    assert transactions.value(X) == "new"


def test_client_request_token_of_a_cancelled_transaction_can_be_reused(transactions: Transactions) -> None:
    token, txn_id = data_pb2.TokenClaim(key=b"token", digest=b"digest"), transaction_id()
    assert transactions.vote(txn_id, 1, put_both("new"), token=token).vote == YES
    transactions.cancel(txn_id, 1)
    assert transactions.vote(transaction_id(), 1, put_both("new"), token=token).vote == YES
