"""Replica placement always uses three AZs, is balanced, and moves only a fair share to a joining node."""

import math
import random
from collections import Counter
from collections.abc import Mapping, Sequence

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from property_tests import examples

from topology.placement.assignment import (
    Placement,
    PlacementError,
    PlacementNode,
    fair_shares,
    place,
    preferred_leaders,
)

pytestmark = pytest.mark.unit


def make_nodes(seed: int, per_az: int, zones: str = "abc") -> list[PlacementNode]:
    return [PlacementNode(f"s{seed}-{zone}{number}", f"az-{zone}") for zone in zones for number in range(per_az)]


THREE_NODES = make_nodes(seed=0, per_az=1)


def assert_three_zones(placement: Placement, nodes: list[PlacementNode]) -> None:
    az_of = {node.id: node.az for node in nodes}
    for replicas in placement.values():
        assert len(replicas) == 3
        assert len({az_of[node] for node in replicas}) == 3


def moved_replicas(before: Mapping[int, Sequence[str]], after: Mapping[int, Sequence[str]]) -> int:
    """How many replicas `after` has on nodes that did not hold the partition before."""
    return sum(len(set(replicas) - set(before.get(partition, ()))) for partition, replicas in after.items())


def loads(placement: Placement) -> Counter[str]:
    return Counter(node for replicas in placement.values() for node in replicas)


@pytest.mark.parametrize("partitions", [6, 48, 200])
@pytest.mark.parametrize("per_az", [1, 2, 3, 5, 8])
def test_adding_a_node_moves_at_most_its_share_of_replicas(per_az: int, partitions: int) -> None:
    """Adding a node moves no more than 1.2/N of the replicas, N counted with the new node."""
    for seed in range(examples(12)):
        nodes = make_nodes(seed, per_az)
        before = place(range(1, partitions + 1), nodes)
        joined = [*nodes, PlacementNode(f"s{seed}-new", "az-b")]
        after = place(range(1, partitions + 1), joined, previous=before)
        assert_three_zones(after, joined)
        moved = moved_replicas(before, after)
        assert moved <= 1.2 / len(joined) * 3 * partitions
        # Every moved replica went to the new node, which got its full share.
        assert loads(after)[f"s{seed}-new"] == moved == partitions // (per_az + 1)


@pytest.mark.parametrize("partitions", [6, 48, 200])
@pytest.mark.parametrize("per_az", [2, 3, 5, 8])
def test_removing_a_node_moves_only_its_own_replicas(per_az: int, partitions: int) -> None:
    for seed in range(examples(12)):
        nodes = make_nodes(seed, per_az)
        before = place(range(partitions), nodes)
        left = nodes[1:]
        after = place(range(partitions), left, previous=before)
        assert_three_zones(after, left)
        assert moved_replicas(before, after) == loads(before)[nodes[0].id]
        assert moved_replicas(before, after) <= math.ceil(1.2 / len(nodes) * 3 * partitions)


def test_adding_an_az_moves_only_its_share_of_replicas() -> None:
    for seed in range(examples(12)):
        nodes = make_nodes(seed, per_az=4)
        before = place(range(120), nodes)
        joined = [*nodes, PlacementNode("new", "az-d")]
        after = place(range(120), joined, previous=before)
        assert_three_zones(after, joined)
        assert moved_replicas(before, after) == loads(after)["new"] == math.floor(360 / 13)


@pytest.mark.parametrize("zones", ["abc", "abcd", "abcdef"])
@pytest.mark.parametrize("per_az", [1, 2, 5])
@pytest.mark.parametrize("partitions", [1, 7, 100])
def test_a_fresh_placement_is_balanced(zones: str, per_az: int, partitions: int) -> None:
    for seed in range(examples(8)):
        nodes = make_nodes(seed, per_az, zones)
        placement = place(range(partitions), nodes)
        assert_three_zones(placement, nodes)
        share = 3 * partitions / len(nodes)
        assert max(loads(placement).values()) <= math.ceil(share * 1.2)


def test_replicas_of_an_az_are_divided_by_node_weight() -> None:
    nodes = [PlacementNode("a", "a"), PlacementNode("b", "b"), PlacementNode("c1", "c", 3.0), PlacementNode("c2", "c")]
    assert fair_shares(nodes, 100) == {"a": 100, "b": 100, "c1": 75, "c2": 25}
    assert loads(place(range(100), nodes)) == {"a": 100, "b": 100, "c1": 75, "c2": 25}


@settings(max_examples=examples(60))
@given(st.integers(0, 2**32), st.lists(st.integers(1, 4), min_size=3, max_size=5), st.integers(1, 40))
def test_partitions_stay_in_three_azs_after_any_sequence_of_node_joins_and_leaves(
    seed: int, sizes: list[int], partitions: int
) -> None:
    rng = random.Random(seed)
    nodes = [PlacementNode(f"{az}-{n}", f"az{az}") for az, size in enumerate(sizes) for n in range(size)]
    placement = place(range(partitions), nodes)
    for step in range(6):
        if rng.random() < 0.5 and len({node.az for node in nodes[1:]}) >= 3:
            nodes = nodes[1:]
        else:
            nodes = [*nodes, PlacementNode(f"j{step}", rng.choice(nodes).az, rng.choice([0.5, 1.0, 2.0]))]
        before, placement = placement, place(range(partitions), nodes, previous=placement)
        assert_three_zones(placement, nodes)
        assert placement == place(range(partitions), list(reversed(nodes)), previous=before)


def test_placement_does_not_depend_on_the_order_of_nodes_or_partitions() -> None:
    nodes = make_nodes(seed=1, per_az=3)
    shuffled = nodes[:]
    random.Random(3).shuffle(shuffled)
    assert place(range(20), nodes) == place(reversed(range(20)), shuffled)


@pytest.mark.parametrize(
    ("nodes", "error", "reason"),
    [
        pytest.param(make_nodes(seed=0, per_az=3, zones="ab"), PlacementError, "need 3 AZs", id="two AZs"),
        pytest.param([], PlacementError, "need 3 AZs", id="no nodes"),
        pytest.param(
            [*THREE_NODES, PlacementNode("s0-a0", "az-d")], ValueError, "duplicate node id", id="one id twice"
        ),
        pytest.param([*THREE_NODES, PlacementNode("x", "az-a", 0.0)], ValueError, "positive", id="weight zero"),
        pytest.param([*THREE_NODES, PlacementNode("x", "az-a", math.nan)], ValueError, "positive", id="weight nan"),
    ],
)
def test_placement_refuses_invalid_nodes(nodes: list[PlacementNode], error: type[Exception], reason: str) -> None:
    with pytest.raises(error, match=reason):
        place(range(3), nodes)


@pytest.mark.parametrize("partitions", [1, 5, 6, 7, 24, 100, 257])
@pytest.mark.parametrize("per_az", [1, 2, 4, 7])
def test_leaders_are_spread_over_nodes_and_zones(per_az: int, partitions: int) -> None:
    for seed in range(examples(8)):
        nodes = make_nodes(seed, per_az)
        az_of = {node.id: node.az for node in nodes}
        placement = place(range(1, partitions + 1), nodes)
        leaders = preferred_leaders(placement, az_of)
        assert all(leaders[partition] in replicas for partition, replicas in placement.items())
        by_node = Counter({node.id: 0 for node in nodes})
        by_node.update(leaders.values())
        by_zone = Counter(az_of[leader] for leader in leaders.values())
        assert max(by_zone[zone] for zone in by_zone) - min(by_zone[f"az-{zone}"] for zone in "abc") <= 1
        # Equal to within one wherever every node holds enough replicas for it to be possible.
        if partitions >= len(nodes):
            assert max(by_node.values()) - min(by_node.values()) <= 1


@pytest.mark.parametrize("partitions", [1, 6, 24, 257])
@pytest.mark.parametrize("per_az", [1, 2, 4])
def test_leaders_are_placed_in_the_preferred_az(per_az: int, partitions: int) -> None:
    nodes = make_nodes(0, per_az)
    az_of = {node.id: node.az for node in nodes}
    placement = place(range(partitions + 1), nodes)
    leaders = preferred_leaders(placement, az_of, "az-b")
    assert leaders == {
        partition: next(node for node in replicas if az_of[node] == "az-b") for partition, replicas in placement.items()
    }


def test_leaders_are_spread_evenly_when_the_preferred_az_has_no_replica() -> None:
    nodes = make_nodes(seed=0, per_az=1, zones="abcd")
    az_of = {node.id: node.az for node in nodes}
    placement = place(range(1, 41), nodes)
    leaders = preferred_leaders(placement, az_of, "az-a")
    assert all(leaders[partition] in replicas for partition, replicas in placement.items())
    by_zone = Counter(az_of[leader] for leader in leaders.values())
    assert by_zone == {"az-a": 30, "az-b": 4, "az-c": 3, "az-d": 3}
    # The same applies to the catalog if it has no replica in that AZ.
    elsewhere = placement | {0: ("s0-b0", "s0-c0", "s0-d0")}
    assert preferred_leaders(elsewhere, az_of, "az-a") == leaders | {0: "s0-c0"}


def test_leaders_are_balanced_even_if_several_must_move_at_once() -> None:
    # x starts as the leader of both its partitions. y can take partition 2 from x only if z takes partition 3 from y.
    placement = {1: ("x", "p", "q"), 2: ("x", "y", "q"), 3: ("y", "z", "q")}
    leaders = preferred_leaders(placement, {name: name for name in "xyzpq"})
    assert max(Counter(leaders.values()).values()) == 1


def test_catalog_is_led_by_a_node_that_leads_the_fewest_data_partitions() -> None:
    leaders = preferred_leaders(place(range(8), THREE_NODES), {node.id: node.az for node in THREE_NODES})
    data = Counter(leader for partition, leader in leaders.items() if partition != 0)
    assert sorted(data.values()) == [2, 2, 3]
    assert data[leaders[0]] == 2
