"""A lost disk on three real nodes in virtual time: what the other nodes and the routers see during the rebuild."""

import pytest

from node.leader.transfer import TRANSFER_PAUSE_S
from node.storage import keyspace
from replication.group import ReplicationSettings
from replication.raft.replica import RaftReplica
from simulation.base.table import GROUPS
from simulation.cluster.machine import Machine
from simulation.cluster.process import Process
from simulation.scripted.quiet import QuietCluster
from wire import data_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.fast]

TABLE = 1
GROUP = 1
# Longer than any election, and shorter than the timeouts of the tests.
DOWNTIME_S = 4.0


@pytest.fixture
def cluster() -> QuietCluster:
    # Such a short log is soon truncated, so a rebuild needs a snapshot and the entries after it.
    return QuietCluster(replication=ReplicationSettings(log_entries_kept=8, snapshot_chunk_bytes=600))


def write(cluster: QuietCluster, first: int, count: int) -> list[int]:
    """Put items one at a time through the leader, and return their statuses."""
    fake_router = cluster.fake_router(cluster.leader(GROUP))
    numbers: list[int] = []
    for number in range(first, first + count):
        put = data_pb2.Operation(
            kind=data_pb2.PUT, partition=GROUP, table_id=TABLE, key=b"k%d" % number, item=b'{"n":{"N":"%d"}}' % number
        )
        numbers += fake_router.submit(put)
        cluster.run(0.02)
    cluster.run(0.5)
    return [fake_router.statuses.get(number, -1) for number in numbers]


def read(cluster: QuietCluster, process: Process, kind: data_pb2.OperationKind) -> data_pb2.Result:
    fake_router = cluster.fake_router(process)
    (number,) = fake_router.submit(data_pb2.Operation(kind=kind, partition=GROUP, table_id=TABLE, key=b"k1"))
    cluster.run(0.2)
    return fake_router.result(number)


def replica(cluster: QuietCluster, machine: Machine, group_id: int = GROUP) -> RaftReplica:
    return cluster.process(machine.node_id).host.group(group_id)


def role(cluster: QuietCluster, machine: Machine) -> str:
    return replica(cluster, machine).status().role


def wait_until_rebuilt(cluster: QuietCluster, machine: Machine) -> None:
    cluster.world.run_until(cluster.world.now + 10.0, lambda: machine.process is not None and not machine.rebuilding)
    assert not machine.rebuilding


def items_of(machine: Machine) -> list[bytes]:
    assert machine.process is not None
    state = machine.process.host.replicas[GROUP].state
    return [key[keyspace.PREFIX_BYTES :] for key, _ in state.scan(*keyspace.table_range(TABLE))]


@pytest.mark.parametrize("count", [3, 60], ids=["from the log", "by a snapshot"])
@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
def test_a_replica_is_rebuilt_after_losing_its_disk(cluster: QuietCluster, count: int, leads: bool) -> None:
    assert set(write(cluster, first=0, count=count)) == {data_pb2.OK}
    victim = (cluster.leader(GROUP) if leads else cluster.follower(GROUP)).machine
    others = [machine for machine in cluster.machines.values() if machine is not victim]
    victim.lose_disk(restart_after_s=0.1)
    wait_until_rebuilt(cluster, victim)
    for group_id in GROUPS:
        cluster.settle(group_id)
    assert items_of(victim) == items_of(others[0])
    assert len(items_of(victim)) == count
    # The rebuilt replica counts again: with another node down, the remaining two can commit.
    cluster.settle(GROUP)
    other = next(machine for machine in others if machine.process is not cluster.leader(GROUP))
    other.crash(power_loss=True, restart_after_s=60.0)
    assert set(write(cluster, first=100, count=3)) == {data_pb2.OK}


def test_replica_rebuild_does_not_finish_while_another_voter_is_down(cluster: QuietCluster) -> None:
    write(cluster, first=0, count=60)
    leader = cluster.leader(GROUP).machine
    lost, down = [machine for machine in cluster.machines.values() if machine is not leader]
    down.crash(power_loss=True, restart_after_s=DOWNTIME_S)
    lost.lose_disk(restart_after_s=0.01)
    cluster.run(0.4)
    assert data_pb2.OK not in write(cluster, first=100, count=3), "one intact replica of three is not a majority"
    assert role(cluster, lost) == "rebuilding"
    assert read(cluster, cluster.process(lost.node_id), data_pb2.GET_EVENTUAL).status == data_pb2.UNAVAILABLE
    assert read(cluster, cluster.process(lost.node_id), data_pb2.GET_STRONG).status == data_pb2.NOT_LEADER
    assert not replica(cluster, leader).is_leader, "the leader must step down without a majority"
    cluster.run(DOWNTIME_S)
    wait_until_rebuilt(cluster, lost)
    cluster.settle(GROUP)
    assert read(cluster, cluster.process(lost.node_id), data_pb2.GET_EVENTUAL).status == data_pb2.OK


def test_partition_stays_leaderless_if_two_replicas_lose_their_disks(cluster: QuietCluster) -> None:
    """Entries that only those two replicas had are gone, so an automatic recovery could lose an acknowledged write."""
    write(cluster, first=0, count=5)
    victims = [machine for machine in cluster.machines.values() if machine is not cluster.leader(GROUP).machine]
    for victim in victims:
        victim.lose_disk(restart_after_s=0.05)
    cluster.run(20.0)
    assert [role(cluster, victim) for victim in victims] == ["rebuilding"] * 2
    assert not any(replica(cluster, machine).is_leader for machine in cluster.machines.values())


def test_replica_rebuild_completes_despite_a_leader_crash(cluster: QuietCluster) -> None:
    write(cluster, first=0, count=60)
    leader = cluster.leader(GROUP).machine
    lost, other = [machine for machine in cluster.machines.values() if machine is not leader]
    # The leader cannot reach the third voter for a confirmation, so it grants nothing.
    cluster.network.cut(leader.node_id, other.node_id, 0.5)
    lost.lose_disk(restart_after_s=0.01)
    cluster.run(0.3)
    assert role(cluster, lost) == "rebuilding"
    leader.crash(power_loss=True, restart_after_s=1.5)
    cluster.run(1.0)
    assert not any(replica(cluster, machine).is_leader for machine in (lost, other)), "one vote must not elect a leader"
    wait_until_rebuilt(cluster, lost)
    assert len(items_of(other)) == 60
    cluster.settle(GROUP)
    assert items_of(lost) == items_of(other)


@pytest.mark.parametrize("power_loss", [False, True])
def test_a_restart_does_not_end_a_rebuild_early(cluster: QuietCluster, power_loss: bool) -> None:
    write(cluster, first=0, count=60)
    leader = cluster.leader(GROUP).machine
    lost, other = [machine for machine in cluster.machines.values() if machine is not leader]
    other.crash(power_loss=True, restart_after_s=1.0)
    lost.lose_disk(restart_after_s=0.01)
    cluster.run(0.3)
    nonce = replica(cluster, lost).journal.rebuild_nonce
    lost.crash(power_loss=power_loss, restart_after_s=0.01)
    cluster.run(0.1)
    assert role(cluster, lost) == "rebuilding"
    assert replica(cluster, lost).journal.rebuild_nonce == nonce
    wait_until_rebuilt(cluster, lost)


def test_leadership_is_not_transferred_to_a_rebuilding_replica(cluster: QuietCluster) -> None:
    leader = cluster.leader(GROUP).machine
    lost, other = [machine for machine in cluster.machines.values() if machine is not leader]
    cluster.network.cut(leader.node_id, other.node_id, 0.9)
    lost.lose_disk(restart_after_s=0.01)
    cluster.run(0.1)
    cluster.process(leader.node_id).host.start_transfer(GROUP, lost.node_id)
    cluster.run(TRANSFER_PAUSE_S + 0.05)
    assert role(cluster, lost) == "rebuilding"
    assert replica(cluster, leader).is_leader
