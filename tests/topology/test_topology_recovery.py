"""Which partitions without a leader the status attributes to lost data."""

import pytest

from topology.status.recovery import blocked_partitions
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
