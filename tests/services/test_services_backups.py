"""Backups and point-in-time recovery with boto3 against real processes."""

from __future__ import annotations

import os
import random
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import psutil
import pytest
from botocore.exceptions import ClientError
from vector_table import ADD_NEAR, NEAR, NO_INDEX_DELAYS, VECTOR_TABLE, vector_item, wait_nearest

from cli.backups.admin import BackupOperator
from local.data_dir.folder import ClusterFolder
from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

until = partial(wait_until, timeout_s=90)
Json = dict[str, Any]


class User:
    def __init__(self, cluster: LocalCluster) -> None:
        self.cluster, self.db, self.archive = (
            cluster,
            cluster.dynamodb(retries=True),
            Path(cluster.settings.archive.url),
        )

    def put(self, table: str, **values: str) -> None:
        for key, value in values.items():
            self.db.put_item(TableName=table, Item={"pk": {"S": key}, "v": {"S": value}})

    def scan(self, table: str, **more: Any) -> list[Json]:
        pages = self.db.get_paginator("scan").paginate(TableName=table, **(more or {"ConsistentRead": True}))
        return [item for page in pages for item in page["Items"]]

    def values(self, table: str) -> dict[str, str]:
        until(lambda: self.db.describe_table(TableName=table)["Table"]["TableStatus"] == "ACTIVE", what=table)
        return {item["pk"]["S"]: item["v"]["S"] for item in self.scan(table)}

    def backup(self, table: str) -> str:
        return self.db.create_backup(TableName=table, BackupName="one")["BackupDetails"]["BackupArn"]

    def described(self, arn: str) -> Json:
        return self.db.describe_backup(BackupArn=arn)["BackupDescription"]

    def available(self, arn: str) -> str:
        until(lambda: self.described(arn)["BackupDetails"]["BackupStatus"] == "AVAILABLE", what=arn)
        return arn

    def from_backup(self, arn: str, target: str, **more: Any) -> dict[str, str]:
        self.db.restore_table_from_backup(TargetTableName=target, BackupArn=self.available(arn), **more)
        return self.values(target)

    def recovery(self, table: str, is_on: bool, **more: Any) -> Json:
        wanted = {"PointInTimeRecoveryEnabled": is_on, **more}
        answer = self.db.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification=wanted)
        return answer["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]

    def restore(self, table: str, target: str, at: int | None = None) -> str:
        when = {"UseLatestRestorableTime": True} if at is None else {"RestoreDateTime": at}
        self.db.restore_table_to_point_in_time(SourceTableName=table, TargetTableName=target, **when)
        return target

    def wait_gone(self, table: str) -> None:
        until(lambda: table not in self.db.list_tables()["TableNames"], what=f"{table} is gone")

    def objects(self, below: str) -> set[Path]:
        return {
            Path(folder, name)
            for folder, _, names in os.walk(self.archive / below)
            for name in names
            if name.endswith(".run")
        }

    def wait_logged(self, event: str) -> None:
        until(lambda: event in self.cluster.log_text("r1"), what=event)

    @contextmanager
    def archive_away(self) -> Iterator[None]:
        """The archive is a link, which points at a file meanwhile."""
        folder = self.archive.resolve()
        self._link(Path(__file__))
        try:
            yield
        finally:
            self._link(folder)

    def _link(self, target: Path) -> None:
        (link := self.archive.with_name("link")).symlink_to(target)
        link.replace(self.archive)


@contextmanager
def running(folder: Path, objects: Path, **archive: Any) -> Iterator[User]:
    folder.mkdir(exist_ok=True)
    (link := folder / "archive").symlink_to(objects)
    archive = {"url": str(link), "ship_interval_ms": 100, **archive}
    cluster = LocalCluster(folder, overrides={"partitions": {"count": 3}, "archive": archive} | NO_INDEX_DELAYS)
    try:
        cluster.start()
        cluster.wait_preferred()
        yield User(cluster)
    finally:
        cluster.close()


@pytest.fixture(scope="module")
def user(tmp_path_factory: pytest.TempPathFactory) -> Iterator[User]:
    with running(tmp_path_factory.mktemp("backups"), tmp_path_factory.mktemp("objects"), base_interval_ms=3000) as one:
        yield one


def refusal(call: Callable[..., object], *arguments: Any, **named: Any) -> str:
    with pytest.raises(ClientError) as raised:
        call(*arguments, **named)
    return "{Code}: {Message}".format(**raised.value.response["Error"])


def next_second() -> int:
    """A whole second behind all writes so far, and before all that follow."""
    second = int(time.time()) + 1
    until(lambda: time.time() > second + 0.01, what="the next second")
    return second


def test_a_backup_is_of_the_moment_of_its_request_however_long_it_takes(user: User) -> None:
    make_table(user.db, "moment")
    rng = random.Random(1)
    user.put("moment", **(before := {f"k{number}": rng.randbytes(50_000).hex() for number in range(60)}))
    with user.archive_away():
        arn = user.backup("moment")
        user.put("moment", k1="later", new="later")
        user.db.delete_item(TableName="moment", Key={"pk": {"S": "k2"}})
        user.wait_logged("store_unavailable")
        user.cluster.split(1)
        assert refusal(user.db.delete_backup, BackupArn=arn).startswith("BackupInUseException")
        assert refusal(user.db.delete_table, TableName="moment").startswith("ResourceInUseException")
        assert [one["BackupStatus"] for one in user.db.list_backups(TableName="moment")["BackupSummaries"]] == [
            "CREATING"
        ]
        for worker in psutil.Process(user.cluster.pid("r1")).children():
            worker.kill()
        user.cluster.kill("n1")
        user.cluster.start_process("n1")
    assert user.from_backup(arn, "moment2") == before
    assert user.described(arn)["SourceTableDetails"]["ItemCount"] == 60
    summary = user.db.describe_table(TableName="moment2")["Table"]["RestoreSummary"]
    assert (summary["SourceBackupArn"], summary["RestoreInProgress"]) == (arn, False)
    assert refusal(user.from_backup, arn, "moment") == "TableAlreadyExistsException: Table already exists: moment"
    user.db.delete_backup(BackupArn=arn)
    assert refusal(user.described, arn) == f"BackupNotFoundException: Backup not found: {arn}"
    until(lambda: not user.objects(f"backups/{arn.rpartition('/')[2]}"), what="its objects are gone")
    user.cluster.wait_preferred()


def test_indexes_are_whole_when_the_table_is_active(user: User) -> None:
    def index(name: str, *keys: str) -> Json:
        schema = [{"AttributeName": key, "KeyType": role} for key, role in zip(keys, ("HASH", "RANGE"), strict=False)]
        return {"IndexName": name, "KeySchema": schema, "Projection": {"ProjectionType": "ALL"}}

    user.db.create_table(
        TableName="indexed",
        KeySchema=index("", "pk", "sk")["KeySchema"],
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk", "v", "g")],
        LocalSecondaryIndexes=[index("local", "pk", "v")],
        GlobalSecondaryIndexes=[index("global", "g")],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
        BillingMode="PAY_PER_REQUEST",
    )
    assert user.values("indexed") == {}
    for n in range(100):
        user.db.put_item(TableName="indexed", Item={name: {"S": f"{name}{n}"} for name in ("pk", "sk", "v", "g")})
    arn = user.backup("indexed")
    assert len(user.from_backup(arn, "indexed2")) == 100
    assert user.scan("indexed2", IndexName="local", ConsistentRead=True) == user.scan("indexed")
    until(lambda: len(user.scan("indexed2", IndexName="global")) == 100, what="followers have the global index")
    units = {"ReadCapacityUnits": 3, "WriteCapacityUnits": 4}
    other = {"BillingModeOverride": "PROVISIONED", "ProvisionedThroughputOverride": units}
    assert len(user.from_backup(arn, "indexed3", GlobalSecondaryIndexOverride=[], **other)) == 100
    table = user.db.describe_table(TableName="indexed3")["Table"]
    assert not {"GlobalSecondaryIndexes", "StreamSpecification"} & table.keys()
    assert units.items() <= table["ProvisionedThroughput"].items()
    assert "does not match" in refusal(user.from_backup, arn, "other", GlobalSecondaryIndexOverride=[index("new", "v")])
    warm = [index("global", "g") | {"WarmThroughput": {"ReadUnitsPerSecond": 13000}}]
    assert "WarmThroughput is not supported" in refusal(
        user.from_backup, arn, "other", GlobalSecondaryIndexOverride=warm
    )


@pytest.mark.fast
def test_lists_have_pages_bounds_and_regions(user: User) -> None:
    make_table(user.db, "listed")
    first, second, last = user.backup("listed"), next_second(), user.backup("listed")

    def listed(db: Any = user.db, **more: Any) -> list[str]:
        pages = db.get_paginator("list_backups").paginate(TableName="listed", PaginationConfig={"PageSize": 1}, **more)
        return [one["BackupArn"] for page in pages for one in page["BackupSummaries"]]

    assert listed() == listed(TimeRangeUpperBound=second) + listed(TimeRangeLowerBound=second) == [first, last]
    assert listed(BackupType="SYSTEM") == listed(user.cluster.dynamodb(region="eu-west-1")) == []
    assert user.from_backup(last, "empty") == {}
    assert refusal(user.backup, "nowhere") == "TableNotFoundException: Table not found: nowhere"


@pytest.mark.parametrize("kind", ["Backup", "Export", "Import"])
def test_what_there_is_not_is_not_found(user: User, kind: str) -> None:
    arn = "arn:aws:dynamodb:us-east-1:000000000000:table/music/backup/01489173575360-b308cd7d"
    describe = getattr(user.db, f"describe_{kind.lower()}")
    assert refusal(describe, **{f"{kind}Arn": arn}) == f"{kind}NotFoundException: {kind} not found: {arn}"


@pytest.mark.fast
def test_every_second_comes_back_and_a_deleted_table_leaves_its_backup(user: User) -> None:
    make_table(user.db, "orders")
    user.put("orders", old="1")
    assert refusal(user.restore, "orders", "none").startswith("PointInTimeRecoveryUnavailableException")
    earliest = int(user.recovery("orders", True, RecoveryPeriodInDays=7)["EarliestRestorableDateTime"].timestamp())
    states = {}
    for number in range(5):
        user.put("orders", counter=str(number), **{f"k{number}": "x"})
        user.db.delete_item(TableName="orders", Key={"pk": {"S": f"k{number - 2}"}})
        states[next_second()] = user.values("orders")
    for outside in (earliest - 2, earliest + 3600, 0):
        assert refusal(user.restore, "orders", "none", outside).startswith("InvalidRestoreTimeException")
    user.put("orders", last="word")
    expected = {user.restore("orders", f"at{second}", second): state for second, state in states.items()}
    expected[user.restore("orders", "latest")] = user.values("orders")
    user.db.delete_table(TableName="orders")
    assert {name: user.values(name) for name in expected} == expected
    user.wait_gone("orders")
    (left,) = user.db.list_backups(TableName="orders", BackupType="SYSTEM")["BackupSummaries"]
    assert left["BackupName"] == "orders$DeletedTableBackup"
    assert round((left["BackupExpiryDateTime"] - left["BackupCreationDateTime"]).total_seconds() / 86400) == 35
    assert user.from_backup(left["BackupArn"], "orders") == expected["latest"]
    until(lambda: not user.objects("recovery"), what="the objects of recovery are gone")


def test_restores_rebuild_a_vector_index_without_its_unfit_items(user: User) -> None:
    make_table(user.db, "vectors")
    for item in (vector_item("far", 2, 0), vector_item("near", 1, 0), vector_item("unfit", 1)):
        user.db.put_item(TableName="vectors", Item=item)
    user.db.update_table(TableName="vectors", **ADD_NEAR)
    user.recovery("vectors", True)
    wait_nearest(user.db, "vectors", "near", "far")
    user.restore("vectors", "vectors-latest")
    user.db.delete_table(TableName="vectors")
    user.wait_gone("vectors")
    (left,) = user.db.list_backups(TableName="vectors", BackupType="SYSTEM")["BackupSummaries"]
    arn = user.available(left["BackupArn"])
    assert user.described(arn)["SourceTableFeatureDetails"] == {"VectorIndexes": [NEAR]}
    user.db.restore_table_from_backup(TargetTableName="vectors", BackupArn=arn, VectorIndexOverride=[NEAR])
    for name in ("vectors", "vectors-latest"):
        wait_nearest(user.db, name, "near", "far")
        assert len(user.scan(name)) == 3


def test_no_hole_after_the_archive_was_away_and_all_was_killed(user: User) -> None:
    make_table(user.db, "away")
    user.put("away", b="1")
    with user.archive_away():
        user.recovery("away", True)
        user.put("away", a="1")
        second, arn = next_second(), user.backup("away")
        between = next_second()
        user.put("away", a="2", b="2", c="2")
        for name in ("r1", "n1", "n2", "n3"):
            user.cluster.kill(name)
        user.cluster.start()
        user.cluster.wait_preferred()
        user.restore("away", "away2", second)
        assert user.recovery("away", False) == {"PointInTimeRecoveryStatus": "DISABLED"}
    assert user.values("away2") == {"a": "1", "b": "1"}
    # Unless a replica applies its beginning only now, none has the snapshot: the backup says of when it is.
    values = user.from_backup(arn, "away3")
    moment = user.db.describe_table(TableName="away3")["Table"]["RestoreSummary"]["RestoreDateTime"]
    assert values == user.values("away" if moment.timestamp() > between else "away2")
    until(lambda: not user.objects("recovery"), what="the objects of recovery are gone")


def test_a_backup_that_loses_its_snapshots_half_way_is_of_one_later_moment(tmp_path: Path) -> None:
    (objects := tmp_path / "objects").mkdir()
    with running(tmp_path / "cluster", objects, copy_bytes_per_s=1 << 20) as user:
        make_table(user.db, "twice")
        user.put("twice", **(before := {f"k{number}": "old" * 100_000 for number in range(32)}))
        arn, operator = user.backup("twice"), BackupOperator(ClusterFolder(user.cluster.data))
        until(lambda: operator.report()["backups"][0]["done"], what="a part is copied for good")
        user.put("twice", **(after := dict.fromkeys(before, "new")))
        for name in ("r1", "n1", "n2", "n3"):
            user.cluster.kill(name)
        user.cluster.start()
        assert user.from_backup(arn, "twice2") == after


def test_a_new_cluster_has_the_backups_and_finds_damage(user: User, tmp_path: Path) -> None:
    make_table(user.db, "kept")
    user.put("kept", a="1")
    arn = user.available(user.backup("kept"))
    user.db.create_table(TableName="kept-vectors", **VECTOR_TABLE)
    wait_nearest(user.db, "kept-vectors")
    user.db.put_item(TableName="kept-vectors", Item=vector_item("a", 1, 0))
    of_vectors = user.available(user.backup("kept-vectors"))
    with running(tmp_path, user.archive.resolve(), check_interval_ms=500) as new:
        assert [one["BackupArn"] for one in new.db.list_backups(TableName="kept")["BackupSummaries"]] == [arn]
        assert new.from_backup(arn, "kept") == {"a": "1"}
        new.db.restore_table_from_backup(TargetTableName="vectors", BackupArn=of_vectors)
        wait_nearest(new.db, "vectors", "a")
        (only,) = new.objects(f"backups/{arn.rpartition('/')[2]}")
        only.write_bytes(only.read_bytes()[:-1])
        new.wait_logged("backup_damaged")
        new.db.restore_table_from_backup(TargetTableName="failed", BackupArn=arn)
        new.wait_gone("failed")

        new.recovery("kept", True)
        base, sound = until(lambda: new.objects("recovery"), what="the base"), next_second()
        new.put("kept", a="2")
        assert new.values(new.restore("kept", "shipped", lost := next_second())) == {"a": "2"}
        for changes in new.objects("recovery") - base:
            changes.unlink()
        new.wait_logged("archive_damaged")
        until(lambda: new.objects("recovery") - base, what="a new base")
        assert "changes are missing from" in refusal(new.restore, "kept", "lost", lost)
        assert new.values(new.restore("kept", "sound", sound)) == {"a": "1"}

        def healed() -> str:
            with suppress(ClientError):
                return new.restore("kept", "healed")
            return ""

        assert new.values(until(healed, what="the latest time can be had again")) == {"a": "2"}
