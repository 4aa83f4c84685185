"""A node's pod joins the cluster when it is new, and leaves only when the API server reports a scale-down."""

import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from deploy.image import ROOT
from deploy.pod import API_ATTEMPTS, ApiServer, PodError, command_for

pytestmark = pytest.mark.unit

CONFIG = ROOT / "deploy" / "kubernetes" / "cluster.yaml"
DATA = "/var/lib/trizone/nodes/joined"


class MockApi(HTTPServer):
    """Sends `responses` in order and repeats the last one. Records the path and credentials of each request."""

    def __init__(self, account: Path) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.account = account
        self.responses: list[tuple[int, object]] = []
        self.requests: list[tuple[str, str]] = []

    def stop_command(self, pod: str) -> list[str]:
        return command_for(["stop", pod, "--config", str(CONFIG), "--api", self.url, "--account", str(self.account)])

    def replicas(self) -> int:
        return ApiServer(self.url, self.account, pause=lambda _: None).replicas_of("node-b")


class Handler(BaseHTTPRequestHandler):
    server: MockApi

    def do_GET(self) -> None:
        api = self.server
        api.requests.append((self.path, self.headers["Authorization"]))
        status, body = api.responses.pop(0) if len(api.responses) > 1 else api.responses[0]
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, format: str, *args: object) -> None:
        pass


@pytest.fixture
def api(tmp_path: Path) -> Iterator[MockApi]:
    (tmp_path / "namespace").write_text("shop")
    (tmp_path / "token").write_text("test-token\n")
    with MockApi(tmp_path) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.005,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


def scale(replicas: int) -> tuple[int, object]:
    return 200, {"kind": "Scale", "spec": {"replicas": replicas} if replicas else {}, "status": {"replicas": 3}}


def test_new_pod_joins_the_cluster_with_its_az_and_dns_name() -> None:
    assert " ".join(command_for(["start", "node-b-2", "--config", str(CONFIG)])[1:]) == (
        f"-m node --config {CONFIG} --data {DATA} --az az-b --host node-b-2.node --listen-host 0.0.0.0 --port 7101 "
        "--metrics-port 7201 --join node-a-0.node:7101 --join node-b-0.node:7101 --join node-c-0.node:7101"
    )


def test_pod_of_a_removed_initial_node_rejoins_as_a_new_node(tmp_path: Path) -> None:
    config = tmp_path / "cluster.yaml"
    config.write_text(CONFIG.read_text().replace("/var/lib/trizone/nodes", str(tmp_path)))
    (tmp_path / "node-b-0.removed").touch()
    command = " ".join(command_for(["start", "node-b-0", "--config", str(config)]))
    assert f"--data {tmp_path / 'joined'} --az az-b --host node-b-0.node" in command


def test_pod_listed_in_the_config_starts_as_a_founding_node(tmp_path: Path) -> None:
    config = tmp_path / "cluster.yaml"
    config.write_text(CONFIG.read_text().replace("node-b-0", "node-b-1"))
    assert command_for(["start", "node-b-1", "--config", str(config)])[-2:] == ["--id", "node-b-1"]


@pytest.mark.parametrize(("pod", "reason"), [("node", "not the name of a"), ("node-d-1", "has no node node-d-0")])
def test_pod_with_an_unrecognized_name_fails_to_start_with_the_reason(pod: str, reason: str) -> None:
    with pytest.raises(SystemExit, match=reason):
        command_for(["start", pod, "--config", str(CONFIG)])


@pytest.mark.parametrize("replicas", [1, 2])
def test_stop_hook_removes_the_node_from_the_cluster_after_a_scale_down(api: MockApi, replicas: int) -> None:
    api.responses = [scale(replicas)]
    assert api.stop_command("node-b-2") == ["trizone", "node", "remove", "--data", DATA]
    assert api.requests == [("/apis/apps/v1/namespaces/shop/statefulsets/node-b/scale", "Bearer test-token")]


@pytest.mark.parametrize(
    "response", [scale(3), scale(0), (404, {})], ids=["restarted or evicted", "scaled to zero", "StatefulSet deleted"]
)
def test_node_stays_a_cluster_member_when_its_pod_is_restarted_or_stopped(
    api: MockApi, response: tuple[int, object]
) -> None:
    api.responses = [response]
    assert api.stop_command("node-b-2") == []


def test_stopping_an_initial_cluster_node_does_not_query_the_kubernetes_api(api: MockApi) -> None:
    assert api.stop_command("node-b-0") == []
    assert api.requests == []


def test_failed_kubernetes_api_request_is_retried(api: MockApi) -> None:
    api.responses = [(503, {}), (429, {}), scale(2)]
    assert api.replicas() == 2


@pytest.mark.parametrize(
    ("response", "reason"), [((403, {"reason": "Forbidden"}), "HTTP 403.*Forbidden"), ((200, []), "not a Scale object")]
)
def test_stop_hook_fails_with_the_reason_when_it_cannot_read_the_replica_count(
    api: MockApi, response: tuple[int, object], reason: str
) -> None:
    api.responses = [response]
    with pytest.raises(PodError, match=f"{reason}.*remains a member"):
        api.replicas()
    assert len(api.requests) == API_ATTEMPTS
