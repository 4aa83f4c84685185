"""Helpers that send transactions as a router does, for tests of nodes in virtual time."""

from collections.abc import Iterable, Mapping
from itertools import count

import orjson

from simulation.base.table import GROUPS, RING, TABLE_ID, TABLE_KEY, from_item, key_item, to_item
from simulation.scripted.quiet import FakeRouter, QuietCluster
from topology.base.ring import HASH_BYTES
from topology.base.transaction_outcome import commit_time, new_id
from wire import data_pb2

ID_NUMBERS = count(1)
RESPONSE_TIMEOUT_S = 0.2


def transaction_id(begun: int = 1 << 16) -> bytes:
    """Return an unused transaction id."""
    return new_id(begun, next(ID_NUMBERS).to_bytes(8, "big"))


def item_key(key: str) -> bytes:
    return TABLE_KEY.item_key_of_key(key_item(key))


def partition_of(key: str) -> int:
    return RING.locate(item_key(key)[:HASH_BYTES])


def key_in(partition: int, number: int = 0) -> str:
    """Return a key that belongs to the partition."""
    keys = (f"g{group}r{number}" for group in range(100))
    return next(key for key in keys if partition_of(key) == partition)


def put(key: str, value: str, condition: str = "") -> data_pb2.Operation:
    """Return a PUT, for use as a transaction action or as a single write."""
    operation = data_pb2.Operation(
        kind=data_pb2.PUT, partition=partition_of(key), table_id=TABLE_ID, key=item_key(key), item=to_item(key, value)
    )
    if condition:
        operation.expressions = orjson.dumps({"condition": condition})
    return operation


class Transactions:
    """Sends a router's transaction requests to the leaders of a quiet cluster, one at a time."""

    def __init__(self, cluster: QuietCluster) -> None:
        self.cluster = cluster

    def submit(self, partition: int, operation: data_pb2.Operation) -> data_pb2.Result:
        """Send the operation to the partition's leader, and return the result."""
        fake_router: FakeRouter = self.cluster.fake_router(self.cluster.settle(partition))
        operation.partition = partition
        (number,) = fake_router.submit(operation)
        world = self.cluster.world
        world.run_until(world.now + RESPONSE_TIMEOUT_S, lambda: number in fake_router.statuses)
        return fake_router.result(number)

    def vote(
        self,
        txn_id: bytes,
        partition: int,
        actions: Iterable[data_pb2.Operation],
        partitions: Iterable[int] = GROUPS,
        token: data_pb2.TokenClaim | None = None,
    ) -> data_pb2.TransactionAnswer:
        """Request the vote of one partition on its share of the actions."""
        own_actions = [action for action in actions if action.partition == partition]
        request = data_pb2.Transaction(id=txn_id, partitions=partitions, actions=own_actions, token=token)
        operation = data_pb2.Operation(kind=data_pb2.TRANSACT, key=txn_id, item=request.SerializeToString())
        result = self.submit(partition, operation)
        assert result.status == data_pb2.OK, result
        return data_pb2.TransactionAnswer.FromString(result.item)

    def votes(self, txn_id: bytes, actions: Iterable[data_pb2.Operation]) -> dict[int, data_pb2.TransactionAnswer]:
        """Request the votes of all partitions."""
        actions = list(actions)
        return {partition: self.vote(txn_id, partition, actions) for partition in GROUPS}

    def end(self, txn_id: bytes, partition: int, time: int) -> int:
        """Commit the transaction in one partition at `time`, and return the status."""
        operation = data_pb2.Operation(kind=data_pb2.TRANSACTION_END, key=txn_id, issued_at=time)
        return self.submit(partition, operation).status

    def cancel(self, txn_id: bytes, partition: int) -> int:
        return self.end(txn_id, partition, time=0)

    def commit(self, txn_id: bytes, votes: Mapping[int, data_pb2.TransactionAnswer]) -> None:
        """Commit the transaction in all partitions that voted."""
        time = commit_time(votes, list(votes))
        assert time
        for partition in votes:
            assert self.end(txn_id, partition, time) == data_pb2.OK

    def value(self, key: str) -> str | None:
        """Return the value from a strong read."""
        read = data_pb2.Operation(kind=data_pb2.GET_STRONG, table_id=TABLE_ID, key=item_key(key))
        return from_item(self.submit(partition_of(key), read).item)

    def write(self, key: str, value: str) -> int:
        """Put an item outside a transaction, and return the status."""
        return self.submit(partition_of(key), put(key, value)).status

    def unfinished(self) -> int:
        """Return the number of unfinished transaction rows, summed over all running replicas."""
        running = [machine.process for machine in self.cluster.machines.values() if machine.process is not None]
        return sum(
            len(state.transactions.unfinished) for process in running for state in process.data_states().values()
        )
