"""Eventually consistent reads right after a write, on three real hosts in virtual time."""

import math
from dataclasses import replace

import pytest
from indexing_support import begin_indexes, drain_outboxes, item, operation, put

from dynamo.keys import combined_hash, delimited
from dynamo.queries.ranges import prefix_end
from node.reads.eventual import WAIT_S_MAX
from replication.log.records import REGULAR
from replication.messages import Kind
from replication.raft.delayed_commits import DelayedCommits
from simulation.base.table import GROUPS, INITIAL_INDEXES, RING, simulated_catalog
from simulation.cluster.process import Process
from simulation.scripted.lone import SETTINGS, Lone
from simulation.scripted.quiet import FakeRouter, QuietCluster
from wire import catalog_pb2, data_pb2, log_pb2

pytestmark = pytest.mark.unit

BY_VALUE = INITIAL_INDEXES[2]
# Enough for a few hops and turns, and far less than a heartbeat interval.
TURNAROUND_S = 0.004


@pytest.fixture
def cluster() -> QuietCluster:
    """A cluster with a router connected to every node, and one committed write."""
    cluster = QuietCluster()
    for machine in cluster.machines.values():
        assert machine.process is not None
        cluster.fake_router(machine.process)
    writer = cluster.fake_router(cluster.leader(1))
    write(cluster, writer, "first")
    cluster.run(1.0)
    return cluster


def write(cluster: QuietCluster, writer: FakeRouter, key: str, value: str = "v") -> None:
    """Put an item and wait for the response."""
    (number,) = writer.submit(put(item(key, v=value)))
    cluster.world.run_until(cluster.world.now + 1.0, lambda: number in writer.statuses)
    assert writer.statuses[number] == data_pb2.OK


def get(cluster: QuietCluster, reader: FakeRouter, key: str) -> bytes:
    """Return the item from an eventually consistent read."""
    (number,) = reader.submit(operation(data_pb2.GET_EVENTUAL, key))
    cluster.world.run_until(cluster.world.now + 1.0, lambda: number in reader.statuses)
    return reader.result(number).item


def followers(cluster: QuietCluster, group_id: int = 1) -> list[Process]:
    leader = cluster.leader(group_id)
    return [cluster.process(node_id) for node_id in cluster.machines if node_id != leader.node_id]


def test_followers_learn_of_a_commit_without_waiting_for_a_heartbeat(cluster: QuietCluster) -> None:
    writer = cluster.fake_router(cluster.leader(1))
    up_to_date = 0
    for number in range(20):
        write(cluster, writer, f"k{number}")
        last = cluster.leader(1).host.group(1).journal.last_index
        cluster.run(TURNAROUND_S)
        up_to_date += sum(follower.host.group(1).applied_index == last for follower in followers(cluster))
    assert up_to_date >= 30, "out of 40; the simulated network delays a few messages"


def test_follower_read_of_an_item_with_an_uncommitted_write_waits_for_the_commit(cluster: QuietCluster) -> None:
    writer, follower = cluster.fake_router(cluster.leader(1)), followers(cluster)[0]
    reader = cluster.fake_router(follower)
    last = follower.host.group(1).journal.last_index
    writer.submit(put(item("k", v="v")))
    cluster.world.run_until(cluster.world.now + 1.0, lambda: follower.host.group(1).journal.last_index > last)
    assert follower.host.group(1).applied_index == last
    (other,) = reader.submit(operation(data_pb2.GET_EVENTUAL, "first"))
    (own,) = reader.submit(operation(data_pb2.GET_EVENTUAL, "k"))
    cluster.run(0.0006)
    assert (other in reader.statuses, own in reader.statuses) == (True, False), "only the changed item's read waits"
    cluster.run(0.01)
    assert reader.result(own).item


def test_follower_cut_off_from_the_majority_serves_reads_from_its_local_state(cluster: QuietCluster) -> None:
    writer, follower = cluster.fake_router(cluster.leader(1)), followers(cluster)[0]
    reader = cluster.fake_router(follower)
    last = follower.host.group(1).journal.last_index
    writer.submit(put(item("k", v="v")))
    cluster.world.run_until(cluster.world.now + 1.0, lambda: follower.host.group(1).journal.last_index > last)
    cluster.silence(follower.node_id)
    (number,) = reader.submit(operation(data_pb2.GET_EVENTUAL, "k"))
    cluster.run(WAIT_S_MAX + 0.03)
    assert reader.statuses[number] == data_pb2.OK
    assert not reader.result(number).item
    cluster.network.heal_all()


# Shorter than a feed's round trip, and longer than a turn.
BETWEEN_WRITES_S = 0.003


def count_index_entries(cluster: QuietCluster, partition: int, start: bytes) -> int:
    """Return the number of entries that an eventually consistent query of the index finds."""
    reader = cluster.fake_router(cluster.leader(partition))
    query = data_pb2.Operation(
        kind=data_pb2.RANGE_EVENTUAL,
        partition=partition,
        table_id=BY_VALUE.index_id,
        range=data_pb2.RangeRead(start=start, end=prefix_end(start), bytes_max=1000, key_names=["v"]),
    )
    (number,) = reader.submit(query)
    cluster.world.run_until(cluster.world.now + 1.0, lambda: number in reader.statuses)
    return reader.result(number).count


@pytest.mark.parametrize(
    ("writes", "sync_s", "turnaround_s"),
    [(1, 0.001, TURNAROUND_S), (5, 0.004, 0.0015)],
    ids=["single write", "with changes in flight to the same partition"],
)
def test_a_query_of_a_global_index_right_after_the_response_sees_the_write(
    writes: int, sync_s: float, turnaround_s: float
) -> None:
    cluster = QuietCluster()
    begin_indexes(cluster, INITIAL_INDEXES)
    for machine in cluster.machines.values():
        machine.knobs = replace(machine.knobs, sync_s=sync_s)
    writer = cluster.fake_router(cluster.leader(1))
    partitions, seen = set(), 0
    for number in range(20):
        value = f"value {number}"
        for copy in range(1, writes):
            writer.submit(put(item(f"k{number} {copy}", v=value)))
            cluster.run(BETWEEN_WRITES_S)
        write(cluster, writer, f"k{number}", value)
        start = combined_hash(delimited("S", value))
        partition = RING.locate(start)
        partitions.add(partition)
        cluster.run(turnaround_s)
        seen += count_index_entries(cluster, partition, start) == writes
    assert partitions == set(GROUPS)
    assert seen >= 18, "out of 20"
    drain_outboxes(cluster)


def test_resent_gsi_update_is_appended_to_the_raft_log_only_once() -> None:
    cluster = QuietCluster()
    begin_indexes(cluster, INITIAL_INDEXES)
    for machine in cluster.machines.values():
        machine.knobs = replace(machine.knobs, sync_s=0.004)
    writer = cluster.fake_router(cluster.leader(1))
    numbers = []
    for number in range(30):
        numbers += writer.submit(put(item(f"k{number}", v="v")))
        cluster.run(BETWEEN_WRITES_S)
    drain_outboxes(cluster)
    assert all(writer.statuses[number] == data_pb2.OK for number in numbers)
    partition = RING.locate(combined_hash(delimited("S", "v")))
    commands = [command for command, _, _ in cluster.leader(partition).host.group(partition).journal.entries]
    proposed = [log_pb2.LogEntry.FromString(command[1:]) for command in commands if command[:1] == REGULAR]
    feeds = [feed for entry in proposed for feed in entry.feeds]
    logged = [
        change.sequence for feed in feeds for change in feed.index_changes if change.index_id == BY_VALUE.index_id
    ]
    assert len(logged) == len(set(logged)) == 30


# --- one leader ----------------------------------------


@pytest.mark.parametrize("serves_reads", [True, False])
def test_leader_pushes_the_commit_index_only_to_followers_that_serve_reads(serves_reads: bool) -> None:
    lone = Lone()
    term = lone.elect()
    lone.replica.propose(b"payload", lambda *_: None)
    lone.tick()
    lone.sync()
    lone.sent.clear()
    last = lone.replica.journal.last_index
    lone.receive(Kind.APPEND_OK, term, "n2", index=last, serves_reads=serves_reads)
    lone.tick()
    assert lone.replica.commit_index == last
    notices = [(target, message.index, message.commit_index) for target, message, _ in lone.sent]
    assert notices == ([("n2", last, last)] if serves_reads else [])
    lone.sent.clear()
    lone.tick()
    assert not lone.sent, "the notice is sent only once"


def test_follower_does_not_acknowledge_a_message_that_only_advances_the_commit_index() -> None:
    lone = Lone()
    lone.append(term=3, index=1, log_term=0, terms=[3, 3], commit=1)
    lone.sent.clear()
    lone.receive(Kind.APPEND, 3, "n2", index=2, log_term=3, commit_index=2, is_commit_only=True)
    lone.tick()
    assert (lone.replica.applied_index, lone.sent) == (2, [])


# --- delayed replicas ----------------------------------------


def delayed_catalog(version: int, delay_ms: int) -> catalog_pb2.Catalog:
    catalog = simulated_catalog(version)
    catalog.replica_delay_ms = delay_ms
    return catalog


def test_delayed_follower_acknowledges_writes_at_once_but_applies_them_later(cluster: QuietCluster) -> None:
    cluster.publish(delayed_catalog(version=2, delay_ms=2000))
    writer, follower = cluster.fake_router(cluster.leader(1)), followers(cluster)[0]
    began_at = cluster.world.now
    write(cluster, writer, "k")
    assert cluster.world.now - began_at < 0.1, "the response does not wait for followers to apply"
    (strong,) = writer.submit(operation(data_pb2.GET_STRONG, "k"))
    cluster.run(0.1)
    assert writer.result(strong).item
    reader = cluster.fake_router(follower)
    cluster.run(1.8)
    assert not get(cluster, reader, "k")
    assert follower.host.group(1).journal.last_index == cluster.leader(1).host.group(1).journal.last_index
    cluster.run(0.3)
    assert get(cluster, reader, "k")


def test_follower_catches_up_as_soon_as_the_injected_replica_lag_is_removed(cluster: QuietCluster) -> None:
    cluster.publish(delayed_catalog(version=2, delay_ms=60_000))
    writer, follower = cluster.fake_router(cluster.leader(1)), followers(cluster)[0]
    write(cluster, writer, "k")
    cluster.run(1.0)
    assert not get(cluster, cluster.fake_router(follower), "k")
    cluster.publish(delayed_catalog(version=3, delay_ms=0))
    cluster.run(0.1)
    assert get(cluster, cluster.fake_router(follower), "k")


def test_lagging_replica_serves_the_latest_write_after_becoming_leader(cluster: QuietCluster) -> None:
    cluster.publish(delayed_catalog(version=2, delay_ms=60_000))
    leader = cluster.leader(1)
    write(cluster, cluster.fake_router(leader), "k")
    cluster.run(0.5)
    cluster.machines[leader.node_id].crash(power_loss=False, restart_after_s=60.0)
    cluster.world.run_until(
        cluster.world.now + 5.0, lambda: any(process.host.group(1).is_ready_leader for process in cluster._running())
    )
    reader = cluster.fake_router(cluster.leader(1))
    (strong,) = reader.submit(operation(data_pb2.GET_STRONG, "k"))
    cluster.run(0.2)
    assert reader.result(strong).item


def test_artificial_replication_lag_does_not_let_the_raft_log_grow_without_bound() -> None:
    lone = Lone(settings=replace(SETTINGS, log_entries_kept=10))
    lone.replica.follower.delayed_commits.set_delay(60.0)
    for index in range(1, 60):
        lone.append(term=3, index=index, log_term=3 if index > 1 else 0, terms=[3], commit=index)
        lone.sync()
    assert len(lone.replica.journal) <= 30
    assert lone.replica.applied_index > 30


def test_injected_replica_lag_holds_back_commits_for_the_configured_time() -> None:
    delayed = DelayedCommits()
    delayed.delay_s = 1.0
    for step in range(1000):
        delayed.add(step + 1, step / 1000)
    assert delayed.take_due(0.99) == 0
    assert 450 <= delayed.take_due(1.5) <= 500
    assert len(delayed._steps) <= 65
    assert delayed.take_due(math.inf) == 1000
    assert delayed.next_at == math.inf
