"""The files of a deployment agree with each other and with the source tree."""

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
from topology.settings.loader import load_settings

pytestmark = pytest.mark.unit

COMPOSE: dict[str, Any] = yaml.safe_load(FILE.read_text())
SERVICES: dict[str, Any] = COMPOSE["services"]
CONTAINER_PORTS = {"balancer": 8000, "prometheus": 9090, "grafana": 3000}
SETTINGS = load_settings(SETTINGS_FILE.read_text(), "cluster.yaml")
MEMBERS = sorted(SETTINGS.zones)
SUPPORT_SERVICES = list(CONTAINER_PORTS)
EXTRAS = list(EXTRA_SERVICES.values())
ZONES = {**SETTINGS.zones, **{service: az for az, service in EXTRA_SERVICES.items()}}


def test_compose_file_defines_exactly_the_expected_services() -> None:
    assert sorted(SERVICES) == sorted([*MEMBERS, *EXTRAS, *CACHE_NODES, "init", *SUPPORT_SERVICES])


@pytest.mark.parametrize("name", MEMBERS)
def test_compose_services_have_the_correct_command_and_health_check(name: str) -> None:
    service = SERVICES[name]
    module = "router" if name.startswith("r") else "node"
    state = ["--state", "nodes"] if module == "router" else []
    assert service["command"] == ["python", "-m", module, "--config", "data/cluster.yaml", "--id", name, *state]
    assert any(volume.endswith(":/var/lib/trizone/nodes") for volume in service["volumes"])
    port = SETTINGS.router(name).http_port if module == "router" else SETTINGS.node(name).metrics_port
    assert f"/dev/tcp/127.0.0.1/{port} " in service["healthcheck"]["test"][-1]


def test_init_spreads_raft_leaders_across_containers_even_on_a_single_core(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(init, "usable_cores", lambda: 1)
    init.init(config=SETTINGS_FILE, data=tmp_path / "shared")
    initialized = ClusterFolder(tmp_path / "shared").settings()
    assert initialized.partitions.leaders == "spread"
    # compose.yaml, the balancer and Prometheus use the ports in the file, so `init` must not choose others.
    assert initialized.nodes == SETTINGS.nodes
    assert initialized.routers == SETTINGS.routers


@pytest.mark.parametrize("name", [*MEMBERS, *EXTRAS, *CACHE_NODES, "init", *SUPPORT_SERVICES])
def test_every_container_is_read_only_and_unprivileged(name: str) -> None:
    service = SERVICES[name]
    assert service["read_only"] is True
    assert service["cap_drop"] == ["ALL"]
    assert service["security_opt"] == ["no-new-privileges:true"]
    assert "privileged" not in service


def test_default_cpu_limits_fit_a_machine_with_one_core() -> None:
    # Docker rejects a CPU limit above the number of cores. 0 means unlimited.
    defaults = [re.fullmatch(r"\$\{\w+:-(.+)\}", service["cpus"]) for service in SERVICES.values() if "cpus" in service]
    assert len(defaults) == len([*MEMBERS, *EXTRAS, *CACHE_NODES, *SUPPORT_SERVICES])
    assert all(found is not None and float(found[1]) <= 1 for found in defaults)


def test_dockerfile_does_not_strip_boto3_which_lambda_functions_need() -> None:
    lines = (ROOT / "deploy" / "Dockerfile").read_text().splitlines()
    assert [line for line in lines if "boto" in line and not line.startswith("#")] == []


def test_compose_up_skips_monitoring_services_whose_image_is_unavailable() -> None:
    support = SupportImages({"balancer": "own:1"}, {"grafana": "no registry"})
    command, environment = call(("docker-compose",), ["--detach"], "trizone:abc", support)
    assert command[:5] == ["docker-compose", "--file", str(FILE), "up", "--no-build"]
    assert command[5:] == ["--detach", *(name for name in SERVICES if name not in ("grafana", *CACHE_NODES))]
    assert environment == {"TRIZONE_IMAGE": "trizone:abc", "TRIZONE_BALANCER_IMAGE": "own:1"}
    assert all(f"${{{name}:-" in FILE.read_text() for name in environment)


def test_router_takes_over_the_load_balancer_ports_if_there_is_no_balancer() -> None:
    command, _ = call(
        ("docker-compose",), [], "trizone:abc", SupportImages({}, dict.fromkeys(SUPPORT_SERVICES, "no registry"))
    )
    assert command[1:6] == ["--file", str(FILE), "--file", str(WITHOUT_BALANCER), "up"]
    overlay = yaml.safe_load(WITHOUT_BALANCER.read_text())["services"]
    assert overlay == {"r1": {"ports": SERVICES["balancer"]["ports"]}}


@pytest.mark.parametrize("name", SUPPORT_SERVICES)
def test_balancer_and_monitoring_have_resource_limits_health_checks_and_non_root_users(name: str) -> None:
    service = SERVICES[name]
    assert {"mem_limit", "cpus", "pids_limit", "healthcheck"} <= service.keys()
    assert not service["user"].startswith("0")
    assert ":" in published_image(name), "the image must be pinned to a version"
    for volume in service["volumes"]:
        source = volume.split(":")[0]
        assert (FILE.parent / source).exists() if source.startswith(".") else source in COMPOSE["volumes"]


def test_balancer_lists_every_router_with_its_host_and_port() -> None:
    text = (FILE.parent / "haproxy.cfg").read_text()
    servers = re.findall(r"^ +server (\S+) (\S+) check$", text, re.MULTILINE)
    # In both backends.
    assert servers == 2 * [(router.id, f"{router.http_host}:{router.http_port}") for router in SETTINGS.routers]
    grpc_servers = re.findall(r"^ +server (\S+) (\S+) track majority/(\S+)$", text, re.MULTILINE)
    assert grpc_servers == [
        (router.id, f"{router.http_host}:{router.grpc_port}", router.id) for router in SETTINGS.routers
    ]
    # The balancer reaches each router on its AZ's network, so an isolated router can still report its health.
    assert SERVICES["balancer"]["networks"].keys() == {router.az for router in SETTINGS.routers}


@pytest.mark.parametrize("name", MEMBERS)
def test_nodes_and_routers_have_resource_limits_and_time_for_graceful_shutdown(name: str) -> None:
    service = SERVICES[name]
    assert {"mem_limit", "cpus", "pids_limit", "ulimits"} <= service.keys()
    assert int(service["stop_grace_period"].removesuffix("s")) * 1000 > SETTINGS.timeouts.drain_ms


@pytest.mark.parametrize("name", [node.id for node in SETTINGS.nodes])
def test_a_node_keeps_its_data_on_its_own_volume(name: str) -> None:
    assert f"{name}:/var/lib/trizone/nodes" in SERVICES[name]["volumes"]
    assert SETTINGS.node(name).data.startswith("/var/lib/trizone/nodes/")
    shared = {"cluster", "archive", "buckets", "keys", "keys-copy", "routers", "prometheus", "grafana"}
    assert COMPOSE["volumes"].keys() == {*shared, *EXTRAS, *(node.id for node in SETTINGS.nodes)}


@pytest.mark.parametrize("name", [*MEMBERS, *EXTRAS])
def test_all_processes_share_the_root_key_and_only_routers_can_write_it(name: str) -> None:
    dockerfile = (ROOT / "deploy" / "Dockerfile").read_text()
    [directory] = re.findall(rf"{root_key.VARIABLE}=(\S+)/root.key {volumes.VARIABLE}=1", dockerfile)
    [copy] = re.findall(rf"{root_key.COPY_VARIABLE}=(\S+)/root.key", dockerfile)
    # A new volume gets the owner and mode of the image's directory.
    assert f"--owner trizone --group trizone --mode 700 {directory} {copy}\n" in dockerfile
    mode = "" if name.startswith("r") else ":ro"
    mounts = {f"${{TRIZONE_KEYS:-keys}}:{directory}{mode}", f"${{TRIZONE_KEYS:-keys-copy}}:{copy}{mode}"}
    assert mounts <= {*SERVICES[name]["volumes"]}


@pytest.mark.parametrize("name", MEMBERS)
def test_published_ports_of_nodes_and_routers_are_configurable(name: str) -> None:
    variable = next(iter(Ports({name: 1}, {}).environment()))
    container_port = 8000 if name.startswith("r") else 7101
    assert any(re.fullmatch(rf".*:\$\{{{variable}:-\d+\}}:{container_port}", port) for port in SERVICES[name]["ports"])
    if name.startswith("r"):
        variable = next(iter(Ports({}, {}, {f"{name}_console": 1}).environment()))
        wanted = SETTINGS.router(name).metrics_port
        assert any(re.fullmatch(rf"127.*:\$\{{{variable}:-\d+\}}:{wanted}", port) for port in SERVICES[name]["ports"])


@pytest.mark.parametrize("name", SUPPORT_SERVICES)
def test_published_ports_of_the_balancer_and_monitoring_are_configurable(name: str) -> None:
    ports = {name: CONTAINER_PORTS[name]} | ({"grpc": SETTINGS.routers[0].grpc_port} if name == "balancer" else {})
    for (variable, _), port, wanted in zip(
        Ports({}, {}, ports).environment().items(),
        SERVICES[name]["ports"],
        ports.values(),
        strict=True,
    ):
        assert re.fullmatch(rf".*:\$\{{{variable}:-\d+\}}:{wanted}", port)


def shared_networks(source: str, target: str) -> list[str]:
    """The networks on which `source` can reach `target` under the host name in the settings."""
    host = next(node.host for node in SETTINGS.nodes if node.id == target)
    joined, offered = SERVICES[source]["networks"], SERVICES[target]["networks"]
    return [name for name in joined if name in offered and host in offered[name].get("aliases", ())]


@pytest.mark.parametrize("target", [node.id for node in SETTINGS.nodes])
@pytest.mark.parametrize("source", [*MEMBERS, *EXTRAS])
def test_each_container_shares_exactly_one_network_with_each_storage_node(source: str, target: str) -> None:
    if source == target:
        return
    found = shared_networks(source, target)
    # With two networks, a node would have two addresses, and a connection could use the wrong one during a cut.
    assert len(found) == 1, found
    crosses = ZONES[source] != SETTINGS.zones[target]
    assert found[0].startswith(INBOUND_PREFIX) == crosses
    assert COMPOSE["networks"][found[0]].get("internal", False) == crosses


@pytest.mark.parametrize(("az", "name"), EXTRA_SERVICES.items())
def test_added_node_joins_its_az_and_keeps_its_data_in_a_named_volume(az: str, name: str, tmp_path: Path) -> None:
    service = SERVICES[name]
    assert service["scale"].endswith(":-0}")
    (tmp_path / "python").symlink_to("/bin/echo")
    shell = [word.replace("$$", "$") for word in service["command"]]
    environment = {**service["environment"], "PATH": f"{tmp_path}:/bin"}
    arguments = subprocess.run(shell, env=environment, capture_output=True, text=True, check=True).stdout.split()
    options = set(pairwise(arguments))
    assert {("--az", az), ("deploy.extra", "nodes"), *(("--join", node.address) for node in SETTINGS.nodes)} <= options
    assert "--id" not in arguments
    # Containers of one service must not share a name or a published port.
    assert "hostname" not in service
    assert service["ports"] == ["127.0.0.1::7101"]
    assert f"{name}:/var/lib/trizone/nodes" in service["volumes"]


@pytest.mark.parametrize("name", EXTRAS)
def test_extra_nodes_start_without_waiting_for_the_initial_nodes_to_be_healthy(name: str) -> None:
    assert all(SERVICES[name]["depends_on"][node.id] == {"condition": "service_started"} for node in SETTINGS.nodes)


@pytest.mark.parametrize(("az", "name"), EXTRA_SERVICES.items())
def test_added_node_is_reachable_only_from_the_same_az_when_azs_are_isolated(az: str, name: str) -> None:
    own = SERVICES[name]["networks"].keys()
    for other, zone in ZONES.items():
        shared = own & SERVICES[other]["networks"].keys()
        assert shared, other
        assert any(not network.startswith(INBOUND_PREFIX) for network in shared) == (zone == az), other
    assert az in own & SERVICES["prometheus"]["networks"].keys()


def test_prometheus_discovers_added_nodes_through_dns() -> None:
    jobs = yaml.safe_load((FILE.parent / "monitoring" / "prometheus.yml").read_text())["scrape_configs"]
    [discovery] = next(job for job in jobs if job["job_name"] == "nodes")["dns_sd_configs"]
    assert (discovery["names"], discovery["port"]) == (EXTRAS, SETTINGS.nodes[0].metrics_port)


def test_docker_build_context_has_only_the_source_packages_and_build_files() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    packages = project["tool"]["hatch"]["build"]["targets"]["wheel"]["only-include"]
    lines = (ROOT / ".dockerignore").read_text().splitlines()
    included = {line.removeprefix("!") for line in lines if line.startswith("!")}
    assert included == {*packages, "scripts", "typings", "pyproject.toml", "requirements.lock", "cluster.yaml"}
    assert "*" in lines


def test_image_digest_changes_only_when_packaged_source_files_change(tmp_path: Path) -> None:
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


def test_every_file_that_the_dockerfile_copies_exists() -> None:
    text = (ROOT / "deploy" / "Dockerfile").read_text()
    copied = [line.split()[1:-1] for line in text.splitlines() if line.startswith("COPY ") and "--from" not in line]
    assert copied
    assert all((ROOT / name).exists() for names in copied for name in names)
    # The directory must be in the build context even if it has no wheels.
    assert Path("deploy/wheelhouse/README.md") in source_files()
