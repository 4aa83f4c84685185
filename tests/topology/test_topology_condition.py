"""Cluster health derived from node statuses: leaders, full disks and the summary line."""

import pytest

from topology.status.health import ClusterHealth, describe_partitions, full_disks, leader_of
from topology.status.snapshot import Snapshot
from wire import data_pb2 as pb

pytestmark = pytest.mark.unit


def replica(role: str, term: int = 3) -> pb.ReplicaStatus:
    return pb.ReplicaStatus(partition=1, role=role, term=term, voters=["n1", "n2", "n3"])


def node(name: str, *, disk_full: bool = False) -> pb.NodeStatus:
    role = "leader" if name == "n1" else "follower"
    return pb.NodeStatus(node_id=name, disk_full=disk_full, replicas=[replica(role)])


def test_leader_with_the_higher_term_is_reported_as_the_leader() -> None:
    replicas = {"n1": replica("leader", term=3), "n2": replica("leader", term=4), "n3": replica("follower", term=5)}
    assert leader_of(replicas) == "n2"
    assert leader_of({"n1": replica("follower")}) == leader_of({}) == ""


@pytest.mark.parametrize(
    ("full", "silent", "reason"),
    [
        ("", "", ""),
        ("n1", "", ""),
        ("n1 n3", "", "has no majority with free disk space: disk full on n1, n3"),
        # A node that does not respond is not counted as full. The routers report whether it is reachable.
        ("n1", "n2", ""),
        ("n1 n2 n3", "", "has no majority with free disk space: disk full on n1, n2, n3"),
    ],
)
def test_health_summary_reports_full_disks_only_when_a_majority_is_full(full: str, silent: str, reason: str) -> None:
    responding = [name for name in ("n1", "n2", "n3") if name not in silent.split()]
    assert full_disks(node(name, disk_full=name in full.split()) for name in responding) == reason


@pytest.mark.parametrize(("working", "has_quorum"), [("n2 n3", True), ("n1 n4", False), ("n1 n2", False)])
def test_old_and_new_replica_share_one_vote_during_a_replica_move(working, has_quorum):
    statuses = [node(name, disk_full=name not in working) for name in ("n1", "n2", "n3", "n4")]
    for status in statuses:
        status.replicas[0].MergeFrom(pb.ReplicaStatus(voters=["n4"], pair=["n1", "n4"]))
        status.layout.partitions.add(id=1, replicas=["n1", "n2", "n3"])
        status.layout.nodes.add(id=status.node_id)
    assert (full_disks(statuses) == "") == has_quorum
    assert Snapshot(status for status in statuses if not status.disk_full).has_majority == has_quorum


def test_summary_does_not_count_the_catalog_as_a_partition() -> None:
    health = ClusterHealth(nodes=3, nodes_up=2, routers=2, routers_serving=1, leaders={0: "n1", 1: "n2", 2: ""})
    assert health.summary == (
        "2 of 3 nodes up, 1 of 2 routers serving, 1 of 2 partitions have a leader, catalog led by n1"
    )
    assert not health.takes_writes


def test_status_text_refers_to_partition_zero_as_the_catalog() -> None:
    assert describe_partitions([0]) == "the catalog"
    assert describe_partitions([4, 0, 1]) == "the catalog and partitions 1, 4"
