"""A split waits for a move, because the child starts with its parent's voters and would keep them."""

from types import SimpleNamespace
from typing import Any

import pytest

from node.machine.lineage import Lineage
from node.splitting.duties import start_splits
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from wire import catalog_pb2, log_pb2

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(
    ("voters", "children"),
    [
        pytest.param(("n3", "n1", "n2"), [2], id="voters match the catalog"),
        pytest.param(("n1", "n2", "n4"), [], id="halfway through a move"),
    ],
)
def test_split_does_not_start_while_a_replica_move_is_half_done(voters: tuple[str, ...], children: list[int]) -> None:
    plan = catalog_pb2.SplitPlan(child=2, first_hash=b"\x80" + bytes(15))
    partition = catalog_pb2.Partition(id=1, first_hash=bytes(16), replicas=("n1", "n2", "n3"), split=plan)
    started: list[log_pb2.Split] = []
    replica = SimpleNamespace(
        group=SimpleNamespace(membership=SimpleNamespace(voters=voters)),
        state=SimpleNamespace(lineage=Lineage(MemoryStore(), keyspace.prefix(1, 1))),
        leadership=SimpleNamespace(split=SimpleNamespace(start=lambda split, _now: started.append(split))),
    )
    host: Any = SimpleNamespace(replicas={1: replica}, wake=lambda _partition: None)
    start_splits(host, catalog_pb2.Catalog(partitions=[partition]), 0.0)
    assert [split.child for split in started] == children
