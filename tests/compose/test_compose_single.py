"""The single container, in Compose files as people write them for amazon/dynamodb-local."""

import json
import os
import secrets
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import yaml
from plugin_helpers import as_a_test, options
from pytest_trizone.shared import SharedCluster
from table_builder import table_definition

from deploy.docker import compose_command, docker, run
from deploy.image import SINGLE, check_image, ensure_image
from scripts.compose.prove import PROJECT_PREFIX
from testbed.harness.clients import client_of, make_table
from testbed.harness.settings import HOST, free_http_port
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.compose, pytest.mark.timeout(600)]

KEY = {"pk": {"S": "one"}}
TABLE = table_definition("Songs")
# An old base image in the cache may not have curl.
CURL_CHECK = "! command -v curl || [ $(curl -s -o /dev/null -I -w '%{http_code}' http://localhost:8000) = 400 ]"

Up = Callable[..., str]


@pytest.fixture(scope="module")
def image() -> str:
    return os.environ.get("TRIZONE_SINGLE_IMAGE") or ensure_image(lambda _: None, target=SINGLE)


@pytest.fixture
def port(tmp_path: Path) -> int:
    """The published HTTP port. The next one is the console's."""
    return free_http_port(tmp_path, 2)


@pytest.fixture
def up(tmp_path: Path, image: str, port: int) -> Iterator[Up]:
    """Replaces the container with one that has these Compose keys, and returns its id once it is healthy."""
    file = tmp_path / "compose.yaml"
    compose = [*compose_command(), "--file", str(file), "-p", f"{PROJECT_PREFIX}single-{secrets.token_hex(3)}"]

    def start(**keys: Any) -> str:
        service = {"image": image, "ports": [f"{HOST}:{port}:8000", f"{HOST}:{port + 1}:7211"], **keys}
        file.write_text(yaml.safe_dump({"services": {"dynamodb": service}, "volumes": {"data": {}}}))
        run([*compose, "up", "--detach", "--force-recreate"], timeout_s=120)
        container = run([*compose, "ps", "-q", "dynamodb"]).strip()
        await_health(container)
        return container

    yield start
    run([*compose, "down", "--volumes"], timeout_s=120)


def state_of(container: str) -> dict[str, Any]:
    return json.loads(docker("inspect", "--format", "{{json .State}}", container))


def await_health(container: str) -> None:
    def is_healthy() -> bool:
        state = state_of(container)
        assert state["Running"], docker("logs", container, merged=True)
        return state["Health"]["Status"] == "healthy"

    wait_until(is_healthy, timeout_s=180, what="the container to be healthy")


def shell(container: str, command: str) -> str:
    return docker("exec", container, "sh", "-c", command, merged=True)


def test_cluster_and_single_container_images_contain_the_expected_files(image: str) -> None:
    check_image(image)
    check_image(ensure_image(lambda _: None))


def test_container_serves_requests_as_soon_as_its_last_startup_line_is_logged(image: str, port: int) -> None:
    container = docker("run", "--detach", "--publish", f"{HOST}:{port}:8000", image).strip()
    try:

        def has_started() -> bool:
            assert state_of(container)["Running"], docker("logs", container, merged=True)
            return "CorsParams:" in docker("logs", container)

        wait_until(has_started, timeout_s=180, what="the last startup line")
        assert client_of(f"http://{HOST}:{port}").list_tables()["TableNames"] == []
    finally:
        docker("rm", "--force", container)


def test_dynamodb_local_compose_file_from_the_aws_docs_keeps_data_across_a_kill(up: Up, port: int) -> None:
    keys = {
        "command": "-jar DynamoDBLocal.jar -sharedDb -dbPath ./data",
        "working_dir": "/home/dynamodblocal",
        "volumes": ["data:/home/dynamodblocal/data"],
    }
    container, endpoint = up(**keys), f"http://{HOST}:{port}"
    make_table(client_of(endpoint, region="eu-west-1"), "Songs")
    client_of(endpoint, region="local").put_item(TableName="Songs", Item=KEY)
    shell(container, CURL_CHECK)
    with urllib.request.urlopen(f"http://{HOST}:{port + 1}/", timeout=30) as console:
        assert b"Trizone" in console.read()
    docker("kill", container)
    container = up(**keys)
    assert client_of(endpoint).get_item(TableName="Songs", Key=KEY, ConsistentRead=True)["Item"] == KEY
    docker("stop", container)
    assert state_of(container)["ExitCode"] == 0


def test_container_keeps_its_tables_across_a_restart_without_in_memory(up: Up, port: int) -> None:
    container, endpoint = up(command="-jar DynamoDBLocal.jar -sharedDb"), f"http://{HOST}:{port}"
    make_table(client_of(endpoint), "Songs")
    docker("restart", container)
    await_health(container)
    assert client_of(endpoint, retries=True).list_tables()["TableNames"] == ["Songs"]


def test_seeded_container_survives_node_kills_a_reset_and_a_restart(up: Up, port: int, tmp_path: Path) -> None:
    (tmp_path / "seed.json").write_text(json.dumps(TABLE))
    (tmp_path / "seed.json").chmod(0o644)
    container = up(
        # As Testcontainers for Go sets it.
        entrypoint=["java", "-Djava.library.path=./DynamoDBLocal_lib"],
        environment={"TRIZONE_OPTIONS": "--seed /seed.json --dax"},
        volumes=["./seed.json:/seed.json:ro"],
    )
    client = client_of(f"http://{HOST}:{port}", retries=True)
    # The restarted node outlives the command that starts it, so process 1 must reap it.
    shell(container, "trizone kill n1 && trizone start n1 && trizone kill n1")
    client.put_item(TableName="Songs", Item=KEY)
    wait_until(lambda: ") Z " not in shell(container, "cat /proc/*/stat; true"), timeout_s=30, what="no zombie")
    assert "dax://127.0.0.1:8111" in shell(container, "trizone start n1 && trizone status")
    shell(container, "trizone reset")
    assert client.scan(TableName="Songs", ConsistentRead=True)["Items"] == []
    docker("kill", container)
    docker("start", container)
    await_health(container)
    assert len(shell(container, "ls -d /tmp/trizone-*").split()) == 1
    docker("stop", container)
    assert state_of(container)["ExitCode"] == 0


def test_pytest_plugin_controls_the_container_through_mapped_ports(up: Up, port: int, tmp_path: Path) -> None:
    (tmp_path / "seed.json").write_text(json.dumps(TABLE))
    up(ports=[f"{HOST}:{port}:8000", f"{HOST}:{port + 1}:8999"])
    connect = options(connect=f"http://{HOST}:{port + 1}", endpoints=(f"http://{HOST}:{port}",))
    with closing(SharedCluster(connect)) as shared:
        for _ in range(2):
            with as_a_test(shared, [tmp_path / "seed.json"]) as cluster:
                add = {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
                with cluster.failover_after_write():
                    response = cluster.client.update_item(TableName="Songs", Key=KEY, ReturnValues="ALL_NEW", **add)
                assert response["Attributes"]["n"] == {"N": "2"}
                cluster.kill("r1")
