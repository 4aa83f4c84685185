"""grpcurl, without a proto file, runs the commands of docs/reference/grpc.md."""

import base64
import json
import re
import shlex
import subprocess
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("router/http", "tests/clients/conftest.py", "proto", "router/rpc", "docs/reference/grpc.md"),
]

PAGE = Path(__file__).parents[2] / "docs" / "reference" / "grpc.md"
SESSION = "trizone.api.v1.Database/Session"


@pytest.fixture
def grpcurl(program, shared_cluster):
    """Runs grpcurl with the router's address in place of the documented one, and returns its output."""

    def run(*arguments: str) -> str:
        address = shared_cluster.settings.routers[0].grpc_address
        command = [program("grpcurl"), *(argument.replace("127.0.0.1:8100", address) for argument in arguments)]
        done = subprocess.run(command, env={}, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stderr
        return done.stdout

    return run


def bodies(output: str) -> dict[str, dict]:
    frames = [json.loads(text) for text in re.findall(r"^\{$.*?^\}$", output, re.MULTILINE | re.DOTALL)]
    responses = [response for frame in frames for response in frame.get("answers", [])]
    return {response["id"]: json.loads(base64.b64decode(response["body"])) for response in responses}


def test_documented_grpcurl_commands_work(grpcurl) -> None:
    (block,) = re.findall(r"```sh\n(.*?)```", PAGE.read_text(), re.DOTALL)
    commands = block.replace("\\\n", "").splitlines()
    listed, described, health, session = (grpcurl(*shlex.split(command)[1:]) for command in commands)
    assert {"grpc.health.v1.Health", "trizone.api.v1.Database"} <= set(listed.split())
    assert "string operation = 2;" in described
    assert json.loads(health) == {"status": "SERVING"}
    assert "TableNames" in bodies(session)["1"]


@pytest.mark.parametrize("symbol", [[], ["trizone.api.v1.Database.Session"]], ids=["everything", "a method"])
def test_grpcurl_describe_shows_services_and_methods(grpcurl, symbol) -> None:
    assert "rpc Session" in grpcurl("-plaintext", "127.0.0.1:8100", "describe", *symbol)


def test_write_gets_a_response_after_the_client_has_half_closed(grpcurl, new_table) -> None:
    request = {
        "TableName": new_table(),
        "Key": {"pk": {"S": "a"}},
        "AttributeUpdates": {"n": {"Action": "ADD", "Value": {"N": "7"}}},
        "ReturnValues": "UPDATED_NEW",
    }
    call = {"id": 5, "operation": "UpdateItem", "request": base64.b64encode(json.dumps(request).encode()).decode()}
    output = grpcurl("-plaintext", "-d", json.dumps({"calls": [call]}), "127.0.0.1:8100", SESSION)
    assert bodies(output) == {"5": {"Attributes": {"n": {"N": "7"}}}}
