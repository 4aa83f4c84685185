"""A rolling upgrade from each released version loses nothing while clients write and change tables."""

import json
import os
import re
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
from wire.levels import LEVEL, storage_format

ROOT = HERE.parents[1]
# The first two releases and the latest; the first has no levels. The releases in between are tested by their data
# (test_upgrade_data.py). A source archive or a shallow clone has none of these commits.
FIRST, SECOND, LATEST = "469a5f8", "df8d258", "7d871606"
TABLE = "counters"
# Without a pause, the load takes a whole core from the processes that are being restarted.
PAUSE_S = 0.02
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
TIME_TO_LIVE = {"Enabled": True, "AttributeName": "expires"}
# Each is refused by a different component: a node, the table of schedules, and the link between regions.
NEW_COMMANDS = (
    ("stream", "delay", "100"),
    ("backup", "schedule", TABLE, "0 3 * * *", "--keep", "7"),
    ("region", "delay", "us-east-1", "us-west-1", "2s"),
)

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]


@pytest.fixture(scope="module", params=(FIRST, SECOND, LATEST))
def earlier(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the source of an earlier version."""
    packed = subprocess.run(["git", "archive", request.param], cwd=ROOT, capture_output=True, check=False)
    if packed.returncode:
        pytest.skip(f"this checkout has no commit {request.param}")
    directory = tmp_path_factory.mktemp(request.param, numbered=False)
    subprocess.run(["tar", "-x", "-C", directory], input=packed.stdout, check=True)
    # Those versions ask a name server for the name of each address that they listen on.
    (directory / "sitecustomize.py").write_text("import socket\nsocket.getfqdn = str\n")
    return directory


def earlier_trizone(program: Path, data: Path, *arguments: str) -> str:
    """Run a command of an earlier version, which starts processes of that version."""
    module = "cli.main" if program.name == LATEST else "tools.cli"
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


def check_level_of_first_version(client: Any, data: Path, items: list[Any]) -> None:
    """A node that is downgraded to the first version could not read the data that these requests write."""
    with pytest.raises(ClientError, match=r"TransactWriteItems cannot be used .* `trizone upgrade finish`"):
        client.transact_write_items(TransactItems=items)
    make_table(client_of(client.meta.endpoint_url, region="us-west-1", retries=True), TABLE)
    for command in NEW_COMMANDS:
        assert re.search(r"trizone\s+upgrade\s+finish", refusal(run_trizone, *command, "--data", data).message)


def check_level_of_second_version(client: Any, _data: Path, items: list[Any]) -> None:
    """The second version's features keep working. Its workers would ignore the encryption of an export."""
    client.transact_write_items(TransactItems=items)
    recovery = {"PointInTimeRecoveryEnabled": True}
    client.update_continuous_backups(TableName=TABLE, PointInTimeRecoverySpecification=recovery)
    arn = client.describe_table(TableName=TABLE)["Table"]["TableArn"]
    with pytest.raises(ClientError, match="`trizone upgrade finish`"):
        client.export_table_to_point_in_time(TableArn=arn, S3Bucket="exports", S3SseAlgorithm="AES256")


def check_new_nodes_and_splits_are_refused(data: Path) -> None:
    assert "next: trizone upgrade finish" in refusal(run_trizone, "node", "add", "--data", data).message
    message = refusal(run_trizone, "partition", "split", "1", "--data", data).message
    assert re.search(r"until the cluster's upgrade is finished\s+next: trizone upgrade fin", message)


def split_and_scan(client: Any, data: Path) -> None:
    """Rows that the earlier version wrote end up in both halves, and are still read once."""

    def keys() -> list[str]:
        return [item["pk"]["S"] for item in client.scan(TableName=TABLE, ConsistentRead=True)["Items"]]

    before = keys()
    assert len(before) > 50
    run_in_process(data, "partition", "split", "1")
    assert keys() == before


def test_cluster_of_an_earlier_version_is_upgraded_under_load(earlier: Path, tmp_path: Path) -> None:
    data, config = tmp_path / "data", tmp_path / "cluster.yaml"
    # The file names the ports: those versions would choose them outside this worker's range.
    overrides, first_port = {"partitions": {"count": 3}}, free_http_port(data, 9)
    config.write_text(settings_text(nodes=3, routers=1, overrides=overrides, data_folders={}, first_port=first_port))
    port = read_settings(config).routers[0].http_port
    earlier_trizone(earlier, data, "up", "--detach", "--config", str(config))
    load = changes = None
    try:
        client = client_of(f"http://127.0.0.1:{port}", retries=True)
        make_table(client, TABLE)
        # Retries are for the connections that the only router closes: they must not hide an error response.
        statuses: set[int | None] = set()
        client.meta.events.register(
            "needs-retry.*", lambda response, **_: statuses.add(response and response[0].status_code)
        )
        load = Load(client)
        load.start()
        if earlier.name == LATEST:
            changes = TableChanges(client_of(f"http://127.0.0.1:{port}", retries=True))
            changes.start()
        # Both versions at once: one node of three is new, then two.
        output = run_in_subprocess(data, "upgrade")
        assert "every process runs this version" in output
        assert statuses - {None} == {200}
        items = [{"Put": {"TableName": TABLE, "Item": {"pk": {"S": name}}}} for name in ("one", "two", "three")]
        if earlier.name != LATEST:
            check_level = check_level_of_first_version if earlier.name == FIRST else check_level_of_second_version
            check_level(client, data, items)
            check_new_nodes_and_splits_are_refused(data)
        assert "is at level" in run_in_process(data, "upgrade", "finish")
        run_in_process(data, "stop", "n3")
        with pytest.raises(AssertionError, match=f"storage format {storage_format(LEVEL)}"):
            earlier_trizone(earlier, data, "start", "n3")
        run_in_subprocess(data, "start", "n3")
        client.transact_write_items(TransactItems=items)
        if earlier.name == SECOND:
            split_and_scan(client, data)
            assert "node n4 has joined" in run_in_subprocess(data, "node", "add")
            assert json.loads(run_in_process(data, "node", "list", "--json"))["nodes"][3]["replicas"] > 0
        load.stop()
        assert load.failures == []
        assert len(load.written) == 50
        for key, number in load.written.items():
            item = client.get_item(TableName=TABLE, Key={"pk": {"S": key}}, ConsistentRead=True)["Item"]
            assert item["n"]["N"] == str(number)
        if changes is not None:
            changes.check(data)
    finally:
        for thread in filter(None, (load, changes)):
            thread.stop()
        run_in_process(data, "down")
