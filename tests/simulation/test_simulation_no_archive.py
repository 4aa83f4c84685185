"""Where the default archive is mounted read-only, as in Kubernetes, requests that need it name the value to set."""

import errno
import os
import re
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest
from scripted_cluster import TIMEOUT_S, ScriptedCluster
from table_builder import table_definition

from dynamo.errors import DynamoError
from services.archive.folder_store import FolderStore
from services.archive.locations import stores_of
from services.archive.stores import StoreRefused
from services.backups.schedule_api import change_schedule
from simulation.base.loop import run_on
from topology.settings.loader import load_settings

pytestmark = pytest.mark.simulation

VALUES = r"archive\.volume\.enabled or archive\.s3\.url"


@pytest.mark.parametrize(
    ("text", "flags", "has_archive"),
    [("", 0, True), ("", os.ST_RDONLY, False), ("archive: {url: /mnt}", os.ST_RDONLY, True)],
)
def test_only_a_read_only_default_directory_counts_as_no_archive(
    tmp_path: Path, monkeypatch, text: str, flags: int, has_archive: bool
) -> None:
    (tmp_path / "archive").mkdir()
    monkeypatch.setattr(os, "statvfs", lambda _: SimpleNamespace(f_flag=flags))
    assert stores_of(load_settings(text, "cluster.yaml"), tmp_path).has_archive == has_archive


def test_job_that_already_waits_for_the_archive_names_the_values(tmp_path: Path, monkeypatch) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.EROFS, "Read-only file system")

    monkeypatch.setattr(Path, "open", refuse)
    with pytest.raises(StoreRefused, match=VALUES):
        FolderStore(tmp_path).put("name", b"")


def recovery(table: str, *, is_enabled: bool) -> dict[str, object]:
    return {"TableName": table, "PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": is_enabled}}


@pytest.fixture
def cluster() -> Iterator[ScriptedCluster]:
    """A cluster without an archive. The table Recorded already has recovery on."""
    cluster = ScriptedCluster(partitions=1)
    cluster.start()
    cluster.settle()
    for table in ("Plain", "Recorded"):
        cluster.create_table(table)
    cluster.request("UpdateContinuousBackups", **recovery("Recorded", is_enabled=True))
    cluster.objects.has_archive = False
    yield cluster
    cluster.end()


def test_requests_that_need_the_archive_are_refused(cluster: ScriptedCluster) -> None:
    arn = cluster.request("DescribeTable", TableName="Recorded")["Table"]["TableArn"]
    source = {"S3BucketSource": {"S3Bucket": "files"}, "InputFormat": "DYNAMODB_JSON"}
    requests = {
        "CreateBackup": {"TableName": "Plain", "BackupName": "nightly"},
        "UpdateContinuousBackups": recovery("Plain", is_enabled=True),
        "RestoreTableToPointInTime": {"SourceTableArn": arn, "TargetTableName": "New", "UseLatestRestorableTime": True},
        "ExportTableToPointInTime": {"TableArn": arn, "S3Bucket": "files"},
        "ImportTable": source | {"TableCreationParameters": table_definition("New")},
    }
    for action, request in requests.items():
        response = cluster.complete(cluster.clients.send("r1", action, request, TIMEOUT_S))
        assert re.match(f"ValidationException: .*{VALUES}", response.code), action
    process = cluster.routers["r1"].process
    schedule = change_schedule(
        process.core.cluster, "us-east-1", {"table": "Plain", "name": "daily", "cron": "0 0 * * *"}
    )
    with pytest.raises(DynamoError, match=VALUES):
        cluster.complete(run_on(process.loop, schedule))


def test_recovery_that_is_already_on_can_be_confirmed_and_turned_off(cluster: ScriptedCluster) -> None:
    for is_enabled, status in ((True, "ENABLED"), (False, "DISABLED")):
        response = cluster.request("UpdateContinuousBackups", **recovery("Recorded", is_enabled=is_enabled))
        description = response["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
        assert description["PointInTimeRecoveryStatus"] == status
