"""A cluster is reported as healthy if and only if it accepts writes."""

import json
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from fault_rules import az_rules
from in_process_cli import run_on
from table_builder import create_table

from local.clients.faults import FaultClient, machine_rule
from local.clients.status_probe import NodeProbe, query_cluster, query_routers
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(240)]

TABLE = "things"


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    cluster = make_cluster(overrides={"partitions": {"count": 2}, "fault_injection": {"enabled": True}})
    create_table(cluster.dynamodb(), TABLE)
    return cluster


@pytest.fixture
def clients(cluster: LocalCluster) -> Iterator[dict[str, FaultClient]]:
    """A fault client for each node. Afterwards, faults are cleared and dead processes are restarted."""
    token = ClusterFolder(cluster.data).fault_token()
    with ExitStack() as opened:
        clients = {node.id: FaultClient(node.address, token) for node in cluster.settings.nodes}
        for client in clients.values():
            opened.callback(client.close)
        yield clients
        for name, client in clients.items():
            if name in cluster.supervisor.running():
                client.clear()
    for name in ("n1", "n2", "n3", "r1"):
        if name not in cluster.supervisor.running():
            cluster.start_process(name)
    cluster.wait_whole()
    assert_healthy(cluster)


def write(cluster: LocalCluster) -> None:
    cluster.dynamodb().put_item(TableName=TABLE, Item={"pk": {"S": "one"}})


def assert_healthy(cluster: LocalCluster) -> None:
    write(cluster)
    status = run_on(cluster, "status", "--json")
    assert (status.code, json.loads(status.out)["healthy"]) == (0, True)
    assert run_on(cluster, "health", "r1").out == "r1 is healthy\n"


def assert_unhealthy(cluster: LocalCluster, reason: str) -> None:
    """Clients cannot write, and both `trizone status` and `trizone health` report it."""
    status = run_on(cluster, "status")
    assert status.code == 1, status.out
    assert "0 of 1 routers serving" in status.out
    assert "clients cannot write" in status.out
    health = run_on(cluster, "health", "r1")
    assert (health.code, f"r1 is unhealthy: {reason}" in health.err) == (1, True), health.err
    with pytest.raises((ClientError, BotoCoreError)):
        write(cluster)


def test_unhealthy_when_the_az_of_the_only_router_is_isolated(
    cluster: LocalCluster, clients: dict[str, FaultClient]
) -> None:
    rules = az_rules(cluster.settings, "az-a", for_s=120)
    for name, client in clients.items():
        client.set(rules[name])
    assert_unhealthy(cluster, "cannot reach a majority")


@pytest.mark.usefixtures("clients")
def test_status_reports_a_leadership_transfer_that_waits_for_a_dead_node(cluster: LocalCluster) -> None:
    victim = cluster.layout().partitions[1].preferred_leader
    cluster.kill(victim)

    def waiting_jobs() -> set[tuple[str, int, str]]:
        jobs = json.loads(run_on(cluster, "status", "--json").out)["waiting_jobs"]
        return {(job["job"], job["partition"], job["node"]) for job in jobs}

    wait_until(lambda: ("hand-over", 1, victim) in waiting_jobs(), timeout_s=30, what="the hand-over is reported")
    assert f" while node {victim} is not responding" in run_on(cluster, "status").out


@pytest.mark.usefixtures("clients")
def test_unhealthy_when_two_of_three_nodes_are_paused(cluster: LocalCluster, measured: Callable[[str], None]) -> None:
    cluster.pause("n2")
    cluster.pause("n3")
    try:
        began_s = time.monotonic()
        nodes, _ = query_cluster(cluster.settings, cluster.cluster_id)
        measured(f"two nodes paused: the cluster's status took {time.monotonic() - began_s:.2f} s")
        assert {"n2", "n3"} <= {node.node_id for node in nodes if node.status is None}
        assert_unhealthy(cluster, "cannot reach a majority")
    finally:
        cluster.resume("n2")
        cluster.resume("n3")


def test_unhealthy_when_two_of_three_disks_are_full(cluster: LocalCluster, clients: dict[str, FaultClient]) -> None:
    records = {name: cluster.record(name) for name in ("n1", "n2")}
    for name in records:
        clients[name].set([machine_rule(for_s=120, disk_full=True)])
    with NodeProbe(cluster.settings.nodes, cluster.cluster_id) as probe:
        # No client has written yet, but a background write may already have stopped these nodes.
        is_disk_full = {node.node_id: node.status.disk_full for node in probe.query() if node.status is not None}
    assert is_disk_full.items() <= {"n1": True, "n2": True, "n3": False}.items()
    _, (router,) = query_cluster(cluster.settings, cluster.cluster_id)
    assert not router.takes_writes
    with pytest.raises((ClientError, BotoCoreError)):
        write(cluster)
    for name, record in records.items():
        assert cluster.exit_status(name, record) == 1
    assert_unhealthy(cluster, "cannot reach a majority")


@pytest.mark.usefixtures("clients")
def test_unhealthy_when_all_nodes_are_dead(cluster: LocalCluster) -> None:
    for name in ("n1", "n2", "n3"):
        cluster.kill(name)
    assert_unhealthy(cluster, "has no catalog yet, or cannot reach any node")


@pytest.mark.usefixtures("clients")
def test_unhealthy_when_all_routers_are_dead(cluster: LocalCluster) -> None:
    cluster.kill("r1")
    assert_unhealthy(cluster, "no connection")


def test_router_of_another_cluster_is_not_reported_as_serving(cluster: LocalCluster) -> None:
    (probed,) = query_routers(cluster.settings.routers, "another-cluster")
    assert not probed.takes_writes
    assert probed.reason == f"its address is in use by router r1 of cluster {cluster.cluster_id}"


@pytest.mark.usefixtures("clients")
def test_healthy_when_one_of_three_nodes_is_dead(cluster: LocalCluster) -> None:
    cluster.kill("n1")
    # Health is checked only after the elections.
    wait_until(lambda: cluster.status().is_led, timeout_s=20, what="the other nodes lead")
    assert_healthy(cluster)
