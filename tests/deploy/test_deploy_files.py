"""The files of a deployment agree with each other and with the source tree."""

from __future__ import annotations

import re
import subprocess
import tomllib
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
import yaml

from cli import init
from deploy.dax import ZONES as CACHE_NODES
from deploy.image import ROOT, source_digest, source_files
from deploy.project import EXTRA_SERVICES, FILE, INBOUND_PREFIX, SETTINGS_FILE, Ports
from deploy.support import SupportImages, published_image
from local.data_dir.folder import ClusterFolder
from runtime import root_key, volumes
from scripts.compose.up import WITHOUT_BALANCER, call
from topology.settings.cluster import load_settings

pytestmark = pytest.mark.unit

COMPOSE: dict[str, Any] = yaml.safe_load(FILE.read_text())
SERVICES: dict[str, Any] = COMPOSE["services"]
PORTS_INSIDE = {"balancer": 8000, "prometheus": 9090, "grafana": 3000}
SETTINGS = load_settings(SETTINGS_FILE.read_text(), "cluster.yaml")
MEMBERS = sorted(SETTINGS.zones)
BESIDE = list(PORTS_INSIDE)
EXTRAS = list(EXTRA_SERVICES.values())
ZONES = {**SETTINGS.zones, **{service: az for az, service in EXTRA_SERVICES.items()}}


def test_there_is_a_service_for_every_process_and_for_what_stands_beside() -> None:
    assert sorted(SERVICES) == sorted([*MEMBERS, *EXTRAS, *CACHE_NODES, "init", *BESIDE])


@pytest.mark.parametrize("name", MEMBERS)
def test_a_service_starts_and_asks_the_process_of_its_name(name: str) -> None:
    service = SERVICES[name]
    module = "router" if name.startswith("r") else "node"
    state = ["--state", "nodes"] if module == "router" else []
    assert service["command"] == ["python", "-m", module, "--config", "data/cluster.yaml", "--id", name, *state]
    assert any(volume.endswith(":/var/lib/trizone/nodes") for volume in service["volumes"])
    port = SETTINGS.router(name).http_port if module == "router" else SETTINGS.node(name).metrics_port
    assert f"/dev/tcp/127.0.0.1/{port} " in service["healthcheck"]["test"][-1]


def test_containers_are_many_machines_to_init_and_leaders_are_spread(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(init, "usable_cores", lambda: 1)
    init.init(config=SETTINGS_FILE, data=tmp_path / "shared")
    made = ClusterFolder(tmp_path / "shared").settings()
    assert made.partitions.leaders == "spread"
    # compose.yaml, the balancer and Prometheus know the ports of the file: `init` must not choose others.
    assert made.nodes == SETTINGS.nodes
    assert made.routers == SETTINGS.routers


@pytest.mark.parametrize("name", [*MEMBERS, *EXTRAS, *CACHE_NODES, "init", *BESIDE])
def test_every_container_is_confined(name: str) -> None:
    service = SERVICES[name]
    assert service["read_only"] is True
    assert service["cap_drop"] == ["ALL"]
    assert service["security_opt"] == ["no-new-privileges:true"]
    assert "privileged" not in service


def test_a_machine_with_one_core_may_start_every_container() -> None:
    # An engine refuses a container that may use more cores than there are; 0 is no limit.
    usual = [re.fullmatch(r"\$\{\w+:-(.+)\}", service["cpus"]) for service in SERVICES.values() if "cpus" in service]
    assert len(usual) == len([*MEMBERS, *EXTRAS, *CACHE_NODES, *BESIDE])
    assert all(found is not None and float(found[1]) <= 1 for found in usual)


def test_the_image_keeps_all_of_boto3_for_functions() -> None:
    lines = (ROOT / "deploy" / "Dockerfile").read_text().splitlines()
    assert [line for line in lines if "boto" in line and not line.startswith("#")] == []


def test_what_has_no_image_is_left_out_and_the_rest_is_started_with_those_found() -> None:
    support = SupportImages({"balancer": "own:1"}, {"grafana": "no registry"})
    command, environment = call(("docker-compose",), ["--detach"], "trizone:abc", support)
    assert command[:5] == ["docker-compose", "--file", str(FILE), "up", "--no-build"]
    assert command[5:] == ["--detach", *(name for name in SERVICES if name not in ("grafana", *CACHE_NODES))]
    assert environment == {"TRIZONE_IMAGE": "trizone:abc", "TRIZONE_BALANCER_IMAGE": "own:1"}
    assert all(f"${{{name}:-" in FILE.read_text() for name in environment)


def test_without_a_balancer_a_router_answers_at_its_ports() -> None:
    command, _ = call(("docker-compose",), [], "trizone:abc", SupportImages({}, dict.fromkeys(BESIDE, "no registry")))
    assert command[1:6] == ["--file", str(FILE), "--file", str(WITHOUT_BALANCER), "up"]
    instead = yaml.safe_load(WITHOUT_BALANCER.read_text())["services"]
    assert instead == {"r1": {"ports": SERVICES["balancer"]["ports"]}}


@pytest.mark.parametrize("name", BESIDE)
def test_what_stands_beside_is_limited_checked_and_nobody_special(name: str) -> None:
    service = SERVICES[name]
    assert {"mem_limit", "cpus", "pids_limit", "healthcheck"} <= service.keys()
    assert not service["user"].startswith("0")
    assert ":" in published_image(name), "a version, not whatever is newest"
    for volume in service["volumes"]:
        source = volume.split(":")[0]
        assert (FILE.parent / source).exists() if source.startswith(".") else source in COMPOSE["volumes"]


def test_the_balancer_knows_every_router_by_its_name_and_port() -> None:
    text = (FILE.parent / "haproxy.cfg").read_text()
    servers = re.findall(r"^ +server (\S+) (\S+) check$", text, re.MULTILINE)
    # In both backends.
    assert servers == 2 * [(router.id, f"{router.http_host}:{router.http_port}") for router in SETTINGS.routers]
    followed = re.findall(r"^ +server (\S+) (\S+) track majority/(\S+)$", text, re.MULTILINE)
    assert followed == [(one.id, f"{one.http_host}:{one.grpc_port}", one.id) for one in SETTINGS.routers]
    # It reaches them inside their AZ: a router that is cut off is no way into its AZ, but answers for itself.
    assert SERVICES["balancer"]["networks"].keys() == {router.az for router in SETTINGS.routers}


@pytest.mark.parametrize("name", MEMBERS)
def test_limits_and_time_to_drain(name: str) -> None:
    service = SERVICES[name]
    assert {"mem_limit", "cpus", "pids_limit", "ulimits"} <= service.keys()
    assert int(service["stop_grace_period"].removesuffix("s")) * 1000 > SETTINGS.timeouts.drain_ms


@pytest.mark.parametrize("name", [node.id for node in SETTINGS.nodes])
def test_a_node_keeps_its_data_on_its_own_volume(name: str) -> None:
    assert f"{name}:/var/lib/trizone/nodes" in SERVICES[name]["volumes"]
    assert SETTINGS.node(name).data.startswith("/var/lib/trizone/nodes/")
    assert COMPOSE["volumes"].keys() == {
        "cluster",
        "archive",
        "buckets",
        "keys",
        "routers",
        *EXTRAS,
        "prometheus",
        "grafana",
        *(node.id for node in SETTINGS.nodes),
    }


@pytest.mark.parametrize("name", [*MEMBERS, *EXTRAS])
def test_all_processes_share_the_root_key_and_only_routers_can_write_it(name: str) -> None:
    dockerfile = (ROOT / "deploy" / "Dockerfile").read_text()
    [directory] = re.findall(rf"{root_key.VARIABLE}=(\S+)/root.key {volumes.VARIABLE}=1", dockerfile)
    # A new volume gets the owner and mode of the image's directory.
    assert f"--owner trizone --group trizone --mode 700 {directory}\n" in dockerfile
    assert f"${{TRIZONE_KEYS:-keys}}:{directory}{'' if name.startswith('r') else ':ro'}" in SERVICES[name]["volumes"]


@pytest.mark.parametrize("name", MEMBERS)
def test_ports_of_this_machine_can_be_chosen(name: str) -> None:
    variable = next(iter(Ports({name: 1}, {}).environment()))
    inside = 8000 if name.startswith("r") else 7101
    assert any(re.fullmatch(rf".*:\$\{{{variable}:-\d+\}}:{inside}", port) for port in SERVICES[name]["ports"])
    if name.startswith("r"):
        variable = next(iter(Ports({}, {}, {f"{name}_console": 1}).environment()))
        wanted = SETTINGS.router(name).metrics_port
        assert any(re.fullmatch(rf"127.*:\$\{{{variable}:-\d+\}}:{wanted}", port) for port in SERVICES[name]["ports"])


@pytest.mark.parametrize("name", BESIDE)
def test_so_can_those_of_what_stands_beside(name: str) -> None:
    inside = {name: PORTS_INSIDE[name]} | ({"grpc": SETTINGS.routers[0].grpc_port} if name == "balancer" else {})
    for (variable, _), port, wanted in zip(
        Ports({}, {}, inside).environment().items(), SERVICES[name]["ports"], inside.values(), strict=True
    ):
        assert re.fullmatch(rf".*:\$\{{{variable}:-\d+\}}:{wanted}", port)


def ways(source: str, target: str) -> list[str]:
    """The networks on which `source` finds `target` under the host name of its settings."""
    host = next(node.host for node in SETTINGS.nodes if node.id == target)
    joined, offered = SERVICES[source]["networks"], SERVICES[target]["networks"]
    return [name for name in joined if name in offered and host in offered[name].get("aliases", ())]


@pytest.mark.parametrize("target", [node.id for node in SETTINGS.nodes])
@pytest.mark.parametrize("source", [*MEMBERS, *EXTRAS])
def test_there_is_one_way_from_each_process_to_each_node_and_a_cut_az_closes_it(source: str, target: str) -> None:
    if source == target:
        return
    found = ways(source, target)
    # Two ways would be two addresses: a stream could go by one that is to be cut, or survive on one that is not.
    assert len(found) == 1, found
    crosses = ZONES[source] != SETTINGS.zones[target]
    assert found[0].startswith(INBOUND_PREFIX) == crosses
    assert COMPOSE["networks"][found[0]].get("internal", False) == crosses


@pytest.mark.parametrize(("az", "name"), EXTRA_SERVICES.items())
def test_an_extra_node_joins_its_az_and_keeps_its_data_in_a_named_volume(az: str, name: str, tmp_path: Path) -> None:
    service = SERVICES[name]
    assert service["scale"].endswith(":-0}")
    (tmp_path / "python").symlink_to("/bin/echo")
    shell = [word.replace("$$", "$") for word in service["command"]]
    environment = {**service["environment"], "PATH": f"{tmp_path}:/bin"}
    words = subprocess.run(shell, env=environment, capture_output=True, text=True, check=True).stdout.split()
    options = set(pairwise(words))
    assert {("--az", az), ("deploy.extra", "nodes"), *(("--join", node.address) for node in SETTINGS.nodes)} <= options
    assert "--id" not in words
    # Containers of one service must not share a name or a published port.
    assert "hostname" not in service
    assert service["ports"] == ["127.0.0.1::7101"]
    assert f"{name}:/var/lib/trizone/nodes" in service["volumes"]


@pytest.mark.parametrize("name", EXTRAS)
def test_founders_stop_after_extra_nodes_and_need_not_be_healthy(name: str) -> None:
    assert all(SERVICES[name]["depends_on"][node.id] == {"condition": "service_started"} for node in SETTINGS.nodes)


@pytest.mark.parametrize(("az", "name"), EXTRA_SERVICES.items())
def test_every_process_reaches_an_extra_node_and_only_its_own_az_does_during_a_cut(az: str, name: str) -> None:
    own = SERVICES[name]["networks"].keys()
    for other, zone in ZONES.items():
        shared = own & SERVICES[other]["networks"].keys()
        assert shared, other
        assert any(not network.startswith(INBOUND_PREFIX) for network in shared) == (zone == az), other
    assert az in own & SERVICES["prometheus"]["networks"].keys()


def test_prometheus_discovers_the_extra_nodes() -> None:
    jobs = yaml.safe_load((FILE.parent / "monitoring" / "prometheus.yml").read_text())["scrape_configs"]
    [discovery] = next(job for job in jobs if job["job_name"] == "nodes")["dns_sd_configs"]
    assert (discovery["names"], discovery["port"]) == (EXTRAS, SETTINGS.nodes[0].metrics_port)


def test_the_image_is_built_from_all_packages_and_ignores_the_rest() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    packages = project["tool"]["hatch"]["build"]["targets"]["wheel"]["only-include"]
    lines = (ROOT / ".dockerignore").read_text().splitlines()
    shown = {line.removeprefix("!") for line in lines if line.startswith("!")}
    assert shown == {*packages, "scripts", "typings", "pyproject.toml", "requirements.lock", "cluster.yaml"}
    assert "*" in lines


def test_an_image_is_named_by_its_sources(tmp_path: Path) -> None:
    (tmp_path / "pyproject.toml").write_text('[tool.hatch.build.targets.wheel]\nonly-include = ["node"]\n')
    (tmp_path / "requirements.lock").write_text("")
    (tmp_path / "cluster.yaml").write_text("")
    module = tmp_path / "node" / "a.py"
    module.parent.mkdir()
    module.write_text("one")
    first = source_digest(tmp_path)
    (tmp_path / "node" / "__pycache__").mkdir()
    (tmp_path / "node" / "__pycache__" / "a.pyc").write_text("x")
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs" / "a.md").write_text("x")
    assert source_digest(tmp_path) == first
    module.write_text("two")
    assert source_digest(tmp_path) != first


def test_the_dockerfile_has_what_it_copies() -> None:
    text = (ROOT / "deploy" / "Dockerfile").read_text()
    copied = [line.split()[1:-1] for line in text.splitlines() if line.startswith("COPY ") and "--from" not in line]
    assert copied
    assert all((ROOT / name).exists() for names in copied for name in names)
    # Without wheels in it, the folder still has to be sent.
    assert Path("deploy/wheelhouse/README.md") in source_files()
