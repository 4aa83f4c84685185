"""The Compose profile `dax`: its services agree with the settings that it adds, and it is off by default."""

import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.dax import with_cache_nodes
from deploy.project import FILE, SETTINGS_FILE
from deploy.support import SupportImages
from scripts.compose.up import call
from topology.settings.dax import CacheNodeSettings
from topology.settings.loader import load_settings

pytestmark = pytest.mark.unit

SERVICES: dict[str, Any] = yaml.safe_load(re.sub(r"\$\{\w+:-([^}]*)\}", r"\1", FILE.read_text()))["services"]
OFF = {name: str(value or "") for name, value in SERVICES["init"]["environment"].items()}
ON = OFF | {"COMPOSE_PROFILES": "admin,dax"}
TEXT = SETTINGS_FILE.read_bytes()
SETTINGS = load_settings(with_cache_nodes(TEXT, ON), "cluster.yaml")
each_cache_node = pytest.mark.parametrize("node", SETTINGS.dax.nodes, ids=lambda node: node.id)


def run(service: str, environment: dict[str, str], programs: Path) -> subprocess.CompletedProcess[str]:
    """Run a service's command with programs that print their arguments."""
    for program in ("python", "trizone"):
        (programs / program).unlink(missing_ok=True)
        (programs / program).symlink_to("/bin/echo")
    arguments = [
        word.replace("$$", "$") for key in ("entrypoint", "command") for word in SERVICES[service].get(key, ())
    ]
    environment = environment | {"PATH": f"{programs}:/bin"}
    return subprocess.run(arguments, env=environment, capture_output=True, text=True, check=False)


def test_init_container_adds_cache_nodes_only_with_the_dax_compose_profile(tmp_path: Path) -> None:
    assert run("init", OFF, tmp_path).stdout == "init --config /etc/trizone/cluster.yaml\n"
    assert run("init", ON, tmp_path).stdout == "-m deploy.dax --config /etc/trizone/cluster.yaml\n"
    assert with_cache_nodes(TEXT, OFF) == TEXT


def test_cache_node_started_without_the_dax_compose_profile_explains_how_to_enable_it(tmp_path: Path) -> None:
    result = run("d1", OFF, tmp_path)
    assert (result.returncode, result.stdout) == (2, "")
    assert "COMPOSE_PROFILES=dax" in result.stderr


def test_adding_cache_nodes_to_the_config_keeps_existing_dax_settings() -> None:
    dax = load_settings(with_cache_nodes(TEXT + b"dax: {item_ttl_ms: 5}", ON), "cluster.yaml").dax
    assert (dax.nodes, dax.item_ttl_ms) == (SETTINGS.dax.nodes, 5)


@each_cache_node
def test_cache_node_is_published_at_its_advertised_address(node: CacheNodeSettings, tmp_path: Path) -> None:
    service = SERVICES[node.id]
    assert service["profiles"] == ["dax"]
    assert run(node.id, ON, tmp_path).stdout == f"-m dax --config data/cluster.yaml --id {node.id} --state nodes\n"
    assert service["ports"] == [f"{node.client_address}:{node.port}"]
    assert f"/dev/tcp/127.0.0.1/{node.metrics_port} " in service["healthcheck"]["test"][-1]
    assert int(service["stop_grace_period"].removesuffix("s")) * 1000 > SETTINGS.timeouts.drain_ms


@each_cache_node
def test_cache_node_joins_the_same_networks_as_the_storage_node_in_its_az(node: CacheNodeSettings) -> None:
    [neighbor] = [other for other in SETTINGS.nodes if other.az == node.az]
    expected = yaml.safe_dump(SERVICES[neighbor.id]["networks"]).replace(neighbor.host, node.host)
    assert SERVICES[node.id]["networks"] == yaml.safe_load(expected)


def test_prometheus_discovers_the_cache_nodes() -> None:
    jobs = yaml.safe_load((FILE.parent / "monitoring" / "prometheus.yml").read_text())["scrape_configs"]
    [discovery] = next(job for job in jobs if job["job_name"] == "dax")["dns_sd_configs"]
    found = [(name, discovery["port"]) for name in discovery["names"]]
    assert found == [(node.host, node.metrics_port) for node in SETTINGS.dax.nodes]


@pytest.mark.parametrize(("options", "profiles"), [(["--dax"], ""), ([], "dax")])
def test_make_up_compose_with_dax_enables_the_dax_compose_profile(options: list[str], profiles: str) -> None:
    command, environment = call(["docker-compose"], options, "image", SupportImages({}, {}), profiles)
    assert {"d1", "d2", "d3"} <= set(command)
    assert "--dax" not in command
    assert environment["COMPOSE_PROFILES"] == "dax"
