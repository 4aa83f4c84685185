"""Routers and nodes receive the catalog's changes only, and catch up after they have missed some or got wrong ones."""

from __future__ import annotations

from copy import copy

import pytest
from scripted_cluster import kill
from table_builder import table_definition

from node.storage import keyspace
from simulation.cluster.router import REGION
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2 as pb

pytestmark = [pytest.mark.simulation, pytest.mark.fast]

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


def test_a_table_is_stored_apart_from_the_others_and_survives_a_restart(cluster):
    create(cluster, "Gone")
    cluster.request("DeleteTable", TableName="Gone")
    cluster.settle()
    before = cluster.newest_catalog()
    state = cluster.machines[cluster.leaders()[CATALOG_PARTITION]].process.host.replicas[CATALOG_PARTITION].state
    stored = [
        pb.Catalog.FromString(value) for _, value in state.scan(keyspace.CATALOG, keyspace.after(keyspace.CATALOG))
    ]
    assert [(len(one.tables), len(one.streams)) for one in stored] == [(0, 0), (1, 0), (0, 1), (0, 1)]
    for machine in cluster.machines.values():
        machine.crash(power_loss=False)
    cluster.settle()
    assert (cluster.newest_catalog().tables, cluster.newest_catalog().streams) == (before.tables, before.streams)
