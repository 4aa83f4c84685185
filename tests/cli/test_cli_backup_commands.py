"""`trizone backup` and its schedules on a real cluster, with an archive that is taken away and harmed."""

from __future__ import annotations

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
from in_process_cli import Ended, run_trizone

from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400), pytest.mark.rotating("cli")]

until = partial(wait_until, timeout_s=90)


class Person:
    """At the command line of one cluster."""

    def __init__(self, cluster: LocalCluster) -> None:
        cluster.wait_preferred()
        self.cluster, self.db, self.archive = cluster, cluster.dynamodb(retries=True), cluster.data / "archive"

    def run(self, *words: object, code: int = 0) -> Ended:
        ended = run_trizone("backup", *words, "--data", self.cluster.data)
        assert ended.code == code, ended
        return ended

    def rows(self, kind: str, table: str) -> list[dict[str, Any]]:
        return json.loads(run_trizone("backup", "list", table, "--json", "--data", self.cluster.data).out)[kind]

    def status(self) -> str:
        return run_trizone("status", "--data", self.cluster.data).out

    def backed_up(self, table: str, name: str) -> str:
        """Make a table with one item, and a backup of it; its id."""
        make_table(self.db, table)
        self.db.put_item(TableName=table, Item={"pk": {"S": "a"}})
        return json.loads(self.run("create", table, "--name", name, "--json").out)["arn"].rpartition("/")[2]

    def count(self, table: str) -> int:
        return self.db.scan(TableName=table, ConsistentRead=True)["Count"]

    @contextmanager
    def archive_away(self) -> Iterator[None]:
        aside = self.archive.rename(self.archive.with_name("aside"))
        try:
            yield
        finally:
            aside.rename(self.archive)


@pytest.fixture(scope="module")
def person(make_cluster: Callable[..., LocalCluster]) -> Person:
    made = Person(make_cluster(overrides={"partitions": {"count": 3}}))
    assert made.run().out.startswith("no backups")
    assert "warning" not in made.status()
    made.backed_up("Orders", "first")
    return made


@pytest.mark.parametrize(
    ("words", "said"),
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
def test_mistakes_are_named(person: Person, words: list[str], said: str) -> None:
    assert said in person.run(*words, code=2).err


def test_a_table_comes_back_as_it_was(person: Person) -> None:
    assert "7-day" in person.run("recovery", "Orders", "on", "--days", 7).out
    before_s = time.time()
    until(lambda: time.time() > before_s + 0.01, what="that moment is over")
    person.db.put_item(TableName="Orders", Item={"pk": {"S": "b"}})
    person.run("restore", "Orders", "Latest", "--at", "latest", "--no-wait")
    at = f"{datetime.fromtimestamp(before_s, UTC):%H:%M:%S.%fZ}"
    assert "Then is ACTIVE with 1 item" in person.run("restore", "Orders", "Then", "--at", at).out
    until(lambda: not person.rows("jobs", "Latest")[0]["is_active"], what="the other restore is done")
    assert (person.count("Then"), person.count("Latest")) == (1, 2)
    assert "(local time)" in person.run("restore", "Orders", "Old", "--at", "2001-01-01", code=2).err
    assert "point-in-time recovery" in person.run("list", "Orders").out
    person.run("recovery", "Orders", "off")
    assert person.rows("recoveries", "Orders") == []


def test_a_backup_waits_for_the_archive_and_outlives_ctrl_c(person: Person) -> None:
    command = [sys.executable, "-P", "-m", "trizone_server", "backup", "create", "Orders", "--name", "first"]
    with (
        person.archive_away(),
        subprocess.Popen([*command, "--data", person.cluster.data], stderr=subprocess.PIPE, text=True) as typed,
    ):
        assert any(line.startswith("waiting: ") for line in typed.stderr)
        typed.send_signal(signal.SIGINT)
        assert ("continues in the cluster" in typed.stderr.read(), typed.wait()) == (True, 130)
        until(lambda: "warning: backup first of Orders is waiting" in person.status(), what="the status tells")
    until(lambda: person.rows("backups", "Orders")[1]["status"] == "AVAILABLE", what="the backup is whole")
    assert "2 backups are named" in person.run("delete", "first", code=2).err
    person.run("delete", person.rows("backups", "Orders")[1]["arn"])
    assert len(person.rows("backups", "Orders")) == 1


def test_damage_is_told_and_a_copy_restores_in_another_cluster(
    person: Person, make_cluster: Callable[..., LocalCluster], tmp_path: Path
) -> None:
    backup_id = person.backed_up("Harmed", "harmed")
    objects, manifest = f"backups/{backup_id}", f"manifests/{backup_id}.json"
    assert "no backups found in" in person.run("list", "--from", tmp_path, code=2).err
    shutil.move(person.archive / objects, tmp_path / objects)
    (tmp_path / "manifests").mkdir()
    shutil.copy(person.archive / manifest, tmp_path / manifest)
    assert f"failed: {objects}" in person.run("restore", backup_id, "Failed", code=1).err
    until(lambda: "backup harmed of Harmed is damaged" in person.status(), what="the status tells")
    assert "DAMAGED" in person.run("list", code=1).out

    (tmp_path / "manifests/01700000000000-00000000.json").write_text("{")
    listed = run_trizone("backup", "list", "--from", tmp_path, "--data", tmp_path / "gone")
    assert (listed.code, backup_id in listed.out, "is damaged" in listed.err) == (1, True, True)
    heir = Person(make_cluster(overrides={"partitions": {"count": 2}}))
    assert objects in heir.run("restore", "harmed", "Harmed", "--from", person.archive, code=1).err
    heir.run("restore", "harmed", "Harmed", "--from", tmp_path)
    assert heir.count("Harmed") == 1


def test_a_schedule_outlives_its_worker_and_deletes_only_its_own(person: Person) -> None:
    by_hand = "Timed-scheduled-20010101T000000Z"
    person.backed_up("Timed", by_hand)

    def names() -> list[str]:
        return [one["name"] for one in person.rows("backups", "Timed") if one["name"] != by_hand]

    person.run("schedule", "Timed", "* * * * * *", "--keep", 1000)
    until(names, what="a backup has begun")
    psutil.Process(person.cluster.pid("r1")).children()[0].kill()
    before = len(names())
    until(lambda: len(names()) > before, what="the next worker goes on")
    made = names()
    assert len(set(made)) == len(made)

    person.run("schedule", "Timed", "0 0 29 2 *", "--keep", 1)
    until(lambda: len(names()) == 1, what="the older ones are deleted")
    assert "0 0 29 2 * (UTC)" in person.run("list", "Timed").out
    person.run("schedule", "Timed", "off")
    assert names()[-1] >= made[-1]
    assert by_hand in person.run("list", "Timed").out
    assert person.rows("schedules", "Timed") == []
