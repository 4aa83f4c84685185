"""The ports of a cluster: IPv4 and IPv6, clients that use the wrong port, and a router that restarts."""

import gzip
import json
import socket
import threading
from collections.abc import Callable
from typing import Any

import boto3
import psutil
import pytest
import trizone
from botocore.config import Config
from refusals import refused

from runtime.listening import has_ipv6
from testbed.harness.clients import client_of
from testbed.harness.cluster import LocalCluster
from testbed.harness.http import HttpConnection
from testbed.harness.settings import HOST, ZONES

pytestmark = pytest.mark.cluster

needs_ipv6 = pytest.mark.skipif(not has_ipv6(), reason="this machine has no IPv6")


def ports(cluster: LocalCluster) -> list[int]:
    """Every port of every process."""
    settings = cluster.settings
    found = [port for router in settings.routers for port in (router.http_port, router.grpc_port, router.metrics_port)]
    return found + [port for node in settings.nodes for port in (node.port, node.metrics_port)]


def closed_ports(cluster: LocalCluster, host: str) -> list[int]:
    closed = []
    for port in ports(cluster):
        try:
            socket.create_connection((host, port), timeout=10).close()
        except OSError:
            closed.append(port)
    return closed


@needs_ipv6
def test_every_port_accepts_ipv4_and_ipv6_loopback_connections(shared_cluster: LocalCluster) -> None:
    assert {host: closed_ports(shared_cluster, host) for host in ("127.0.0.1", "::1")} == {"127.0.0.1": [], "::1": []}
    router = shared_cluster.settings.routers[0]
    with HttpConnection("::1", router.http_port) as connection:
        assert connection.call("ListTables", {}).status == 200
    with trizone.Client(f"[::1]:{router.grpc_port}") as db:
        assert isinstance(db.list_tables(), list)


@needs_ipv6
def test_wildcard_listen_host_accepts_ipv4_and_ipv6(make_cluster: Callable[..., LocalCluster]) -> None:
    listens = {"listen_host": "::"}
    nodes = [
        {"id": f"n{number}", "az": az, "host": HOST, "port": 1024 + number, "metrics_port": 1034 + number, **listens}
        for number, az in enumerate(ZONES, start=1)
    ]
    router = {"id": "r1", "az": ZONES[0], "http_host": HOST, "http_port": 1044, "metrics_port": 1045, **listens}
    cluster = make_cluster(overrides={"nodes": nodes, "routers": [router]})
    assert {host: closed_ports(cluster, host) for host in ("127.0.0.1", "::1")} == {"127.0.0.1": [], "::1": []}


def test_trizone_sdk_on_the_http_port_gets_an_error_naming_the_grpc_address(shared_cluster: LocalCluster) -> None:
    router = shared_cluster.settings.routers[0]
    with (
        trizone.Client(f"{HOST}:{router.http_port}", timeout_s=60) as db,
        # At its deadline, the client would report "no router is reachable" instead.
        pytest.raises(trizone.errors.NoRouter, match=r"^not the SDK address of a router") as raised,
    ):
        db.list_tables()
    assert router.grpc_address in str(raised.value)


def test_boto3_on_the_grpc_port_gets_an_error_naming_the_http_endpoint(shared_cluster: LocalCluster) -> None:
    router = shared_cluster.settings.routers[0]
    with refused("ValidationException", router.endpoint):
        client_of(f"http://{router.grpc_address}").put_item(TableName="any", Item={"pk": {"S": "x" * 300_000}})


@pytest.mark.skipif(not hasattr(psutil.Process, "rlimit"), reason="needs access to the limits of another process")
def test_processes_raise_their_open_file_limit(shared_cluster: LocalCluster) -> None:
    for name in ("r1", "n1"):
        soft, hard = psutil.Process(shared_cluster.pid(name)).rlimit(psutil.RLIMIT_NOFILE)
        assert soft >= min(hard, 8192), name


def test_requests_and_responses_may_be_gzip_compressed(
    shared_cluster: LocalCluster, new_table: Callable[..., str]
) -> None:
    table = new_table()
    item = {"pk": {"S": "packed"}, "text": {"S": "abc" * 30_000}}
    with shared_cluster.http() as connection:
        body = gzip.compress(json.dumps({"TableName": table, "Item": item}).encode())
        assert connection.call("PutItem", body, headers="Content-Encoding: gzip\r\n").status == 200
        read = {"TableName": table, "Key": {"pk": item["pk"]}, "ConsistentRead": True}
        compressed = connection.call("GetItem", read, headers="Accept-Encoding: gzip\r\n")
        assert compressed.headers["content-encoding"] == "gzip"
        assert json.loads(gzip.decompress(compressed.body))["Item"] == item
        plain = json.dumps({"TableName": table, "Item": {"pk": {"S": "plain"}}}).encode()
        assert connection.call("PutItem", plain, headers="Content-Encoding: gzip\r\n").status == 400
        assert connection.call("GetItem", {**read, "Key": {"pk": {"S": "plain"}}}).json == {}


def test_boto3_with_the_recommended_retry_setting_survives_a_router_restart(
    make_cluster: Callable[..., LocalCluster],
) -> None:
    """Uses the retry setting that docs/operations/operating.md recommends."""
    cluster = make_cluster()
    client: Any = boto3.client(
        "dynamodb",
        endpoint_url=cluster.endpoint(),
        region_name="us-east-1",
        aws_access_key_id="local",
        aws_secret_access_key="local",
        config=Config(retries={"total_max_attempts": 12}),
    )
    client.list_tables()
    cluster.terminate("r1")
    attempts: list[int] = []
    client.meta.events.register("before-send.*", lambda **_: attempts.append(1))
    has_failed = threading.Event()
    client.meta.events.register("needs-retry.*", lambda **_: has_failed.set())
    responses: list[Any] = []
    caller = threading.Thread(target=lambda: responses.append(client.list_tables()))
    caller.start()
    assert has_failed.wait(30)
    cluster.start_process("r1")
    caller.join()
    assert [response["TableNames"] for response in responses] == [[]]
    assert len(attempts) > 1
