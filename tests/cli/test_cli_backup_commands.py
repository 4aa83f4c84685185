"""`trizone backup` and its schedules on a real cluster, including a missing or damaged archive."""

import json
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import psutil
import pytest
from in_process_cli import CommandResult, run_on, run_trizone
from table_builder import create_table

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400), pytest.mark.rotating("cli")]

until = partial(wait_until, timeout_s=90)


class BackupCli:
    """Runs `trizone backup` commands on one cluster."""

    def __init__(self, cluster: LocalCluster) -> None:
        cluster.wait_preferred()
        self.cluster, self.db, self.archive = cluster, cluster.dynamodb(retries=True), cluster.data / "archive"

    def run(self, *arguments: object, code: int = 0) -> CommandResult:
        result = run_on(self.cluster, "backup", *arguments)
        assert result.code == code, result
        return result

    def rows(self, kind: str, table: str) -> list[dict[str, Any]]:
        return json.loads(run_on(self.cluster, "backup", "list", table, "--json").out)[kind]

    def status(self) -> str:
        return run_on(self.cluster, "status").out

    def create_backup(self, table: str, name: str) -> str:
        """Create a table with one item, back it up, and return the backup's id."""
        create_table(self.db, table)
        self.db.put_item(TableName=table, Item={"pk": {"S": "a"}})
        return json.loads(self.run("create", table, "--name", name, "--json").out)["arn"].rpartition("/")[2]

    def count(self, table: str) -> int:
        return self.db.scan(TableName=table, ConsistentRead=True)["Count"]

    @contextmanager
    def archive_missing(self) -> Iterator[None]:
        aside = self.archive.rename(self.archive.with_name("aside"))
        try:
            yield
        finally:
            aside.rename(self.archive)


@pytest.fixture(scope="module")
def cli(make_cluster: Callable[..., LocalCluster]) -> BackupCli:
    cli = BackupCli(make_cluster(overrides={"partitions": {"count": 3}}))
    assert cli.run().out.startswith("no backups")
    assert "warning" not in cli.status()
    cli.create_backup("Orders", "first")
    return cli


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["create", "Absent"], "Table not found: Absent"),
        (["restore", "Orders", "New"], "add --at TIME"),
        (["restore", "first", "Orders"], "choose another name"),
        (["restore", "Orders", "ab", "--at", "latest"], "'ab' is not a valid table name"),
        (["restore", "Ordrs", "New", "--at", "latest"], 'did you mean "Orders"?'),
        (["restore", "first", "New", "--at", "latest"], "omit --at"),
        (["restore", "frist", "New"], 'did you mean "first"?'),
        (["create", "orders"], 'did you mean "Orders"?'),
        (["create", "Orders", "--name", "my backup"], "not a valid backup name"),
        (["recovery", "Ordrs", "on"], 'did you mean "Orders"?'),
        (["schedule", "Ordrs", "off"], 'did you mean "Orders"?'),
        (["restore", "Orders", "New", "--at", "noon"], "invalid time 'noon'"),
        (["restore", "Orders", "New", "--at", "latest"], "backup recovery TABLE on"),
        (["delete", "[red]"], "backup '[red]' not found"),
        (["schedule", "Orders", "0 3 * * *"], "missing option --keep"),
        (["schedule", "Orders", "0 25 * * *", "--keep=1"], "bad hour"),
        (["schedule", "Absent", "0 3 * * *", "--keep=1"], "Table not found"),
        (["schedule", "Orders", "off"], "has no schedule"),
    ],
)
def test_backup_usage_error_names_the_cause(cli: BackupCli, arguments: list[str], message: str) -> None:
    assert message in cli.run(*arguments, code=2).err


def test_table_is_restored_to_a_point_in_time(cli: BackupCli) -> None:
    assert "7-day" in cli.run("recovery", "Orders", "on", "--days", 7).out
    before_s = time.time()
    until(lambda: time.time() > before_s + 0.01, what="the clock to advance")
    cli.db.put_item(TableName="Orders", Item={"pk": {"S": "b"}})
    cli.run("restore", "Orders", "Latest", "--at", "latest", "--no-wait")
    at = f"{datetime.fromtimestamp(before_s, UTC):%H:%M:%S.%fZ}"
    assert "Then is ACTIVE with 1 item" in cli.run("restore", "Orders", "Then", "--at", at).out
    until(lambda: not cli.rows("jobs", "Latest")[0]["is_active"], what="the other restore to finish")
    assert (cli.count("Then"), cli.count("Latest")) == (1, 2)
    assert "(local time)" in cli.run("restore", "Orders", "Old", "--at", "2001-01-01", code=2).err
    assert "point-in-time recovery" in cli.run("list", "Orders").out
    cli.run("recovery", "Orders", "off")
    assert cli.rows("recoveries", "Orders") == []


def test_backup_waiting_for_the_archive_continues_in_the_background_after_ctrl_c(cli: BackupCli) -> None:
    command = [sys.executable, "-P", "-m", "trizone_server", "backup", "create", "Orders", "--name", "first"]
    with (
        cli.archive_missing(),
        subprocess.Popen([*command, "--data", cli.cluster.data], stderr=subprocess.PIPE, text=True) as process,
    ):
        assert any(line.startswith("waiting: ") for line in process.stderr)
        process.send_signal(signal.SIGINT)
        assert ("continues in the cluster" in process.stderr.read(), process.wait()) == (True, 130)
        until(lambda: "warning: backup first of Orders is waiting" in cli.status(), what="the status warning")
    until(lambda: cli.rows("backups", "Orders")[1]["status"] == "AVAILABLE", what="the backup to finish")
    assert "2 backups are named" in cli.run("delete", "first", code=2).err
    cli.run("delete", cli.rows("backups", "Orders")[1]["arn"])
    assert len(cli.rows("backups", "Orders")) == 1


def test_damaged_backup_is_reported_and_an_intact_copy_restores_in_another_cluster(
    cli: BackupCli, make_cluster: Callable[..., LocalCluster], tmp_path: Path
) -> None:
    backup_id = cli.create_backup("Broken", "broken")
    objects, manifest = f"backups/{backup_id}", f"manifests/{backup_id}.json"
    assert "no backups found in" in cli.run("list", "--from", tmp_path, code=2).err
    shutil.move(cli.archive / objects, tmp_path / objects)
    (tmp_path / "manifests").mkdir()
    shutil.copy(cli.archive / manifest, tmp_path / manifest)
    assert f"failed: {objects}" in cli.run("restore", backup_id, "Failed", code=1).err
    until(lambda: "backup broken of Broken is damaged" in cli.status(), what="the status warning")
    assert "DAMAGED" in cli.run("list", code=1).out

    (tmp_path / "manifests/01700000000000-00000000.json").write_text("{")
    listed = run_trizone("backup", "list", "--from", tmp_path, "--data", tmp_path / "gone")
    assert (listed.code, backup_id in listed.out, "is damaged" in listed.err) == (1, True, True)
    other = BackupCli(make_cluster(overrides={"partitions": {"count": 2}}))
    assert objects in other.run("restore", "broken", "Broken", "--from", cli.archive, code=1).err
    other.run("restore", "broken", "Broken", "--from", tmp_path)
    assert other.count("Broken") == 1


def test_backup_schedule_survives_a_worker_crash_and_never_deletes_manual_backups(cli: BackupCli) -> None:
    manual_name = "Timed-scheduled-20010101T000000Z"
    cli.create_backup("Timed", manual_name)

    def names() -> list[str]:
        return [backup["name"] for backup in cli.rows("backups", "Timed") if backup["name"] != manual_name]

    cli.run("schedule", "Timed", "* * * * * *", "--keep", 1000)
    until(names, what="the first scheduled backup")
    psutil.Process(cli.cluster.pid("r1")).children()[0].kill()
    before = len(names())
    until(lambda: len(names()) > before, what="a backup by the next worker")
    created = names()
    assert len(set(created)) == len(created)

    cli.run("schedule", "Timed", "0 0 29 2 *", "--keep", 1)
    until(lambda: len(names()) == 1, what="older backups to be deleted")
    assert "0 0 29 2 * (UTC)" in cli.run("list", "Timed").out
    cli.run("schedule", "Timed", "off")
    assert names()[-1] >= created[-1]
    assert manual_name in cli.run("list", "Timed").out
    assert cli.rows("schedules", "Timed") == []
