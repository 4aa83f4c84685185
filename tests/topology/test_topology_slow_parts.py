"""The status names each slow disk, link, node and AZ once."""

from itertools import product

import pytest

from topology.status.slow_parts import slow_problems
from wire.data_pb2 import NodeStatus

pytestmark = pytest.mark.unit

ZONES = {"n1": "az-a", "n2": "az-b", "n3": "az-c"}
PROCESSES = (*ZONES, "r1", "r2")
FAST_S = 0.001


def problems(slow_links=(), syncs_s=None, nodes=ZONES, jitter_s=0.0):
    """Return the status lines of a cluster whose slow links have round trips of 100 ms."""
    statuses = [NodeStatus(node_id=node_id, az=ZONES[node_id]) for node_id in nodes]
    for status in statuses:
        own = status.node_id
        sync = status.latencies.syncs[own]
        sync.low_s = sync.high_s = (syncs_s or {}).get(own, FAST_S)
        for other in (name for name in PROCESSES if name != own and (name in nodes or name not in ZONES)):
            link = status.latencies.round_trips[other]
            link.low_s = 0.1 if {(own, other), (other, own)} & set(slow_links) else FAST_S
            link.high_s = link.low_s + jitter_s
    return [problem.text for problem in slow_problems(statuses)]


def around(*names):
    return list(product(names, [name for name in PROCESSES if name not in names]))


@pytest.mark.parametrize(
    ("slow_links", "subjects"),
    [
        ([], []),
        ([("n1", "n2")], ["the link between n1 and n2"]),
        (around("n1"), ["the network of node n1"]),
        (around("r2"), ["the network of router r2"]),
        (around("n1", "r1"), ["the network of AZ az-a"]),
        ([*around("n3"), ("n1", "r2")], ["the network of node n3", "the link between n1 and r2"]),
    ],
)
def test_slow_links_are_reported_as_the_part_that_they_have_in_common(slow_links, subjects):
    assert problems(slow_links) == [f"{subject} is slow: a round trip takes 100 ms" for subject in subjects]


def test_slow_node_is_named_while_another_node_is_down():
    assert problems(around("n1"), nodes=("n1", "n2")) == ["the network of node n1 is slow: a round trip takes 100 ms"]


def test_link_within_the_jitter_of_the_others_is_not_slow():
    assert problems([("n1", "n2")], jitter_s=0.06) == []


@pytest.mark.parametrize(
    ("syncs_s", "slow_nodes"),
    [({"n1": 0.05, "n3": 0.05}, ["n1", "n3"]), (dict.fromkeys(ZONES, 0.05), []), (dict.fromkeys(ZONES, 0.9), ZONES)],
)
def test_disk_is_slow_if_another_is_clearly_faster_or_if_it_is_very_slow(syncs_s, slow_nodes):
    assert problems(syncs_s=syncs_s) == [
        f"the disk of node {node_id} is slow: a sync takes {syncs_s[node_id] * 1000:.0f} ms" for node_id in slow_nodes
    ]


def test_node_below_the_level_of_measurements_is_not_reported():
    assert list(slow_problems([NodeStatus(node_id="n1")])) == []
