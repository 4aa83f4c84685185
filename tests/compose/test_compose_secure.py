"""The overlay secure.yaml, used as docs/operations/compose.md describes."""

import json
import os
import secrets
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import trizone
import yaml
from refusals import refusal

from access.signing import Credentials
from deploy.docker import compose_command
from deploy.image import ensure_image
from deploy.project import Ports
from deploy.secure import DIRECTORY
from deploy.support import SupportImages
from scripts.compose.prove import PROJECT_PREFIX
from scripts.compose.up import SECURE_OPTION, call, wait_until_served
from testbed.harness.clients import client_of, make_table
from testbed.harness.settings import HOST, free_http_port
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.compose, pytest.mark.timeout(600)]

TABLE = "Songs"
KEY = {"pk": {"S": "a"}}
PORTS = ("n1", "n2", "n3", "r1", "r2", "r1_console", "r2_console", "balancer", "grpc", "prometheus", "grafana")
ADMIN = ("run", "--rm", "-T", "admin")
REPLACE_ACCESS_FILE = f"cd {DIRECTORY}/access && umask 077 && cat > new && mv new access.yaml"
READER = Credentials("READER", "a-secret-that-is-used-only-by-this-test")
READ_ONLY = {"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "dynamodb:GetItem", "Resource": "*"}}

Compose = Callable[..., str]


@pytest.fixture
def ports(tmp_path: Path) -> dict[str, int]:
    return dict(zip(PORTS, count(free_http_port(tmp_path, len(PORTS))), strict=False))


@pytest.fixture
def dc(ports: dict[str, int], support: SupportImages) -> Iterator[Compose]:
    """Runs Compose commands on a new secure cluster that has one extra node."""
    up, images = call(compose_command(), [SECURE_OPTION, "--detach"], ensure_image(lambda _: None), support)
    compose = up[: up.index("up")]
    own = {"COMPOSE_PROJECT_NAME": f"{PROJECT_PREFIX}secure-{secrets.token_hex(3)}", "TRIZONE_EXTRA_A": "1"}
    environment = {**os.environ, **images, **Ports({}, {}, ports).environment(), **own}

    def run(*arguments: str, stdin: str = "") -> str:
        command = [*compose, *arguments]
        return subprocess.check_output(command, input=stdin, text=True, env=environment, timeout=180)

    try:
        run(*up[len(compose) :])
        assert wait_until_served(compose, environment, support) == 0
        yield run
    finally:
        run("down", "--volumes")


def can_read(client: Any) -> bool:
    try:
        client.get_item(TableName=TABLE, Key=KEY)
    except client.exceptions.ClientError:
        return False
    return True


def targets_up(port: int) -> int:
    with urllib.request.urlopen(f"http://{HOST}:{port}/api/v1/targets", timeout=5) as response:
        return sum(target["health"] == "up" for target in json.load(response)["data"]["activeTargets"])


def test_a_secure_cluster_serves_only_what_its_access_file_allows(
    dc: Compose, ports: dict[str, int], support: SupportImages, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ca_file = tmp_path / "ca.pem"
    ca_file.write_text(dc(*ADMIN, "cat", f"{DIRECTORY}/certificates/operator/ca.crt"))
    accounts = yaml.safe_load(dc(*ADMIN, "cat", f"{DIRECTORY}/access/access.yaml"))
    (key,) = accounts["root"]["access_keys"]

    def client(credentials: Credentials, port: str = "balancer") -> Any:
        return client_of(f"https://{HOST}:{ports[port]}", retries=True, credentials=credentials, ca_file=ca_file)

    root = client(Credentials(key["id"], key["secret"]))
    make_table(root, TABLE)
    root.put_item(TableName=TABLE, Item=KEY)
    wrong_secret = client(Credentials(key["id"], "wrong"))
    assert refusal(wrong_secret.get_item, TableName=TABLE, Key=KEY).code == "InvalidSignatureException"
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", key["id"])
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", key["secret"])
    with trizone.Client(f"{HOST}:{ports['grpc']}", tls=True, ca_file=str(ca_file)) as db:
        assert db.get_item(TABLE, {"pk": "a"}, consistent=True) == {"pk": "a"}

    reader = client(READER, "r2")
    assert refusal(reader.get_item, TableName=TABLE, Key=KEY).code == "UnrecognizedClientException"
    user = {"access_keys": [{"id": READER.access_key, "secret": READER.secret}], "policies": [READ_ONLY]}
    dc(*ADMIN, "sh", "-c", REPLACE_ACCESS_FILE, stdin=yaml.safe_dump(accounts | {"users": {"reader": user}}))
    wait_until(lambda: can_read(reader), timeout_s=20, what="r2 has reloaded the access file")
    assert refusal(reader.put_item, TableName=TABLE, Item=KEY).code == "AccessDeniedException"

    wait_until(lambda: "n4" in dc(*ADMIN, "trizone", "node", "list"), timeout_s=60, what="the extra node has joined")
    wait_until(lambda: not any(word in dc("ps") for word in ("starting", "unhealthy")), timeout_s=90, what="health")
    if not {"balancer", "prometheus"} & support.missing.keys():
        what = "Prometheus scrapes four nodes, two routers and the balancer"
        wait_until(lambda: targets_up(ports["prometheus"]) == 7, timeout_s=60, what=what)
