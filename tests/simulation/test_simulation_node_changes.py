"""Nodes that join, drain and are lost: seeds cover every kind of change, and detect defects in them."""

from dataclasses import replace
from typing import Any

import pytest
from defect_support import Defect, Patch, assert_detected, name_of

from node.hosting import node_directory
from node.membership import planner
from simulation import run
from simulation.base.knobs import Fault, NodeChange
from simulation.base.log_events import captured_logs
from simulation.base.sampling import draw_knobs, with_node_changes
from simulation.base.scaled_limits import seed_limits
from simulation.base.world import World
from simulation.faults.node_changes import run_while_shrinking
from topology.placement import nodes
from topology.settings.cluster import MembershipSettings
from wire import catalog_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.timeout(240)]


def _changing(*changes: NodeChange) -> dict[str, Any]:
    membership = MembershipSettings(replace_after_ms=2000)
    return {"node_changes": changes, "membership": membership, "faults_end_s": 4.0, "request_rate": 20.0}


def test_half_of_the_simulation_runs_include_membership_changes() -> None:
    sampled = draw_knobs(World(1).random_stream("knobs"))
    changes = [with_node_changes(sampled, seed).node_changes for seed in range(400)]
    assert 170 < sum(map(bool, changes)) < 230
    assert {change for some in changes for change in some} == set(NodeChange)


@pytest.mark.fast
@pytest.mark.parametrize(
    ("counts", "left"),
    [([3, 2, 1, 0], 0), ([3, 2, 2, 2, 0], 2), ([3, 4, 3, 4, 0], 4)],
    ids=["slow but steady", "stalled", "back and forth"],
)
def test_node_drain_deadline_is_extended_while_the_drain_makes_progress(counts: list[int], left: int) -> None:
    world, seen, bound_s = World(1), counts[:1], 10.0
    for period, count in enumerate(counts[1:], start=1):
        world.at(period * bound_s - 1, lambda count=count: seen.append(count))
    run_while_shrinking(world, bound_s, is_done=lambda: seen[-1] == 0, remaining=lambda: seen[-1])
    assert seen[-1] == left


@pytest.mark.usefixtures("fixed_nodes")
def test_cluster_restarts_after_all_original_nodes_were_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    changes = _changing(NodeChange.REPLACE_FOUNDERS)
    monkeypatch.setattr(run, "draw_knobs", lambda randomness: replace(draw_knobs(randomness), **changes))
    finished = run.Run(1)
    try:
        with seed_limits(finished.knobs), captured_logs():
            finished.execute()
    finally:
        finished.end()
    assert sorted(machine.node_id for machine in finished.cluster.retired) == list(finished.knobs.nodes)
    assert all(machine.crashes for machine in finished.cluster.machines.values())
    report = finished.report("")
    assert (report.joins, report.drains, report.losses) == (3, finished.knobs.machines, 0)


def take_leases_from_other_hosts(patch: Patch) -> None:
    """Nodes assume that all their peers share their clock."""
    patch.setattr(node_directory, "_host_of", lambda _address: "")


def keep_the_nodes_only_in_memory(patch: Patch) -> None:
    """A node does not store the list of nodes when it changes."""
    patch.setattr(node_directory, "store_nodes", lambda _store, _catalog: None)


def remove_a_node_that_still_has_replicas(patch: Patch) -> None:
    """A leaving node is removed from the catalog before it is empty."""

    def removals(_self: planner.Planner, catalog: catalog_pb2.Catalog, _latest: object) -> list[catalog_pb2.ChangeNode]:
        leaving = [node.id for node in catalog.nodes if node.state == catalog_pb2.NODE_LEAVING]
        return [catalog_pb2.ChangeNode(node_id=node_id, change=catalog_pb2.FORGET_NODE) for node_id in leaving]

    def forget(catalog: catalog_pb2.Catalog, node: catalog_pb2.Node) -> None:
        catalog.former_nodes.append(node.id)
        catalog.nodes.remove(node)

    patch.setattr(planner.Planner, "_removals", removals)
    patch.setattr(nodes, "_forget", forget)


def never_declare_a_node_lost(patch: Patch) -> None:
    """The planner waits for a silent node forever."""
    patch.setattr(planner.Planner, "_losses", lambda _self, _catalog: [])


DEFECTS = [
    Defect(
        defect=take_leases_from_other_hosts,
        faults=(Fault.TRANSFER,),
        overrides=_changing(NodeChange.REPLACE_FOUNDERS),
        replication={"read_lease": False, "short_lease": True},
        found_as="but the promise of",
        first_seed=4,
    ),
    Defect(
        defect=keep_the_nodes_only_in_memory,
        faults=(Fault.RESET,),
        overrides=_changing(NodeChange.JOIN),
        found_as="has stored the nodes",
    ),
    Defect(
        defect=remove_a_node_that_still_has_replicas,
        faults=(Fault.RESET,),
        overrides=_changing(NodeChange.REMOVE),
        found_as="left the catalog, but",
    ),
    Defect(
        defect=never_declare_a_node_lost,
        faults=(Fault.RESET,),
        overrides=_changing(NodeChange.LOSE),
        found_as="the detection of the loss .* has made no progress",
    ),
]


@pytest.mark.rotating("simulation", separate=True)
@pytest.mark.parametrize("case", DEFECTS, ids=name_of)
def test_simulation_detects_injected_bugs_in_adding_and_removing_nodes(
    monkeypatch: pytest.MonkeyPatch, case: Defect
) -> None:
    assert_detected(monkeypatch, case)
