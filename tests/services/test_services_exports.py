"""Exports of a real cluster, asked for with boto3 and read as a tool for AWS's exports reads them."""

from __future__ import annotations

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
from botocore.exceptions import ClientError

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
    """One with recovery, and the bucket of its name."""

    def __init__(self, cluster: LocalCluster, name: str) -> None:
        self.db, self.name, self.bucket = cluster.dynamodb(retries=True), name, cluster.data / "buckets" / name
        make_table(self.db, name)
        self.arn = self.db.describe_table(TableName=name)["Table"]["TableArn"]
        self.seconds: list[datetime] = []
        self.recover(True)

    def recover(self, is_on: bool) -> None:
        wanted = {"PointInTimeRecoveryEnabled": is_on}
        self.db.update_continuous_backups(TableName=self.name, PointInTimeRecoverySpecification=wanted)

    def write(self, **texts: str) -> None:
        for key, text in texts.items():
            if text:
                self.db.put_item(TableName=self.name, Item=item(key, text))
            else:
                self.db.delete_item(TableName=self.name, Key={"pk": {"S": key}})

    def note_second(self) -> None:
        """A whole one, between the writes before and behind this call."""

        def window() -> list[datetime]:
            shown = self.db.describe_continuous_backups(TableName=self.name)["ContinuousBackupsDescription"]
            return [
                shown["PointInTimeRecoveryDescription"][f"{end}RestorableDateTime"] for end in ("Earliest", "Latest")
            ]

        self.seconds.append(max(window()).replace(microsecond=0) + timedelta(seconds=1))
        until(lambda: window()[1] > self.seconds[-1], what="the second has come")

    def begin(self, **more: Any) -> str:
        answer = self.db.export_table_to_point_in_time(**{"TableArn": self.arn, "S3Bucket": self.name, **more})
        return str(answer["ExportDescription"]["ExportArn"])

    def ended(self, arn: str) -> Json:
        def look() -> Json | None:
            described: Json = self.db.describe_export(ExportArn=arn)["ExportDescription"]
            return None if described["ExportStatus"] == "IN_PROGRESS" else described

        return until(look, what="the export has ended")

    def read(self, arn: str) -> list[str]:
        """Its lines, by way of the manifests, with every count and checksum verified."""
        described = self.ended(arn)
        assert described["ExportStatus"] == "COMPLETED", described
        path = self.bucket / described["ExportManifest"]
        assert {one.name for one in path.parent.iterdir()} - {"data"} == {"_started", *MANIFESTS}
        summary = json.loads(path.read_bytes())
        listed = self.bucket / summary["manifestFilesS3Key"]
        assert all(one.with_suffix(".md5").read_text() == md5(one.read_bytes()) for one in (path, listed))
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
    made = make_cluster(overrides={"partitions": {"count": 2}, "archive": {"incremental_export_ms_min": 1000}})
    made.wait_preferred()
    return made


@pytest.fixture(scope="module")
def table(cluster: LocalCluster) -> Table:
    made = Table(cluster, "orders")
    made.note_second()
    made.write(changed="1", deleted="1", kept="é")
    made.note_second()
    made.write(changed="2", added="1", fleeting="1")
    # The history of each item continues in a child, and that of some in a grandchild.
    cluster.split(cluster.split(1, (1).to_bytes(HASH_BYTES)))
    cluster.split(2, (2**127 + 1).to_bytes(HASH_BYTES))
    made.write(changed="3", deleted="", fleeting="")
    made.note_second()
    made.write(changed="4")
    return made


@pytest.mark.fast
def test_a_full_export_is_the_table_at_its_time(table: Table) -> None:
    empty, early = (table.begin(ExportTime=second, S3Prefix="a/ü") for second in table.seconds[:2])
    wanted = {"FilterExpression": "pk <> :k", "ExpressionAttributeValues": {":k": {"S": "added"}}}
    latest = table.begin(ExportFormat="ION", FilterSpecification=wanted)
    assert table.read(empty) == []
    items = [json.loads(line)["Item"] for line in table.read(early)]
    assert items == [item("changed", "1"), item("deleted", "1"), item("kept", "é")]
    assert table.ended(early)["ExportTime"] == table.seconds[1]
    assert [simpleion.loads(line)["Item"]["v"] for line in table.read(latest)] == ["4", "é"]
    assert table.ended(latest)["FilterSpecification"] == wanted


@pytest.mark.fast
def test_an_incremental_export_has_each_written_item_once(table: Table) -> None:
    _, since, to = table.seconds
    both = table.begin(**period(ExportFromTime=since, ExportToTime=to))
    new = table.begin(**period(ExportFromTime=since, ExportViewType="NEW_IMAGE"))
    records = {one.pop("Keys")["pk"]["S"]: one for one in map(json.loads, table.read(both))}
    for record in records.values():
        assert since.timestamp() <= int(record.pop("Metadata")["WriteTimestampMicros"]["N"]) / 1e6 < to.timestamp()
    assert records == {
        "added": {"NewImage": item("added", "1")},
        "changed": {"OldImage": item("changed", "1"), "NewImage": item("changed", "3")},
        "deleted": {"OldImage": item("deleted", "1")},
    }
    images = {one["Keys"]["pk"]["S"]: list(one.values())[2:] for one in map(json.loads, table.read(new))}
    assert images == {"added": [item("added", "1")], "changed": [item("changed", "4")], "deleted": []}


def test_a_token_makes_one_export_and_lists_come_in_pages(cluster: LocalCluster) -> None:
    table = Table(cluster, "tokens")
    with ThreadPoolExecutor(4) as pool:
        (first,) = set(pool.map(lambda _: table.begin(ClientToken="once"), range(4)))
    with pytest.raises(ClientError, match="ExportConflictException"):
        table.begin(ClientToken="once", ExportFormat="ION")
    second = table.begin()
    table.recover(False)
    assert table.begin(ClientToken="once") == first
    with pytest.raises(ClientError, match="PointInTimeRecoveryUnavailableException"):
        table.begin()
    assert table.read(first) == table.read(second) == []
    page = table.db.list_exports(TableArn=table.arn, MaxResults=1)
    assert page["ExportSummaries"] == [{"ExportArn": second, "ExportStatus": "COMPLETED", "ExportType": "FULL_EXPORT"}]
    page = table.db.list_exports(TableArn=table.arn, NextToken=page["NextToken"])
    assert [one["ExportArn"] for one in page["ExportSummaries"]] == [first]
    assert cluster.dynamodb(region="eu-west-1", retries=True).list_exports()["ExportSummaries"] == []
    for arn in (first.replace("tokens", "other"), table.arn):
        with pytest.raises(ClientError, match="ExportNotFoundException"):
            table.db.describe_export(ExportArn=arn)


@pytest.mark.parametrize(
    ("more", "said"),
    [
        ({"TableArn": "arn:aws:dynamodb:us-east-1:000000000000:table/none"}, "Table not found: arn:.*table/none"),
        ({"ExportTime": 1}, "InvalidExportTimeException"),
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
def test_a_refusal_names_its_cause(table: Table, more: Json, said: str) -> None:
    with pytest.raises(ClientError, match=said):
        table.begin(**more)


@pytest.mark.parametrize(
    "more",
    [{"S3SseAlgorithm": "AES256"}, {"S3SseAlgorithm": "KMS", "S3SseKmsKeyId": "key", "S3BucketOwner": "123456789012"}],
)
def test_a_folder_accepts_an_owner_and_encryption_and_stays_readable(table: Table, more: Json) -> None:
    arn = table.begin(**more)
    assert len(table.read(arn)) == 3
    shown = table.ended(arn)
    summary = json.loads((table.bucket / shown["ExportManifest"]).read_bytes())
    assert more.items() <= shown.items()
    assert (summary["s3SseAlgorithm"], summary["s3SseKmsKeyId"]) == (more["S3SseAlgorithm"], more.get("S3SseKmsKeyId"))


def test_a_prefix_does_not_leave_its_bucket(table: Table) -> None:
    failed = table.ended(table.begin(S3Prefix="../beside"))
    assert (failed["ExportStatus"], failed["FailureCode"]) == ("FAILED", "S3InvalidKey")
    assert not (table.bucket.parent / "beside").exists()


def test_an_export_goes_on_when_its_worker_is_killed(cluster: LocalCluster) -> None:
    table, keys = Table(cluster, "large"), [f"{number:03}" for number in range(180)]
    table.write(**dict.fromkeys(keys, "x" * 400_000))
    arn = table.begin(ExportFormat="ION")
    until(lambda: len(list(table.bucket.rglob("*.gz"))) > 1, what="the first file is noted as stored")
    for worker in psutil.Process(cluster.pid("r1")).children():
        worker.kill()
    assert [line.split('"')[1] for line in table.read(arn)] == keys
    assert len(list(table.bucket.rglob("*.gz"))) == 3


def test_an_export_from_a_damaged_archive_fails(cluster: LocalCluster) -> None:
    table = Table(cluster, "damaged")
    table.write(lost="1")
    table.note_second()
    assert table.read(table.begin(ExportTime=table.seconds[0]))
    for file in max((cluster.data / "archive" / "recovery" / cluster.cluster_id).iterdir()).iterdir():
        file.write_bytes(b"")
    assert table.ended(table.begin(ExportTime=table.seconds[0]))["FailureCode"] == "ArchiveDamaged"
