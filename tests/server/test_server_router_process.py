"""The router process without nodes: startup, health, the admin port, shutdown and startup errors."""

import asyncio
import http.client
import re
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from server import router_main
from server.node_file import NodeFile
from testbed.harness.settings import free_http_port
from testbed.harness.waiting import wait_until
from wire import data_pb2, services
from wire.catalog_pb2 import Catalog, Node
from wire.http2.server import PipeServer

pytestmark = pytest.mark.integration

ROOT = Path(__file__).resolve().parents[2]
START_S = 30
# Positions of the router's ports in `free_ports`. The others are for the nodes.
HTTP, ADMIN = 0, 7


def free_ports(directory: Path) -> list[int]:
    """Ports outside the ephemeral range, which the kernel could assign elsewhere while the router starts."""
    first = free_http_port(directory, 8)
    return list(range(first, first + 8))


def write_settings(directory: Path, ports: list[int], *, operation_ms: int = 3000) -> Path:
    nodes = "\n".join(
        f"- {{id: n{number}, az: az-{number}, port: {ports[number]}, metrics_port: {ports[number + 3]}}}"
        for number in (1, 2, 3)
    )
    config = directory / "cluster.yaml"
    config.write_text(
        f"nodes:\n{nodes}\nrouters:\n- {{id: r1, az: az-1, http_port: {ports[HTTP]}, metrics_port: {ports[ADMIN]}}}\n"
        f"timeouts: {{operation_ms: {operation_ms}}}\n"
    )
    (directory / "cluster-id").write_text("some-cluster\n")
    return config


def command(config: Path) -> list[str]:
    return [sys.executable, "-m", "router", "--config", str(config), "--id", "r1"]


@contextmanager
def started_router(directory: Path, operation_ms: int) -> Iterator[tuple[subprocess.Popen[bytes], list[int]]]:
    ports = free_ports(directory)
    config = write_settings(directory, ports, operation_ms=operation_ms)
    with (directory / "log").open("wb") as log:
        process = subprocess.Popen(command(config), cwd=ROOT, stderr=log)
    try:
        deadline = time.monotonic() + START_S
        while True:
            try:
                socket.create_connection(("127.0.0.1", ports[HTTP]), timeout=1).close()
                break
            except OSError:
                assert process.poll() is None, (directory / "log").read_text()
                assert time.monotonic() < deadline, "the router did not begin to listen"
                time.sleep(0.05)
        yield process, ports
    finally:
        process.kill()
        process.wait()


@pytest.fixture
def operation_ms() -> int:
    return 1200


@pytest.fixture
def running(tmp_path: Path, operation_ms: int) -> Iterator[tuple[subprocess.Popen[bytes], list[int]]]:
    with started_router(tmp_path, operation_ms) as router:
        yield router


@pytest.fixture(scope="module")
def console_port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    """The admin port of a router that is shared by the tests that neither stop it nor count its requests."""
    with started_router(tmp_path_factory.mktemp("console"), operation_ms=1200) as (_, ports):
        yield ports[ADMIN]


@pytest.mark.slow
def test_router_without_nodes_is_unavailable_and_stops_cleanly(
    running: tuple[subprocess.Popen[bytes], list[int]],
) -> None:
    process, ports = running
    connection = http.client.HTTPConnection("127.0.0.1", ports[HTTP], timeout=10)
    connection.request("GET", "/")
    health = connection.getresponse()
    assert (health.status, health.read()[:11]) == (503, b"unavailable")
    headers = {"X-Amz-Target": "DynamoDB_20120810.DescribeTable"}
    connection.request("POST", "/", '{"TableName":"some"}', headers)
    response = connection.getresponse()
    assert response.status == 503
    assert b"ServiceUnavailable" in response.read()
    metrics = http.client.HTTPConnection("127.0.0.1", ports[ADMIN], timeout=10)
    metrics.request("GET", "/metrics")
    text = metrics.getresponse().read().decode()
    assert 'trizone_router_requests_total{error="ServiceUnavailable",operation="DescribeTable"} 1.0' in text
    assert 'trizone_router_stream_connected{node="n1"} 0.0' in text
    assert "trizone_router_catalog_reads_total 1.0" in text
    metrics.close()
    process.send_signal(signal.SIGTERM)
    assert process.wait(10) == 0
    connection.close()


def send(port: int, path: str, *, method: str = "GET", body: str = "", **headers: str) -> tuple[int, str]:
    """Send a request to the admin port. Underscores in header names stand for hyphens."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    try:
        connection.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


post = partial(send, method="POST")


def test_console_rejects_cross_site_requests(console_port: int) -> None:
    port = console_port
    status, page = send(port, "/")
    token = re.search(r'name="console-token" content="([^"]{32})"', page)
    assert status == 200
    assert token is not None
    scripts = re.findall(r'(?:src|href)="([^"#]+)"', page)
    assert {send(port, f"/{name}")[0] for name in scripts} == {200}
    # DNS rebinding: an attacker's name can resolve to this address, but the Host header still shows that name.
    assert send(port, "/", Host="evil.example:80")[0] == 421
    assert send(port, "/metrics", Host="evil.example:80")[0] == 200
    tables = "/api/dynamodb/ListTables"
    assert post(port, tables, body="{}")[0] == 403
    with_token = {"X_Trizone_Console": token[1]}
    assert post(port, tables, body="{}", Origin="http://evil.example", **with_token)[0] == 403
    status, response = post(port, tables, body="{}", **with_token)
    assert (status, "ServiceUnavailable" in response) == (503, True), "no node runs"
    assert post(port, tables, body="x" * 2_000_000, **with_token)[0] == 413
    no_token = '{"error":"the cluster\'s fault token is required"}'
    assert post(port, "/api/faults", body="{}", **with_token) == (401, no_token)
    assert post(port, "/api/transactions", body="{}")[0] == 403
    status, response = post(port, "/api/transactions", body="{}", **with_token)
    assert (status, "no connection" in response) == (200, True), "no node runs"
    guarded = ("/api/backups", "/api/schedules", "/api/regions", "/api/links", "/api/encryption", "/api/root-key")
    assert {post(port, path, body="{}")[0] for path in guarded} == {403}
    assert post(port, "/api/regions", **with_token)[0] == 200, "without global tables no node is queried"
    assert post(port, "/api/backups", **with_token)[0] == 200, "without jobs no node is queried"
    assert post(port, "/api/schedules", body='{"table": 1}', **with_token)[0] == 400
    assert token[1] in send(port, "/api/token")[1]
    assert send(port, "/api/token", Sec_Fetch_Site="cross-site")[0] == 403
    assert post(port, "/api/state", **with_token)[0] == 405
    assert send(port, "/../process.py")[0] == 404


def test_client_receives_the_403_response_even_while_still_uploading(console_port: int) -> None:
    # More than the buffers of both sockets hold.
    assert post(console_port, "/api/backups", body="x" * 20_000_000)[0] == 403


# Long enough to observe the request and send the signal, but shorter than the router's drain timeout.
@pytest.mark.slow
@pytest.mark.parametrize("operation_ms", [4000])
def test_request_in_flight_gets_a_response_before_the_router_stops(
    running: tuple[subprocess.Popen[bytes], list[int]],
) -> None:
    process, ports = running
    connection = http.client.HTTPConnection("127.0.0.1", ports[HTTP], timeout=10)
    headers = {"X-Amz-Target": "DynamoDB_20120810.DescribeTable"}
    connection.request("POST", "/", '{"TableName":"some"}', headers)
    # Wait until the router has the request. Otherwise the signal could overtake it.
    in_flight = "trizone_router_in_flight 1.0"
    wait_until(lambda: in_flight in send(ports[ADMIN], "/metrics")[1], timeout_s=10, what="the request to arrive")
    process.send_signal(signal.SIGTERM)
    response = connection.getresponse()
    assert (response.status, response.getheader("Connection")) == (503, "close")
    assert process.wait(10) == 0
    connection.close()


@pytest.mark.slow
def test_router_learns_the_nodes_from_a_seed_and_saves_them(tmp_path: Path) -> None:
    ports = free_ports(tmp_path)
    config, seed = write_settings(tmp_path, ports), f"127.0.0.1:{ports[4]}"
    layout = Catalog(version=9, nodes=[Node(id="n4", address=seed)])
    file = NodeFile(tmp_path / "state", "r1", "some-cluster")

    async def status(*_: object) -> data_pb2.NodeStatus:
        return data_pb2.NodeStatus(cluster_id="some-cluster", layout=layout)

    async def serve_until_saved() -> None:
        server = PipeServer()
        handlers = {services.ADMIN_STATUS: (data_pb2.StatusRequest.FromString, status)}
        server.add_generic_rpc_handlers(tuple(services.unary_handlers(handlers)))
        server.add_insecure_port(seed)
        await server.start()
        try:
            await asyncio.to_thread(wait_until, lambda: file.load().version, timeout_s=START_S, what="the saved nodes")
        finally:
            await server.stop(None)

    with subprocess.Popen([*command(config), "--join", seed, "--state", str(tmp_path / "state")], cwd=ROOT) as process:
        try:
            asyncio.run(serve_until_saved())
        finally:
            process.kill()
    assert file.load().nodes == layout.nodes


@pytest.mark.slow
def test_worker_process_starts_with_the_config_file_of_the_router(tmp_path: Path) -> None:
    config = write_settings(tmp_path, free_ports(tmp_path)).rename(tmp_path / "routers.yaml")
    worker = [sys.executable, "-m", "services", str(tmp_path), "r1", f"--config={config}"]
    # It stops at the end of its input.
    result = subprocess.run(worker, cwd=ROOT, input=b"", capture_output=True, timeout=START_S, check=False)
    assert result.returncode == 0, result.stderr.decode()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mistake", "text"),
    [
        ("unknown router", "no router with id 'r9'"),
        ("no cluster id", "cluster-id"),
        ("empty cluster id", "is empty"),
        ("bad settings", "cluster.yaml:1"),
        ("no settings", "No such file"),
    ],
)
def test_router_reports_why_it_cannot_start(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], mistake: str, text: str
) -> None:
    config = write_settings(tmp_path, free_ports(tmp_path))
    if mistake == "no cluster id":
        (tmp_path / "cluster-id").unlink()
    elif mistake == "empty cluster id":
        (tmp_path / "cluster-id").write_text("\n")
    elif mistake == "bad settings":
        config.write_text("nodez: []\n")
    elif mistake == "no settings":
        config.unlink()
    router_id = "r9" if mistake == "unknown router" else "r1"
    assert router_main.main(["--config", str(config), "--id", router_id]) == 1
    assert text in capsys.readouterr().err


@pytest.mark.slow
def test_router_fails_without_a_traceback_if_its_port_is_in_use(tmp_path: Path) -> None:
    ports = free_ports(tmp_path)
    config = write_settings(tmp_path, ports)
    with socket.create_server(("127.0.0.1", ports[HTTP])):
        result = subprocess.run(command(config), cwd=ROOT, capture_output=True, timeout=START_S, check=False)
    assert result.returncode == 1
    assert "router_failed" in result.stderr.decode()
    assert "Traceback" not in result.stderr.decode()
