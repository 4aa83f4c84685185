"""A new cluster restores the point-in-time recovery data that a lost cluster has left in the archive."""

import json
import shlex
import shutil
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from in_process_cli import CommandResult, run_on
from table_builder import GlobalIndex, create_table

from services.archive.encryption import is_encrypted
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

until = partial(wait_until, timeout_s=60)
KEYS = {f"key {number}" for number in range(20)}


def cluster_with(directory: Path, archive: Path, partitions: int) -> LocalCluster:
    directory.mkdir()
    overrides = {
        "archive": {"url": str(archive), "ship_interval_ms": 100},
        "security": {"root_key_file": str(archive.with_name("root.key"))},
        "partitions": {"count": partitions},
    }
    return LocalCluster(directory, overrides=overrides)


def histories(cluster: LocalCluster, archive: Path, table: str) -> list[dict[str, Any]]:
    listed = run_on(cluster, "backup", "list", table, "--from", archive, "--json")
    return json.loads(listed.out)["recoveries"] if listed.out else []


def write(cluster: LocalCluster, archive: Path, table: str, keys: set[str]) -> None:
    """Write items in one transaction, and wait until the archive alone can restore them."""
    puts = [{"Put": {"TableName": table, "Item": {"pk": {"S": key}, "g": {"S": "g"}}}} for key in keys]
    db = cluster.dynamodb(retries=True)
    db.transact_write_items(TransactItems=puts)
    # The latest restorable time advances only after a write, so repeat one.
    written_ms = int(time.time() * 1000)
    db.put_item(**puts[0]["Put"])
    until(lambda: any(row["latest_ms"] >= written_ms for row in histories(cluster, archive, table)), what=table)


@dataclass
class Loss:
    new: LocalCluster
    archive: Path
    # A time before the last write to Orders.
    earlier: str

    def run(self, *arguments: object, code: int = 0) -> CommandResult:
        result = run_on(self.new, "backup", *arguments)
        assert result.code == code, result
        return result

    def keys(self, table: str, **members: object) -> set[str]:
        items = self.new.dynamodb(retries=True).scan(TableName=table, **(members or {"ConsistentRead": True}))["Items"]
        return {item["pk"]["S"] for item in items}

    def copy_of_orders(self, target: Path) -> Path:
        """Copy the archive, and return the copy's directory with the recovery data of Orders."""
        shutil.copytree(self.archive / "recovery", target / "recovery")
        return next(path.parent for path in target.rglob("manifest-*") if b'"Orders"' in path.read_bytes())


@pytest.fixture(scope="module")
def loss(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Loss]:
    directory = tmp_path_factory.mktemp("loss")
    (archive := directory / "archive").mkdir()
    with closing(cluster_with(directory / "lost", archive, partitions=3)) as lost:
        lost.start()
        lost.wait_preferred()
        db = lost.dynamodb(retries=True)
        create_table(db, "Orders", "pk", GlobalIndex("by-g", "g"))
        create_table(db, "Secret", SSESpecification={"Enabled": True})
        create_table(db, "Idle")
        for table in ("Orders", "Secret", "Idle"):
            assert run_on(lost, "backup", "recovery", table, "on").code == 0
        write(lost, archive, "Secret", KEYS)
        lost.split(1)
        write(lost, archive, "Orders", KEYS)
        earlier = datetime.now(UTC).isoformat()
        # This write leaves all other partitions idle.
        write(lost, archive, "Orders", {"last"})
    shutil.rmtree(directory / "lost", ignore_errors=True)
    with closing(cluster_with(directory / "new", archive, partitions=2)) as new:
        new.start()
        yield Loss(new, archive, earlier)


def test_error_gives_the_command_that_restores_the_last_archived_state(loss: Loss) -> None:
    hint = " ".join(loss.run("restore", "Orders", "Again", "--at", "latest", code=2).err.split())
    command = shlex.split(hint.split("`")[1])
    loss.run(*command[command.index("restore") : command.index("--data")])
    assert loss.keys("Again") == KEYS | {"last"}
    until(lambda: loss.keys("Again", IndexName="by-g") == KEYS | {"last"}, what="the index")


def test_earlier_time_is_restored_only_within_the_archived_range(loss: Loss) -> None:
    loss.run("restore", "Orders", "Earlier", "--at", loss.earlier, "--from", loss.archive)
    assert loss.keys("Earlier") == KEYS
    for outside in ("2001-01-01", "2999-01-01"):
        refusal = loss.run("restore", "Orders", "Never", "--at", outside, "--from", loss.archive, code=2)
        assert "can be restored from" in refusal.err


def test_encrypted_table_is_restored_without_plaintext_in_the_archive(loss: Loss) -> None:
    loss.run("restore", "Secret", "Secret", "--at", "latest", "--from", loss.archive)
    assert loss.keys("Secret") == KEYS
    assert "SSEDescription" in loss.new.dynamodb().describe_table(TableName="Secret")["Table"]
    ids = [histories(loss.new, loss.archive, "Secret")[0]["id"]]
    ids += [row["arn"].rpartition("/")[2] for row in json.loads(loss.run("list", "Secret", "--json").out)["backups"]]
    files = [path for path in loss.archive.rglob("*") if path.is_file() and any(one in str(path) for one in ids)]
    assert len(files) >= 4
    assert all(is_encrypted(path.read_bytes()) for path in files)


def test_new_recording_of_the_same_name_leaves_the_lost_one_intact(loss: Loss) -> None:
    (lost,) = histories(loss.new, loss.archive, "Idle")
    create_table(loss.new.dynamodb(retries=True), "Idle")
    loss.run("recovery", "Idle", "on")
    write(loss.new, loss.archive, "Idle", {"new"})
    assert "has 2" in loss.run("restore", "Idle", "Old", "--at", "latest", "--from", loss.archive, code=2).err
    loss.run("recovery", "Idle", "off")
    until(lambda: histories(loss.new, loss.archive, "Idle") == [lost], what="only the lost history is left")
    loss.run("restore", lost["id"], "Old", "--at", "latest", "--from", loss.archive)
    assert loss.keys("Old") == set()


@pytest.mark.parametrize(
    ("pattern", "damage", "cause"),
    [
        ("*.run", "delete", ".run is missing"),
        ("*.run", "truncate", ".run is damaged"),
        ("manifest-*", "delete", "has no manifest"),
        ("manifest-*", "truncate", ".json is damaged"),
    ],
)
def test_damage_is_named_and_no_table_is_created(
    loss: Loss, tmp_path: Path, pattern: str, damage: str, cause: str
) -> None:
    for path in loss.copy_of_orders(tmp_path).glob(pattern):
        path.unlink() if damage == "delete" else path.write_bytes(path.read_bytes()[:-1])
    # No other test has made a backup of this time, which the restore would reuse.
    at = datetime.fromtimestamp(datetime.fromisoformat(loss.earlier).timestamp() - 0.002, UTC).isoformat()
    result = run_on(loss.new, "backup", "restore", "Orders", "Partial", "--at", at, "--from", tmp_path)
    assert result.code
    assert cause in " ".join(result.err.split())
    assert "Partial" not in loss.new.dynamodb().list_tables()["TableNames"]
    if cause != ".run is damaged":
        assert cause in " ".join(loss.run("list", "--from", tmp_path, code=1).err.split())
