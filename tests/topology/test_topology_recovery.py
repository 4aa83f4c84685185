"""Which partitions without a leader the status attributes to lost data."""

import pytest

from topology.status.lost_writes import blocked_partitions
from wire.catalog_pb2 import Catalog, Node, Partition
from wire.data_pb2 import NodeStatus, ReplicaStatus

pytestmark = pytest.mark.unit

VOTERS = ("n2", "n3", "n4")


@pytest.mark.parametrize(("responding", "blocked"), [(VOTERS, [2]), ((), [])], ids=["disks lost", "nodes down"])
def test_partition_with_only_a_learner_is_blocked_if_its_voters_have_lost_their_replicas(responding, blocked):
    partition = Partition(id=2, replicas=VOTERS, target_replicas=("n1", "n2", "n3"))
    layout = Catalog(version=1, nodes=[Node(id=name) for name in ("n1", *VOTERS)], partitions=[partition])
    learner = ReplicaStatus(partition=2, role="learner", voters=VOTERS, learners=["n1"])
    nodes = [NodeStatus(node_id=name) for name in responding]
    nodes.append(NodeStatus(node_id="n1", layout=layout, replicas=[learner]))
    assert list(blocked_partitions(nodes, str)) == blocked


@pytest.mark.parametrize(("role", "blocked"), [("rebuilding", [1, 2]), ("follower", [])], ids=["split lost", "lagging"])
def test_child_that_a_node_lacks_waits_for_the_recovery_of_its_parent(role, blocked):
    partitions = [Partition(id=1, replicas=VOTERS), Partition(id=2, replicas=VOTERS, parent=1)]
    layout = Catalog(version=1, nodes=[Node(id=name) for name in VOTERS], partitions=partitions)
    both = [ReplicaStatus(partition=partition, role="follower", voters=VOTERS) for partition in (1, 2)]
    nodes = [
        NodeStatus(node_id="n2", replicas=[ReplicaStatus(partition=1, role=role, voters=VOTERS)]),
        NodeStatus(node_id="n3", layout=layout, replicas=both),
    ]
    ways_out = blocked_partitions(nodes, str)
    assert list(ways_out) == blocked
    assert all(way_out.startswith("start n4") for way_out in ways_out.values())


@pytest.mark.parametrize(
    ("known_voters", "is_blocked"),
    [
        pytest.param(("n1", "n2", "n3"), True, id="missed both moves"),
        pytest.param(("n2", "n3", "n5"), True, id="missed the move to the empty node"),
        pytest.param(("n3", "n5", "n6"), True, id="missed it, and the old node is down"),
        pytest.param(("n2", "n3", "n4"), False, id="missed the other move"),
        pytest.param(("n3", "n4", "n5"), False, id="missed none"),
    ],
)
def test_partition_is_blocked_if_its_last_replica_does_not_know_the_voter_that_lost_its_disk(known_voters, is_blocked):
    names = ("n1", "n2", "n3", "n4", "n5")
    layout = Catalog(version=1, nodes=[Node(id=name) for name in names], partitions=[Partition(replicas=names[2:])])
    survivor = ReplicaStatus(role="follower", voters=known_voters)
    nodes = [NodeStatus(node_id=name, layout=layout, replicas=[survivor] if name == "n3" else []) for name in names[:4]]
    assert blocked_partitions(nodes, str).get(0, "").startswith("start n5") is is_blocked


def test_the_empty_target_of_a_move_that_has_not_begun_is_no_sign_of_lost_data():
    partition = Partition(id=2, replicas=VOTERS, target_replicas=("n1", "n2", "n3"))
    layout = Catalog(version=1, nodes=[Node(id=name) for name in ("n1", *VOTERS)], partitions=[partition])
    voter = ReplicaStatus(partition=2, role="follower", voters=VOTERS)
    nodes = [NodeStatus(node_id="n1"), NodeStatus(node_id="n2", layout=layout, replicas=[voter])]
    assert blocked_partitions(nodes, str) == {}
