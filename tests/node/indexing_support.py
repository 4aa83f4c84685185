"""Helpers for tests of indexes on three real hosts in virtual time."""

from collections.abc import Iterable

import orjson
from node_support import propose

from dynamo.records import encode_record
from dynamo.values import Item
from simulation.base.index_rows import differences_of
from simulation.base.table import GROUPS, INITIAL_INDEXES, TABLE_ID, TABLE_KEY, begin_entry
from simulation.cluster.process import Process
from simulation.scripted.quiet import QuietCluster
from wire import catalog_pb2, data_pb2


def item(key: str, **attributes: object) -> Item:
    """Return an item with partition key `g1`. `v="a"` adds a string attribute, and `n=1` adds a number."""
    new_item: Item = {"g": {"S": "g1"}, "k": {"S": key}}
    for name, value in attributes.items():
        new_item[name] = {"S": value} if isinstance(value, str) else {"N": str(value)}
    return new_item


def operation(kind: data_pb2.OperationKind, key: str, **fields: object) -> data_pb2.Operation:
    item_key = TABLE_KEY.item_key_of_key(item(key))
    return data_pb2.Operation(kind=kind, partition=1, table_id=TABLE_ID, key=item_key, **fields)  # type: ignore[arg-type]


def put(new_item: Item, flags: int = 0) -> data_pb2.Operation:
    return operation(data_pb2.PUT, new_item["k"]["S"], item=encode_record(new_item), flags=flags)


def update(key: str, text: str, flags: int = 0, **values: Item) -> data_pb2.Operation:
    expressions = {"update": text, "values": {f":{name}": value for name, value in values.items()}}
    return operation(
        data_pb2.UPDATE, key, item=orjson.dumps(item(key)), expressions=orjson.dumps(expressions), flags=flags
    )


def increment(key: str) -> data_pb2.Operation:
    return update(key, "ADD n :one", data_pb2.RETURN_UPDATED_NEW, one={"N": "1"})


def begin_indexes(cluster: QuietCluster, indexes: Iterable[catalog_pb2.Index], *, backfill: bool = False) -> None:
    """Start the indexes in every partition."""
    for group_id in GROUPS:
        for index in indexes:
            propose(cluster, group_id, begin_entry(index, backfill=backfill))
    cluster.run(0.1)


def backlog(cluster: QuietCluster) -> int:
    return sum(cluster.leader(group_id).host.replicas[group_id].index_backlog for group_id in GROUPS)


def drain_outboxes(cluster: QuietCluster, timeout_s: float = 10.0) -> None:
    """Wait until every outbox of every replica is empty and all replicas are equal."""
    end = cluster.world.now + timeout_s
    cluster.world.run_until(end, lambda: backlog(cluster) == 0)
    assert backlog(cluster) == 0
    for group_id in GROUPS:
        cluster.settle(group_id)


def is_backfilled(cluster: QuietCluster, index_id: int) -> bool:
    return all(cluster.leader(group_id).host.replicas[group_id].is_backfilled(index_id) for group_id in GROUPS)


def finish_backfill(cluster: QuietCluster, index_id: int) -> None:
    cluster.world.run_until(cluster.world.now + 20.0, lambda: is_backfilled(cluster, index_id))
    assert is_backfilled(cluster, index_id)


def rows_by_partition(process: Process, index_id: int) -> dict[int, int]:
    """Return the number of rows that the index has in each partition on this node."""
    return {group_id: len(list(process.host.replicas[group_id].state.rows_after(index_id, b""))) for group_id in GROUPS}


def total_rows(cluster: QuietCluster, index_id: int) -> int:
    """Return the number of rows that the index has on the node that leads partition 1."""
    return sum(rows_by_partition(cluster.leader(1), index_id).values())


def assert_indexes_match(cluster: QuietCluster, *added_indexes: catalog_pb2.Index) -> None:
    """Assert that every index matches its table on every running node."""
    for machine in cluster.machines.values():
        if machine.process is not None:
            assert differences_of([*INITIAL_INDEXES, *added_indexes], machine.process.data_states()) == []
