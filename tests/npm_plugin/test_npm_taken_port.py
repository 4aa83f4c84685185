"""The jest presets when a server or another run already has their port."""

import json
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any
from urllib.parse import urlsplit

import boto3
import pytest
from npm_project import WAIT_S, Project, running_cluster
from table_builder import table_definition

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400), pytest.mark.rotating("plugins/npm", "tests/npm_plugin")]

# Does what jest does with the preset. Its tests last until the standard input is closed.
RUN = """
    const { globalSetup, globalTeardown } = require("trizone-test/jest-dynamodb/jest-preset");
    require(globalSetup)({}, {}).then(
      () => {
        console.log("serving", process.env.AWS_ENDPOINT_URL_DYNAMODB);
        process.stdin.resume().on("end", require(globalTeardown));
      },
      (error) => console.log(error.message),
    );
"""
ITEM = {"id": {"S": "a"}}


@pytest.fixture(scope="module")
def port() -> Iterator[int | None]:
    with running_cluster() as variables:
        yield urlsplit(variables["AWS_ENDPOINT_URL"]).port


@pytest.fixture
def client(port: int) -> Iterator[Any]:
    with client_at(port) as client:
        yield client
        for name in tables_of(client):
            client.delete_table(TableName=name)


def client_at(port: int) -> Any:
    keys = {"aws_access_key_id": "key", "aws_secret_access_key": "secret"}
    return closing(boto3.client("dynamodb", "local-env", endpoint_url=f"http://127.0.0.1:{port}", **keys))


def tables_of(client: Any) -> list[str]:
    return client.list_tables()["TableNames"]


def items_of(client: Any, table: str) -> list[object]:
    return client.scan(TableName=table, ConsistentRead=True)["Items"]


@contextmanager
def preset(project: Project, port: int, *names: str) -> Iterator[tuple[subprocess.Popen[str], str]]:
    """Yield a run with these tables, and the output of its setup. Its teardown runs when the block ends."""
    # DynamoDB Local accepts these members, but DynamoDB does not.
    lenient = {"ProvisionedThroughput": {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}, "GlobalSecondaryIndexes": []}
    tables = [table_definition(name, "id") | lenient | {"data": [{"id": "a"}]} for name in names]
    config = json.dumps({"port": port, "hostname": "127.0.0.1", "tables": tables})
    (project.path / "jest-dynamodb-config.js").write_text(f"module.exports = {config}")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(["node", "-e", RUN], cwd=project.path, env=project.environment, text=True, **pipes) as run:
        output = ""
        while "serving" not in output and (line := run.stdout.readline()):
            output += line
        try:
            yield run, output
        finally:
            run.stdin.close()
            run.wait(WAIT_S)


def test_preset_uses_the_server_on_its_port_and_deletes_only_the_tables_that_it_created(project, port, client) -> None:
    for name in ("existing", "unrelated"):
        client.create_table(**table_definition(name, "id"))
    with preset(project, port, "existing", "orders", "replaced") as (_, output):
        assert f"serving http://127.0.0.1:{port}" in output
        assert "the table existing already exists" in output
        assert (items_of(client, "existing"), items_of(client, "orders")) == ([], [ITEM])
        client.delete_table(TableName="replaced")
        client.create_table(**table_definition("replaced", "id"))
    assert tables_of(client) == ["existing", "replaced", "unrelated"]


def test_next_run_replaces_the_tables_of_a_run_that_was_killed(project, port, client) -> None:
    with preset(project, port, "orders") as (run, _):
        client.put_item(TableName="orders", Item={"id": {"S": "left"}})
        run.kill()
    with preset(project, port, "orders"):
        assert items_of(client, "orders") == [ITEM]


def test_setup_that_fails_halfway_deletes_its_tables(project, port, client) -> None:
    with preset(project, port, "orders", "bad name") as (_, output):
        assert "CreateTable of bad name failed" in output
    assert tables_of(client) == []


def test_tables_last_until_the_last_run_on_the_port_ends(project, port, client) -> None:
    with preset(project, port, "orders") as (first, _), preset(project, port, "orders", "notes"):
        first.stdin.close()
        first.wait(WAIT_S)
        assert tables_of(client) == ["notes", "orders"]
    assert tables_of(client) == []


def test_run_keeps_its_cluster_until_another_run_has_finished_with_it(project) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with preset(project, port) as (owner, _), preset(project, port, "notes"), client_at(port) as client:
        owner.stdin.close()
        assert "waiting for the jest runs" in owner.stdout.readline()
        assert items_of(client, "notes") == [ITEM]
    project.wait_until_clean()


def test_error_names_the_remedy_if_another_program_has_the_port(project) -> None:
    with HTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            with preset(project, server.server_port) as (_, output):
                assert "is not a usable DynamoDB server" in output
                assert "set another port in jest-dynamodb-config.js" in output
            config = {"preset": "trizone-test/jest-dynalite", "testRegex": "presets/dynalite.test", "transform": {}}
            output = project.run("jest", "--config", json.dumps(config), status=1, PORT=str(server.server_port))
            assert "stop the program that uses the port, or change basePort in" in output
        finally:
            server.shutdown()
