"""The installed plugin in a separate project: options, other plugins, and the ways in which pytest can exit."""

import os
import signal
import subprocess
import sys
from pathlib import Path
from textwrap import dedent

import psutil
import pytest
from plugin_helpers import ORDERS, run_wide_project

from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("plugins/pytest", "local/control", "local/data_dir", "local/reset", "local/temporary"),
]

PYTEST = (sys.executable, "-m", "pytest", "-q", "-W", "error", "--strict-config", "--strict-markers")
PLUGIN = ("-p", "trizone")


def start(project: Path, tests: str, *arguments: str, ini: str = "") -> subprocess.Popen[str]:
    """Run pytest with only the named plugins. Any AWS request that leaves loopback would go to a closed proxy."""
    (project / "pytest.ini").write_text(f"[pytest]\n{ini}")
    (project / "test_it.py").write_text(dedent(tests))
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "PYTEST_"))}
    environment |= {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "AWS_EC2_METADATA_DISABLED": "true", "no_proxy": ""}
    environment |= dict.fromkeys(("http_proxy", "https_proxy"), "http://127.0.0.1:1")
    return subprocess.Popen(
        [*PYTEST, *PLUGIN, *arguments],
        cwd=project,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )


def output_of(project: Path, tests: str, *arguments: str, ini: str = "") -> str:
    return start(project, tests, *arguments, ini=ini).communicate()[0]


@pytest.mark.fast
def test_plugin_imports_no_heavy_modules_and_starts_no_process_when_no_test_uses_it(tmp_path: Path) -> None:
    tests = """
        import os, sys, pytest

        def test_it(pytestconfig):
            assert pytestconfig.pluginmanager.has_plugin("trizone")
            loaded = {name.partition(".")[0] for name in sys.modules}
            assert not loaded & {"boto3", "botocore", "grpc", "pydantic", "psutil", "local", "runtime", "cli"}
            with pytest.raises(ChildProcessError):
                os.waitpid(-1, os.WNOHANG)
    """
    assert "1 passed" in output_of(tmp_path, tests)


def test_xdist_workers_have_isolated_tables_and_moto_still_serves_s3(tmp_path: Path) -> None:
    (tmp_path / "orders.yaml").write_text(repr(ORDERS))
    tests = """
        import os, unittest
        import boto3, pytest
        from moto import mock_aws
        TABLE = boto3.resource("dynamodb", region_name="eu-west-1").Table("orders")

        @pytest.mark.parametrize("key", "abcd")
        def test_seeded(trizone_cluster, key):
            TABLE.put_item(Item={"id": key})
            assert trizone_cluster.client.scan(TableName="orders", ConsistentRead=True)["Count"] == 1

        @pytest.mark.trizone(seed=[])
        def test_not_seeded(trizone_cluster):
            assert boto3.client("dynamodb").list_tables()["TableNames"] == []

        def test_with_moto(trizone_cluster):
            with mock_aws():
                s3 = boto3.client("s3", region_name="us-east-1")
                s3.create_bucket(Bucket="files")
                assert len(s3.list_buckets()["Buckets"]) == 1
                assert boto3.client("dynamodb").list_tables()["TableNames"] == ["orders"]

        @pytest.fixture(scope="session", autouse=True)
        def region():
            os.environ["AWS_DEFAULT_REGION"] = "eu-west-1"

        @mock_aws
        class TestDecorated(unittest.TestCase):
            @classmethod
            def setUpClass(cls):
                TABLE.put_item(Item={"id": "class"})

            def setUp(self):
                boto3.client("s3", region_name="us-east-1").create_bucket(Bucket="files")
                TABLE.put_item(Item={"id": "method"})

            def test_it(self):
                assert boto3.client("dynamodb").scan(TableName="orders", ConsistentRead=True)["Count"] == 2
                assert len(boto3.client("s3").list_buckets()["Buckets"]) == 1

        @pytest.mark.no_trizone
        @mock_aws
        def test_exempt():
            assert boto3.client("dynamodb").list_tables()["TableNames"] == []
    """
    without_fixtures = """
        import boto3, pytest

        class Check(pytest.Item):
            def runtest(self):
                assert boto3.client("dynamodb", endpoint_url="http://127.0.0.1:1").list_tables()["TableNames"]

        def pytest_collection_modifyitems(session, items):
            items.append(Check.from_parent(session, name="check"))
    """
    (tmp_path / "conftest.py").write_text(dedent(without_fixtures))
    ini = "trizone_seed = orders.yaml\ntrizone_autouse = true\n"
    output = output_of(tmp_path, tests, "-p", "xdist", "-n", "2", ini=ini)
    assert "9 passed" in output, output


def test_each_test_starts_with_the_data_created_by_fixtures_of_any_scope(tmp_path: Path) -> None:
    output, unredirected = run_wide_project(tmp_path)
    assert "19 passed, 2 errors" in output, output
    assert "what resources did for each test: a reset cannot restore the KMS key" in output
    assert ", the backup first" in output
    assert "what fault did for each test: a fault cannot outlast a test" in output
    assert unredirected == ["outside-set-up", "outside-test", "outside-tear-down"]


def test_cluster_startup_error_is_reported_with_its_cause(tmp_path: Path) -> None:
    tests = """
        def test_first(trizone_cluster): ...
        def test_second(trizone_cluster): ...
    """
    output = output_of(tmp_path, tests, ini="trizone_config = missing.yaml\n")
    assert "2 errors" in output, output
    assert str(tmp_path / "missing.yaml") in output


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=["Ctrl-C", "kill -9"])
def test_stopping_pytest_leaves_no_process_or_file(tmp_path: Path, number: signal.Signals) -> None:
    tests = """
        import pathlib, threading
        import boto3, pytest

        @pytest.fixture(scope="session")
        def orders():
            table = boto3.resource("dynamodb", endpoint_url="http://127.0.0.1:1").create_table(**ORDERS)
            yield table
            pathlib.Path("torn-down").write_text(table.delete()["TableDescription"]["TableName"])

        def test_it(trizone_cluster, orders):
            orders.delete()
            trizone_cluster.kill("n2")
            print(trizone_cluster.data_directory, flush=True)
            threading.Event().wait()
    """
    with start(tmp_path, tests.replace("ORDERS", repr(ORDERS)), "-s") as run:
        try:
            directory = Path(run.stdout.readline().strip())
            assert (directory / "cluster.yaml").exists()
            processes = psutil.Process(run.pid).children(recursive=True)
        finally:
            os.killpg(run.pid, number)
        run.communicate()
    assert [file.read_text() for file in tmp_path.glob("torn-down")] == ["orders"] * (number == signal.SIGINT)

    def is_running(process: psutil.Process) -> bool:
        try:
            return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return False

    wait_until(lambda: not any(map(is_running, processes)), timeout_s=60, what="all processes have exited")
    wait_until(lambda: not directory.parent.exists(), timeout_s=60, what="the files are deleted")
