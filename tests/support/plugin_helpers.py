"""A table and a few calls that the tests of the pytest plugin share."""

import json
import os
import shutil
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

from pytest_trizone.lifecycle import Lifecycle
from pytest_trizone.options import Options, Seed
from pytest_trizone.shared import SharedCluster
from table_builder import GlobalIndex, table_definition

from testbed.harness.waiting import wait_until
from trizone_server.testing import Cluster

STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
ORDERS = table_definition("orders", "id", GlobalIndex("by_owner", "owner"), StreamSpecification=STREAM)


def options(**changes: Any) -> Options:
    default = Options(
        region="us-east-1", regions=(), partitions=None, durability=None, dax=False, secure=False, config=None
    )
    return replace(default, **changes)


@contextmanager
def as_a_test(
    shared: SharedCluster, seed: Sequence[Path] | None = (), note: Callable[[str], None] = print, **parameters: str
) -> Iterator[Cluster]:
    """Run the block between the plugin's setup and teardown for one test."""
    lifecycle = Lifecycle(lambda: shared.options)
    lifecycle.shared = shared
    try:
        lifecycle.begin_test(lambda: Seed(seed, parameters), note)
        lifecycle.use_cluster()
        lifecycle.start_test()
        lifecycle.check_test()
        with shared.for_test() as cluster:
            yield cluster
    finally:
        lifecycle.end_test()


@contextmanager
def fake_aws() -> Iterator[tuple[str, list[str]]]:
    """Yield the URL of a server that stands in for AWS, and the table names of the requests that it has received."""
    tables = []

    class FakeAws(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            tables.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))).get("TableName"))
            self.send_response_only(200)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), FakeAws) as aws:
        threading.Thread(target=aws.serve_forever, args=(0.05,)).start()
        try:
            yield f"http://127.0.0.1:{aws.server_port}", tables
        finally:
            aws.shutdown()


def run_python(directory: Path, *arguments: str, **variables: str) -> tuple[str, list[str]]:
    """Run Python with `fake_aws`. Return its output, and the tables of the requests that were not redirected."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "PYTEST_"))}
    environment |= {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "AWS_EC2_METADATA_DISABLED": "true", **variables}
    with fake_aws() as (environment["AWS_ENDPOINT_URL"], unredirected):
        command = [sys.executable, *arguments]
        ended = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False)
    return ended.stdout + ended.stderr, unredirected


def run_wide_project(directory: Path, *arguments: str, **variables: str) -> tuple[str, list[str]]:
    """Run tests/pytest_plugin/wide_project with `run_python`."""
    shutil.copytree(Path(__file__).parents[1] / "pytest_plugin" / "wide_project", directory, dirs_exist_ok=True)
    (directory / "as_conftest.py").rename(directory / "conftest.py")
    (directory / "shop" / "as_init.py").rename(directory / "shop" / "__init__.py")
    options = ("-q", "-W", "error", "--tb=short", "-p", "trizone")
    return run_python(directory, "-m", "pytest", *options, *arguments, **variables)


def trizone(*arguments: str) -> str:
    """The output of a command, which finds the cluster through TRIZONE_DATA."""
    return subprocess.check_output([sys.executable, "-m", "trizone_server", *arguments], text=True)


def order(key: str) -> dict[str, Any]:
    return {"id": key, "owner": "ann"}


def increment(table: Any) -> Any:
    return table.update_item(
        Key={"id": "a"}, UpdateExpression="ADD n :one", ExpressionAttributeValues={":one": 1}, ReturnValues="ALL_NEW"
    )


def count_of(table: Any, *, consistent: bool = False) -> int:
    return int(table.get_item(Key={"id": "a"}, ConsistentRead=consistent).get("Item", {"n": 0})["n"])


def add_replica(cluster: Cluster, region: str) -> Any:
    """Make `orders` a global table, and return its replica in `region` once that is active."""
    cluster.client.update_table(TableName="orders", ReplicaUpdates=[{"Create": {"RegionName": region}}])

    def is_active() -> bool:
        table = cluster.client.describe_table(TableName="orders")["Table"]
        return {table["TableStatus"], *(replica["ReplicaStatus"] for replica in table["Replicas"])} == {"ACTIVE"}

    wait_until(is_active, timeout_s=60, what="the replica is active")
    return cluster.resource_for(region).Table("orders")
