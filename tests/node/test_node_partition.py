"""How and when a partition's leader responds, on three real hosts in virtual time with precisely timed events."""

from itertools import count

import orjson
import pytest
from node_support import propose, slow_down_syncs

from node.storage.errors import StoreDamaged
from replication.group import ReplicationSettings
from replication.membership import ChangeKind, MembershipChange
from simulation.base.table import TABLE_ID, from_item, to_item
from simulation.scripted.quiet import FakeRouter, QuietCluster
from wire import data_pb2, log_pb2

pytestmark = pytest.mark.unit

GROUP = 1
KEY = "g1r0"
REQUEST_NUMBERS = count(1)
OK, UNKNOWN, NOT_LEADER = data_pb2.OK, data_pb2.UNKNOWN, data_pb2.NOT_LEADER


def operation(kind: data_pb2.OperationKind, **fields: object) -> data_pb2.Operation:
    members: dict[str, object] = {"partition": GROUP, "table_id": TABLE_ID, "key": KEY.encode(), **fields}
    return data_pb2.Operation(kind=kind, **members)  # type: ignore[arg-type]


def put(value: str, **fields: object) -> data_pb2.Operation:
    members = {"request_id": next(REQUEST_NUMBERS).to_bytes(16, "big"), **fields}
    return operation(data_pb2.PUT, item=to_item(KEY, value), **members)


def put_if_absent(value: str) -> data_pb2.Operation:
    condition = orjson.dumps({"condition": "attribute_not_exists(v)"})
    return put(value, expressions=condition, flags=data_pb2.RETURN_OLD_ON_CONDITION_FAILURE)


def increment() -> data_pb2.Operation:
    expressions = orjson.dumps({"update": "ADD n :one", "values": {":one": {"N": "1"}}})
    item = orjson.dumps({"k": {"S": KEY}})
    return operation(data_pb2.UPDATE, item=item, expressions=expressions, flags=data_pb2.RETURN_UPDATED_NEW)


def get(kind: data_pb2.OperationKind = data_pb2.GET_STRONG) -> data_pb2.Operation:
    return operation(kind)


@pytest.fixture
def cluster() -> QuietCluster:
    return QuietCluster()


@pytest.fixture
def leader(cluster: QuietCluster) -> FakeRouter:
    return cluster.fake_router(cluster.leader(GROUP))


def test_condition_failure_is_returned_only_after_the_conflicting_write_commits(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    slow_down_syncs(cluster)
    (write,) = leader.submit(put("a"))
    cluster.run(0.003)
    change = MembershipChange(ChangeKind.ADD_LEARNER, "n9")
    assert cluster.leader(GROUP).host.group(GROUP).change_membership(change, lambda *_: None) is None
    (refused,) = leader.submit(put_if_absent("b"))
    cluster.run(0.003)
    assert leader.statuses == {}, "nothing is committed yet"
    cluster.run(2.0)
    assert leader.statuses == {write: OK, refused: data_pb2.CONDITION_FAILED}


# ---------------------------------------------------------------------------------------------- the normal path
def test_a_write_succeeds_and_a_strong_read_sees_it(cluster: QuietCluster, leader: FakeRouter) -> None:
    (write,) = leader.submit(put("a"))
    cluster.run(0.1)
    (read,) = leader.submit(get())
    cluster.run(0.1)
    assert leader.statuses == {write: OK, read: OK}
    assert from_item(leader.result(read).item) == "a"


def test_a_read_of_an_absent_key_returns_no_item(cluster: QuietCluster, leader: FakeRouter) -> None:
    (read,) = leader.submit(get())
    cluster.run(0.1)
    assert (leader.result(read).status, leader.result(read).item) == (OK, b"")


def test_every_replica_serves_eventual_reads(cluster: QuietCluster, leader: FakeRouter) -> None:
    leader.submit(put("a"))
    cluster.run(0.3)
    for node_id in cluster.machines:
        fake_router = cluster.fake_router(cluster.process(node_id))
        (read,) = fake_router.submit(get(data_pb2.GET_EVENTUAL))
        cluster.run(0.01)
        assert from_item(fake_router.result(read).item) == "a"


@pytest.mark.parametrize(
    "kind", [data_pb2.GET_STRONG, data_pb2.PUT, data_pb2.UPDATE, data_pb2.DELETE], ids=data_pb2.OperationKind.Name
)
def test_follower_refuses_writes_and_strong_reads_and_names_the_leader(
    cluster: QuietCluster, kind: data_pb2.OperationKind
) -> None:
    follower = cluster.fake_router(cluster.follower(GROUP))
    (number,) = follower.submit(operation(kind, item=to_item(KEY, "a")))
    cluster.run(0.05)
    result = follower.result(number)
    assert (result.status, result.leader) == (NOT_LEADER, cluster.leader(GROUP).node_id)


def test_an_operation_for_a_partition_on_another_node_is_refused(cluster: QuietCluster, leader: FakeRouter) -> None:
    (number,) = leader.submit(operation(data_pb2.GET_STRONG, partition=99))
    cluster.run(0.05)
    assert leader.statuses == {number: data_pb2.WRONG_PARTITION}


def test_writes_beyond_the_in_flight_limit_are_refused() -> None:
    cluster = QuietCluster(proposals_in_flight_max=5)
    leader = cluster.fake_router(cluster.leader(GROUP))
    numbers = leader.submit(*(put(f"{number}") for number in range(9)))
    cluster.run(0.2)
    assert [leader.statuses[number] for number in numbers] == [OK] * 5 + [data_pb2.OVERLOADED] * 4
    (retry,) = leader.submit(put("again"))
    cluster.run(0.2)
    assert leader.statuses[retry] == OK


# ---------------------------------------------------------------------------------------------- pipelining
def test_increments_of_one_item_are_pipelined_without_waiting_for_commits(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    slow_down_syncs(cluster)
    numbers = []
    for _turn in range(5):
        numbers += leader.submit(increment(), increment())
        cluster.run(0.0015)
    assert leader.results == [], "none is committed yet"
    assert cluster.leader(GROUP).host.replicas[GROUP].proposals_total >= 3, "the writes are in several entries"
    cluster.run(2.0)
    assert [from_item(leader.result(number).item) for number in numbers] == [str(count) for count in range(1, 11)]


def test_failed_condition_is_reported_only_after_the_conflicting_write_commits(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    slow_down_syncs(cluster)
    (write,) = leader.submit(put("a"))
    cluster.run(0.002)
    (condition,) = leader.submit(put_if_absent("b"))
    cluster.run(0.005)
    assert leader.results == []
    cluster.run(2.0)
    assert leader.statuses == {write: OK, condition: data_pb2.CONDITION_FAILED}
    order = [result.id for result in leader.results]
    assert order.index(write) < order.index(condition)
    assert from_item(leader.result(condition).item) == "a"


def test_condition_failure_caused_by_an_uncommitted_write_is_not_returned_to_the_client(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    cluster.isolate(cluster.leader(GROUP).node_id, 5.0)
    (write,) = leader.submit(put("a"))
    cluster.run(0.01)
    (condition,) = leader.submit(put_if_absent("b"))
    cluster.run(4.0)
    assert leader.statuses == {write: UNKNOWN, condition: NOT_LEADER}


def test_write_with_a_failed_condition_appends_nothing_to_the_raft_log(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    leader.submit(put("a"))
    cluster.run(0.2)
    last = cluster.leader(GROUP).host.group(GROUP).journal.last_index
    (condition,) = leader.submit(put_if_absent("b"))
    cluster.run(0.2)
    assert leader.statuses[condition] == data_pb2.CONDITION_FAILED
    assert cluster.leader(GROUP).host.group(GROUP).journal.last_index == last


# ---------------------------------------------------------------------------------------------- lost leadership
def test_deposed_leader_reports_an_unknown_outcome_for_uncommitted_writes(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    old = cluster.leader(GROUP)
    cluster.isolate(old.node_id, 30.0)
    (proposed,) = leader.submit(put("lost"))
    (read,) = leader.submit(get())
    cluster.run(3.0)
    assert not old.host.group(GROUP).is_leader
    (late,) = leader.submit(put("late"))
    cluster.run(0.1)
    assert leader.statuses == {proposed: UNKNOWN, read: NOT_LEADER, late: NOT_LEADER}
    assert old.host.replicas[GROUP].in_flight == 0


def test_a_new_leader_overwrites_the_uncommitted_entries_of_the_old_one(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    old = cluster.leader(GROUP)
    cluster.isolate(old.node_id, 4.0)
    leader.submit(put("lost"))
    cluster.run(2.0)
    new = cluster.leader(GROUP)
    assert new is not old
    successor = cluster.fake_router(new)
    (write,) = successor.submit(put("kept"))
    cluster.run(0.2)
    assert successor.statuses == {write: OK}
    cluster.run(3.0)
    cluster.settle(GROUP)
    stale = cluster.fake_router(old)
    (read,) = stale.submit(get(data_pb2.GET_EVENTUAL))
    cluster.run(0.1)
    assert from_item(stale.result(read).item) == "kept"


def test_with_two_nodes_dead_strong_operations_fail_and_eventual_reads_succeed(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    leader.submit(put("a"))
    cluster.run(0.3)
    survivor = cluster.leader(GROUP)
    for machine in cluster.machines.values():
        if machine.process is not survivor:
            machine.crash(power_loss=True, restart_after_s=100.0)
    (write,) = leader.submit(put("b"))
    cluster.run(4.0)
    (strong,) = leader.submit(get())
    (eventual,) = leader.submit(get(data_pb2.GET_EVENTUAL))
    cluster.run(1.0)
    assert leader.statuses[write] == UNKNOWN
    assert leader.statuses[strong] == NOT_LEADER
    assert from_item(leader.result(eventual).item) == "a"


# ---------------------------------------------------------------------------------------------- transfers
def test_a_leadership_transfer_loses_no_write(cluster: QuietCluster, leader: FakeRouter) -> None:
    old = cluster.leader(GROUP)
    target = cluster.follower(GROUP).node_id
    slow_down_syncs(cluster)
    before = leader.submit(*(increment() for _ in range(3)))
    cluster.run(0.002)
    old.host.start_transfer(GROUP, target)
    held = leader.submit(increment())
    successor_group = cluster.process(target).host.group(GROUP)
    cluster.world.run_until(cluster.world.now + 2.0, lambda: successor_group.is_ready_leader)
    assert cluster.leader(GROUP).node_id == target
    assert [leader.statuses[number] for number in before] == [OK] * 3
    assert leader.statuses[held[0]] in (OK, NOT_LEADER)
    done = sum(status == OK for status in leader.statuses.values())
    successor = cluster.fake_router(cluster.leader(GROUP))
    (read,) = successor.submit(get())
    cluster.run(2.0)
    assert from_item(successor.result(read).item) == str(done)


def test_failed_leadership_transfer_is_abandoned_and_paused_writes_resume(
    cluster: QuietCluster, leader: FakeRouter
) -> None:
    old = cluster.leader(GROUP)
    cluster.machines[cluster.follower(GROUP).node_id].crash(power_loss=False, restart_after_s=100.0)
    dead = next(node_id for node_id, machine in cluster.machines.items() if machine.process is None)
    cluster.run(0.2)
    old.host.start_transfer(GROUP, dead)
    # As if the target had died just after it confirmed.
    old.host.group(GROUP).leader.electable.add(dead)
    cluster.run(0.001)
    (write,) = leader.submit(put("held"))
    cluster.run(0.1)
    assert leader.results == []
    cluster.run(1.0)
    assert leader.statuses == {write: OK}
    assert cluster.leader(GROUP) is old


# ---------------------------------------------------------------------------------------------- tables
def test_reads_and_writes_of_a_deleted_table_are_refused(cluster: QuietCluster, leader: FakeRouter) -> None:
    leader.submit(put("a"))
    cluster.run(0.2)
    propose(cluster, GROUP, log_pb2.LogEntry(drop_tables=[{"table_id": TABLE_ID}]))
    cluster.run(0.2)
    numbers = leader.submit(put("b"), get(), increment())
    cluster.run(0.2)
    assert {leader.statuses[number] for number in numbers} == {data_pb2.TABLE_GONE}
    (other,) = leader.submit(put("c", table_id=TABLE_ID + 1))
    cluster.run(0.2)
    assert leader.statuses[other] == OK


# ---------------------------------------------------------------------------------------------- catching up
@pytest.mark.parametrize(
    ("writes", "by_snapshot"),
    [
        pytest.param(5, False, id="by log after a short absence"),
        pytest.param(80, True, id="by snapshot after a long one"),
    ],
)
def test_a_restarted_follower_catches_up_by_log_or_snapshot(writes: int, by_snapshot: bool) -> None:
    settings = ReplicationSettings(log_entries_kept=20, snapshot_chunk_bytes=300, snapshot_window_chunks=2)
    cluster = QuietCluster(replication=settings)
    lagging = cluster.follower(GROUP).node_id
    cluster.machines[lagging].crash(power_loss=True, restart_after_s=100.0)
    leader = cluster.fake_router(cluster.leader(GROUP))
    for number in range(writes):
        leader.submit(put(f"{number}", key=b"key%d" % number))
        cluster.run(0.02)
    assert all(status == OK for status in leader.statuses.values())
    cluster.machines[lagging].start()
    cluster.run(0.5)
    cluster.settle(GROUP)
    fake_router = cluster.fake_router(cluster.process(lagging))
    reads = fake_router.submit(*(operation(data_pb2.GET_EVENTUAL, key=b"key%d" % number) for number in range(writes)))
    cluster.run(0.05)
    assert [from_item(fake_router.result(read).item) for read in reads] == [f"{number}" for number in range(writes)]
    assert (cluster.checks.snapshots > 0) is by_snapshot


def test_acknowledged_writes_survive_a_power_loss_of_every_node(cluster: QuietCluster, leader: FakeRouter) -> None:
    (write,) = leader.submit(put("a"))
    cluster.world.run_until(cluster.world.now + 1.0, lambda: bool(leader.results))
    assert leader.statuses == {write: OK}
    for machine in cluster.machines.values():
        machine.crash(power_loss=True, restart_after_s=0.1)
    cluster.run(0.2)
    fake_router = cluster.fake_router(cluster.settle(GROUP))
    (read,) = fake_router.submit(get())
    cluster.run(0.2)
    assert from_item(fake_router.result(read).item) == "a"


# ---------------------------------------------------------------------------------------------- a disk that fails
@pytest.mark.parametrize(
    "sent",
    [
        pytest.param(put_if_absent("b"), id="a conditional write"),
        pytest.param(get(), id="a strong read"),
        pytest.param(get(data_pb2.GET_EVENTUAL), id="an eventual read"),
        pytest.param(
            operation(data_pb2.RANGE_EVENTUAL, key=b"", range=data_pb2.RangeRead(bytes_max=1 << 20)), id="a range read"
        ),
    ],
)
def test_node_stops_without_responding_when_its_store_cannot_be_read(
    cluster: QuietCluster, monkeypatch: pytest.MonkeyPatch, sent: data_pb2.Operation
) -> None:
    process = cluster.leader(GROUP)
    stopped: list[BaseException] = []

    def unreadable(*_: object) -> None:
        raise StoreDamaged("a bad block")

    for entry_points in (process.host, process.host._turns):
        monkeypatch.setattr(entry_points, "stop_process", stopped.append)
    for read in ("get", "scan", "scan_back"):
        monkeypatch.setattr(process.machine.store, read, unreadable)
    fake_router = cluster.fake_router(process)
    (number,) = fake_router.submit(sent)
    cluster.run(0.1)
    assert [type(error) for error in stopped][:1] == [StoreDamaged]
    assert number not in fake_router.statuses
