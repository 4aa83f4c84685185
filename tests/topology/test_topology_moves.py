"""The catalog's commands for moving the replicas of a partition."""

from typing import Any

import pytest

from topology.catalog.founding import bootstrap_catalog
from topology.catalog.state_machine import CatalogState
from topology.placement.moves import is_assigned_to, wanted_replicas
from topology.settings.loader import load_settings
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

NODES = (("n1", "az-a"), ("n2", "az-b"), ("n3", "az-c"))
TEXT = "nodes:\n" + "".join(
    f"  - {{id: {node}, az: {az}, port: {7100 + number}, metrics_port: {7200 + number}}}\n"
    for number, (node, az) in enumerate(NODES)
)
TEXT += "routers:\n  - {id: r1, az: az-a, http_port: 8000, metrics_port: 7301}\n"
OK, REFUSED, CONFLICT = pb.CATALOG_OK, pb.CATALOG_REPLICAS_REFUSED, pb.CATALOG_CONFLICT
NOT_FOUND = pb.CATALOG_PARTITION_NOT_FOUND


@pytest.fixture
def state() -> CatalogState:
    """Five nodes: n4 shares az-c with n3, n5 shares az-b with n2; every partition is on n1, n2, n3."""
    catalog = bootstrap_catalog(load_settings(TEXT, "cluster.yaml"), "c-1")
    catalog.nodes.add(id="n4", az="az-c", address="127.0.0.1:7104")
    catalog.nodes.add(id="n5", az="az-b", address="127.0.0.1:7105")
    catalog_state = CatalogState()
    catalog_state.apply(pb.CatalogCommand(bootstrap=pb.Bootstrap(catalog=catalog)))
    return catalog_state


def move(state: CatalogState, *target: str, partition: int = 2, if_generation: int = 1) -> pb.CatalogResult:
    command = pb.MovePartition(partition=partition, target_replicas=target, if_generation=if_generation)
    return state.apply(pb.CatalogCommand(move_partition=command))


def report_replicas(state: CatalogState, *replicas: str, generation: int, partition: int = 2) -> pb.CatalogResult:
    command = pb.SetReplicas(partition=partition, replicas=replicas, generation=generation)
    return state.apply(pb.CatalogCommand(set_replicas=command))


def placement_of(state: CatalogState, partition: int = 2) -> tuple[Any, ...]:
    """The partition's replicas, target replicas and generation."""
    found = next(row for row in state.catalog.partitions if row.id == partition)
    return tuple(found.replicas), tuple(found.target_replicas), found.generation


def test_move_command_sets_the_target_replicas_and_changes_nothing_else(state: CatalogState) -> None:
    before = state.version
    assert move(state, "n4", "n1", "n2").outcome == OK
    assert placement_of(state) == (("n1", "n2", "n3"), ("n1", "n2", "n4"), 1), "in the order of the AZs"
    assert state.version == before + 1
    assert placement_of(state, partition=3) == (("n1", "n2", "n3"), (), 1)
    partition = next(row for row in state.catalog.partitions if row.id == 2)
    assert wanted_replicas(partition) == ("n1", "n2", "n4")
    assigned = [node for node in ("n1", "n2", "n3", "n4", "n5") if is_assigned_to(partition, node)]
    assert assigned == ["n1", "n2", "n3", "n4"]
    assert move(state, "n1", "n2", "n4").outcome == OK, "a retry succeeds"
    assert state.version == before + 1


@pytest.mark.parametrize(
    ("target", "fields", "outcome", "reason"),
    [
        pytest.param(("n1", "n2", "n4"), {"partition": 9}, NOT_FOUND, "no partition 9", id="an unknown partition"),
        pytest.param(("n1", "n2", "n9"), {}, REFUSED, "no node n9", id="an unknown node"),
        pytest.param(("n1", "n2"), {}, REFUSED, "3 different nodes", id="too few"),
        pytest.param((), {}, REFUSED, "not none", id="none"),
        pytest.param(("n1", "n2", "n3", "n4"), {}, REFUSED, "3 different nodes", id="too many"),
        pytest.param(("n1", "n2", "n2"), {}, REFUSED, "3 different nodes", id="one twice"),
        pytest.param(("n1", "n3", "n4"), {}, REFUSED, "same AZ: n1 in az-a, n3 in az-c", id="two in an AZ"),
        pytest.param(("n1", "n2", "n4"), {"if_generation": 2}, CONFLICT, "generation 1, not 2", id="wrong generation"),
    ],
)
def test_invalid_move_is_refused_with_its_reason(
    state: CatalogState, target: tuple[str, ...], fields: dict[str, int], outcome: int, reason: str
) -> None:
    before = state.snapshot()
    result = move(state, *target, **fields)
    assert result.outcome == outcome
    assert reason in result.reason
    assert state.snapshot() == before


def test_move_in_progress_can_be_cancelled_but_not_redirected(state: CatalogState) -> None:
    move(state, "n1", "n2", "n4")
    redirected = move(state, "n1", "n5", "n3")
    assert (redirected.outcome, redirected.reason) == (CONFLICT, "it is being moved to n1, n2, n4")
    assert move(state, "n1", "n2", "n3").outcome == OK
    assert placement_of(state) == (("n1", "n2", "n3"), (), 1)
    assert move(state, "n1", "n5", "n3").outcome == OK


def test_move_completes_when_all_replicas_are_on_their_target_nodes(state: CatalogState) -> None:
    move(state, "n1", "n5", "n4")
    assert report_replicas(state, "n4", "n1", "n2", generation=40).outcome == OK
    assert placement_of(state) == (("n1", "n2", "n4"), ("n1", "n5", "n4"), 40), "one of two replicas has moved"
    assert report_replicas(state, "n5", "n4", "n1", generation=60).outcome == OK
    assert placement_of(state) == (("n1", "n5", "n4"), (), 60)
    assert move(state, "n1", "n2", "n4", if_generation=40).outcome == CONFLICT
    assert move(state, "n1", "n2", "n4", if_generation=60).outcome == OK


def test_replica_move_that_completes_despite_cancellation_is_rolled_back(state: CatalogState) -> None:
    """The report of the last step was in flight when the catalog confirmed the cancellation."""
    move(state, "n1", "n2", "n4")
    assert move(state, "n1", "n2", "n3").outcome == OK
    assert report_replicas(state, "n1", "n2", "n4", generation=40).outcome == OK
    assert placement_of(state) == (("n1", "n2", "n4"), ("n1", "n2", "n3"), 40)
    assert report_replicas(state, "n1", "n2", "n3", generation=60).outcome == OK
    assert placement_of(state) == (("n1", "n2", "n3"), (), 60)


def test_stale_or_duplicate_membership_report_is_ignored(state: CatalogState) -> None:
    report_replicas(state, "n1", "n2", "n4", generation=60)
    before = state.snapshot()
    for generation in (1, 59, 60):
        assert report_replicas(state, "n1", "n2", "n3", generation=generation).outcome == OK
    assert state.snapshot() == before


def test_membership_version_advances_even_if_the_replica_set_is_unchanged(state: CatalogState) -> None:
    """The new generation shows that a learner that was added and removed in the meantime is permanently gone."""
    before = state.version
    assert report_replicas(state, "n1", "n2", "n3", generation=60).outcome == OK
    assert (placement_of(state), state.version) == ((("n1", "n2", "n3"), (), 60), before + 1)


@pytest.mark.parametrize("replicas", [(), ("n1", "n9", "n3"), ("n1", "n1", "n2")], ids=["none", "unknown", "twice"])
def test_update_with_an_invalid_replica_set_is_refused_and_changes_nothing(
    state: CatalogState, replicas: tuple[str, ...]
) -> None:
    before = state.snapshot()
    assert report_replicas(state, *replicas, generation=60).outcome == REFUSED
    assert report_replicas(state, "n1", "n2", "n4", generation=60, partition=9).outcome == NOT_FOUND
    assert state.snapshot() == before


def test_replacement_node_inherits_the_role_of_preferred_leader(state: CatalogState) -> None:
    preferred = {row.id: row.preferred_leader for row in state.catalog.partitions}
    partition = next(number for number, leader in preferred.items() if leader == "n3" and number)
    report_replicas(state, "n1", "n2", "n4", generation=60, partition=partition)
    led_by_n1 = next(number for number, leader in preferred.items() if leader == "n1" and number)
    report_replicas(state, "n1", "n2", "n4", generation=60, partition=led_by_n1)
    after = {row.id: row.preferred_leader for row in state.catalog.partitions}
    assert after == preferred | {partition: "n4"}


def test_move_continues_in_a_catalog_restored_from_a_snapshot(state: CatalogState) -> None:
    move(state, "n1", "n2", "n4")
    restored = CatalogState()
    restored.restore(state.snapshot())
    assert placement_of(restored) == placement_of(state)
    assert report_replicas(restored, "n1", "n2", "n4", generation=60).outcome == OK
    assert placement_of(restored) == (("n1", "n2", "n4"), (), 60)


def test_cluster_can_have_several_nodes_in_one_availability_zone() -> None:
    text = TEXT.replace("routers:", "  - {id: n4, az: az-c, port: 7104, metrics_port: 7204}\nrouters:")
    catalog = bootstrap_catalog(load_settings(text, "cluster.yaml"), "c-1")
    assert [node.id for node in catalog.nodes] == ["n1", "n2", "n3", "n4"]
    held = [node for partition in catalog.partitions for node in partition.replicas]
    assert {node: held.count(node) for node in ("n1", "n2", "n3", "n4")} == {"n1": 7, "n2": 7, "n3": 4, "n4": 3}
