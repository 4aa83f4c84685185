"""Transactions as routers send them, for tests of nodes on virtual time."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import count

import orjson

from simulation.quiet import FakeRouter, QuietCluster
from simulation.table import GROUPS, RING, TABLE_ID, TABLE_KEY, from_item, key_item, to_item
from topology.base.ring import HASH_BYTES
from topology.base.transaction_outcome import commit_time, new_id
from wire import data_pb2

ID_NUMBERS = count(1)
SOON_S = 0.2


def transaction_id(begun: int = 1 << 16) -> bytes:
    """One that nobody has used."""
    return new_id(begun, next(ID_NUMBERS).to_bytes(8, "big"))


def item_key(key: str) -> bytes:
    """Where the item of a register lies."""
    return TABLE_KEY.item_key_of_key(key_item(key))


def partition_of(key: str) -> int:
    """Which partition has it."""
    return RING.locate(item_key(key)[:HASH_BYTES])


def key_in(partition: int, number: int = 0) -> str:
    """A key of a partition."""
    keys = (f"g{group}r{number}" for group in range(100))
    return next(key for key in keys if partition_of(key) == partition)


def put(key: str, value: str, condition: str = "") -> data_pb2.Operation:
    """An action, or a write by itself."""
    made = data_pb2.Operation(
        kind=data_pb2.PUT, partition=partition_of(key), table_id=TABLE_ID, key=item_key(key), item=to_item(key, value)
    )
    if condition:
        made.expressions = orjson.dumps({"condition": condition})
    return made


class Transactions:
    """What a router would ask the leaders of a quiet cluster, one thing at a time."""

    def __init__(self, cluster: QuietCluster) -> None:
        self.cluster = cluster

    def submit(self, partition: int, operation: data_pb2.Operation) -> data_pb2.Result:
        """The answer of the partition's leader."""
        fake_router: FakeRouter = self.cluster.fake_router(self.cluster.settle(partition))
        operation.partition = partition
        (number,) = fake_router.submit(operation)
        self.cluster.world.run_until(self.cluster.world.now + SOON_S, lambda: number in fake_router.statuses)
        return fake_router.result(number)

    def vote(
        self,
        name: bytes,
        partition: int,
        actions: Iterable[data_pb2.Operation],
        partitions: Iterable[int] = GROUPS,
        token: data_pb2.TokenClaim | None = None,
    ) -> data_pb2.TransactionAnswer:
        """Ask for the vote of one partition on its own actions."""
        own = [action for action in actions if action.partition == partition]
        request = data_pb2.Transaction(id=name, partitions=partitions, actions=own, token=token)
        asked = data_pb2.Operation(kind=data_pb2.TRANSACT, key=name, item=request.SerializeToString())
        result = self.submit(partition, asked)
        assert result.status == data_pb2.OK, result
        return data_pb2.TransactionAnswer.FromString(result.item)

    def votes(self, name: bytes, actions: Iterable[data_pb2.Operation]) -> dict[int, data_pb2.TransactionAnswer]:
        """Ask all partitions."""
        actions = list(actions)
        return {partition: self.vote(name, partition, actions) for partition in GROUPS}

    def end(self, name: bytes, partition: int, time: int) -> int:
        """Tell one partition how it ends; returns the status."""
        operation = data_pb2.Operation(kind=data_pb2.TRANSACTION_END, key=name, issued_at=time)
        return self.submit(partition, operation).status

    def commit(self, name: bytes, votes: Mapping[int, data_pb2.TransactionAnswer]) -> None:
        """Let all partitions apply it."""
        time = commit_time(votes, list(votes))
        assert time
        for partition in votes:
            assert self.end(name, partition, time) == data_pb2.OK

    def value(self, key: str) -> str | None:
        """What a strong read shows."""
        read = data_pb2.Operation(kind=data_pb2.GET_STRONG, table_id=TABLE_ID, key=item_key(key))
        return from_item(self.submit(partition_of(key), read).item)

    def write(self, key: str, value: str) -> int:
        """A single write; returns its status."""
        return self.submit(partition_of(key), put(key, value)).status

    def unfinished(self) -> int:
        """Rows on all replicas that somebody may still ask for."""
        running = [machine.process for machine in self.cluster.machines.values() if machine.process is not None]
        return sum(len(state.transactions.unfinished) for one in running for state in one.data_states().values())
