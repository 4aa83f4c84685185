"""Requests and background jobs continue while a link stays cut, because they take a detour through another node."""

import math

import pytest
from table_builder import GlobalIndex, table_definition

from node.hosting.node_directory import store_nodes
from node.membership.joining import join
from node.monitoring.transaction_report import open_votes
from simulation.base.world import Violation
from simulation.cluster.machine import CLUSTER_ID
from topology.placement.nodes import held_by
from topology.settings.cluster import MembershipSettings
from wire import catalog_pb2

pytestmark = pytest.mark.simulation

INDEX = GlobalIndex("by-v", "v")
REPLACE_AFTER_S = 4


@pytest.fixture
def start(start_cluster):
    def start(machines=3):
        membership = MembershipSettings(replace_after_ms=1000 * REPLACE_AFTER_S)
        cluster = start_cluster(machines=machines, partitions=3, membership=membership)
        cluster.create_table("Notes", INDEX)
        return cluster

    return start


def detours_of(cluster, router_id):
    links = cluster.routers[router_id].process.core.dispatcher._links
    return {node_id: link.via for node_id, link in links.items() if link.via}


def test_index_updates_and_table_operations_continue_while_a_link_between_nodes_is_cut(start):
    cluster = start()
    assert cluster.leaders() == {0: "n1", 1: "n1", 2: "n2", 3: "n3"}
    cut_off = cluster.machines["n2"].process.host.group(1)
    last_index = cut_off.journal.last_index
    cluster.cut("n1", "n2")
    for number in range(60):
        cluster.request("PutItem", TableName="Notes", Item={"k": {"S": f"k{number}"}, "v": {"S": f"v{number}"}})
    cluster.poll_until(lambda: cluster.request("Scan", TableName="Notes", IndexName="by-v")["Count"] == 60)
    cluster.request("CreateTable", **table_definition("Later", "k", INDEX))
    cluster.poll_until(lambda: cluster.request("DescribeTable", TableName="Later")["Table"]["TableStatus"] == "ACTIVE")
    cluster.request("DeleteTable", TableName="Notes")
    cluster.poll_until(lambda: cluster.request("ListTables")["TableNames"] == ["Later"])
    cluster.run_for(2 * REPLACE_AFTER_S)
    assert not any(node.lost for node in cluster.newest_catalog().nodes)
    assert cut_off.journal.last_index == last_index


def test_abandoned_transaction_is_unlocked_despite_a_network_partition(start):
    cluster = start()
    items = [cluster.key_in(partition) for partition in (2, 3)]
    cluster.cut(cluster.leaders()[2], cluster.leaders()[3])

    def locked():
        return sum(len(list(open_votes(process.host))) for process in cluster.context.processes())

    transaction = {"TransactItems": [{"Put": {"TableName": "Notes", "Item": item}} for item in items]}
    cluster.spawn(cluster.clients.send("r1", "TransactWriteItems", transaction, 5.0))
    cluster.run_until(lambda: locked() == 2)
    cluster.routers["r1"].crash()
    cluster.poll_until(lambda: locked() == 0)
    for item in items:
        assert cluster.request("GetItem", TableName="Notes", Key=item, ConsistentRead=True)["Item"] == item


@pytest.mark.fast
@pytest.mark.parametrize("pair", [("r2", "n1"), ("n1", "r2")], ids=["requests lost", "responses lost"])
def test_writes_apply_exactly_once_when_rerouted_around_a_broken_link(start, pair):
    cluster = start()
    key, sums = cluster.key_in(1), []

    def increment():
        members = {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
        response = cluster.request("UpdateItem", TableName="Notes", Key=key, ReturnValues="UPDATED_NEW", **members)
        sums.append(int(response["Attributes"]["n"]["N"]))
        return detours_of(cluster, "r2")

    cluster.pipes.cut(*pair, math.inf)
    assert list(increment()) == ["n1"]
    cluster.pipes.heal_all()
    cluster.poll_until(lambda: not increment())
    assert sums == list(range(1, len(sums) + 1))
    assert cluster.leaders()[1] == "n1"


@pytest.mark.fast
def test_router_picks_another_relay_node_when_the_current_one_dies(start):
    cluster = start(machines=5)
    leader, key = cluster.leaders()[1], cluster.key_in(1)
    cluster.pipes.cut("r2", leader, math.inf)
    cluster.request("PutItem", TableName="Notes", Item=key)
    relay = detours_of(cluster, "r2")[leader]
    cluster.machines[relay].retire()
    cluster.request("PutItem", TableName="Notes", Item=key)
    assert detours_of(cluster, "r2")[leader] != relay


@pytest.mark.parametrize("relay", ["n1", "n2"])
def test_router_finds_the_only_working_relay_to_a_leader_during_a_single_request(start, relay):
    cluster = start(machines=5)
    assert cluster.placement[1] == ("n4", "n5", "n3")
    cluster.pipes.cut("r2", "n3", math.inf)
    for node_id in {"n1", "n2", "n4", "n5"} - {relay}:
        cluster.pipes.cut(node_id, "n3", math.inf)
    began_s = cluster.world.now
    cluster.request("PutItem", TableName="Notes", Item=cluster.key_in(1))
    assert detours_of(cluster, "r2") == {"n3": relay}
    assert cluster.world.now - began_s < 1.2


def test_router_stops_using_a_relay_once_the_destination_node_dies(start):
    cluster = start()
    cluster.pipes.cut("r2", "n1", math.inf)
    cluster.request("PutItem", TableName="Notes", Item=cluster.key_in(1))
    assert "n1" in detours_of(cluster, "r2")
    cluster.machines["n1"].retire()
    cluster.poll_until(lambda: not detours_of(cluster, "r2"))


def test_router_connects_to_a_node_whose_round_trip_exceeds_the_connect_timeout(start):
    cluster = start()
    for other in ("n2", "n3", "r2"):
        for link in (("n1", other), (other, "n1")):
            cluster.network.slow(*link, math.inf, 0.7)
    old = cluster.routers["r2"].process
    cluster.routers["r2"].crash()
    cluster.poll_until(lambda: cluster.routers["r2"].process not in (None, old))
    cluster.poll_until(lambda: "n1" in cluster.routers["r2"].process.core.dispatcher.state.live_nodes)


def test_replaced_data_directory_is_detected_despite_a_broken_peer_link(start):
    cluster = start()
    cluster.cut("n1", "n2")
    cluster.machines["n1"].process.directories.ids["n1"] += 1
    for number in range(20):
        cluster.request("PutItem", TableName="Notes", Item={"k": {"S": f"k{number}"}, "v": {"S": f"v{number}"}})
    with pytest.raises(Violation, match=r"n1 exited .* another data directory, which node n2 remembers"):
        cluster.run_for(10.0)


def test_router_does_not_reroute_through_another_node_when_a_node_pauses_briefly(start):
    cluster = start()
    cluster.machines["n1"].process.pause(0.45)
    cluster.spawn(cluster.clients.send("r2", "PutItem", {"TableName": "Notes", "Item": cluster.key_in(1)}, 5.0))
    cluster.world.run_until(cluster.world.now + 2.0, lambda: bool(detours_of(cluster, "r2")))
    assert detours_of(cluster, "r2") == {}


def test_lost_replica_is_replaced_despite_a_broken_link_to_the_metadata_leader(start):
    cluster = start(machines=5)
    assert (cluster.leaders()[0], cluster.leaders()[1], cluster.placement[1]) == ("n1", "n3", ("n4", "n5", "n3"))
    cluster.machines["n4"].retire()
    cluster.cut("n1", "n5")
    cluster.poll_until(lambda: 1 not in held_by(cluster.newest_catalog(), "n4"))


def test_node_joins_and_reports_while_its_link_to_the_catalog_leader_is_cut(start):
    cluster = start()
    assert cluster.leaders()[0] == "n1"
    # The simulated clients send the request to join on behalf of the new node.
    for link in (("clients", "n1"), ("n1", "clients")):
        cluster.pipes.cut(*link, math.inf)
    wanted = catalog_pb2.Node(az="az-b", address="127.0.0.1:7301", disk_id="new")
    seeds = [cluster.machines["n2"].address]
    layout = cluster.complete(join(wanted, CLUSTER_ID, seeds, cluster.pipes.open_channel(cluster.clients)))
    machine = cluster.add_machine(layout.nodes[-1], 1.0)
    store_nodes(machine.store, layout)
    machine.store.write_batch()
    machine.store.sync()
    cluster.cut("n1", "n4")
    machine.start()
    cluster.run_for(2 * REPLACE_AFTER_S)
    catalog = cluster.newest_catalog()
    assert not catalog.nodes[-1].lost
    assert machine.process.host.catalog.version == catalog.version
