"""How a cluster is, from what its nodes say: leaders, full disks, and the figures of the sentence that sums it up."""

from __future__ import annotations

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


def test_the_later_term_leads() -> None:
    assert leader_of({"n1": replica("leader", 3), "n2": replica("leader", 4), "n3": replica("follower", 5)}) == "n2"
    assert leader_of({"n1": replica("follower")}) == leader_of({}) == ""


@pytest.mark.parametrize(
    ("full", "silent", "reason"),
    [
        ("", "", ""),
        ("n1", "", ""),
        ("n1 n3", "", "has no majority with free disk space: disk full on n1, n3"),
        # Of a silent one nothing is claimed: whether it is reached is the routers' to say.
        ("n1", "n2", ""),
        ("n1 n2 n3", "", "has no majority with free disk space: disk full on n1, n2, n3"),
    ],
)
def test_a_majority_of_full_disks_takes_no_write(full: str, silent: str, reason: str) -> None:
    heard = [name for name in ("n1", "n2", "n3") if name not in silent.split()]
    assert full_disks(node(name, disk_full=name in full.split()) for name in heard) == reason


@pytest.mark.parametrize(("working", "has_quorum"), [("n2 n3", True), ("n1 n4", False), ("n1 n2", False)])
def test_the_old_and_the_new_voter_of_a_move_count_as_one(working, has_quorum):
    statuses = [node(name, disk_full=name not in working) for name in ("n1", "n2", "n3", "n4")]
    for status in statuses:
        status.replicas[0].MergeFrom(pb.ReplicaStatus(voters=["n4"], pair=["n1", "n4"]))
        status.layout.partitions.add(id=1, replicas=["n1", "n2", "n3"])
        status.layout.nodes.add(id=status.node_id)
    assert (full_disks(statuses) == "") == has_quorum
    assert Snapshot(one for one in statuses if not one.disk_full).has_majority == has_quorum


def test_the_catalog_is_no_partition_of_the_figures() -> None:
    figures = ClusterHealth(nodes=3, nodes_up=2, routers=2, routers_serving=1, leaders={0: "n1", 1: "n2", 2: ""})
    assert figures.summary == (
        "2 of 3 nodes up, 1 of 2 routers serving, 1 of 2 partitions have a leader, catalog led by n1"
    )
    assert not figures.takes_writes


def test_partitions_in_words() -> None:
    assert describe_partitions([0]) == "the catalog"
    assert describe_partitions([4, 0, 1]) == "the catalog and partitions 1, 4"
