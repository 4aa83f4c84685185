"""`trizone init` and `trizone health`, the commands that containers use."""

import socket
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from refusals import refusal

from cli.init import init
from cli.status import health
from local.base.errors import CommandError
from local.clients.status_probe import query_routers
from local.data_dir.folder import ClusterFolder
from local.settings.config_file import DEFAULT_CONFIG, settings_to_start
from wire.router_health import RouterHealth

pytestmark = pytest.mark.unit

SETTINGS = """
nodes:
  - {id: n1, az: az-a, host: n1, listen_host: 0.0.0.0, port: 7101, metrics_port: 7201, data: /var/lib/trizone/nodes/n1}
  - {id: n2, az: az-b, host: n2, listen_host: 0.0.0.0, port: 7101, metrics_port: 7201, data: /var/lib/trizone/nodes/n2}
  - {id: n3, az: az-c, host: n3, listen_host: 0.0.0.0, port: 7101, metrics_port: 7201, data: /var/lib/trizone/nodes/n3}
routers:
  - {id: r1, az: az-a, http_host: r1, listen_host: 0.0.0.0, http_port: 8000, metrics_port: 7201}
partitions: {count: 6, replicas: 3}
"""
# For tests that connect: looking up the names would contact a name server. Nothing listens on these addresses.
UNREACHABLE = SETTINGS.replace("host: n", "host: 127.0.9.").replace("http_host: r1", "http_host: 127.0.9.9")


@pytest.fixture
def config(tmp_path: Path) -> Path:
    path = tmp_path / "cluster.yaml"
    path.write_text(SETTINGS)
    return path


def test_init_prepares_the_data_directory_without_starting_processes(tmp_path: Path, config: Path) -> None:
    init(config=config, data=tmp_path / "shared")
    folder = ClusterFolder(tmp_path / "shared")
    settings = folder.settings()
    assert len(folder.cluster_id()) == 36
    assert [node.address for node in settings.nodes] == ["n1:7101", "n2:7101", "n3:7101"]
    assert {(node.bind_host, node.port) for node in settings.nodes} == {("0.0.0.0", 7101)}
    assert settings.node("n2").data == "/var/lib/trizone/nodes/n2"
    assert list(folder.run_path.iterdir()) == []


def test_init_without_a_settings_file_writes_the_default_settings(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.chdir(tmp_path)
    built_in = settings_to_start(DEFAULT_CONFIG)
    init()
    assert [path.name for path in tmp_path.iterdir()] == ["cluster.yaml"]
    assert settings_to_start(DEFAULT_CONFIG) == built_in
    DEFAULT_CONFIG.write_text(SETTINGS)
    init()
    assert DEFAULT_CONFIG.read_text() == SETTINGS, "an existing file is kept"
    assert ClusterFolder(tmp_path / "data").settings().node("n1").host == "n1"


@pytest.mark.parametrize("options", [{"config": Path("mounted.yaml")}, {"data": Path("shared")}])
def test_init_fails_if_the_given_path_has_no_settings_file(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, options: dict[str, Path]
) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(CommandError, match=r"settings file .* not found"):
        init(**options)
    assert list(tmp_path.iterdir()) == []


def test_init_keeps_the_configured_ports_even_if_they_are_in_use(tmp_path: Path, config: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        config.write_text(SETTINGS.replace("http_port: 8000", f"http_port: {port}"))
        init(config=config, data=tmp_path / "shared")
    assert ClusterFolder(tmp_path / "shared").settings().routers[0].http_port == port


def test_second_init_keeps_the_cluster_id_and_applies_new_settings(tmp_path: Path, config: Path) -> None:
    init(config=config, data=tmp_path / "shared")
    first = ClusterFolder(tmp_path / "shared").cluster_id()
    config.write_text(SETTINGS + "durability: os\n")
    init(config=config, data=tmp_path / "shared")
    folder = ClusterFolder(tmp_path / "shared")
    assert folder.cluster_id() == first
    assert folder.settings().durability == "os"


def test_init_refuses_settings_that_conflict_with_existing_data(tmp_path: Path, config: Path) -> None:
    init(config=config, data=tmp_path / "shared")
    config.write_text(SETTINGS.replace("count: 6", "count: 7"))
    with pytest.raises(CommandError, match=r"partitions.count: was 6, now 7"):
        init(config=config, data=tmp_path / "shared")


class Healthy(BaseHTTPRequestHandler):
    """Responds like a healthy router."""

    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(RouterHealth(True).to_json())

    def log_message(self, format: str, *args: object) -> None:
        pass


def test_health_command_connects_to_the_listen_address_instead_of_the_host_name(tmp_path: Path, config: Path) -> None:
    with HTTPServer(("127.0.0.1", 0), Healthy) as server:
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True).start()
        # The router's host is unreachable, as in a container whose networks are cut off.
        config.write_text(UNREACHABLE.replace("http_port: 8000", f"http_port: {server.server_port}"))
        init(config=config, data=tmp_path / "shared")
        assert not query_routers(ClusterFolder(tmp_path / "shared").settings().routers)[0].ready
        health("r1", data=tmp_path / "shared")
        server.shutdown()


@pytest.mark.parametrize("name", ["n1", "r1"])
def test_health_fails_when_the_process_is_not_listening(tmp_path: Path, config: Path, name: str) -> None:
    free = []
    for _ in range(2):
        with socket.create_server(("127.0.0.1", 0)) as probe:
            free.append(probe.getsockname()[1])
    text = UNREACHABLE.replace("http_port: 8000", f"http_port: {free[0]}")
    config.write_text(text.replace("port: 7101", f"port: {free[1]}"))
    init(config=config, data=tmp_path / "shared")
    with pytest.raises(CommandError, match=f"{name} is unhealthy: no connection"):
        health(name, data=tmp_path / "shared")


def test_health_command_lists_valid_process_names_when_given_an_unknown_name(tmp_path: Path, config: Path) -> None:
    config.write_text(UNREACHABLE)
    init(config=config, data=tmp_path / "shared")
    assert refusal(health, "n9", data=tmp_path / "shared").error.hint == "use one of: n1, n2, n3, r1"
