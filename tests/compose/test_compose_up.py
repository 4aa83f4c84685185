"""`make up-compose` without an image of the balancer: clients still find the cluster at the documented port."""

import os
import secrets
import subprocess
import urllib.request
from collections.abc import Iterator
from http import HTTPStatus
from itertools import count
from pathlib import Path

import pytest
import trizone

from deploy.docker import compose_command, docker
from deploy.image import ensure_image
from deploy.project import FILE, PROJECT_LABEL, SERVICE_LABEL, Ports
from deploy.support import SERVICES, SupportImages
from scripts.compose.prove import PROJECT_PREFIX
from scripts.compose.up import call
from testbed.harness.clients import client_of, make_table
from testbed.harness.settings import HOST, free_http_port
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.compose, pytest.mark.timeout(300)]

TABLE = "Songs"
PORTS = ("n1", "n2", "n3", "r1", "r2", "r1_console", "r2_console", "balancer", "grpc")


@pytest.fixture
def project(tmp_path: Path) -> Iterator[tuple[str, dict[str, int]]]:
    """The name and ports of a cluster that is started and stopped as documented, without any support service."""
    name = f"{PROJECT_PREFIX}up-{secrets.token_hex(3)}"
    ports = dict(zip(PORTS, count(free_http_port(tmp_path, len(PORTS))), strict=False))
    compose = compose_command()
    missing = SupportImages({}, dict.fromkeys(SERVICES, "no registry"))
    command, images = call(compose, ["--detach"], ensure_image(lambda _: None), missing)
    environment = {**os.environ, **images, **Ports({}, {}, ports).environment(), "COMPOSE_PROJECT_NAME": name}
    try:
        subprocess.run(command, env=environment, check=True, timeout=180)
        yield name, ports
    finally:
        down = [*compose, "--file", str(FILE), "down", "--volumes"]
        subprocess.run(down, env=environment, check=True, timeout=120)


def container_of(project: str, service: str) -> str:
    labels = (f"{PROJECT_LABEL}={project}", f"{SERVICE_LABEL}={service}")
    return docker("ps", "--quiet", *(word for label in labels for word in ("--filter", f"label={label}"))).strip()


def health_of(project: str, service: str) -> str:
    return docker("inspect", "--format", "{{.State.Health.Status}}", container_of(project, service)).strip()


def serves(port: int) -> bool:
    try:
        with urllib.request.urlopen(f"http://{HOST}:{port}/writes", timeout=2) as response:
            return bool(response.status == HTTPStatus.OK)
    except OSError:
        return False


def test_router_serves_the_load_balancer_port_if_there_is_no_load_balancer(
    project: tuple[str, dict[str, int]],
) -> None:
    name, ports = project
    wait_until(lambda: serves(ports["balancer"]), timeout_s=60, what="the cluster serves at the balancer's port")
    client = client_of(f"http://{HOST}:{ports['balancer']}", retries=True)
    make_table(client, TABLE)
    client.put_item(TableName=TABLE, Item={"pk": {"S": "a"}, "v": {"N": "1"}})
    with trizone.Client(f"{HOST}:{ports['grpc']}") as db:
        assert db.get_item(TABLE, {"pk": "a"}, consistent=True) == {"pk": "a", "v": 1}
    wait_until(lambda: health_of(name, "r1") == "healthy", timeout_s=90, what="r1 is healthy")
    docker("kill", *(container_of(name, node) for node in ("n2", "n3")))
    wait_until(lambda: health_of(name, "r1") == "unhealthy", timeout_s=150, what="r1 is unhealthy")
    assert health_of(name, "n1") == "healthy", "n1 responds, and restarting it would not repair the other nodes"
