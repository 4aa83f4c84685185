"""The router as a process: starts without nodes, says it cannot serve, stops cleanly, explains why it cannot run."""

from __future__ import annotations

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


def free_ports(folder: Path) -> list[int]:
    """Not of the kernel's own range: it would give them to others while the router starts."""
    first = free_http_port(folder, 8)
    return list(range(first, first + 8))


def write_settings(folder: Path, ports: list[int], *, operation_ms: int = 3000) -> Path:
    nodes = "\n".join(
        f"- {{id: n{number}, az: az-{number}, port: {ports[number]}, metrics_port: {ports[number + 3]}}}"
        for number in (1, 2, 3)
    )
    config = folder / "cluster.yaml"
    config.write_text(
        f"nodes:\n{nodes}\nrouters:\n- {{id: r1, az: az-1, http_port: {ports[0]}, metrics_port: {ports[7]}}}\n"
        f"timeouts: {{operation_ms: {operation_ms}}}\n"
    )
    (folder / "cluster-id").write_text("some-cluster\n")
    return config


def command(config: Path) -> list[str]:
    return [sys.executable, "-m", "router", "--config", str(config), "--id", "r1"]


@contextmanager
def started_router(folder: Path, operation_ms: int) -> Iterator[tuple[subprocess.Popen[bytes], list[int]]]:
    ports = free_ports(folder)
    config = write_settings(folder, ports, operation_ms=operation_ms)
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen(command(config), cwd=ROOT, stderr=log)
    try:
        deadline = time.monotonic() + START_S
        while True:
            try:
                socket.create_connection(("127.0.0.1", ports[0]), timeout=1).close()
                break
            except OSError:
                assert process.poll() is None, (folder / "log").read_text()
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
        yield ports[7]


@pytest.mark.slow
def test_without_nodes_it_is_unhealthy_denies_nothing_and_stops_cleanly(
    running: tuple[subprocess.Popen[bytes], list[int]],
) -> None:
    process, ports = running
    connection = http.client.HTTPConnection("127.0.0.1", ports[0], timeout=10)
    connection.request("GET", "/")
    health = connection.getresponse()
    assert (health.status, health.read()[:11]) == (503, b"unavailable")
    headers = {"X-Amz-Target": "DynamoDB_20120810.DescribeTable"}
    connection.request("POST", "/", '{"TableName":"some"}', headers)
    answer = connection.getresponse()
    assert answer.status == 503
    assert b"ServiceUnavailable" in answer.read()
    metrics = http.client.HTTPConnection("127.0.0.1", ports[7], timeout=10)
    metrics.request("GET", "/metrics")
    text = metrics.getresponse().read().decode()
    assert 'trizone_router_requests_total{error="ServiceUnavailable",operation="DescribeTable"} 1.0' in text
    assert 'trizone_router_stream_connected{node="n1"} 0.0' in text
    assert "trizone_router_catalog_reads_total 1.0" in text
    metrics.close()
    process.send_signal(signal.SIGTERM)
    assert process.wait(10) == 0
    connection.close()


def ask(port: int, path: str, *, method: str = "GET", body: str = "", **headers: str) -> tuple[int, str]:
    """One request to the admin port; names of headers with _ for -."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    try:
        connection.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    finally:
        connection.close()


def test_the_console_answers_its_own_page_only(console_port: int) -> None:
    port = console_port
    status, page = ask(port, "/")
    token = re.search(r'name="console-token" content="([^"]{32})"', page)
    assert status == 200
    assert token is not None
    scripts = re.findall(r'(?:src|href)="([^"#]+)"', page)
    assert {ask(port, f"/{name}")[0] for name in scripts} == {200}
    # A name server that a stranger owns may say any address: his page reaches us under his name.
    assert ask(port, "/", Host="evil.example:80")[0] == 421
    assert ask(port, "/metrics", Host="evil.example:80")[0] == 200
    tables = "/api/dynamodb/ListTables"
    assert ask(port, tables, method="POST", body="{}")[0] == 403
    known = {"X_Trizone_Console": token[1]}
    assert ask(port, tables, method="POST", body="{}", Origin="http://evil.example", **known)[0] == 403
    status, answer = ask(port, tables, method="POST", body="{}", **known)
    assert (status, "ServiceUnavailable" in answer) == (503, True), "the service's own answer: no node runs"
    assert ask(port, tables, method="POST", body="x" * 2_000_000, **known)[0] == 413
    assert ask(port, "/api/faults", method="POST", body="{}", **known) == (
        401,
        '{"error":"the cluster\'s fault token is required"}',
    )
    assert ask(port, "/api/transactions", method="POST", body="{}")[0] == 403
    status, answer = ask(port, "/api/transactions", method="POST", body="{}", **known)
    assert (status, "no connection" in answer) == (200, True), "no node runs"
    guarded = ("/api/backups", "/api/schedules", "/api/regions", "/api/links", "/api/encryption", "/api/root-key")
    assert {ask(port, path, method="POST", body="{}")[0] for path in guarded} == {403}
    assert ask(port, "/api/regions", method="POST", **known)[0] == 200, "without global tables no node is asked"
    assert ask(port, "/api/backups", method="POST", **known)[0] == 200, "without jobs no node is asked"
    assert ask(port, "/api/schedules", method="POST", body='{"table": 1}', **known)[0] == 400
    assert token[1] in ask(port, "/api/token")[1]
    assert ask(port, "/api/token", Sec_Fetch_Site="cross-site")[0] == 403
    assert ask(port, "/api/state", method="POST", **known)[0] == 405
    assert ask(port, "/../process.py")[0] == 404


def test_a_refusal_of_the_console_reaches_a_client_that_is_still_sending(console_port: int) -> None:
    # More than the buffers of both sockets hold.
    assert ask(console_port, "/api/backups", method="POST", body="x" * 20_000_000)[0] == 403


# Time to see the request and to send the signal, and less than the router drains.
@pytest.mark.slow
@pytest.mark.parametrize("operation_ms", [4000])
def test_a_request_under_way_is_answered_before_it_stops(running: tuple[subprocess.Popen[bytes], list[int]]) -> None:
    process, ports = running
    connection = http.client.HTTPConnection("127.0.0.1", ports[0], timeout=10)
    headers = {"X-Amz-Target": "DynamoDB_20120810.DescribeTable"}
    connection.request("POST", "/", '{"TableName":"some"}', headers)
    # Its own metrics say that the router has it: a signal sent before that could overtake the request.
    wait_until(lambda: "trizone_router_in_flight 1.0" in ask(ports[7], "/metrics")[1], timeout_s=10, what="it has come")
    process.send_signal(signal.SIGTERM)
    answer = connection.getresponse()
    assert (answer.status, answer.getheader("Connection")) == (503, "close")
    assert process.wait(10) == 0
    connection.close()


@pytest.mark.slow
def test_it_learns_the_nodes_from_a_seed_and_remembers_them(tmp_path: Path) -> None:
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
def test_a_worker_reads_the_settings_file_of_its_router(tmp_path: Path) -> None:
    config = write_settings(tmp_path, free_ports(tmp_path)).rename(tmp_path / "routers.yaml")
    worker = [sys.executable, "-m", "services", str(tmp_path), "r1", f"--config={config}"]
    # It stops at the end of its input.
    done = subprocess.run(worker, cwd=ROOT, input=b"", capture_output=True, timeout=START_S, check=False)
    assert done.returncode == 0, done.stderr.decode()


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
def test_why_it_cannot_run(tmp_path: Path, capsys: pytest.CaptureFixture[str], mistake: str, text: str) -> None:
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
def test_it_fails_without_a_traceback_if_its_port_is_taken(tmp_path: Path) -> None:
    ports = free_ports(tmp_path)
    config = write_settings(tmp_path, ports)
    with socket.create_server(("127.0.0.1", ports[0])):
        done = subprocess.run(command(config), cwd=ROOT, capture_output=True, timeout=START_S, check=False)
    assert done.returncode == 1
    assert "router_failed" in done.stderr.decode()
    assert "Traceback" not in done.stderr.decode()
