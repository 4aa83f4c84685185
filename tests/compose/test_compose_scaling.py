"""Scaling the extra services adds and removes nodes, without a failed request and without losing data."""

import secrets
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from itertools import count
from pathlib import Path

import grpc
import pytest
from register_load import RegisterLoad

from chaos.clients.placement import keys_for_partitions
from deploy.docker import docker
from deploy.image import ensure_image
from deploy.project import EXTRA_SERVICES, SCALE_TIMEOUT_S, SETTINGS_FILE, Ports, Project
from scripts.compose.prove import PROJECT_PREFIX
from testbed.harness.clients import client_of, make_table
from testbed.harness.http import HttpConnection
from testbed.harness.settings import HOST, free_http_port
from testbed.harness.waiting import wait_until
from topology.placement import nodes
from wire import catalog_pb2, data_pb2
from wire.channels import BlockingChannel
from wire.router_health import fetch_health
from wire.services import ADMIN_STATUS

pytestmark = [pytest.mark.compose, pytest.mark.timeout(600)]

FOUNDERS = ("n1", "n2", "n3")
ROUTERS = ("r1", "r2")
TABLE = "things"
ITEMS = 200
PARTITIONS = 6
SETTLE_TIMEOUT_S = 180.0


@dataclass(frozen=True)
class Cluster:
    project: Project
    ports: Ports

    @property
    def address(self) -> tuple[str, int]:
        return HOST, self.ports.routers["r1"]

    def settled(self, size: int) -> catalog_pb2.Catalog:
        """Wait until the cluster has `size` active nodes that all hold replicas, and return its layout."""

        def layout_if_settled() -> catalog_pb2.Catalog | None:
            layout = status_at(self.ports.nodes["n2"]).layout
            ready = [
                node
                for node in layout.nodes
                if node.state == catalog_pb2.NODE_ACTIVE and nodes.held_by(layout, node.id)
            ]
            is_moving = any(partition.target_replicas for partition in layout.partitions)
            return layout if len(ready) == len(layout.nodes) == size and not is_moving else None

        wait_until(self.takes_writes, timeout_s=SETTLE_TIMEOUT_S, what="r1 can write to every partition")
        return wait_until(layout_if_settled, timeout_s=SETTLE_TIMEOUT_S, what=f"the cluster has {size} active nodes")

    def up(self, **extras: int) -> None:
        scales = [f"--scale=extra-{zone}={number}" for zone, number in extras.items()]
        self.project.compose("up", "--detach", "--no-build", *scales, *FOUNDERS, *ROUTERS, *EXTRA_SERVICES.values())

    def takes_writes(self) -> bool:
        health = fetch_health("r1", "", *self.address, 2.5)
        return health.serves and not health.reason

    def put_items(self, prefix: str) -> None:
        client = client_of("http://{}:{}".format(*self.address), retries=True)
        for number in range(ITEMS):
            client.put_item(TableName=TABLE, Item={"pk": {"S": f"{prefix}{number}"}})

    def count_items(self) -> int:
        client = client_of("http://{}:{}".format(*self.address), retries=True)
        return sum(
            page["Count"] for page in client.get_paginator("scan").paginate(TableName=TABLE, ConsistentRead=True)
        )


def status_at(port: int) -> data_pb2.NodeStatus:
    """Empty if the node does not respond."""
    with closing(BlockingChannel(f"{HOST}:{port}")) as channel:
        try:
            return channel.start(ADMIN_STATUS, data_pb2.StatusRequest(), data_pb2.NodeStatus, 2.0).result()
        except grpc.RpcError:
            return data_pb2.NodeStatus()


@pytest.fixture
def cluster(tmp_path: Path, measured: Callable[[str], None]) -> Iterator[Cluster]:
    """The founding nodes and the routers, with a table of ITEMS items."""
    groups = (FOUNDERS, ROUTERS, [f"{router}_console" for router in ROUTERS])
    free = count(free_http_port(tmp_path, sum(map(len, groups))))
    ports = Ports(*({name: next(free) for name in group} for group in groups))
    name = f"{PROJECT_PREFIX}{secrets.token_hex(4)}"
    started = Cluster(Project(name, image=ensure_image(measured), settings=SETTINGS_FILE, ports=ports), ports)
    try:
        started.project.up()
        started.settled(3)
        make_table(client_of("http://{}:{}".format(*started.address), retries=True), TABLE)
        started.put_items("early")
        yield started
    finally:
        started.project.remove()


def test_three_nodes_grow_to_six_and_back_without_a_failed_request(
    cluster: Cluster, measured: Callable[[str], None]
) -> None:
    keys = keys_for_partitions(PARTITIONS, 1)
    load = RegisterLoad(TABLE, cluster.address, keys, readers=1)
    with load.running():
        cluster.project.scale(dict.fromkeys(EXTRA_SERVICES, 1))
        added = {(node.az, node.address) for node in cluster.settled(6).nodes if node.id not in FOUNDERS}
        assert added == {(extra.az, extra.address) for extra in cluster.project.extra_nodes()}
        cluster.project.scale(dict.fromkeys(EXTRA_SERVICES, 0))
        assert sorted(cluster.settled(3).former_nodes) == ["n4", "n5", "n6"]
    with HttpConnection(*cluster.address) as http:
        load.check_final(http)
    report = load.report()
    measured(f"from three nodes to six and back: {report}")
    assert (report.violations, dict(report.failures)) == ((), {})
    assert all(load.acknowledged().values())
    assert cluster.count_items() == ITEMS + len(keys)


def test_no_item_is_lost_when_a_scaled_up_cluster_goes_through_compose_down_and_up(cluster: Cluster) -> None:
    project = cluster.project
    project.scale(dict.fromkeys(EXTRA_SERVICES, 1))
    cluster.settled(6)
    cluster.put_items("late")
    project.compose("down", timeout_s=SCALE_TIMEOUT_S)
    cluster.up(a=1)
    assert sorted(cluster.settled(4).former_nodes) == ["n4", "n5", "n6"]
    assert cluster.count_items() == 2 * ITEMS


def test_added_nodes_keep_their_data_when_their_containers_are_recreated(cluster: Cluster) -> None:
    project = cluster.project
    project.scale(dict.fromkeys(EXTRA_SERVICES, 1))
    layout = cluster.settled(6)
    assert any(not set(partition.replicas) & set(FOUNDERS) for partition in layout.partitions)
    project.compose("kill")
    project.compose("down")
    cluster.up(a=1, b=1, c=1)
    assert [node.id for node in cluster.settled(6).nodes] == [node.id for node in layout.nodes]
    assert cluster.count_items() == ITEMS

    # The only node that could take over is down, which must not hold up `stop` for its whole grace period.
    project.compose("kill", "n1")
    project.compose("stop", "extra-a", timeout_s=60)
    assert "no running node can take over" in project.log_text("extra-a-1")


def test_node_can_be_replaced_after_its_az_recovers_from_isolation(cluster: Cluster) -> None:
    project = cluster.project
    project.scale({"az-a": 1})
    cluster.settled(4)
    [extra] = project.extra_nodes()

    def wait_for_peers(*peers: str) -> None:
        wait_until(
            lambda: sorted(status_at(extra.port).connected_peers) == list(peers),
            timeout_s=60,
            what=f"the extra node is connected to {', '.join(peers)}",
        )

    zone = ["n1", "r1", extra.name]
    project.cut(zone)
    wait_for_peers("n1")
    project.join(zone)
    wait_for_peers(*FOUNDERS)
    docker("exec", project.container("r1"), "trizone", "node", "remove", "n1")
    project.compose("down", timeout_s=SCALE_TIMEOUT_S)
    cluster.up(a=1)
    assert [node.id for node in cluster.settled(3).nodes] == ["n2", "n3", "n4"]
    assert cluster.count_items() == ITEMS
