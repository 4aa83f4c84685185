"""Exports from a real cluster, requested with boto3 and read through their manifests, as tools for AWS do."""

import base64
import gzip
import hashlib
import json
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from functools import partial
from typing import Any

import psutil
import pytest
from amazon.ion import simpleion
from refusals import refusal

from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until
from topology.base.ring import HASH_BYTES

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400), pytest.mark.rotating("services/exports", "services/jobs")]

Json = dict[str, Any]
until = partial(wait_until, timeout_s=120)
MANIFESTS = {f"manifest-{name}.{ending}" for name in ("files", "summary") for ending in ("json", "md5")}


def md5(data: bytes) -> str:
    return base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()).decode()


def item(key: str, text: str) -> Json:
    return {"pk": {"S": key}, "v": {"S": text}}


def period(**members: Any) -> Json:
    return {"ExportType": "INCREMENTAL_EXPORT", "IncrementalExportSpecification": members}


class Table:
    """A table with point-in-time recovery, and a bucket of the same name."""

    def __init__(self, cluster: LocalCluster, name: str) -> None:
        self.db, self.name, self.bucket = cluster.dynamodb(retries=True), name, cluster.data / "buckets" / name
        make_table(self.db, name)
        self.arn = self.db.describe_table(TableName=name)["Table"]["TableArn"]
        self.seconds: list[datetime] = []
        self.set_recovery(enabled=True)

    def set_recovery(self, *, enabled: bool) -> None:
        specification = {"PointInTimeRecoveryEnabled": enabled}
        self.db.update_continuous_backups(TableName=self.name, PointInTimeRecoverySpecification=specification)

    def write(self, **texts: str) -> None:
        for key, text in texts.items():
            if text:
                self.db.put_item(TableName=self.name, Item=item(key, text))
            else:
                self.db.delete_item(TableName=self.name, Key={"pk": {"S": key}})

    def mark_second(self) -> None:
        """Record a full second that separates the writes before this call from those after it."""

        def window() -> list[datetime]:
            backups = self.db.describe_continuous_backups(TableName=self.name)["ContinuousBackupsDescription"]
            recovery = backups["PointInTimeRecoveryDescription"]
            return [recovery["EarliestRestorableDateTime"], recovery["LatestRestorableDateTime"]]

        self.seconds.append(max(window()).replace(microsecond=0) + timedelta(seconds=1))
        until(lambda: window()[1] > self.seconds[-1], what="the second is restorable")

    def start_export(self, **members: Any) -> str:
        response = self.db.export_table_to_point_in_time(**{"TableArn": self.arn, "S3Bucket": self.name, **members})
        return str(response["ExportDescription"]["ExportArn"])

    def wait_for_export(self, arn: str) -> Json:
        def poll() -> Json | None:
            described: Json = self.db.describe_export(ExportArn=arn)["ExportDescription"]
            return None if described["ExportStatus"] == "IN_PROGRESS" else described

        return until(poll, what="the export has ended")

    def read(self, arn: str) -> list[str]:
        """The export's lines, found through its manifests. Verifies every count and checksum."""
        described = self.wait_for_export(arn)
        assert described["ExportStatus"] == "COMPLETED", described
        path = self.bucket / described["ExportManifest"]
        assert {child.name for child in path.parent.iterdir()} - {"data"} == {"_started", *MANIFESTS}
        summary = json.loads(path.read_bytes())
        listed = self.bucket / summary["manifestFilesS3Key"]
        for manifest in (path, listed):
            assert manifest.with_suffix(".md5").read_text() == md5(manifest.read_bytes())
        lines: list[str] = []
        for entry in map(json.loads, listed.read_bytes().splitlines()):
            file = self.bucket / entry["dataFileS3Key"]
            assert file.parent == path.parents[summary["exportType"] == "INCREMENTAL_EXPORT"] / "data"
            assert re.fullmatch(r"[a-z2-7]{26}\.(json|ion)\.gz", file.name)
            found = gzip.decompress(file.read_bytes()).decode().splitlines()
            assert (len(found), md5(file.read_bytes())) == (entry["itemCount"], entry["md5Checksum"])
            lines += found
        assert len(lines) == summary["itemCount"] == described["ItemCount"]
        return sorted(lines)


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    cluster = make_cluster(overrides={"partitions": {"count": 2}, "archive": {"incremental_export_ms_min": 1000}})
    cluster.wait_preferred()
    return cluster


@pytest.fixture(scope="module")
def table(cluster: LocalCluster) -> Table:
    table = Table(cluster, "orders")
    table.mark_second()
    table.write(changed="1", deleted="1", kept="é")
    table.mark_second()
    table.write(changed="2", added="1", fleeting="1")
    # The history of each item continues in a child, and that of some in a grandchild.
    cluster.split(cluster.split(1, (1).to_bytes(HASH_BYTES)))
    cluster.split(2, (2**127 + 1).to_bytes(HASH_BYTES))
    table.write(changed="3", deleted="", fleeting="")
    table.mark_second()
    table.write(changed="4")
    return table


@pytest.mark.fast
def test_full_export_has_the_items_at_the_export_time(table: Table) -> None:
    empty, early = (table.start_export(ExportTime=second, S3Prefix="a/ü") for second in table.seconds[:2])
    specification = {"FilterExpression": "pk <> :k", "ExpressionAttributeValues": {":k": {"S": "added"}}}
    latest = table.start_export(ExportFormat="ION", FilterSpecification=specification)
    assert table.read(empty) == []
    items = [json.loads(line)["Item"] for line in table.read(early)]
    assert items == [item("changed", "1"), item("deleted", "1"), item("kept", "é")]
    assert table.wait_for_export(early)["ExportTime"] == table.seconds[1]
    assert [simpleion.loads(line)["Item"]["v"] for line in table.read(latest)] == ["4", "é"]
    assert table.wait_for_export(latest)["FilterSpecification"] == specification


@pytest.mark.fast
def test_an_incremental_export_has_each_written_item_once(table: Table) -> None:
    _, since, to = table.seconds
    both = table.start_export(**period(ExportFromTime=since, ExportToTime=to))
    new = table.start_export(**period(ExportFromTime=since, ExportViewType="NEW_IMAGE"))
    records = {record.pop("Keys")["pk"]["S"]: record for record in map(json.loads, table.read(both))}
    for record in records.values():
        assert since.timestamp() <= int(record.pop("Metadata")["WriteTimestampMicros"]["N"]) / 1e6 < to.timestamp()
    assert records == {
        "added": {"NewImage": item("added", "1")},
        "changed": {"OldImage": item("changed", "1"), "NewImage": item("changed", "3")},
        "deleted": {"OldImage": item("deleted", "1")},
    }
    images = {record["Keys"]["pk"]["S"]: list(record.values())[2:] for record in map(json.loads, table.read(new))}
    assert images == {"added": [item("added", "1")], "changed": [item("changed", "4")], "deleted": []}


def test_client_token_deduplicates_exports_and_list_exports_paginates(cluster: LocalCluster) -> None:
    table = Table(cluster, "tokens")
    with ThreadPoolExecutor(4) as pool:
        (first,) = set(pool.map(lambda _: table.start_export(ClientToken="once"), range(4)))
    assert refusal(table.start_export, ClientToken="once", ExportFormat="ION").code == "ExportConflictException"
    second = table.start_export()
    table.set_recovery(enabled=False)
    assert table.start_export(ClientToken="once") == first
    assert refusal(table.start_export).code == "PointInTimeRecoveryUnavailableException"
    assert table.read(first) == table.read(second) == []
    page = table.db.list_exports(TableArn=table.arn, MaxResults=1)
    assert page["ExportSummaries"] == [{"ExportArn": second, "ExportStatus": "COMPLETED", "ExportType": "FULL_EXPORT"}]
    page = table.db.list_exports(TableArn=table.arn, NextToken=page["NextToken"])
    assert [summary["ExportArn"] for summary in page["ExportSummaries"]] == [first]
    assert cluster.dynamodb(region="eu-west-1", retries=True).list_exports()["ExportSummaries"] == []
    for arn in (first.replace("tokens", "other"), table.arn):
        assert refusal(table.db.describe_export, ExportArn=arn).code == "ExportNotFoundException"


@pytest.mark.parametrize(
    ("members", "pattern"),
    [
        ({"TableArn": "arn:aws:dynamodb:us-east-1:000000000000:table/none"}, "Table not found: arn:.*table/none"),
        ({"ExportTime": 1}, "InvalidExportTimeException.*Export Time is invalid"),
        ({"ExportTime": 2**33}, "InvalidExportTimeException"),
        (period(ExportFromTime=1, ExportToTime=1000), "InvalidExportTimeException"),
        (period(ExportFromTime=1, ExportToTime=1), "between 1 seconds and 24 hours"),
        (period(ExportFromTime=1, ExportToTime=86_402), "between 1 seconds and 24 hours"),
        (period(), "with an ExportFromTime"),
        (period(ExportFromTime=1) | {"ExportTime": 1}, "ExportTime cannot"),
        (period(ExportFromTime=1) | {"ExportType": "FULL_EXPORT"}, "can only be specified"),
        ({"S3SseAlgorithm": "AES256", "S3SseKmsKeyId": "key"}, "when S3SseAlgorithm is KMS"),
        ({"S3Prefix": "é" * 500}, "S3Prefix must not"),
        ({"FilterSpecification": {"FilterExpression": "v ="}}, "Invalid FilterExpression"),
    ],
)
def test_invalid_export_request_is_rejected_with_the_cause(table: Table, members: Json, pattern: str) -> None:
    assert re.search(pattern, str(refusal(table.start_export, **members)))


@pytest.mark.parametrize(
    "members",
    [{"S3SseAlgorithm": "AES256"}, {"S3SseAlgorithm": "KMS"}, {"S3SseKmsKeyId": "key"}],
)
def test_export_to_a_directory_is_refused_if_it_asks_for_encryption(table: Table, members: Json) -> None:
    assert re.search("ValidationException.*not encrypted", str(refusal(table.start_export, **members)))


def test_export_to_a_directory_is_not_described_as_encrypted(table: Table) -> None:
    description = table.wait_for_export(table.start_export(S3BucketOwner="123456789012"))
    summary = json.loads((table.bucket / description["ExportManifest"]).read_bytes())
    assert (description.get("S3SseAlgorithm"), summary["s3SseAlgorithm"]) == (None, None)


def test_export_fails_if_its_prefix_points_outside_the_bucket(table: Table) -> None:
    failed = table.wait_for_export(table.start_export(S3Prefix="../outside"))
    assert (failed["ExportStatus"], failed["FailureCode"]) == ("FAILED", "S3InvalidKey")
    assert not (table.bucket.parent / "outside").exists()


def test_export_resumes_after_its_worker_is_killed(cluster: LocalCluster) -> None:
    table, keys = Table(cluster, "large"), [f"{number:03}" for number in range(180)]
    table.write(**dict.fromkeys(keys, "x" * 400_000))
    arn = table.start_export(ExportFormat="ION")
    until(lambda: len(list(table.bucket.rglob("*.gz"))) > 1, what="the first file is recorded as stored")
    for worker in psutil.Process(cluster.pid("r1")).children():
        worker.kill()
    assert [line.split('"')[1] for line in table.read(arn)] == keys
    assert len(list(table.bucket.rglob("*.gz"))) == 3


def test_an_export_from_a_damaged_archive_fails(cluster: LocalCluster) -> None:
    table = Table(cluster, "damaged")
    table.write(lost="1")
    table.mark_second()
    assert table.read(table.start_export(ExportTime=table.seconds[0]))
    for file in max((cluster.data / "archive" / "recovery" / cluster.cluster_id).iterdir()).iterdir():
        file.write_bytes(b"")
    assert table.wait_for_export(table.start_export(ExportTime=table.seconds[0]))["FailureCode"] == "ArchiveDamaged"
