"""Backups and point-in-time recovery with boto3 against real processes."""

import os
import random
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import psutil
import pytest
from botocore.exceptions import ClientError
from refusals import refusal, refused
from table_builder import GlobalIndex, LocalIndex, create_table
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
        self.cluster, self.db = cluster, cluster.dynamodb(retries=True)
        self.archive = Path(cluster.settings.archive.url)

    def put(self, table: str, **values: str) -> None:
        for key, value in values.items():
            self.db.put_item(TableName=table, Item={"pk": {"S": key}, "v": {"S": value}})

    def scan(self, table: str, **members: Any) -> list[Json]:
        pages = self.db.get_paginator("scan").paginate(TableName=table, **(members or {"ConsistentRead": True}))
        return [item for page in pages for item in page["Items"]]

    def values(self, table: str) -> dict[str, str]:
        until(lambda: self.db.describe_table(TableName=table)["Table"]["TableStatus"] == "ACTIVE", what=table)
        return {item["pk"]["S"]: item["v"]["S"] for item in self.scan(table)}

    def backup(self, table: str) -> str:
        return self.db.create_backup(TableName=table, BackupName="one")["BackupDetails"]["BackupArn"]

    def describe_backup(self, arn: str) -> Json:
        return self.db.describe_backup(BackupArn=arn)["BackupDescription"]

    def wait_available(self, arn: str) -> str:
        until(lambda: self.describe_backup(arn)["BackupDetails"]["BackupStatus"] == "AVAILABLE", what=arn)
        return arn

    def restore_backup(self, arn: str, target: str, **members: Any) -> dict[str, str]:
        self.db.restore_table_from_backup(TargetTableName=target, BackupArn=self.wait_available(arn), **members)
        return self.values(target)

    def set_recovery(self, table: str, *, enabled: bool, **members: Any) -> Json:
        specification = {"PointInTimeRecoveryEnabled": enabled, **members}
        response = self.db.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification=specification)
        return response["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]

    def restore(self, table: str, target: str, at: int | None = None) -> str:
        when = {"UseLatestRestorableTime": True} if at is None else {"RestoreDateTime": at}
        self.db.restore_table_to_point_in_time(SourceTableName=table, TargetTableName=target, **when)
        return target

    def wait_gone(self, table: str) -> None:
        until(lambda: table not in self.db.list_tables()["TableNames"], what=f"{table} is gone")

    def objects(self, prefix: str) -> set[Path]:
        return {
            Path(directory, name)
            for directory, _, names in os.walk(self.archive / prefix)
            for name in names
            if name.endswith(".run")
        }

    def wait_logged(self, event: str) -> None:
        until(lambda: event in self.cluster.log_text("r1"), what=event)

    @contextmanager
    def archive_unavailable(self) -> Iterator[None]:
        """Make the archive unavailable by pointing its symbolic link at a file."""
        directory = self.archive.resolve()
        self._link(Path(__file__))
        try:
            yield
        finally:
            self._link(directory)

    def _link(self, target: Path) -> None:
        (link := self.archive.with_name("link")).symlink_to(target)
        link.replace(self.archive)


@contextmanager
def running(directory: Path, objects: Path, **archive: Any) -> Iterator[User]:
    directory.mkdir(exist_ok=True)
    (link := directory / "archive").symlink_to(objects)
    archive = {"url": str(link), "ship_interval_ms": 100, **archive}
    cluster = LocalCluster(directory, overrides={"partitions": {"count": 3}, "archive": archive} | NO_INDEX_DELAYS)
    try:
        cluster.start()
        cluster.wait_preferred()
        yield User(cluster)
    finally:
        cluster.close()


@pytest.fixture(scope="module")
def user(tmp_path_factory: pytest.TempPathFactory) -> Iterator[User]:
    with running(tmp_path_factory.mktemp("backups"), tmp_path_factory.mktemp("objects"), base_interval_ms=3000) as user:
        yield user


def next_second() -> int:
    """Wait for the next full second and return it. It separates the earlier writes from the later ones."""
    second = int(time.time()) + 1
    until(lambda: time.time() > second + 0.01, what="the next second")
    return second


def test_backup_is_consistent_despite_partition_splits_and_crashes(user: User) -> None:
    make_table(user.db, "moment")
    rng = random.Random(1)
    user.put("moment", **(before := {f"k{number}": rng.randbytes(50_000).hex() for number in range(60)}))
    with user.archive_unavailable():
        arn = user.backup("moment")
        user.put("moment", k1="later", new="later")
        user.db.delete_item(TableName="moment", Key={"pk": {"S": "k2"}})
        user.wait_logged("store_unavailable")
        user.cluster.split(1)
        assert refusal(user.db.delete_backup, BackupArn=arn).code == "BackupInUseException"
        assert refusal(user.db.delete_table, TableName="moment").code == "ResourceInUseException"
        (backup,) = user.db.list_backups(TableName="moment")["BackupSummaries"]
        assert backup["BackupStatus"] == "CREATING"
        for worker in psutil.Process(user.cluster.pid("r1")).children():
            worker.kill()
        user.cluster.kill("n1")
        user.cluster.start_process("n1")
    assert user.restore_backup(arn, "moment2") == before
    assert user.describe_backup(arn)["SourceTableDetails"]["ItemCount"] == 60
    summary = user.db.describe_table(TableName="moment2")["Table"]["RestoreSummary"]
    assert (summary["SourceBackupArn"], summary["RestoreInProgress"]) == (arn, False)
    conflict = refusal(user.restore_backup, arn, "moment")
    assert conflict == ("TableAlreadyExistsException", "Table already exists: moment")
    user.db.delete_backup(BackupArn=arn)
    assert refusal(user.describe_backup, arn) == ("BackupNotFoundException", f"Backup not found: {arn}")
    until(lambda: not user.objects(f"backups/{arn.rpartition('/')[2]}"), what="the backup's objects are deleted")
    user.cluster.wait_preferred()


def test_restore_rebuilds_indexes_and_applies_overrides(user: User) -> None:
    indexes = LocalIndex("local", "pk, v"), GlobalIndex("global", "g")
    stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    create_table(user.db, "indexed", "pk, sk", *indexes, StreamSpecification=stream)
    assert user.values("indexed") == {}
    for n in range(100):
        user.db.put_item(TableName="indexed", Item={name: {"S": f"{name}{n}"} for name in ("pk", "sk", "v", "g")})
    arn = user.backup("indexed")
    assert len(user.restore_backup(arn, "indexed2")) == 100
    assert user.scan("indexed2", IndexName="local", ConsistentRead=True) == user.scan("indexed")
    until(lambda: len(user.scan("indexed2", IndexName="global")) == 100, what="followers have the global index")
    units = {"ReadCapacityUnits": 3, "WriteCapacityUnits": 4}
    other = {"BillingModeOverride": "PROVISIONED", "ProvisionedThroughputOverride": units}
    assert len(user.restore_backup(arn, "indexed3", GlobalSecondaryIndexOverride=[], **other)) == 100
    table = user.db.describe_table(TableName="indexed3")["Table"]
    assert not {"GlobalSecondaryIndexes", "StreamSpecification"} & table.keys()
    assert units.items() <= table["ProvisionedThroughput"].items()
    warm = GlobalIndex("global", "g", WarmThroughput={"ReadUnitsPerSecond": 13000})
    for index, message in ((GlobalIndex("new", "v"), "does not match"), (warm, "WarmThroughput is not supported")):
        with refused(message_part=message):
            user.restore_backup(arn, "other", GlobalSecondaryIndexOverride=[index.definition])


def test_list_backups_paginates_and_filters_by_time_type_and_region(user: User) -> None:
    make_table(user.db, "listed")
    first, second, last = user.backup("listed"), next_second(), user.backup("listed")

    def listed(db: Any = user.db, **members: Any) -> list[str]:
        pages = db.get_paginator("list_backups").paginate(
            TableName="listed", PaginationConfig={"PageSize": 1}, **members
        )
        return [summary["BackupArn"] for page in pages for summary in page["BackupSummaries"]]

    assert listed() == listed(TimeRangeUpperBound=second) + listed(TimeRangeLowerBound=second) == [first, last]
    assert listed(BackupType="SYSTEM") == listed(user.cluster.dynamodb(region="eu-west-1")) == []
    assert user.restore_backup(last, "empty") == {}
    assert refusal(user.backup, "nowhere") == ("TableNotFoundException", "Table not found: nowhere")


@pytest.mark.parametrize("kind", ["Backup", "Export", "Import"])
def test_describing_an_unknown_backup_export_or_import_returns_not_found(user: User, kind: str) -> None:
    arn = "arn:aws:dynamodb:us-east-1:000000000000:table/music/backup/01489173575360-b308cd7d"
    describe = getattr(user.db, f"describe_{kind.lower()}")
    detail = f"Import with arn: {arn} doesn't exist" if kind == "Import" else arn
    assert refusal(describe, **{f"{kind}Arn": arn}) == (f"{kind}NotFoundException", f"{kind} not found: {detail}")


@pytest.mark.fast
def test_point_in_time_recovery_restores_a_table_to_any_second(user: User) -> None:
    make_table(user.db, "orders")
    user.put("orders", old="1")
    assert refusal(user.restore, "orders", "none").code == "PointInTimeRecoveryUnavailableException"
    recovery = user.set_recovery("orders", enabled=True, RecoveryPeriodInDays=7)
    earliest = int(recovery["EarliestRestorableDateTime"].timestamp())
    states = {}
    for number in range(5):
        user.put("orders", counter=str(number), **{f"k{number}": "x"})
        user.db.delete_item(TableName="orders", Key={"pk": {"S": f"k{number - 2}"}})
        states[next_second()] = user.values("orders")
    for outside in (earliest - 2, earliest + 3600, 0):
        with refused("InvalidRestoreTimeException", "must be within EarliestRestorableDateTime '"):
            user.restore("orders", "none", outside)
    user.put("orders", last="x")
    expected = {user.restore("orders", f"at{second}", second): state for second, state in states.items()}
    expected[user.restore("orders", "latest")] = user.values("orders")
    user.db.delete_table(TableName="orders")
    assert {name: user.values(name) for name in expected} == expected
    user.wait_gone("orders")
    (system_backup,) = user.db.list_backups(TableName="orders", BackupType="SYSTEM")["BackupSummaries"]
    assert system_backup["BackupName"] == "orders$DeletedTableBackup"
    retention = system_backup["BackupExpiryDateTime"] - system_backup["BackupCreationDateTime"]
    assert round(retention.total_seconds() / 86400) == 35
    assert user.restore_backup(system_backup["BackupArn"], "orders") == expected["latest"]
    until(lambda: not user.objects("recovery"), what="the recovery objects are deleted")


def test_restore_rebuilds_a_vector_index_and_skips_invalid_vectors(user: User) -> None:
    make_table(user.db, "vectors")
    for item in (vector_item("far", 2, 0), vector_item("near", 1, 0), vector_item("unfit", 1)):
        user.db.put_item(TableName="vectors", Item=item)
    user.db.update_table(TableName="vectors", **ADD_NEAR)
    user.set_recovery("vectors", enabled=True)
    wait_nearest(user.db, "vectors", "near", "far")
    user.restore("vectors", "vectors-latest")
    user.db.delete_table(TableName="vectors")
    user.wait_gone("vectors")
    (system_backup,) = user.db.list_backups(TableName="vectors", BackupType="SYSTEM")["BackupSummaries"]
    arn = user.wait_available(system_backup["BackupArn"])
    assert user.describe_backup(arn)["SourceTableFeatureDetails"] == {"VectorIndexes": [NEAR]}
    user.db.restore_table_from_backup(TargetTableName="vectors", BackupArn=arn, VectorIndexOverride=[NEAR])
    for name in ("vectors", "vectors-latest"):
        wait_nearest(user.db, name, "near", "far")
        assert len(user.scan(name)) == 3


def test_point_in_time_restore_works_after_an_archive_outage_and_a_cluster_crash(user: User) -> None:
    make_table(user.db, "away")
    user.put("away", b="1")
    with user.archive_unavailable():
        user.set_recovery("away", enabled=True)
        user.put("away", a="1")
        second, arn = next_second(), user.backup("away")
        between = next_second()
        user.put("away", a="2", b="2", c="2")
        for name in ("r1", "n1", "n2", "n3"):
            user.cluster.kill(name)
        user.cluster.start()
        user.cluster.wait_preferred()
        user.restore("away", "away2", second)
        assert user.set_recovery("away", enabled=False) == {"PointInTimeRecoveryStatus": "DISABLED"}
    assert user.values("away2") == {"a": "1", "b": "1"}
    # The kills lost the backup's snapshot, unless a replica applies its start only now. The backup reports its time.
    values = user.restore_backup(arn, "away3")
    moment = user.db.describe_table(TableName="away3")["Table"]["RestoreSummary"]["RestoreDateTime"]
    assert values == user.values("away" if moment.timestamp() > between else "away2")
    until(lambda: not user.objects("recovery"), what="the recovery objects are deleted")


def test_backup_interrupted_by_a_cluster_crash_starts_over_with_the_current_data(tmp_path: Path) -> None:
    (objects := tmp_path / "objects").mkdir()
    with running(tmp_path / "cluster", objects, copy_bytes_per_s=1 << 20) as user:
        make_table(user.db, "twice")
        user.put("twice", **(before := {f"k{number}": "old" * 100_000 for number in range(32)}))
        arn, operator = user.backup("twice"), BackupOperator(ClusterFolder(user.cluster.data))
        until(lambda: operator.report()["backups"][0]["done"], what="a part is stored durably")
        user.put("twice", **(after := dict.fromkeys(before, "new")))
        for name in ("r1", "n1", "n2", "n3"):
            user.cluster.kill(name)
        user.cluster.start()
        assert user.restore_backup(arn, "twice2") == after


def test_new_cluster_restores_backups_from_the_archive_of_another_cluster(user: User, tmp_path: Path) -> None:
    make_table(user.db, "kept")
    user.put("kept", a="1")
    arn = user.wait_available(user.backup("kept"))
    user.db.create_table(TableName="kept-vectors", **VECTOR_TABLE)
    wait_nearest(user.db, "kept-vectors")
    user.db.put_item(TableName="kept-vectors", Item=vector_item("a", 1, 0))
    vector_backup = user.wait_available(user.backup("kept-vectors"))
    with running(tmp_path, user.archive.resolve(), check_interval_ms=500) as new:
        assert [summary["BackupArn"] for summary in new.db.list_backups(TableName="kept")["BackupSummaries"]] == [arn]
        assert new.restore_backup(arn, "kept") == {"a": "1"}
        new.db.restore_table_from_backup(TargetTableName="vectors", BackupArn=vector_backup)
        wait_nearest(new.db, "vectors", "a")
        (run_file,) = new.objects(f"backups/{arn.rpartition('/')[2]}")
        run_file.write_bytes(run_file.read_bytes()[:-1])
        new.wait_logged("backup_damaged")
        new.db.restore_table_from_backup(TargetTableName="failed", BackupArn=arn)
        new.wait_gone("failed")

        new.set_recovery("kept", enabled=True)
        base, intact_time = until(lambda: new.objects("recovery"), what="the base"), next_second()
        new.put("kept", a="2")
        assert new.values(new.restore("kept", "shipped", lost_time := next_second())) == {"a": "2"}
        for changes in new.objects("recovery") - base:
            changes.unlink()
        new.wait_logged("archive_damaged")
        until(lambda: new.objects("recovery") - base, what="a new base")
        assert "changes are missing from" in refusal(new.restore, "kept", "lost", lost_time).message
        assert new.values(new.restore("kept", "sound", intact_time)) == {"a": "1"}

        def try_restore() -> str:
            with suppress(ClientError):
                return new.restore("kept", "healed")
            return ""

        assert new.values(until(try_restore, what="the latest time is restorable again")) == {"a": "2"}


def test_only_one_of_several_concurrent_deletes_of_a_backup_succeeds(user):
    create_table(user.db, "contested", "pk")
    arn = user.wait_available(user.backup("contested"))
    with ThreadPoolExecutor(6) as pool:
        deletes = [pool.submit(user.db.delete_backup, BackupArn=arn) for _ in range(6)]
    errors = [error.response["Error"]["Code"] for one in deletes if (error := one.exception())]
    assert errors == ["BackupNotFoundException"] * 5
