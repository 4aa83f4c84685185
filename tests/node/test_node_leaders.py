"""When a node transfers a leadership to the node that the partition prefers."""

import pytest
from indexing_support import increment

from node.background.leaders import SETTLED_S, LeaderDaemon
from replication.group import ReplicationSettings
from simulation.base.table import GROUPS, simulated_catalog
from simulation.scripted.quiet import QuietCluster

pytestmark = pytest.mark.unit

GROUP = GROUPS[0]


def prefer_a_follower(cluster, *routers_reach):
    """Return the leader's daemon and the node that the catalog now prefers."""
    leader, preferred = cluster.leader(GROUP), cluster.follower(GROUP).node_id
    catalog = simulated_catalog(version=2)
    catalog.partitions[0].preferred_leader = preferred
    cluster.publish(catalog)
    return LeaderDaemon(leader.host, leader.machine.clock, catalog, lambda _peer: True, *routers_reach), preferred


def leader_after_check(cluster, daemon, seconds):
    daemon.transfer()
    cluster.run(seconds)
    return cluster.settle(GROUP).node_id


def connect_a_router(cluster):
    cluster.fake_router(cluster.leader(GROUP))


def change_the_leader(cluster):
    cluster.leader(GROUP).host.start_transfer(GROUP, cluster.follower(GROUP).node_id)
    cluster.run(0.5)
    cluster.settle(GROUP)


def test_leadership_of_a_new_idle_partition_moves_to_the_preferred_node_immediately():
    cluster = QuietCluster()
    daemon, preferred = prefer_a_follower(cluster)
    assert leader_after_check(cluster, daemon, 0.1) == preferred


@pytest.mark.parametrize("use", [connect_a_router, change_the_leader])
def test_leader_rebalancing_is_delayed_for_a_recently_active_partition(use):
    cluster = QuietCluster()
    use(cluster)
    first = cluster.leader(GROUP).node_id
    daemon, preferred = prefer_a_follower(cluster)
    assert leader_after_check(cluster, daemon, SETTLED_S + 0.1) == first
    assert leader_after_check(cluster, daemon, 0.1) == preferred


def test_leadership_is_not_transferred_to_a_node_that_routers_cannot_reach():
    cluster, reached = QuietCluster(), set()
    daemon, preferred = prefer_a_follower(cluster, reached.__contains__)
    assert leader_after_check(cluster, daemon, 0.1) != preferred
    reached.add(preferred)
    assert leader_after_check(cluster, daemon, 0.1) == preferred


def test_writes_are_not_paused_for_a_preferred_leader_that_is_several_round_trips_behind():
    cluster = QuietCluster(replication=ReplicationSettings(append_window_entries=2))
    daemon, preferred = prefer_a_follower(cluster)
    leader = cluster.leader(GROUP)
    router = cluster.fake_router(leader)
    leader_after_check(cluster, daemon, SETTLED_S + 0.1)
    cluster.network.slow(preferred, leader.node_id, seconds=0.5, extra_s=0.1)
    for number in range(10):
        router.submit(increment(f"k{number}"))
        cluster.run(0.005)
    assert leader.host.group(GROUP).is_nearly_caught_up(preferred)
    daemon.transfer()
    assert not leader.host.replicas[GROUP].transfer.is_in_progress
    cluster.run(1.0)
    assert leader_after_check(cluster, daemon, 0.1) == preferred
