"""A cluster with TLS: role checks, renewal under load, nodes that join, and the messages for bad certificates."""

import json
import shutil
import socket
import ssl
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import grpc
import pytest
from certificate_files import issue, new_directory
from table_builder import create_table

from local.base.processes import module_command
from local.clients.request_faults import RequestFaults
from local.data_dir.folder import ClusterFolder
from local.security.authority import key_text, new_key
from local.security.certificates import Issuing, ensure_certificates, issue_link_client
from local.status.member_discovery import Surveyor
from runtime.files import write_atomically
from testbed.harness.cluster import LocalCluster
from testbed.harness.settings import HOST
from testbed.harness.waiting import wait_until
from wire import data_pb2, faults_pb2, regions_pb2, replication_pb2
from wire.http_client import HttpClient, HttpError
from wire.services import CHANNEL_OPTIONS, REGION_PIPE
from wire.tls import Certificates
from wire.tls_roles import ROLES

pytestmark = pytest.mark.cluster

TIMEOUT_S = 30
METHODS = [
    f"/{service.full_name}/{method.name}"
    for module in (data_pb2, replication_pb2, faults_pb2, regions_pb2)
    for service in module.DESCRIPTOR.services_by_name.values()
    for method in service.methods
]
# By method or service. This repeats the product's table on purpose, so that an accidental change fails the test.
ALLOWED = {
    "Peer": {"node"},
    "Control": {"node"},
    "Data": {"router"},
    "Relay/Router": {"router"},
    "Relay/Node": {"node"},
    "Regions": {"router"},
    "Faults": {"router", "operator"},
    "Admin": {"router", "operator"},
    "Admin/Status": {"node", "router", "operator"},
    "Admin/SetNode": {"node", "router", "operator"},
}


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    return make_cluster(secure="tls", overrides={"fault_injection": {"enabled": True}, "partitions": {"count": 1}})


@pytest.fixture(scope="module")
def directory(cluster: LocalCluster) -> Path:
    return Path(cluster.settings.security.certificates)


@pytest.fixture(scope="module")
def callers(directory: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path | None]:
    """By kind of caller, the directory with its certificate and key."""
    other = tmp_path_factory.mktemp("callers")
    return {
        **{role: directory / role for role in ROLES},
        "none": None,
        "unknown role": issue(directory, other, "admin").cert_file.parent,
        "expired": issue(directory, other, "router", expires_in_s=-60).cert_file.parent,
        "foreign": new_directory(other / "foreign") / "router",
        "link client": issue_link_client(directory, "acme", "billing"),
    }


def passes_the_role_check(channel: grpc.Channel, path: str) -> bool:
    """The request is not valid protobuf, which the server notices after the role check. So no handler runs."""
    call: Any = channel.stream_stream(path)(iter([b"\xff"]), timeout=TIMEOUT_S)
    if call.code() in (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAVAILABLE):
        return False
    assert "not valid protobuf" in call.details(), (path, call.code(), call.details())
    return True


def test_each_grpc_method_accepts_only_certificates_with_an_allowed_role(
    cluster: LocalCluster, directory: Path, callers: dict[str, Path | None]
) -> None:
    node, router = cluster.settings.nodes[0].address, cluster.settings.routers[0].grpc_address
    accepted: dict[str, set[str]] = {path: set() for path in METHODS}
    for name, home in {**callers, "plaintext": None}.items():
        pair = [(home / file).read_bytes() for file in ("tls.key", "tls.crt")] if home else []
        credentials = grpc.ssl_channel_credentials((directory / "ca.pem").read_bytes(), *pair)
        for address, paths in ((node, set(METHODS) - {REGION_PIPE}), (router, {REGION_PIPE})):
            with (
                grpc.insecure_channel(address, CHANNEL_OPTIONS)
                if name == "plaintext"
                else grpc.secure_channel(address, credentials, CHANNEL_OPTIONS)
            ) as channel:
                for path in paths:
                    accepted[path] |= {name} if passes_the_role_check(channel, path) else set()
    short = {path: path.removeprefix("/trizone.v1.") for path in METHODS}
    assert accepted == {path: ALLOWED.get(name) or ALLOWED[name.split("/")[0]] for path, name in short.items()}


def test_node_metrics_require_a_certificate_with_a_known_role(
    cluster: LocalCluster, directory: Path, callers: dict[str, Path | None]
) -> None:
    def is_served(home: Path | None) -> bool:
        context = ssl.create_default_context(cafile=directory / "ca.pem")
        # The default from Python 3.13 on.
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        if home:
            context.load_cert_chain(home / "tls.crt", home / "tls.key")
        url = f"https://{HOST}:{cluster.settings.nodes[0].metrics_port}"
        try:
            with closing(HttpClient(url, TIMEOUT_S, bytes_max=1 << 20, tls=context)) as client:
                return client.request("GET", "/metrics").status == 200
        except HttpError:
            return False

    assert {name for name, home in callers.items() if is_served(home)} == set(ROLES)


def served_certificates(cluster: LocalCluster, operator: Certificates) -> set[str]:
    """The certificates that the ports of all processes present now."""
    ports = [port for node in cluster.settings.nodes for port in (node.port, node.metrics_port)]
    for router in cluster.settings.routers:
        ports += [router.http_port, router.grpc_port, router.metrics_port]
    found = set()
    for port in ports:
        plain = socket.create_connection((HOST, port), TIMEOUT_S)
        with operator.client_context("h2").wrap_socket(plain, server_hostname=HOST) as connection:
            found.add(ssl.DER_cert_to_PEM_cert(connection.getpeercert(binary_form=True) or b""))
    return found


def test_certificates_are_renewed_under_load_without_a_failed_request(cluster: LocalCluster, directory: Path) -> None:
    dynamodb, operator, stop = cluster.dynamodb(), Certificates(directory, "operator"), threading.Event()
    create_table(dynamodb, "renewal", "pk N")
    written: list[int] = []

    def write() -> None:
        while not stop.is_set():
            # A new connection each time, so that handshakes overlap the changes of the files.
            with cluster.http() as connection:
                request = {"TableName": "renewal", "Item": {"pk": {"N": str(len(written))}}}
                written.append(connection.call("PutItem", request).status)

    def on_disk() -> set[str]:
        return {(directory / role / "tls.crt").read_text() for role in ("node", "router")}

    def after_more_writes() -> set[str]:
        wanted = len(written) + 10
        wait_until(lambda: len(written) >= wanted or writer.done(), timeout_s=TIMEOUT_S, what="ten more writes")
        return served_certificates(cluster, operator)

    with ThreadPoolExecutor() as pool, ExitStack() as stack:
        stack.callback(stop.set)
        writer, first = pool.submit(write), on_disk()
        assert after_more_writes() == first
        for role in ("node", "router"):
            write_atomically(directory / role / "tls.key", key_text(new_key()), 0o600)
        assert after_more_writes() == first
        ensure_certificates(cluster.settings, directory, Issuing(renews_all=True, replaces_keys=True))
        assert after_more_writes() == on_disk() != first
    writer.result()
    assert set(written) == {200}
    refusals = [event["reason"] for event in cluster.log_events("n1") if event["event"] == "certificate_not_reloaded"]
    assert "does not match the certificate" in refusals[0]


def test_status_names_an_expired_certificate(cluster: LocalCluster, directory: Path, tmp_path: Path) -> None:
    shutil.copytree(directory / "operator", tmp_path / "operator")
    issue(directory, directory, "operator", expires_in_s=-60)
    try:
        status = cluster.command("status", "--json")
    finally:
        shutil.copytree(tmp_path / "operator", directory / "operator", dirs_exist_ok=True)
    reported = json.loads(status.stdout)
    for process in (*reported["nodes"], *reported["routers"]):
        assert "operator/tls.crt expired on" in json.dumps(process)


def test_new_node_joins_only_with_a_certificate_from_the_trusted_authority(
    cluster: LocalCluster, directory: Path, tmp_path: Path
) -> None:
    with socket.create_server((HOST, 0)) as first, socket.create_server((HOST, 0)) as second:
        ports = f"--port={first.getsockname()[1]}", f"--metrics-port={second.getsockname()[1]}"
    options = f"--data={tmp_path / 'n4'}", f"--join={cluster.settings.nodes[0].address}", "--az=az-a", *ports
    command = module_command("node", *options, f"--certificates={tmp_path / 'mounted'}")

    new_directory(tmp_path / "mounted")
    refused = subprocess.run(command, capture_output=True, text=True, check=False, timeout=TIMEOUT_S)
    assert refused.returncode == 2
    assert "its certificate is signed by an authority that is not in the trust bundle" in refused.stderr

    shutil.rmtree(tmp_path / "mounted")
    shutil.copytree(directory / "node", tmp_path / "mounted/node")
    with subprocess.Popen(command, stdout=sys.stderr) as process, ExitStack() as stack:
        stack.callback(process.kill)

        def is_connected() -> bool:
            nodes = cluster.status().nodes
            return len(nodes) == 4 and all(len(node.peers) == 3 and node.routers == 1 for node in nodes)

        wait_until(is_connected, timeout_s=TIMEOUT_S, what="the new node is connected to all processes")
        # Commands on its machine use its certificate.
        assert len(Surveyor(ClusterFolder(tmp_path / "n4")).poll().statuses) == 4


def test_stale_read_fault_can_be_injected_over_tls(cluster: LocalCluster) -> None:
    client, key = cluster.dynamodb(), {"pk": {"S": "a"}}
    create_table(client, "held")
    with closing(RequestFaults(ClusterFolder(cluster.data))) as faults:
        faults.add({"kind": "stale-read"})
    client.put_item(TableName="held", Item=key)
    assert ["Item" in client.get_item(TableName="held", Key=key) for _ in range(2)] == [False, True]
    client.delete_table(TableName="held")
