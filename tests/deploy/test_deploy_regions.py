"""The Compose file for two regions agrees with their settings, and with the Compose file for one cluster."""

from pathlib import Path
from string import Template
from urllib.parse import urlsplit

import pytest
import yaml

from cli.init import init
from deploy.project import EXTRA_SERVICES, FILE
from local.data_dir.folder import ClusterFolder
from local.settings.config_file import read_settings

pytestmark = pytest.mark.unit

DIRECTORY = FILE.parent / "regions"
SERVICES = yaml.safe_load((DIRECTORY / "compose.yaml").read_text())["services"]
KEYS = ("keys:/var/lib/trizone-keys", "keys-copy:/var/lib/trizone-keys-copy")


@pytest.mark.parametrize("side", ["east", "west"])
def test_multi_region_compose_file_matches_the_single_region_file(side: str) -> None:
    single = yaml.safe_load(FILE.read_text())["services"]
    settings = read_settings(DIRECTORY / f"{side}.yaml")
    hosts = {node.id: node.host for node in settings.nodes}
    hosts |= {router.id: router.http_host for router in settings.routers}
    for name, host in hosts.items():
        common_keys = single[name].keys() - {"ports", "networks", "volumes", "depends_on", "environment"}
        assert {key: SERVICES[host][key] for key in common_keys} == {key: single[name][key] for key in common_keys}
        assert f"{side}:/var/lib/trizone/data:ro" in SERVICES[host]["volumes"]
        assert {one if name == "r1" else f"{one}:ro" for one in KEYS} <= {*SERVICES[host]["volumes"]}
        assert SERVICES[host]["networks"] == ([side, "between"] if name == "r1" else [side])


@pytest.mark.parametrize("side", ["east", "west"])
def test_added_nodes_are_configured_to_join_the_initial_nodes_of_their_region(side: str) -> None:
    founders = read_settings(DIRECTORY / f"{side}.yaml").nodes
    for az, name in EXTRA_SERVICES.items():
        service = SERVICES[f"{side}-{name}"]
        command = Template(service["command"][-1].replace("$$", "$")).safe_substitute(service["environment"])
        assert f'deploy.extra nodes --config data/cluster.yaml --az "{az}"' in command
        assert all(f'--join "{node.address}"' in command for node in founders)
        assert service["depends_on"] == [node.host for node in founders]
        assert (service["scale"], service["networks"]) == (0, [side])
        own = [f"{side}:/var/lib/trizone/data:ro", f"{side}-{name}:/var/lib/trizone/nodes"]
        assert service["volumes"] == [*own, *(f"{one}:ro" for one in KEYS)]


@pytest.mark.parametrize(("side", "other_side"), [("east", "west"), ("west", "east")])
def test_each_region_is_configured_with_the_addresses_of_the_other(side: str, other_side: str, tmp_path: Path) -> None:
    init(config=DIRECTORY / SERVICES[f"{side}-init"]["volumes"][0].partition(":")[0], data=tmp_path)
    regions = ClusterFolder(tmp_path).settings().regions
    other = read_settings(DIRECTORY / f"{other_side}.yaml")
    (entry,), (router,) = regions.others, other.routers
    assert (entry.name, entry.routers) == (other.regions.own, (router.grpc_address,))
    assert regions.token == other.regions.token
    for url, port in ((entry.endpoint, router.http_port), (entry.console, router.metrics_port)):
        assert f"{urlsplit(url).netloc}:{port}" in SERVICES[router.http_host]["ports"]
