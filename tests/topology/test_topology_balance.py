"""Which replicas move when nodes join, drain or are lost."""

import random
from collections import Counter

import pytest
from changing_catalog import ChangingCatalog
from property_tests import examples

from topology.placement import balance, nodes
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit


def leaders(cluster: ChangingCatalog) -> Counter[str]:
    return Counter(partition.preferred_leader for partition in cluster.catalog.partitions[1:])


def test_three_new_nodes_get_half_of_the_replicas_and_leaders() -> None:
    cluster = ChangingCatalog()
    for zone in "abc":
        cluster.add(zone)
    assert len(balance.planned_moves(cluster.catalog)) == 9
    cluster.settle()
    assert len(cluster.moved) == 9
    assert cluster.loads() == dict.fromkeys(cluster.node_ids, 3)
    assert leaders(cluster) == dict.fromkeys(cluster.node_ids, 1)
    assert {cluster.state_of(node_id) for node_id in cluster.node_ids} == {"active"}


def test_leaders_stay_in_their_pinned_az_when_nodes_join() -> None:
    cluster = ChangingCatalog()
    cluster.add("a")
    cluster.add("b")
    cluster.settle(leaders_az="az-a")
    assert leaders(cluster) == {"n1": 3, "n4": 3}


@pytest.mark.parametrize("zones", ["abc", "abca", "abcbc", "abcbcbcbc", "abcd", "abcabcabc"])
@pytest.mark.parametrize("partitions", [6, 24])
@pytest.mark.parametrize("zone", "ad")
def test_node_join_moves_at_most_a_fair_share_of_replicas_and_only_to_the_new_node(
    zones: str, partitions: int, zone: str
) -> None:
    cluster = ChangingCatalog(zones, partitions)
    cluster.add(zone, id="new")
    cluster.settle()
    assert {node_id for _, node_id in cluster.moved} == {"new"}
    assert len(cluster.moved) / (3 * partitions) <= 1.2 / (len(zones) + 1)


def test_rebalancing_skips_a_partition_that_would_overload_the_new_node() -> None:
    cluster = ChangingCatalog()
    cluster.add("a")
    cluster.settle(sizes={1: 10 << 30})
    assert [partition for partition, _ in cluster.moved] == [2, 3, 4]


def test_rebalancing_does_not_undo_a_manual_replica_move() -> None:
    cluster = ChangingCatalog("abca")
    for partition in nodes.held_by(cluster.catalog, "n1"):
        cluster.move(partition, "n4", "n2", "n3")
        cluster.complete(partition)
    assert cluster.plan() == 0


def test_az_is_reported_as_short_of_nodes_until_the_lost_node_is_replaced() -> None:
    cluster = ChangingCatalog()
    cluster.change("n3", pb.MARK_NODE_LOST)
    cluster.add("a")
    cluster.settle(silent={"n3"})
    assert (balance.zones_in_need(cluster.catalog), cluster.loads()["n3"]) == (["az-c"], 6)
    cluster.add("c")
    cluster.settle(silent={"n3"})
    assert balance.zones_in_need(cluster.catalog) == []
    assert nodes.held_by(cluster.catalog, "n5") == list(range(7)), "includes partition 0, the catalog"


def test_lost_node_that_returns_gets_its_share_of_replicas_again() -> None:
    cluster = ChangingCatalog("abca")
    cluster.change("n4", pb.MARK_NODE_LOST)
    cluster.settle(silent={"n4"})
    assert cluster.loads()["n4"] == 0
    cluster.change("n4", pb.MARK_NODE_FOUND)
    cluster.settle()
    assert (cluster.loads()["n4"], cluster.state_of("n4")) == (3, "active")


def test_lost_replicas_are_rebuilt_before_a_node_is_drained() -> None:
    cluster = ChangingCatalog("abcab")
    cluster.change("n1", pb.DRAIN_NODE)
    cluster.change("n2", pb.MARK_NODE_LOST)
    lost = nodes.held_by(cluster.catalog, "n2")
    cluster.settle(silent={"n2"})
    for partition in lost:
        assert next(node_id for moved, node_id in cluster.moved if moved == partition) == "n5"


def test_a_move_to_a_node_that_is_lost_is_cancelled() -> None:
    cluster = ChangingCatalog()
    cluster.add("a")
    cluster.plan()
    assert cluster.moving() == {1: "n4"}
    cluster.change("n4", pb.MARK_NODE_LOST)
    cluster.plan(silent={"n4"})
    assert cluster.moving() == {}


def test_moves_to_unresponsive_nodes_do_not_block_other_moves() -> None:
    cluster = ChangingCatalog()
    for zone in "abc":
        cluster.add(zone)
    cluster.plan()
    assert set(cluster.moving().values()) == {"n4", "n5"}
    cluster.plan(silent={"n4", "n5"})
    assert set(cluster.moving().values()) == {"n4", "n5", "n6"}


def test_replicas_are_not_moved_while_their_partition_has_no_quorum() -> None:
    cluster = ChangingCatalog()
    cluster.add("a")
    assert cluster.plan(silent={"n2", "n3"}) == 0


@pytest.mark.parametrize("seed", range(examples(20)))
def test_random_node_changes_leave_replicas_on_serving_nodes_in_three_zones(seed: int) -> None:
    rng = random.Random(seed)
    cluster = ChangingCatalog(partitions=rng.choice((1, 6, 13)))
    changes = (pb.DRAIN_NODE, pb.REMOVE_NODE, pb.RESUME_NODE, pb.MARK_NODE_LOST, pb.MARK_NODE_FOUND, pb.FORGET_NODE)
    for _ in range(40):
        if rng.random() < 0.2:
            cluster.add(rng.choice("abcd"))
        cluster.change(rng.choice(sorted(cluster.node_ids)), rng.choice(changes))
        cluster.plan()
        if cluster.moving() and rng.random() < 0.7:
            cluster.complete(rng.choice(list(cluster.moving())))
    for zone in "abc":
        cluster.add(zone)
    cluster.settle()
    serving = {node.id: node.az for node in cluster.catalog.nodes if nodes.is_serving(node)}
    assert all(
        len({serving[node_id] for node_id in partition.replicas}) == 3 for partition in cluster.catalog.partitions
    )
    assert {cluster.state_of(node_id) for node_id in serving} == {"active"}
