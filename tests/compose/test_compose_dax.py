"""The profile `dax`, with and without secure.yaml, used by AWS's Python client on the host."""

import json
import os
import secrets
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path

import pytest
from dax_clients import connect

from access.signing import Credentials
from deploy.dax import ZONES
from deploy.docker import compose_command, docker
from deploy.image import ensure_image
from deploy.project import Ports
from deploy.secure import DIRECTORY
from deploy.support import SupportImages
from scripts.compose.prove import PROJECT_PREFIX
from scripts.compose.up import DAX_OPTION, SECURE_OPTION, call, wait_until_served
from testbed.harness.clients import client_of, make_table
from testbed.harness.settings import HOST, free_http_port
from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.compose,
    pytest.mark.timeout(600),
    pytest.mark.parametrize("is_secure", [False, True], ids=["open", "secure"]),
]

TABLE = "Songs"
KEY = {"pk": {"S": "a"}}
PORTS = ("n1", "n2", "n3", "r1", "r2", "r1_console", "r2_console", "balancer", "grpc", "prometheus", "grafana", *ZONES)

Compose = Callable[..., str]


@pytest.fixture
def ports(tmp_path: Path) -> dict[str, int]:
    return dict(zip(PORTS, count(free_http_port(tmp_path, len(PORTS))), strict=False))


@pytest.fixture
def dc(ports: dict[str, int], support: SupportImages, is_secure: bool) -> Iterator[Compose]:
    """Runs Compose commands on a new cluster whose cache nodes are healthy."""
    options = [DAX_OPTION, "--detach", *([SECURE_OPTION] if is_secure else [])]
    up, variables = call(compose_command(), options, ensure_image(lambda _: None), support)
    compose = up[: up.index("up")]
    project = {"COMPOSE_PROJECT_NAME": f"{PROJECT_PREFIX}dax-{secrets.token_hex(3)}"}
    environment = {**os.environ, **variables, **Ports({}, {}, ports).environment(), **project}

    def run(*arguments: str) -> str:
        return subprocess.check_output([*compose, *arguments], text=True, env=environment, timeout=180)

    try:
        subprocess.run(up, env=environment, check=True, timeout=180)
        assert wait_until_served(compose, environment, support) == 0
        inspect = ("inspect", "--format", "{{.State.Health.Status}}", *run("ps", "-q", *ZONES).split())
        wait_until(lambda: docker(*inspect).split() == 3 * ["healthy"], timeout_s=90, what="cache nodes are healthy")
        yield run
    finally:
        run("down", "--volumes")


def scraped(port: int) -> dict[str, str]:
    """The AZ of each cache node that Prometheus has seen caching."""
    with urllib.request.urlopen(f"http://{HOST}:{port}/api/v1/query?query=trizone_dax_is_caching==1") as response:
        labels = [series["metric"] for series in json.load(response)["data"]["result"]]
        return {label["process"]: label["az"] for label in labels}


def test_clients_on_the_host_use_the_cache_and_survive_the_loss_of_its_leader(
    dc: Compose,
    ports: dict[str, int],
    support: SupportImages,
    is_secure: bool,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    shell = ("run", "--rm", "-T", "admin") if is_secure else ("exec", "-T", "r1")
    variables = json.loads(dc(*shell, "trizone", "env", "--json"))
    key = Credentials(variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"])
    ca_file = tmp_path / "ca.pem" if is_secure else None
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    if ca_file:
        ca_file.write_text(dc(*shell, "cat", f"{DIRECTORY}/certificates/operator/ca.crt"))
        monkeypatch.setenv("SSL_CERT_FILE", str(ca_file))
    url = f"{'https' if is_secure else 'http'}://{HOST}:{ports['balancer']}"
    dynamodb = client_of(url, credentials=key, ca_file=ca_file)
    make_table(dynamodb, TABLE)
    [described] = client_of(url, service="dax", credentials=key, ca_file=ca_file).describe_clusters()["Clusters"]
    assert described["ActiveNodes"] == 3
    if "prometheus" in support.images:
        wait_until(lambda: scraped(ports["prometheus"]) == ZONES, timeout_s=60, what="Prometheus scrapes them")

    nodes = json.loads(dc(*shell, "trizone", "status", "--json"))["cache_nodes"]
    assert nodes[0]["endpoint"] == variables["TRIZONE_DAX_ENDPOINT"]
    keys = {"aws_access_key_id": key.access_key, "aws_secret_access_key": key.secret}
    with connect([nodes[0]["endpoint"]], **keys) as dax:
        dax.put_item(TableName=TABLE, Item=KEY)
        dynamodb.delete_item(TableName=TABLE, Key=KEY)
        assert dax.get_item(TableName=TABLE, Key=KEY)["Item"] == KEY

    dc("kill", *(node["id"] for node in nodes if node["role"] == "leader"))

    def survivors() -> list[str] | None:
        found = json.loads(dc(*shell, "trizone", "status", "--json"))["cache_nodes"]
        has_leader = any(node["role"] == "leader" for node in found)
        return [node["endpoint"] for node in found if node["caching"]] if has_leader else None

    with connect(wait_until(survivors, timeout_s=60, what="another cache node leads"), retries=True, **keys) as dax:
        dax.put_item(TableName=TABLE, Item=KEY)
    assert dynamodb.get_item(TableName=TABLE, Key=KEY, ConsistentRead=True)["Item"] == KEY
