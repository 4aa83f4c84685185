"""The support services in containers: the load balancer in front of the routers, Prometheus and Grafana."""

import json
import urllib.parse
import urllib.request
from functools import partial
from http import HTTPStatus
from typing import Any

import pytest
import trizone

from chaos.targets.compose import ComposeTarget
from deploy.docker import docker
from deploy.support import SupportImages
from scripts.generate_dashboards import OUTPUT
from testbed.harness.clients import client_of, make_table
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.compose, pytest.mark.timeout(300)]

TABLE = "through-one-port"


def has_router(endpoint: str) -> bool:
    """Whether the balancer forwards requests. It closes connections until its first health check has finished."""
    try:
        with urllib.request.urlopen(f"{endpoint}/majority", timeout=2) as response:
            return bool(response.status == HTTPStatus.OK)
    except OSError:
        return False


@pytest.fixture(scope="module")
def client(containers: ComposeTarget) -> Any:
    """A boto3 client of the balancer, with retries."""
    endpoint = "http://{}:{}".format(*containers.support_address("balancer"))
    wait_until(lambda: has_router(endpoint), timeout_s=20, what="the balancer has found a router")
    dynamodb = client_of(endpoint, retries=True)
    make_table(dynamodb, TABLE)
    return dynamodb


def put(client: Any, number: int) -> None:
    client.put_item(TableName=TABLE, Item={"pk": {"S": str(number)}, "v": {"N": str(number)}})


def test_boto3_reads_and_writes_through_the_balancer(client: Any) -> None:
    for number in range(20):
        put(client, number)
    read = client.get_item(TableName=TABLE, Key={"pk": {"S": "7"}}, ConsistentRead=True)
    assert read["Item"]["v"] == {"N": "7"}
    with pytest.raises(client.exceptions.ConditionalCheckFailedException):
        client.put_item(TableName=TABLE, Item={"pk": {"S": "7"}}, ConditionExpression="attribute_not_exists(pk)")
    assert len(client.scan(TableName=TABLE, ConsistentRead=True)["Items"]) == 20


def test_sdk_reads_and_writes_through_the_balancer(containers: ComposeTarget, client: Any) -> None:
    put(client, 7)
    with trizone.Client("{}:{}".format(*containers.support_address("grpc"))) as db:
        assert db.get_item(TABLE, {"pk": "7"}, consistent=True) == {"pk": "7", "v": 7}
        db.put_item(TABLE, {"pk": "sdk", "v": 1})
    assert client.get_item(TableName=TABLE, Key={"pk": {"S": "sdk"}}, ConsistentRead=True)["Item"]["v"] == {"N": "1"}


def test_the_console_of_a_router_opens(containers: ComposeTarget) -> None:
    with urllib.request.urlopen("http://{}:{}/".format(*containers.support_address("r1_console"))) as response:
        assert b"<html" in response.read().lower()


@pytest.mark.parametrize("router", ["r1", "r2"])
@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_balancer_keeps_serving_when_a_router_is_killed_or_paused(
    containers: ComposeTarget, client: Any, router: str, fault: str
) -> None:
    put(client, 1)
    if fault == "kill":
        containers.kill([router])
    else:
        containers.pause(router)
    try:
        # The pooled connection may close with the router. boto3 then opens a new one, which reaches the other router.
        for number in range(10):
            put(client, number)
    finally:
        if fault == "kill":
            containers.start_process(router)
        else:
            containers.resume(router)
    containers.wait_healthy(60)
    wait_until(lambda: servers_up(containers) == 2, timeout_s=30, what="the balancer uses both routers again")


def test_balancer_sends_no_clients_to_a_router_in_an_isolated_az(containers: ComposeTarget, client: Any) -> None:
    containers.cut_az("az-a")
    try:
        wait_until(lambda: servers_up(containers) == 1, timeout_s=30, what="the balancer has noticed")
        # Each client has its own connection. Through r1, its write would fail on every attempt. Through r2, one attempt
        # may fail if it was sent to n1 before the cut was detected.
        for number in range(6):
            new_client = client_of("http://{}:{}".format(*containers.support_address("balancer")), retries=True)
            put(new_client, number)
            new_client.close()
    finally:
        containers.join_az("az-a")
    containers.wait_healthy(60)


def servers_up(containers: ComposeTarget) -> float:
    """The number of routers that the balancer sends connections to, according to its metrics."""
    return value_of(containers, 'sum(haproxy_server_status{proxy="majority",state="UP"})')


def test_prometheus_scrapes_every_process_and_the_balancer(containers: ComposeTarget) -> None:
    wait_until(lambda: value_of(containers, "sum(up)") == 6, timeout_s=30, what="Prometheus scrapes all six targets")
    assert value_of(containers, "count(trizone_rocksdb_log_bytes)") == 3


def value_of(containers: ComposeTarget, query: str) -> float:
    host, port = containers.support_address("prometheus")
    with urllib.request.urlopen(f"http://{host}:{port}/api/v1/query?query={urllib.parse.quote(query)}") as response:
        found = json.load(response)["data"]["result"]
    return float(found[0]["value"][1]) if found else 0


def test_grafana_has_the_dashboards(containers: ComposeTarget, support: SupportImages) -> None:
    if reason := support.missing.get("grafana"):
        pytest.skip(f"there is no image of Grafana here: {reason}")
    host, port = containers.support_address("grafana")

    def titles() -> list[str]:
        try:
            with urllib.request.urlopen(f"http://{host}:{port}/api/search?tag=trizone") as response:
                return [found["title"] for found in json.load(response)]
        except OSError:
            return []

    wanted = sorted(json.loads(path.read_text())["title"] for path in OUTPUT.glob("*.json"))
    wait_until(lambda: sorted(titles()) == wanted, timeout_s=60, what="Grafana shows every dashboard")


def test_support_containers_are_healthy_and_unprivileged(containers: ComposeTarget, support: SupportImages) -> None:
    for service in support.images:
        container = containers.container(service)
        wait_until(partial(is_healthy, container), timeout_s=60, what=f"{service} is healthy")
        inspected = docker("inspect", "--format", "{{.HostConfig.CapDrop}} {{.HostConfig.ReadonlyRootfs}}", container)
        assert inspected.strip() == "[ALL] true"
        assert docker("exec", container, "id", "-u").strip() != "0"


def is_healthy(container: str) -> bool:
    return docker("inspect", "--format", "{{.State.Health.Status}}", container).strip() == "healthy"
