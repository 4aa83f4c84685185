"""TransactGetItems in one round: the read sees all or none of a transaction, or falls back to two rounds."""

import pytest
from node_support import make_leader
from transaction_support import Transactions, item_key, key_in, partition_of, put, transaction_id

from runtime.memory import LARGE_BYTES_MIN
from simulation.base.table import GROUPS, TABLE_ID, from_item
from simulation.scripted.quiet import QuietCluster
from topology.base.transaction_outcome import commit_time
from wire import data_pb2

pytestmark = pytest.mark.unit

X, Y = key_in(1), key_in(2)
LEADER = "n1"


@pytest.fixture
def transactions() -> Transactions:
    transactions = Transactions(QuietCluster())
    make_leader(transactions.cluster, LEADER, *GROUPS)
    assert transactions.write(X, "old") == data_pb2.OK
    return transactions


def read(transactions: Transactions) -> list[str | None] | None:
    """Return the values of X and Y, or None if the read needs two rounds."""
    actions = [
        data_pb2.Operation(id=position, partition=partition_of(key), table_id=TABLE_ID, key=item_key(key))
        for position, key in enumerate((X, Y))
    ]
    item = data_pb2.Transaction(actions=actions).SerializeToString()
    cluster, world = transactions.cluster, transactions.cluster.world
    fake_router = cluster.fake_router(cluster.process(LEADER))
    (number,) = fake_router.submit(data_pb2.Operation(kind=data_pb2.READ_COLOCATED, partition=1, item=item))
    world.run_until(world.now + 5.0, lambda: number in fake_router.statuses)
    result = fake_router.result(number)
    if result.status == data_pb2.TRANSACTION_CONFLICT:
        return None
    return [from_item(action.item) for action in data_pb2.TransactionAnswer.FromString(result.item).actions]


def test_transact_get_items_never_sees_a_partly_applied_transaction(transactions: Transactions) -> None:
    assert read(transactions) == ["old", None]
    txn_id, cluster = transaction_id(), transactions.cluster
    time = commit_time(transactions.votes(txn_id, [put(X, "new"), put(Y, "new")]), GROUPS)
    assert transactions.end(txn_id, 1, time) == data_pb2.OK
    assert read(transactions) is None, "Y is locked"
    leader = cluster.process(LEADER)
    cluster.fake_router(leader).submit(
        data_pb2.Operation(kind=data_pb2.TRANSACTION_END, partition=2, key=txn_id, issued_at=time)
    )
    cluster.world.run_until(cluster.world.now + 1.0, lambda: bool(leader.host.replicas[2].leadership.pending.in_flight))
    assert read(transactions) is None, "Y is unlocked, but its write is not applied yet"
    cluster.run(0.1)
    assert read(transactions) == ["new", "new"]


def test_transact_get_skips_the_fast_path_if_partitions_have_different_leaders(transactions: Transactions) -> None:
    make_leader(transactions.cluster, "n2", partition_of(Y))
    assert read(transactions) is None


def test_isolated_leader_does_not_serve_transact_get_items(transactions: Transactions) -> None:
    transactions.cluster.isolate(LEADER, 60.0)
    assert read(transactions) is None


def test_transactional_read_of_a_large_item_does_not_take_the_fast_path(transactions: Transactions) -> None:
    assert transactions.write(Y, "y" * LARGE_BYTES_MIN) == data_pb2.OK
    assert read(transactions) is None


@pytest.mark.parametrize("kind", [data_pb2.READ_COLOCATED, data_pb2.READ_TOGETHER, data_pb2.TRANSACT])
def test_a_malformed_operation_is_rejected_and_the_node_continues(transactions: Transactions, kind: int) -> None:
    fake_router = transactions.cluster.fake_router(transactions.cluster.process(LEADER))
    (number,) = fake_router.submit(data_pb2.Operation(kind=kind, partition=1, item=b"\xff"))
    transactions.cluster.run(0.5)
    assert fake_router.result(number).status == data_pb2.UNAVAILABLE
    assert read(transactions) == ["old", None]
