"""The pytest-trizone wheel in a project that pins aioboto3, with the server wheel in another environment."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from built_wheels import OLDEST, PIP, build, install
from plugin_helpers import ORDERS

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(300),
    pytest.mark.rotating(
        "plugins/pytest",
        "local/control",
        "local/data_dir",
        "local/reset",
        "local/temporary",
        "pyproject.toml",
        "trizone_server",
    ),
]

ROOT = Path(__file__).parents[2]
TESTS = """
import asyncio, importlib.util
import aioboto3, pytest

async def add_one():
    # As in production: this endpoint and these credentials are not the cluster's.
    session = aioboto3.Session(aws_access_key_id="own", aws_secret_access_key="own", region_name="us-east-1")
    async with session.resource("dynamodb", endpoint_url="http://127.0.0.1:1") as dynamodb:
        table = await dynamodb.Table("orders")
        change = {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": 1}}
        return (await table.update_item(Key={"id": "a"}, ReturnValues="ALL_NEW", **change))["Attributes"]["n"]

@pytest.mark.parametrize("_", range(4))
def test_each_test_starts_from_the_seed(trizone_cluster, _):
    assert importlib.util.find_spec("trizone_server") is None
    assert [asyncio.run(add_one()) for _ in range(5)] == [11, 12, 13, 14, 15]

def test_the_fixture_has_an_asynchronous_client(trizone_cluster):
    async def names():
        async with trizone_cluster.async_client() as client:
            return (await client.list_tables())["TableNames"]

    with trizone_cluster.kill_leader():
        assert asyncio.run(names()) == trizone_cluster.client.list_tables()["TableNames"] == ["orders"]

def test_failover(trizone_cluster):
    with trizone_cluster.failover_after_write():
        assert asyncio.run(add_one()) == 12
"""
RACES = """
import asyncio
import aioboto3, counter, pytest

async def with_table(function):
    async with aioboto3.Session().resource("dynamodb") as dynamodb:
        await function(await dynamodb.Table("orders"))

def test_ordinary():
    asyncio.run(with_table(counter.add_one))

def test_by_hand(trizone_cluster):
    def race(table):
        return trizone_cluster.async_race(lambda: counter.add_one(table), lambda: counter.add_one(table))

    with pytest.raises(AssertionError, match="no serial order"):
        asyncio.run(with_table(race))
"""


@pytest.fixture(scope="module")
def plugin(tmp_path_factory):
    return build(ROOT / "plugins" / "pytest", tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    return install(build(ROOT, tmp_path_factory.mktemp("wheel")), tmp_path_factory.mktemp("server"))


@pytest.fixture(scope="module")
def python(plugin, tmp_path_factory):
    return OLDEST.create(plugin, tmp_path_factory.mktemp("project"))


@pytest.fixture
def project(tmp_path):
    (tmp_path / "seed" / "orders").mkdir(parents=True)
    (tmp_path / "seed" / "tables.json").write_text(json.dumps(ORDERS))
    (tmp_path / "seed" / "orders" / "first.json").write_text('{"id": "a", "n": 10}')
    (tmp_path / "pytest.ini").write_text("[pytest]\ntrizone_seed = seed\n")
    (tmp_path / "test_it.py").write_text(TESTS)
    return tmp_path


def run(command, project, path="/usr/bin:/bin", **variables):
    environment = {name: value for name, value in os.environ.items() if name.startswith("TRIZONE_P")}
    environment |= {"PATH": path, "TMPDIR": str(project), "AWS_EC2_METADATA_DISABLED": "true", **variables}
    ended = subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, check=False)
    return ended.stdout + ended.stderr


def test_plugin_finds_a_separately_installed_server_on_the_path(python, server, project):
    output = run([python, "-m", "pytest", "-q"], project, f"{server}:/usr/bin:/bin")
    assert "6 passed" in output, output
    assert list(project.glob("trizone-temporary-*")) == []


def test_explore_finds_a_race_condition_in_code_that_uses_aioboto3(python, server, project):
    (project / "counter.py").write_text(
        "async def add_one(table):\n"
        "    item = (await table.get_item(Key={'id': 'a'}))['Item']\n"
        "    await table.put_item(Item=item | {'n': item['n'] + 1})\n"
    )
    (project / "test_it.py").write_text(RACES)
    output = run([python, "-m", "pytest", "-q", "--trizone-explore"], project, f"{server}:/usr/bin:/bin")
    assert "2 passed" in output, output
    assert "counter.py:3: PutItem on orders overwrote the change of a concurrent call" in output, output


def test_aioboto3_reaches_the_cluster_while_connections_are_blocked(python, server, project):
    (project / "conftest.py").write_text("import socket\nsocket.socket.connect = lambda *_: 1 / 0")
    output = run([python, "-m", "pytest", "-q", "-k", "from_the_seed"], project, f"{server}:/usr/bin:/bin")
    assert "4 passed" in output, output


def test_two_xdist_workers_can_share_an_external_secure_cluster(python, server, project):
    command = f'TRIZONE_CONNECT="$TRIZONE_CONTROL_URL" {python} -m pytest -q -n 2 -o trizone_secure=true'
    output = run([server / "trizone", "run", "--secure", "--", "sh", "-c", command], project)
    assert "6 passed" in output, output


def test_missing_server_error_explains_how_to_install_one(python, project):
    output = run([python, "-m", "pytest", "-q"], project, path=str(project))
    assert "6 errors" in output, output
    assert all(hint in output for hint in ("pipx install", "uv tool install", "TRIZONE_CONNECT")), output


def test_plugin_classes_can_also_be_imported_from_the_server_package(plugin, server, tmp_path):
    subprocess.run([*PIP, "install", "--no-index", "--no-deps", "--target", tmp_path / "site", plugin], check=True)
    (tmp_path / "test_it.py").write_text(
        "import pytest, pytest_trizone\n"
        "from trizone_server.testing import Cluster, TrizoneError\n"
        "def test_it(trizone_cluster):\n"
        "    assert '/site/' in pytest_trizone.__file__ and isinstance(trizone_cluster, Cluster)\n"
        "    with pytest.raises(TrizoneError):\n"
        "        trizone_cluster.kill('n9')\n"
    )
    command = [server / Path(sys.executable).name, "-m", "pytest", "-q", "-W", "error", "test_it.py"]
    output = run(command, tmp_path, PYTHONPATH="site")
    assert "1 passed" in output, output


def test_server_package_ships_type_hints_without_the_pytest_plugin(server, tmp_path):
    program = "from trizone_server.testing import Cluster\ndef f(cluster: Cluster) -> None: cluster.nonsense()"
    output = run([sys.executable, "-m", "mypy", "--python-executable", server / "python", "-c", program], tmp_path)
    assert '"Cluster" has no attribute "nonsense"' in output, output
