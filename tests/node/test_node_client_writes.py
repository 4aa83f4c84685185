"""Writes with a client's request id, sent through several routers in any order.

Each write is applied at most once, and the response to its last attempt stays true.
"""

from itertools import count

import orjson
import pytest

from node.machine import requests
from simulation.base.table import TABLE_ID, from_item, to_item
from simulation.scripted.quiet import FakeRouter, QuietCluster
from wire import data_pb2

pytestmark = pytest.mark.unit

GROUP = 1
KEY = "g1r0"
OK, CONDITION_FAILED, FORGOTTEN = data_pb2.OK, data_pb2.CONDITION_FAILED, data_pb2.FORGOTTEN
CLIENT, CLIENT_AGAIN = data_pb2.CLIENT, data_pb2.CLIENT_AGAIN
NUMBERS = count(1)


@pytest.fixture
def cluster() -> QuietCluster:
    return QuietCluster()


def routers(cluster: QuietCluster) -> tuple[FakeRouter, FakeRouter]:
    """Sessions of two routers with the leader."""
    leader = cluster.leader(GROUP)
    return cluster.fake_router(leader, b"router01", stream=1), cluster.fake_router(leader, b"router02", stream=1)


def client_operation(cluster: QuietCluster, kind: data_pb2.OperationKind, **fields: object) -> data_pb2.Operation:
    members = {"partition": GROUP, "table_id": TABLE_ID, "key": KEY.encode(), "owner": CLIENT, **fields}
    issued_at = min(cluster.process(node).host.hybrid_clock.reading() for node in cluster.machines)
    return data_pb2.Operation(kind=kind, request_id=next(NUMBERS).to_bytes(16, "big"), issued_at=issued_at, **members)


def increment(cluster: QuietCluster) -> data_pb2.Operation:
    expressions = orjson.dumps({"update": "ADD n :one", "values": {":one": {"N": "1"}}})
    item = orjson.dumps({"k": {"S": KEY}})
    return client_operation(
        cluster, data_pb2.UPDATE, item=item, expressions=expressions, flags=data_pb2.RETURN_UPDATED_NEW
    )


def put(cluster: QuietCluster, text: str, condition: str = "") -> data_pb2.Operation:
    expressions = orjson.dumps({"condition": condition}) if condition else b""
    return client_operation(cluster, data_pb2.PUT, item=to_item(KEY, text), expressions=expressions)


def retry_of(sent: data_pb2.Operation, owner: data_pb2.RequestOwner = CLIENT_AGAIN) -> data_pb2.Operation:
    retry = data_pb2.Operation()
    retry.CopyFrom(sent)
    retry.owner = owner
    return retry


def stored_value(cluster: QuietCluster) -> str | None:
    fake_router = cluster.fake_router(cluster.settle(GROUP))
    (read,) = fake_router.submit(
        data_pb2.Operation(kind=data_pb2.GET_STRONG, partition=GROUP, table_id=TABLE_ID, key=KEY.encode())
    )
    cluster.run(0.2)
    return from_item(fake_router.result(read).item)


@pytest.mark.parametrize("pause_s", [0.0, 0.2], ids=["in flight", "applied"])
def test_a_write_is_applied_once_if_its_retry_arrives_first(cluster: QuietCluster, pause_s: float) -> None:
    slow, fast = routers(cluster)
    write = increment(cluster)
    (second,) = fast.submit(retry_of(write))
    cluster.run(pause_s)
    (first,) = slow.submit(write)
    cluster.run(0.2)
    assert from_item(fast.result(second).item) == from_item(slow.result(first).item) == "1"
    assert stored_value(cluster) == "1"
    assert cluster.leader(GROUP).host.replicas[GROUP].in_flight == 0


@pytest.mark.parametrize("leader_changes", [0, 1, 2], ids=["same leader", "one leader change", "two leader changes"])
def test_write_that_arrives_after_its_failed_retry_is_not_applied(cluster: QuietCluster, leader_changes: int) -> None:
    """The condition is true by the time the first attempt is evaluated, but the write must no longer take effect."""
    _, fast = routers(cluster)
    write = put(cluster, "mine", "attribute_exists(v)")
    (second,) = fast.submit(retry_of(write))
    cluster.run(0.2)
    assert fast.statuses[second] == CONDITION_FAILED
    fast.submit(put(cluster, "theirs"))
    cluster.run(0.2)
    for _ in range(leader_changes):
        cluster.leader(GROUP).machine.crash(power_loss=True, restart_after_s=0.3)
        cluster.run(1.5)
        cluster.settle(GROUP)
    slow, _ = routers(cluster)
    (first,) = slow.submit(write)
    cluster.run(0.2)
    assert slow.statuses[first] == CONDITION_FAILED
    assert stored_value(cluster) == "theirs"


def test_duplicate_write_slips_through_if_failed_conditions_are_not_remembered(
    monkeypatch: pytest.MonkeyPatch, cluster: QuietCluster
) -> None:
    """Shows that the previous test can fail."""
    monkeypatch.setattr("node.leader.handlers.FINAL_STATUSES", frozenset())
    slow, fast = routers(cluster)
    write = put(cluster, "mine", "attribute_exists(v)")
    fast.submit(retry_of(write))
    cluster.run(0.2)
    fast.submit(put(cluster, "theirs"))
    cluster.run(0.2)
    slow.submit(write)
    cluster.run(0.2)
    assert stored_value(cluster) == "mine"


def test_retried_write_that_fails_its_condition_does_not_affect_later_writes(cluster: QuietCluster) -> None:
    """The rejected write is logged as a write of the item, but later writes in the same turn must see the old value."""
    router, other_router = routers(cluster)
    router.submit(put(cluster, "5"))
    refused = retry_of(put(cluster, "9", "attribute_not_exists(v)"))
    condition = orjson.dumps({"condition": "size(k) > :n", "values": {":n": {"N": "0"}}})
    absent = retry_of(client_operation(cluster, data_pb2.DELETE, key=b"g1r1", expressions=condition))
    numbers = other_router.submit(refused, absent, put(cluster, "6", "attribute_exists(v)"))
    cluster.run(0.2)
    assert [other_router.statuses[number] for number in numbers] == [CONDITION_FAILED, CONDITION_FAILED, OK]
    assert stored_value(cluster) == "6"


def test_write_that_is_too_old_to_deduplicate_is_rejected(
    monkeypatch: pytest.MonkeyPatch, cluster: QuietCluster
) -> None:
    monkeypatch.setattr(requests, "REQUESTS_MAX", 8)
    slow, fast = routers(cluster)
    write = increment(cluster)
    fast.submit(retry_of(write))
    for _ in range(20):
        fast.submit(client_operation(cluster, data_pb2.PUT, key=b"other", item=to_item(KEY, "x")))
        cluster.run(0.02)
    (late,) = slow.submit(write)
    (fresh,) = slow.submit(increment(cluster))
    cluster.run(0.2)
    assert (slow.statuses[late], slow.statuses[fresh]) == (FORGOTTEN, OK)
    assert stored_value(cluster) == "2"


def test_late_retry_is_not_applied_twice_even_if_the_router_clock_is_ahead(
    monkeypatch: pytest.MonkeyPatch, cluster: QuietCluster
) -> None:
    """The router got its time from a node with a fast clock. The eviction time must still cover the write."""
    monkeypatch.setattr(requests, "REQUESTS_MAX", 8)
    router, other_router = routers(cluster)
    write = increment(cluster)
    write.issued_at += 3_600_000 << 16
    router.submit(write)
    cluster.run(0.2)
    for _ in range(20):
        router.submit(client_operation(cluster, data_pb2.PUT, key=b"other", item=to_item(KEY, "x")))
        cluster.run(0.02)
    (late,) = other_router.submit(retry_of(write))
    cluster.run(0.2)
    assert other_router.statuses[late] == FORGOTTEN
    assert stored_value(cluster) == "1"
