"""A rolling upgrade from the last release loses nothing under load. Older clusters must be stopped first."""

import json
import os
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError
from in_process_cli import run_trizone
from refusals import refusal
from table_builder import table_definition
from upgrade_directories import HERE, run_in_process, run_in_subprocess

from cli.inspection.stores import newest_catalog
from local.settings.config_file import read_settings
from testbed.harness.clients import client_of, make_table
from testbed.harness.settings import free_http_port, settings_text
from wire.levels import FLOOR, STORAGE_FORMATS

ROOT = HERE.parents[1]
# The first release, which has no levels, the newest one below the floor, and the last. The others are tested by their
# data (test_upgrade_data.py). A source archive or a shallow clone has none of these commits.
FIRST, BELOW_FLOOR, LATEST = "469a5f8", "7d871606", "2b5cd3b2"
TABLE = "counters"
# Without a pause, the load takes a whole core from the processes that are being restarted.
PAUSE_S = 0.02
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
TIME_TO_LIVE = {"Enabled": True, "AttributeName": "expires"}

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]


@pytest.fixture
def earlier(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the source of an earlier version."""
    packed = subprocess.run(["git", "archive", request.param], cwd=ROOT, capture_output=True, check=False)
    if packed.returncode:
        pytest.skip(f"this checkout has no commit {request.param}")
    directory = tmp_path_factory.mktemp("source") / request.param
    directory.mkdir()
    subprocess.run(["tar", "-x", "-C", directory], input=packed.stdout, check=True)
    # Those versions ask a name server for the name of each address that they listen on.
    (directory / "sitecustomize.py").write_text("import socket\nsocket.getfqdn = str\n")
    return directory


def earlier_trizone(program: Path, data: Path, *arguments: str) -> str:
    """Run a command of an earlier version, which starts processes of that version."""
    module = "tools.cli" if program.name == FIRST else "cli.main"
    done = subprocess.run(
        [sys.executable, "-P", "-m", module, *arguments, "--data", str(data)],
        cwd=program,
        env={**os.environ, "PYTHONPATH": str(program), "PYTHONDONTWRITEBYTECODE": ""},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, f"{' '.join(arguments)}: {done.stdout}{done.stderr}"
    return done.stdout


class Load(threading.Thread):
    """A client with an SDK's usual retries that writes increasing numbers to many items and reads them back."""

    def __init__(self, client: Any) -> None:
        super().__init__(name="load")
        self.written: dict[str, int] = {}
        self.failures: list[str] = []
        self._client = client
        self._stops = threading.Event()

    def run(self) -> None:
        number = 0
        while not self._stops.wait(PAUSE_S if number >= 50 else 0):
            number += 1
            key = {"pk": {"S": str(number % 50)}}
            try:
                self._client.put_item(TableName=TABLE, Item=key | {"n": {"N": str(number)}})
                self.written[str(number % 50)] = number
                found = self._client.get_item(TableName=TABLE, Key=key, ConsistentRead=True)["Item"]["n"]["N"]
                if found != str(number):
                    self.failures.append(f"{key}: read {found} after {number} was written")
            except Exception as error:
                self.failures.append(repr(error))

    def stop(self) -> None:
        self._stops.set()
        self.join()

    def check(self) -> None:
        assert self.failures == []
        assert len(self.written) == 50
        for key, number in self.written.items():
            item = self._client.get_item(TableName=TABLE, Key={"pk": {"S": key}}, ConsistentRead=True)["Item"]
            assert item["n"]["N"] == str(number)


class TableChanges(threading.Thread):
    """A client that creates tables with a stream, changes them, and deletes two in three."""

    def __init__(self, client: Any) -> None:
        super().__init__(name="table changes")
        self.created: list[str] = []
        self.kept: list[str] = []
        self.failures: list[str] = []
        self._client = client
        self._stops = threading.Event()

    def run(self) -> None:
        while not self._stops.wait(10 * PAUSE_S) and not self.failures:
            name = f"changed-{len(self.created):04}"
            try:
                self._send("create_table", **table_definition(name, "pk", StreamSpecification=STREAM))
                self.created.append(name)
                self._client.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1})
                self._send("update_time_to_live", TableName=name, TimeToLiveSpecification=TIME_TO_LIVE)
                if len(self.created) % 3 == 1:
                    self.kept.append(name)
                else:
                    self._send("delete_table", TableName=name)
            except Exception as error:
                self.failures.append(repr(error))

    def _send(self, operation: str, **request: Any) -> None:
        """The router's restart may cut off a response, and the SDK's retry then finds the change already made."""
        try:
            getattr(self._client, operation)(**request)
        except ClientError as error:
            if not error.response["ResponseMetadata"]["RetryAttempts"]:
                raise

    def stop(self) -> None:
        self._stops.set()
        self.join()

    def check(self, data: Path) -> None:
        """Check the tables and streams in the router, and in the catalog that the stopped nodes have stored."""
        self.stop()
        assert self.failures == []
        assert len(self.created) > len(self.kept) > 1
        for name in set(self.created) - set(self.kept):
            self._client.get_waiter("table_not_exists").wait(TableName=name, WaiterConfig={"Delay": 1})
        assert self._client.list_tables()["TableNames"] == [*self.kept, TABLE]
        for name in self.kept:
            ttl = self._client.describe_time_to_live(TableName=name)["TimeToLiveDescription"]
            assert ttl["TimeToLiveStatus"] == "ENABLED"
        run_in_process(data, "down")
        stored = newest_catalog(data)
        assert [table.name for table in stored.tables if table.name.startswith("changed")] == self.kept
        assert [stream.table_name for stream in stored.streams] == self.created


def split_and_scan(client: Any, data: Path) -> None:
    """Rows that the earlier version wrote end up in both halves, and are still read once."""

    def keys() -> list[str]:
        return [item["pk"]["S"] for item in client.scan(TableName=TABLE, ConsistentRead=True)["Items"]]

    before = keys()
    assert len(before) > 50
    run_in_process(data, "partition", "split", "1")
    assert keys() == before


def start_earlier(earlier: Path, data: Path) -> Any:
    """Start a cluster of an earlier version with one table, and return its client."""
    # The file names the ports: those versions would choose them outside this worker's range.
    config, overrides, first_port = (
        data.with_name("cluster.yaml"),
        {"partitions": {"count": 3}},
        free_http_port(data, 9),
    )
    config.write_text(settings_text(nodes=3, routers=1, overrides=overrides, data_folders={}, first_port=first_port))
    earlier_trizone(earlier, data, "up", "--detach", "--config", str(config))
    client = client_of(f"http://127.0.0.1:{read_settings(config).routers[0].http_port}", retries=True)
    make_table(client, TABLE)
    return client


def pids(earlier: Path, data: Path) -> list[int]:
    status = json.loads(earlier_trizone(earlier, data, "status", "--json"))
    return [process["pid"] for process in (*status["nodes"], *status["routers"])]


@pytest.mark.parametrize("earlier", [LATEST], indirect=True)
def test_cluster_of_the_last_release_is_upgraded_under_load(earlier: Path, tmp_path: Path) -> None:
    data, threads = tmp_path / "data", []
    try:
        client = start_earlier(earlier, data)
        # Retries are for the connections that the only router closes: they must not hide an error response.
        statuses: set[int | None] = set()
        client.meta.events.register(
            "needs-retry.*", lambda response, **_: statuses.add(response and response[0].status_code)
        )
        load, changes = threads = [Load(client), TableChanges(client_of(client.meta.endpoint_url, retries=True))]
        for thread in threads:
            thread.start()
        # Both versions at once: one node of three is new, then two.
        assert "every process runs this version" in run_in_subprocess(data, "upgrade")
        # A node can be rolled back.
        run_in_process(data, "stop", "n3")
        earlier_trizone(earlier, data, "start", "n3")
        run_in_subprocess(data, "upgrade")
        assert "is at level" in run_in_process(data, "upgrade", "finish")
        load.stop()
        assert statuses - {None} == {200}
        load.check()
        changes.check(data)
    finally:
        for thread in threads:
            thread.stop()
        run_in_process(data, "down")


@pytest.mark.parametrize("earlier", [FIRST, BELOW_FLOOR], indirect=True)
def test_older_cluster_refuses_a_rolling_upgrade_and_is_stopped_and_started(earlier: Path, tmp_path: Path) -> None:
    data, load = tmp_path / "data", None
    try:
        client = start_earlier(earlier, data)
        load, before, stored = Load(client), pids(earlier, data), (data / "cluster.yaml").read_text()
        load.start()
        for command in ("upgrade", "status", "node add", "router add", "partition split 1"):
            assert "stop all its nodes" in refusal(run_trizone, *command.split(), "--data", data).message
        assert pids(earlier, data) == before
        earlier_trizone(earlier, data, "stop", "n3")
        for command in (
            ["start", "n3"],
            ["start", "n3", "--rebuild"],
            ["up", "--detach", "--config", str(tmp_path / "cluster.yaml")],
        ):
            with pytest.raises(AssertionError, match=r"n1, n2 is too old"):
                run_in_subprocess(data, *command)
        earlier_trizone(earlier, data, "start", "n3")
        load.stop()

        run_in_process(data, "down")
        run_in_subprocess(data, "up", "--detach", "--config", str(tmp_path / "cluster.yaml"))
        load.check()
        client.transact_write_items(TransactItems=[{"Put": {"TableName": TABLE, "Item": {"pk": {"S": "new"}}}}])
        split_and_scan(client, data)
        assert "node n4 has joined" in run_in_subprocess(data, "node", "add")
        assert json.loads(run_in_process(data, "node", "list", "--json"))["nodes"][3]["replicas"] > 0
        run_in_process(data, "stop", "n3")
        # The older version would already reject the new settings.
        (data / "cluster.yaml").write_text(stored)
        with pytest.raises(AssertionError, match=f"storage format {STORAGE_FORMATS[FLOOR]}"):
            earlier_trizone(earlier, data, "start", "n3")
    finally:
        if load is not None:
            load.stop()
        run_in_process(data, "down")


@pytest.mark.parametrize("earlier", [BELOW_FLOOR, LATEST], indirect=True)
def test_earlier_version_reads_the_settings_that_init_writes_for_containers(earlier: Path, tmp_path: Path) -> None:
    """`init` runs before the first new node, which may refuse the upgrade or be rolled back."""
    config, data = ("--config", str(earlier / "deploy/cluster.yaml")), tmp_path / "data"
    earlier_trizone(earlier, data, "init", *config)
    run_in_subprocess(data, "init", *config)
    earlier_trizone(earlier, data, "init", *config)
