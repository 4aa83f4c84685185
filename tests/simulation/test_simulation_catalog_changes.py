"""Routers and nodes receive the catalog's changes only, and catch up after they have missed some or got wrong ones."""

from copy import copy
from functools import partial

import pytest
from scripted_cluster import ScriptedCluster, kill
from table_builder import table_definition

from node.storage import keyspace
from services.reset import ResetRequest, reset
from simulation.base.loop import run_on
from simulation.cluster.router import REGION
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2 as pb
from wire.levels import FLOOR

pytestmark = pytest.mark.simulation

STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}


@pytest.fixture
def cluster(start_cluster):
    cluster = start_cluster(machines=4, partitions=3)
    create(cluster, "Old")
    cluster.settle()
    return cluster


def create(cluster, name):
    cluster.request("CreateTable", **table_definition(name, "k", StreamSpecification=STREAM))
    cluster.poll_until(lambda: (REGION, name) in router(cluster, "r2").copy.tables.active)


def router(cluster, router_id):
    return cluster.routers[router_id].process.core


def outsider(cluster):
    """The node that has no replica of the catalog."""
    return next(key for key, one in cluster.machines.items() if CATALOG_PARTITION not in one.process.host.replicas)


def with_lost_table(records):
    """Return the next version of a catalog, with a table that the catalog's group does not have."""
    lost = copy(records.whole())
    lost.version += 1
    lost.tables.add(table_id=999, name="Lost", region=REGION, state=pb.TABLE_ACTIVE, partition_key={"type": pb.KEY_S})
    return lost


def stored_records(state):
    pairs = state.scan(keyspace.CATALOG, keyspace.after(keyspace.CATALOG))
    return [pb.Catalog.FromString(value) for _, value in pairs]


def test_a_router_and_nodes_that_were_away_catch_up(cluster):
    away = outsider(cluster)
    for node_id in cluster.machines:
        cluster.pipes.cut("r1", node_id, 30.0)
        cluster.pipes.cut(node_id, "r1", 30.0)
    kill(cluster, away)
    create(cluster, "New")
    cluster.request("DeleteTable", TableName="Old")
    assert router(cluster, "r1").copy.tables.names(REGION) == ["Old"]
    cluster.machines[away].is_kept_down = False
    cluster.machines[away].start()
    cluster.settle()
    assert router(cluster, "r1").copy.tables.names(REGION) == ["New"]
    assert [one.status for one in router(cluster, "r1").copy.streams.values()] == ["DISABLED", "ENABLED"]


@pytest.mark.fast
def test_a_router_with_a_lost_change_asks_for_the_whole_catalog(cluster):
    core = router(cluster, "r1")
    core.dispatcher.catalog_received(with_lost_table(core.copy.records))
    create(cluster, "New")
    cluster.settle()
    assert core.copy.tables.names(REGION) == ["New", "Old"]


def test_a_strong_read_repairs_a_router_with_a_lost_change(cluster):
    core = router(cluster, "r2")
    core.dispatcher.catalog_received(with_lost_table(core.copy.records))
    for machine in cluster.machines.values():
        for session in [one for one in machine.process.host.sessions if one.router_id == "r2"]:
            del machine.process.host.sessions[session]
    body = table_definition("New", "k")
    assert cluster.complete(cluster.clients.send("r1", "CreateTable", body, 60.0)).is_ok
    assert cluster.request("DescribeTable", TableName="New")["Table"]["TableName"] == "New"
    assert core.copy.tables.names(REGION) == ["New", "Old"]


def test_a_node_with_a_lost_change_asks_for_the_whole_catalog(cluster):
    host = cluster.machines[outsider(cluster)].process.host
    host.take_remote_catalog(with_lost_table(host.catalog_records))
    cluster.poll_until(lambda: 999 not in host.catalog_records.tables.by_id)
    cluster.settle()
    assert router(cluster, "r1").copy.tables.names(REGION) == ["Old"]


@pytest.mark.fast
def test_a_table_is_stored_apart_from_the_others_and_survives_a_restart(cluster):
    create(cluster, "Gone")
    cluster.request("DeleteTable", TableName="Gone")
    cluster.settle()
    before = cluster.newest_catalog()
    state = cluster.machines[cluster.leaders()[CATALOG_PARTITION]].process.host.replicas[CATALOG_PARTITION].state
    stored = stored_records(state)
    assert [(len(one.tables), len(one.streams)) for one in stored] == [(0, 0), (1, 0), (0, 1), (0, 1)]
    for machine in cluster.machines.values():
        machine.crash(power_loss=False)
    cluster.settle()
    assert (cluster.newest_catalog().tables, cluster.newest_catalog().streams) == (before.tables, before.streams)


def claim_to_be_alone(cluster, router_id):
    """Give a router the state of one that was started without any other."""
    object.__setattr__(router(cluster, router_id).cluster.services, "is_lone_test_router", True)


def test_a_router_that_started_alone_takes_the_usual_steps_once_there_is_another(cluster):
    claim_to_be_alone(cluster, "r2")
    cluster.create_table("Plain")
    cluster.request("DeleteTable", TableName="Plain")
    assert not cluster.newest_catalog().retired_ids
    assert cluster.newest_catalog().cleanups == 0


def replace_table(cluster):
    cluster.request("DeleteTable", TableName="Plain")
    cluster.request("CreateTable", **table_definition("Plain", "k"))


def empty_table(cluster):
    table, asking = router(cluster, "r2").copy.tables.find(REGION, "Plain"), cluster.routers["r2"].process
    request = ResetRequest(keeps_backups=False, kept={table.table_id: table.revision}, has_one_router=True)
    cluster.complete(run_on(asking.loop, reset(asking.core.cluster, request, lambda: None)))


@pytest.mark.parametrize("change", [replace_table, empty_table])
def test_a_router_that_no_node_knows_of_loses_no_write_to_a_table_that_was_replaced(cluster, change):
    first, added = cluster.routers["r2"], cluster.routers["r1"]
    first.settings = first.settings.model_copy(update={"routers": (first.settings.router("r2"),), "durability": "os"})
    first.crash()
    cluster.poll_until(lambda: first.process is not None and first.process.core.copy.version)
    cluster.create_table("Plain")
    added.process.pause(60.0)
    for node_id in cluster.machines:
        # The nodes' keepalives get no response.
        cluster.pipes.reset("r1", node_id)
    cluster.run_for(9.0)
    assert {one.router_id for machine in cluster.machines.values() for one in machine.process.host.sessions} == {"r2"}
    # Dropping the rows of this table delays the next drop.
    cluster.request("CreateTable", **table_definition("Other", "k"))
    cluster.request("DeleteTable", TableName="Other")
    change(cluster)
    items = [cluster.key_in(partition) for partition in (1, 2, 3)]
    send = partial(cluster.clients.send, "r1", "PutItem")
    puts = [cluster.spawn(send({"TableName": "Plain", "Item": item}, 60.0)) for item in items]
    cluster.run_for(0.001)
    added.process.end_pause()
    cluster.run_until(lambda: all(put.done() for put in puts))
    assert all(put.result().is_ok for put in puts)
    assert cluster.request("Scan", TableName="Plain", ConsistentRead=True)["Count"] == len(items)


def test_a_reset_takes_the_usual_steps_if_its_caller_has_overlooked_a_router(cluster):
    claim_to_be_alone(cluster, "r2")
    request = ResetRequest(keeps_backups=False, has_one_router=True)
    asking = cluster.routers["r2"].process
    cluster.complete(run_on(asking.loop, reset(asking.core.cluster, request, lambda: None)))
    catalog = cluster.newest_catalog()
    assert (len(catalog.tables), list(catalog.retired_ids), catalog.cleanups) == (0, [], 0)


def test_the_only_router_replaces_a_table_in_two_commits_and_its_rows_are_dropped_later(cluster):
    cluster.routers["r1"].is_kept_down = True
    cluster.routers["r1"].crash()
    claim_to_be_alone(cluster, "r2")
    cluster.run_for(5.0)
    cluster.request("CreateTable", **table_definition("Plain", "k"))
    cluster.request("PutItem", TableName="Plain", Item={"k": {"S": "old"}})
    before = cluster.newest_catalog()
    cluster.request("DeleteTable", TableName="Plain")
    cluster.request("CreateTable", **table_definition("Plain", "k"))
    after = cluster.newest_catalog()
    assert after.version - after.cleanups == before.version - before.cleanups + 2
    assert cluster.request("Scan", TableName="Plain", ConsistentRead=True)["Items"] == []
    cluster.poll_until(lambda: cluster.newest_catalog().cleanups == 1)


def test_leader_raises_an_older_catalog_to_the_floor_and_stores_its_tables_apart():
    cluster = ScriptedCluster()
    cluster.founding.level = FLOOR - 1
    cluster.founding.tables.add(
        table_id=1, name="Old", region=REGION, state=pb.TABLE_ACTIVE, partition_key={"type": pb.KEY_S}
    )
    try:
        cluster.start()
        cluster.settle()
        state = cluster.machines[cluster.leaders()[CATALOG_PARTITION]].process.host.replicas[CATALOG_PARTITION].state
        assert cluster.newest_catalog().level == FLOOR
        assert [len(record.tables) for record in stored_records(state)] == [0, 1]
    finally:
        cluster.end()
