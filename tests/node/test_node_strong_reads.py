"""Strong reads of many partitions at once: their cost in messages and turns, and when they must not be served."""

from collections import Counter

import pytest
from node_support import make_leader, put_in_group

from replication.messages import Message
from simulation.base.table import GROUPS, NODES, TABLE_ID, from_item
from simulation.scripted.quiet import FakeRouter, QuietCluster
from wire import data_pb2

pytestmark = pytest.mark.unit

LEADER = "n1"


@pytest.fixture
def cluster() -> QuietCluster:
    """All groups are led by n1."""
    cluster = QuietCluster()
    make_leader(cluster, LEADER, *GROUPS)
    cluster.run(1.0)
    return cluster


@pytest.fixture
def fake_router(cluster: QuietCluster) -> FakeRouter:
    return cluster.fake_router(cluster.process(LEADER))


def gets(*group_ids: int) -> list[data_pb2.Operation]:
    read = {"kind": data_pb2.GET_STRONG, "table_id": TABLE_ID}
    return [data_pb2.Operation(partition=group_id, key=b"g%dr0" % group_id, **read) for group_id in group_ids]


def test_concurrent_strong_reads_share_one_round_trip_across_partitions(
    cluster: QuietCluster, fake_router: FakeRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: Counter[tuple[str, str]] = Counter()
    send = cluster.checks.message_sent

    def message_sent(source, target: str, group_id: int, message: Message) -> None:
        sent[source.node_id, message.kind.name] += 1
        send(source, target, group_id, message)

    monkeypatch.setattr(cluster.checks, "message_sent", message_sent)
    turns = {node_id: cluster.machines[node_id].metrics.turns for node_id in NODES}
    numbers = fake_router.submit(*gets(*GROUPS, *GROUPS))
    cluster.run(0.02)
    assert fake_router.statuses == dict.fromkeys(numbers, data_pb2.OK)
    rounds = {(node_id, kind): count for (node_id, kind), count in sent.items() if kind.startswith("READ_ROUNDS")}
    assert rounds == {(LEADER, "READ_ROUNDS"): 1, ("n2", "READ_ROUNDS_CONFIRMED"): 1}
    assert {node_id: cluster.machines[node_id].metrics.turns - turns[node_id] for node_id in NODES} == {
        LEADER: 2,  # one to send the round, and one to respond
        "n2": 0,
        "n3": 0,
    }


def test_reads_concurrent_with_writes_see_every_acknowledged_write(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    first, second = GROUPS
    fake_router.submit(put_in_group(first, "old"), put_in_group(second, "old"))
    cluster.run(0.05)
    write, read = fake_router.submit(put_in_group(second, "new"), *gets(first))
    cluster.run(0.05)
    assert fake_router.statuses[write] == data_pb2.OK
    assert from_item(fake_router.result(read).item) == "old"
    read, other = fake_router.submit(*gets(first, second))
    cluster.run(0.05)
    assert [from_item(fake_router.result(number).item) for number in (read, other)] == ["old", "new"]


def test_an_isolated_leader_serves_no_read(cluster: QuietCluster, fake_router: FakeRouter) -> None:
    cluster.isolate(LEADER, 60.0)
    numbers = fake_router.submit(*gets(*GROUPS))
    cluster.run(0.3)
    assert fake_router.statuses == {}
    cluster.run(3.0)
    assert fake_router.statuses == dict.fromkeys(numbers, data_pb2.NOT_LEADER)


def test_strong_read_completes_at_the_next_heartbeat_if_one_follower_does_not_respond(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    """The follower that gets the first request is silent, so the other follower confirms the round."""
    cluster.silence("n2")
    numbers = fake_router.submit(*gets(*GROUPS))
    cluster.run(0.05)
    assert fake_router.statuses == {}
    cluster.run(0.2)
    assert fake_router.statuses == dict.fromkeys(numbers, data_pb2.OK)


def test_a_quiescent_follower_rejects_reads_immediately(cluster: QuietCluster) -> None:
    follower = cluster.fake_router(cluster.process("n2"))
    numbers = follower.submit(*gets(*GROUPS))
    cluster.run(0.002)
    assert {number: follower.result(number).leader for number in numbers} == dict.fromkeys(numbers, LEADER)


def test_strong_reads_wait_until_a_leadership_transfer_ends(cluster: QuietCluster, fake_router: FakeRouter) -> None:
    cluster.silence("n3")
    cluster.process(LEADER).host.start_transfer(GROUPS[0], "n3")
    # As if the target had fallen silent just after it confirmed.
    cluster.process(LEADER).host.group(GROUPS[0]).leader.electable.add("n3")
    cluster.run(0.001)
    held, other = fake_router.submit(*gets(*GROUPS))
    cluster.run(0.3)
    assert fake_router.statuses == {other: data_pb2.OK}
    cluster.run(1.0)
    assert fake_router.statuses == {other: data_pb2.OK, held: data_pb2.OK}, "the transfer was abandoned"
