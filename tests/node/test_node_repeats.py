"""A write that is retried after a lost response is applied once, and the retry gets the original response."""

from itertools import count

import orjson
import pytest
from node_support import propose, slow_down_syncs

from node.machine import requests
from node.machine.requests import RequestMemory
from replication.group import ReplicationSettings
from simulation.base.table import INITIAL_INDEXES, TABLE_ID, begin_entry, from_item, to_item
from simulation.scripted.quiet import FakeRouter, QuietCluster
from wire import data_pb2

pytestmark = pytest.mark.unit

GROUP = 1
KEY = "g1r0"
OK, UNKNOWN, NOT_LEADER = data_pb2.OK, data_pb2.UNKNOWN, data_pb2.NOT_LEADER
NUMBERS = count(1)


def operation(kind: data_pb2.OperationKind, **fields: object) -> data_pb2.Operation:
    members = {"partition": GROUP, "table_id": TABLE_ID, "key": KEY.encode(), **fields}
    return data_pb2.Operation(kind=kind, request_id=next(NUMBERS).to_bytes(16, "big"), **members)


def increment() -> data_pb2.Operation:
    expressions = orjson.dumps({"update": "ADD n :one", "values": {":one": {"N": "1"}}})
    item = orjson.dumps({"k": {"S": KEY}})
    return operation(data_pb2.UPDATE, item=item, expressions=expressions, flags=data_pb2.RETURN_UPDATED_NEW)


def put_if(condition: str, value: str) -> data_pb2.Operation:
    return operation(data_pb2.PUT, item=to_item(KEY, value), expressions=orjson.dumps({"condition": f"{condition}(v)"}))


def retry_of(sent: data_pb2.Operation, **fields: object) -> data_pb2.Operation:
    retry = data_pb2.Operation()
    retry.CopyFrom(sent)
    retry.is_repeat = True
    retry.MergeFrom(data_pb2.Operation(**fields))
    return retry


@pytest.fixture
def cluster() -> QuietCluster:
    return QuietCluster()


@pytest.fixture
def leader(cluster: QuietCluster) -> FakeRouter:
    return cluster.fake_router(cluster.leader(GROUP))


def stored_value(cluster: QuietCluster) -> str | None:
    fake_router = cluster.fake_router(cluster.settle(GROUP))
    (read,) = fake_router.submit(operation(data_pb2.GET_STRONG))
    cluster.run(0.2)
    return from_item(fake_router.result(read).item)


# ---------------------------------------------------------------------------------------------- another leader
@pytest.mark.parametrize("leader_changes", [1, 2], ids=["one leader change", "two leader changes"])
def test_write_retried_on_a_new_leader_gets_the_original_response(
    cluster: QuietCluster, leader: FakeRouter, leader_changes: int
) -> None:
    sent = increment()
    leader.submit(sent)
    group = cluster.leader(GROUP).host.group(GROUP)
    committed = group.journal.last_index + 1
    cluster.world.run_until(cluster.world.now + 1.0, lambda: group.commit_index >= committed)
    for _ in range(leader_changes):
        dying = cluster.leader(GROUP)
        dying.machine.crash(power_loss=True, restart_after_s=0.3)
        cluster.run(1.5)
        cluster.settle(GROUP)
    successor = cluster.fake_router(cluster.leader(GROUP))
    (retry,) = successor.submit(retry_of(sent))
    cluster.run(0.2)
    assert from_item(successor.result(retry).item) == "1"
    assert stored_value(cluster) == "1"


@pytest.mark.parametrize("lost", ["never stored", "not loaded at startup"])
@pytest.mark.interpreted
def test_retry_is_applied_twice_if_deduplication_is_disabled(
    monkeypatch: pytest.MonkeyPatch, cluster: QuietCluster, leader: FakeRouter, lost: str
) -> None:
    """Shows that the other tests in this file can fail."""
    if lost == "never stored":
        monkeypatch.setattr(RequestMemory, "remember", lambda *_: None)
    else:
        monkeypatch.setattr(RequestMemory, "load", lambda *_: None)
    sent = increment()
    leader.submit(sent)
    cluster.run(0.2)
    for machine in cluster.machines.values():
        # Without a power loss no entry is reapplied, so a replica has only the request ids that it loads.
        machine.crash(power_loss=False, restart_after_s=0.1)
    cluster.run(1.5)
    successor = cluster.fake_router(cluster.settle(GROUP))
    successor.submit(retry_of(sent))
    cluster.run(0.2)
    assert stored_value(cluster) == "2"


def test_write_that_never_committed_is_applied_once_when_retried_on_the_new_leader(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    old = cluster.leader(GROUP)
    cluster.isolate(old.node_id, 4.0)
    sent = increment()
    (first,) = leader.submit(sent)
    cluster.run(2.0)
    successor = cluster.fake_router(cluster.leader(GROUP))
    (retry,) = successor.submit(retry_of(sent))
    cluster.run(0.3)
    assert (leader.statuses[first], successor.statuses[retry]) == (UNKNOWN, OK)
    cluster.run(3.0)
    assert stored_value(cluster) == "1"


def test_write_retried_on_both_the_old_and_the_new_leader_is_applied_once(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    old = cluster.leader(GROUP)
    sent = increment()
    cluster.isolate(old.node_id, 3.0)
    leader.submit(sent)
    cluster.run(0.01)
    (joined,) = leader.submit(retry_of(sent))
    cluster.run(1.5)
    successor = cluster.fake_router(cluster.leader(GROUP))
    (retry,) = successor.submit(retry_of(sent))
    cluster.run(3.0)
    assert (leader.statuses[joined], successor.statuses[retry]) == (UNKNOWN, OK)
    assert stored_value(cluster) == "1"


def test_retried_write_is_deduplicated_after_a_snapshot_install_and_a_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    settings = ReplicationSettings(log_entries_kept=20, snapshot_chunk_bytes=300, snapshot_window_chunks=2)
    cluster = QuietCluster(replication=settings)
    late = cluster.follower(GROUP).node_id
    cluster.machines[late].crash(power_loss=True, restart_after_s=100.0)
    leader = cluster.fake_router(cluster.leader(GROUP))
    sent = increment()
    leader.submit(sent)
    for number in range(80):
        leader.submit(operation(data_pb2.PUT, key=b"key%d" % number, item=to_item(KEY, "x")))
        cluster.run(0.02)
    cluster.machines[late].start()
    cluster.run(0.5)
    cluster.settle(GROUP)
    assert cluster.checks.snapshots > 0
    cluster.machines[late].crash(power_loss=True, restart_after_s=0.1)
    cluster.run(0.3)
    cluster.settle(GROUP)
    cluster.leader(GROUP).host.start_transfer(GROUP, late)
    cluster.run(1.0)
    successor = cluster.fake_router(cluster.process(late))
    (retry,) = successor.submit(retry_of(sent))
    cluster.run(0.2)
    assert from_item(successor.result(retry).item) == "1"


# ---------------------------------------------------------------------------------------------- the same leader
def test_retry_of_an_in_flight_write_shares_the_result_of_the_original(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    slow_down_syncs(cluster)
    sent, other = increment(), increment()
    first, second = leader.submit(sent, other)
    cluster.run(0.002)
    assert leader.results == []
    elsewhere = cluster.fake_router(cluster.leader(GROUP))
    last = cluster.leader(GROUP).host.group(GROUP).journal.last_index
    (joined,) = elsewhere.submit(retry_of(sent))
    cluster.run(1.0)
    assert cluster.leader(GROUP).host.group(GROUP).journal.last_index == last, "the retry adds no log entry"
    assert from_item(leader.result(first).item) == from_item(elsewhere.result(joined).item) == "1"
    assert from_item(leader.result(second).item) == "2"
    assert cluster.leader(GROUP).host.replicas[GROUP].in_flight == 0


def test_retry_in_the_same_batch_as_the_original_write_shares_its_result(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    sent = increment()
    numbers = leader.submit(sent) + leader.submit(retry_of(sent)) + leader.submit(increment())
    cluster.run(0.2)
    assert [from_item(leader.result(number).item) for number in numbers] == ["1", "1", "2"]
    assert cluster.leader(GROUP).host.replicas[GROUP].in_flight == 0


def test_a_retry_of_an_applied_write_gets_the_stored_response(cluster: QuietCluster, leader: FakeRouter) -> None:
    sent = increment()
    leader.submit(sent)
    cluster.run(0.2)
    leader.submit(increment())
    cluster.run(0.2)
    group = cluster.leader(GROUP).host.group(GROUP)
    last = group.journal.last_index
    (retry,) = leader.submit(retry_of(sent))
    cluster.run(0.2)
    assert from_item(leader.result(retry).item) == "1"
    assert (group.journal.last_index, cluster.leader(GROUP).host.replicas[GROUP].in_flight) == (last, 0)


def test_retry_of_a_write_whose_condition_failed_evaluates_the_condition_again(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    sent = put_if("attribute_exists", "b")
    (first,) = leader.submit(sent)
    cluster.run(0.2)
    leader.submit(operation(data_pb2.PUT, item=to_item(KEY, "a")))
    (retry,) = leader.submit(retry_of(sent))
    cluster.run(0.2)
    assert (leader.statuses[first], leader.statuses[retry]) == (data_pb2.CONDITION_FAILED, OK)
    assert stored_value(cluster) == "b"


# ---------------------------------------------------------------------------------------------- late requests
@pytest.mark.parametrize("term_offset", [-1, 1], ids=["an earlier term", "a later term"])
def test_leader_rejects_a_write_tagged_with_a_different_raft_term(
    cluster: QuietCluster, leader: FakeRouter, term_offset: int
) -> None:
    term = cluster.leader(GROUP).host.group(GROUP).term
    cluster.leader(GROUP).host.start_transfer(GROUP, cluster.follower(GROUP).node_id)
    cluster.run(1.0)
    successor = cluster.fake_router(cluster.leader(GROUP))
    new_term = cluster.leader(GROUP).host.group(GROUP).term
    assert new_term > term
    sent, current = increment(), increment()
    sent.term, current.term = new_term + term_offset, new_term
    late, fresh = successor.submit(sent, current)
    cluster.run(0.2)
    assert (successor.statuses[late], successor.statuses[fresh]) == (NOT_LEADER, OK)
    assert stored_value(cluster) == "1"
    assert cluster.leader(GROUP).host.replicas[GROUP].in_flight == 0


def test_requests_on_an_old_connection_are_dropped_after_the_router_reconnects(cluster: QuietCluster) -> None:
    process = cluster.leader(GROUP)
    old = cluster.fake_router(process, process_id=b"router01", stream=1)
    other = cluster.fake_router(process, process_id=b"router02", stream=1)
    new = cluster.fake_router(process, process_id=b"router01", stream=2)
    (late,) = old.submit(increment())
    (kept,) = other.submit(increment())
    (accepted,) = new.submit(increment())
    cluster.run(0.2)
    assert late not in old.statuses
    assert (other.statuses[kept], new.statuses[accepted]) == (OK, OK)
    assert stored_value(cluster) == "2"


def test_write_retry_is_rejected_if_it_is_too_old_to_be_deduplicated(
    monkeypatch: pytest.MonkeyPatch, cluster: QuietCluster, leader: FakeRouter
) -> None:
    monkeypatch.setattr(requests, "REQUESTS_MAX", 8)
    sent = increment()
    before = cluster.leader(GROUP).host.hybrid_clock.reading()
    leader.submit(sent)
    for _ in range(20):
        leader.submit(operation(data_pb2.PUT, key=b"other", item=to_item(KEY, "x")))
        cluster.run(0.02)
    after = cluster.leader(GROUP).host.hybrid_clock.reading()
    assert 0 < cluster.leader(GROUP).host.replicas[GROUP].state.forgotten_time < after
    late, without_time, newer = leader.submit(
        retry_of(sent, issued_at=before), retry_of(increment()), retry_of(increment(), issued_at=after)
    )
    cluster.run(0.2)
    assert (leader.statuses[late], leader.statuses[without_time]) == (data_pb2.FORGOTTEN, data_pb2.FORGOTTEN)
    assert leader.statuses[newer] == OK
    assert stored_value(cluster) == "2"
    assert cluster.leader(GROUP).host.replicas[GROUP].in_flight == 0


# --- several rows as one write ----------------------------------------------------------------------------------------


def rows(**values: str | None) -> data_pb2.Operation:
    """Return one operation that writes several rows. A value of None deletes the row."""
    keys = [key.encode() for key in values]
    items = [b"" if value is None else to_item(key, value) for key, value in values.items()]
    return operation(data_pb2.WRITE_ROWS, key=b"", item=data_pb2.Rows(keys=keys, items=items).SerializeToString())


def values_of(cluster: QuietCluster, *keys: str) -> list[str | None]:
    fake_router = cluster.fake_router(cluster.settle(GROUP))
    reads = fake_router.submit(*[operation(data_pb2.GET_STRONG, key=key.encode()) for key in keys])
    cluster.run(0.1)
    return [from_item(fake_router.result(read).item) for read in reads]


def test_multi_row_writes_are_applied_in_the_order_of_arrival(cluster: QuietCluster, leader: FakeRouter) -> None:
    leader.submit(rows(g1r0="a", g1r1="a"))
    sent = leader.submit(rows(g1r0=None, g1r1="b", g1r2="b"), put_if("attribute_not_exists", "c"))
    cluster.run(0.1)
    # The condition sees the delete that is still in flight.
    assert [leader.statuses[number] for number in sent] == [OK, OK]
    assert values_of(cluster, "g1r0", "g1r1", "g1r2") == ["c", "b", "b"]


def test_a_retried_multi_row_write_is_applied_once(cluster: QuietCluster, leader: FakeRouter) -> None:
    first = rows(g1r0="a", g1r1="a")
    leader.submit(first)
    joining = leader.submit(retry_of(first))
    cluster.run(0.1)
    leader.submit(operation(data_pb2.PUT, item=to_item(KEY, "later")))
    cluster.run(0.1)
    late = leader.submit(retry_of(first))
    cluster.run(0.1)
    assert [leader.statuses[number] for number in (*joining, *late)] == [OK, OK]
    assert values_of(cluster, "g1r0", "g1r1") == ["later", "a"]


def test_internal_bulk_write_is_refused_if_the_table_has_an_index(cluster: QuietCluster, leader: FakeRouter) -> None:
    propose(cluster, GROUP, begin_entry(INITIAL_INDEXES[0]))
    cluster.run(0.1)
    (refused,) = leader.submit(rows(g1r0="a", g1r1="a"))
    cluster.run(0.1)
    assert leader.statuses[refused] == data_pb2.TABLE_INDEXED
    assert values_of(cluster, "g1r0", "g1r1") == [None, None]
