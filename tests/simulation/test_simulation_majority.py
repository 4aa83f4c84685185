"""Tests the choice of the nodes that stay faulty while the simulation expects every group to make progress."""

import math
import random
from itertools import permutations
from types import SimpleNamespace

import pytest
from scripted_cluster import ScriptedCluster

from simulation.faults import Faults
from simulation.liveness.majority import _awaiting_split, choose_faulty_minority, progress_bound_s
from topology.base.ring import HASH_BYTES
from wire import data_pb2, services

pytestmark = [pytest.mark.simulation, pytest.mark.fast]


@pytest.fixture
def cluster():
    cluster = ScriptedCluster(machines=5, partitions=1)
    cluster.start()
    cluster.settle()
    yield cluster
    cluster.end()


def cut(cluster, *nodes):
    for pair in permutations(nodes, 2):
        cluster.network.cut(*pair, math.inf)


def heal(cluster, *nodes):
    for pair in permutations(nodes, 2):
        cluster.network.heal(*pair)


@pytest.mark.parametrize("splits", [1, 2])
def test_a_parents_leader_is_healed_if_an_uncommitted_promotion_makes_a_descendant_need_it(cluster, splits):
    """n5 misses the splits, and n3 keeps leading the parent with n4 alone (docs/decisions/0042)."""
    assert (cluster.leaders()[1], cluster.placement[1]) == ("n3", ("n4", "n5", "n3"))
    operator, leader, child = Faults(cluster).operator, cluster.machines["n3"].process.host, splits + 1
    cut(cluster, "n3", "n5")
    for parent in range(1, child):
        operator.split(parent, bytes([64 * parent]) * HASH_BYTES)
        cluster.poll_until(lambda parent=parent: parent + 1 in (one.id for one in cluster.newest_catalog().partitions))
    move = data_pb2.MoveRequest(partition=child, target_replicas=("n1", "n5", "n3"))
    assert cluster.complete(operator.call("n1", services.ADMIN_MOVE, move, data_pb2.MoveReply)).accepted
    cluster.run_until(lambda: "n1" in leader.group(child).membership.voters)
    # Only n3 keeps the promotion of n1, so n3 needs three votes, and n4 cannot get the vote of n3.
    cut(cluster, "n1", "n3", "n4", "n5")
    cluster.poll_until(lambda: not cluster.network.is_connected("n3", "n4") and 1 not in cluster.leaders())
    heal(cluster, "n3", "n4")
    cluster.poll_until(lambda: cluster.leaders().get(1) == "n3")
    heal(cluster, "n1", "n4", "n5")
    cluster.run_for(progress_bound_s(cluster.knobs))
    assert "n1" not in cluster.checks.majorities.newest[child].voters
    assert cluster.leaders()[1] == "n3"
    assert child not in cluster.leaders()

    minorities = [choose_faulty_minority(cluster, random.Random(seed)) for seed in range(10)]
    assert all(minority and cluster.machines["n3"] not in minority for minority in minorities)

    # The wait ends as soon as the parent has another leader.
    cluster.machines["n3"].retire()
    cluster.poll_until(lambda: child in cluster.leaders())


BEFORE, AFTER = frozenset({"lagging", "leader"}), frozenset({"lagging", "has the child"})


@pytest.mark.parametrize(
    ("parent_voters", "child_voters", "partly_cut", "excluded"),
    [
        ({BEFORE}, {BEFORE}, {"leader"}, {"removed"}),
        ({BEFORE}, {AFTER}, {"has the child"}, {"removed"}),
        ({BEFORE}, {AFTER}, {"leader"}, {"removed", "lagging"}),
        ({BEFORE}, {BEFORE, AFTER}, {"leader"}, {"removed", "lagging"}),
        ({BEFORE, AFTER}, {BEFORE}, {"has the child"}, {"removed", "lagging"}),
    ],
)
def test_a_childs_majority_excludes_only_voters_that_cannot_open_it(parent_voters, child_voters, partly_cut, excluded):
    groups = {"lagging": (1,), "removed": (1,), "has the child": (1, 2), "has neither": ()}
    majorities = SimpleNamespace(newest={1: SimpleNamespace(voters=BEFORE)})
    cluster = SimpleNamespace(checks=SimpleNamespace(ranges=SimpleNamespace(children={2: 1}), majorities=majorities))
    disks = {name: SimpleNamespace(logs=dict.fromkeys(held)) for name, held in groups.items()}
    voters = {1: parent_voters, 2: child_voters}
    assert [_awaiting_split(cluster, disks, voters, group_id, partly_cut) for group_id in (1, 2)] == [set(), excluded]
