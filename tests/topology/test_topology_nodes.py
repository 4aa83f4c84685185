"""The catalog's rules for adding, draining and removing nodes."""

import pytest
from changing_catalog import ChangingCatalog

from topology.placement import nodes
from wire import catalog_pb2 as pb
from wire.levels import MEMBERSHIP_LEVEL

pytestmark = pytest.mark.unit


def remove(cluster: ChangingCatalog, node_id: str) -> None:
    assert cluster.change(node_id, pb.REMOVE_NODE).outcome == pb.CATALOG_OK
    cluster.settle()
    assert cluster.change(node_id, pb.FORGET_NODE).outcome == pb.CATALOG_OK


def test_retried_join_adds_only_one_node() -> None:
    cluster = ChangingCatalog()
    first, second = cluster.add("a", disk_id="d"), cluster.add("a", disk_id="d")
    assert first == second
    assert (cluster.node_ids, cluster.state_of("n4")) == ({"n1", "n2", "n3", "n4"}, "joining")


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"id": "n2"}, "already has a node n2 with another data directory"),
        ({"id": "N 5"}, "must be 1 to 32 characters"),
        ({"az": ""}, "must be 1 to 32 characters"),
        ({"disk_id": ""}, "needs a disk id"),
        ({"address": "somewhere"}, "invalid address 'somewhere'"),
        ({"address": "host:65536"}, "invalid address"),
        ({"address": "0.0.0.0:7101"}, "cannot connect to 0.0.0.0:7101"),
    ],
)
def test_a_refused_join_changes_nothing(fields: dict[str, str], reason: str) -> None:
    cluster = ChangingCatalog()
    before = cluster.state.snapshot()
    result = cluster.add("a", **fields)
    assert result.outcome == pb.CATALOG_NODE_REFUSED
    assert reason in result.reason
    assert cluster.state.snapshot() == before


def test_a_loopback_address_is_refused_if_the_cluster_spans_machines() -> None:
    cluster = ChangingCatalog(host="192.0.2.1")
    assert cluster.add("a", address="[2001:db8::1]:7101").outcome == pb.CATALOG_OK
    assert "--host" in cluster.add("b").reason


def test_the_id_of_a_removed_node_is_never_used_again() -> None:
    cluster = ChangingCatalog("abca")
    remove(cluster, "n4")
    assert "was removed from the cluster" in cluster.add("a", id="n4").reason
    cluster.add("a")
    assert cluster.node_ids == {"n1", "n2", "n3", "n5"}
    assert cluster.change("n4", pb.REMOVE_NODE).outcome == pb.CATALOG_OK, "a retry succeeds"
    assert cluster.change("n4", pb.DRAIN_NODE).reason == "there is no node n4"


@pytest.mark.parametrize(("used", "expected"), [(["n1", "n9"], "n10"), (["east", "west", "north"], "n4")])
def test_generated_node_id_continues_the_numbering_of_existing_nodes(used: list[str], expected: str) -> None:
    assert nodes.next_id(used) == expected


@pytest.mark.parametrize("change", [pb.DRAIN_NODE, pb.REMOVE_NODE])
@pytest.mark.parametrize("other", [pb.DRAIN_NODE, pb.REMOVE_NODE, pb.MARK_NODE_LOST])
def test_last_serving_node_of_a_zone_cannot_be_drained_or_removed(change: pb.NodeChange, other: pb.NodeChange) -> None:
    cluster = ChangingCatalog("abca")
    assert "add a node in az-b first" in cluster.change("n2", change).reason
    assert cluster.change("n4", other).outcome == pb.CATALOG_OK
    assert "add a node in az-a first" in cluster.change("n1", change).reason
    assert cluster.state_of("n1") == "active"


def test_a_node_on_another_machine_cannot_join_nodes_with_loopback_addresses() -> None:
    assert "have loopback addresses" in ChangingCatalog().add("a", address="10.0.0.5:7101").reason


def test_last_node_in_an_az_can_be_removed_if_three_other_azs_remain() -> None:
    cluster = ChangingCatalog("abcd")
    remove(cluster, "n1")
    assert cluster.loads() == {"n2": 6, "n3": 6, "n4": 6}


def test_node_cannot_be_forgotten_until_it_is_both_empty_and_marked_for_removal() -> None:
    cluster = ChangingCatalog("abca")
    cluster.change("n1", pb.REMOVE_NODE)
    assert cluster.change("n1", pb.FORGET_NODE).outcome == pb.CATALOG_NODE_REFUSED
    cluster.change("n1", pb.DRAIN_NODE)
    cluster.settle()
    assert cluster.change("n1", pb.FORGET_NODE).outcome == pb.CATALOG_NODE_REFUSED
    assert cluster.state_of("n1") == "drained"


def test_late_node_activation_command_does_not_undo_a_drain() -> None:
    cluster = ChangingCatalog()
    cluster.add("a")
    cluster.change("n4", pb.DRAIN_NODE)
    cluster.change("n4", pb.ACTIVATE_NODE)
    assert cluster.state_of("n4") == "drained"


def test_no_replica_is_moved_to_a_draining_node() -> None:
    cluster = ChangingCatalog()
    cluster.add("a")
    cluster.change("n4", pb.DRAIN_NODE)
    assert cluster.move(1, "n4", "n2", "n3").reason == "node n4 is lost or being drained"


def test_moving_the_catalog_is_refused_when_the_log_of_an_older_release_is_replayed() -> None:
    old, new = ChangingCatalog("abca", level=MEMBERSHIP_LEVEL - 1), ChangingCatalog("abca")
    target = {"n1", "n4"} ^ set(new.catalog.partitions[0].replicas)
    assert old.move(0, *target).outcome == pb.CATALOG_REPLICAS_REFUSED
    assert new.move(0, *target).outcome == pb.CATALOG_OK
