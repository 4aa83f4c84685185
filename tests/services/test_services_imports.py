"""Imports and bulk puts as boto3's users see them."""

from __future__ import annotations

import gzip
import json
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any

import psutil
import pytest
from botocore.exceptions import ClientError
from in_process_cli import Ended, run_trizone
from s3_server import LocalS3, refusal
from stream_reader import StreamReader
from vector_table import VECTOR_TABLE, nearest, vector_item, wait_nearest

from services.archive.folder_store import FolderStore
from services.archive.zstd import zstd
from services.jobs.queues import RUNNING_MAX
from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400), pytest.mark.rotating("services/imports", "services/jobs")]

Json = dict[str, Any]
until = partial(wait_until, timeout_s=150)
JSON = "DYNAMODB_JSON"
NEW = {"ConditionExpression": "attribute_not_exists(pk)"}
OUTPUT = {"S3Bucket": "files", "S3KeyPrefix": "out/", "OutputType": ["ERROR", "CONDITION_CHECK_FAILURE"]}


def lines(records: Iterable[Json]) -> bytes:
    return "\n".join(map(json.dumps, records)).encode()


def record(key: object, **attributes: Json) -> Json:
    return {"Item": {"pk": {"S": str(key)}, **attributes}}


def counts(shown: Json) -> tuple[Any, ...]:
    names = "ImportStatus BulkOperationStatus ProcessedItemCount ImportedItemCount ErrorCount FailedItemCount"
    return tuple(shown[name] for name in names.split() if name in shown)


class User:
    """The files for a table lie in a folder of its name."""

    def __init__(self, cluster: LocalCluster) -> None:
        cluster.wait_preferred()
        self.cluster, self.db = cluster, cluster.dynamodb(retries=True)
        self.files = FolderStore(cluster.data / "buckets" / "files")
        self.files.create()

    def load(self, name: str, kind: str = "CSV", **members: Any) -> str:
        by_key, by_number = ([{"AttributeName": one, "KeyType": "HASH"}] for one in ("pk", "n"))
        index = {"IndexName": "numbers", "KeySchema": by_number, "Projection": {"ProjectionType": "ALL"}}
        table = {
            "TableName": name,
            "KeySchema": by_key,
            "AttributeDefinitions": [{"AttributeName": a, "AttributeType": t} for a, t in (("pk", "S"), ("n", "N"))],
            "BillingMode": "PAY_PER_REQUEST",
            "GlobalSecondaryIndexes": [index],
        }
        members.setdefault("S3BucketSource", {"S3Bucket": "files", "S3KeyPrefix": f"{name}/"})
        answer = self.db.import_table(InputFormat=kind, TableCreationParameters=table, **members)
        return answer["ImportTableDescription"]["ImportArn"]

    def bulk(self, name: str, kind: str = JSON, **members: Any) -> str:
        source = {"S3Bucket": "files", "S3KeyPrefix": f"{name}/", "InputFormat": kind}
        request = {"TableName": name, "InputS3Configuration": source, "OutputS3Configuration": OUTPUT} | members
        return self.db.start_bulk_put_items(**request)["BulkOperationDescription"]["BulkOperationArn"]

    def wait(self, arn: str, member: str = "EndTime") -> Json:
        def look() -> Json:
            if "/import/" in arn:
                return self.db.describe_import(ImportArn=arn)["ImportTableDescription"]
            if "/export/" in arn:
                return self.db.describe_export(ExportArn=arn)["ExportDescription"]
            return self.db.describe_bulk_operation(BulkOperationArn=arn)["BulkOperationDescription"]

        return until(lambda: shown if (shown := look()).get(member) else None, what=f"{arn} has {member}")

    def items(self, name: str) -> list[Json]:
        pages = self.db.get_paginator("scan").paginate(TableName=name, ConsistentRead=True)
        return sorted(pages.search("Items"), key=lambda item: item["pk"]["S"])

    def report(self, arn: str, part: str) -> list[Json]:
        prefix = "AWSDynamoDB/Import/" if "/import/" in arn else "out/AWSDynamoDB/BulkOperation/000000000000:"
        names = [one.name for one in self.files.list(prefix + arn.rpartition("/")[2]) if part in one.name]
        data = b"".join((gzip.decompress if name.endswith(".gz") else bytes)(self.files.get(name)) for name in names)
        return [json.loads(line) for line in data.splitlines()]

    def backup(self, *words: str) -> Ended:
        return run_trizone("backup", *words, "--data", self.cluster.data)

    def report_of_backups(self) -> Json:
        return json.loads(self.backup("list", "--json").out)

    def jobs(self, kind: str) -> list[Json]:
        return [job for job in self.report_of_backups()["jobs"] if job["kind"] == kind]

    def kill_worker(self) -> None:
        for child in psutil.Process(self.cluster.pid("r1")).children():
            with suppress(psutil.NoSuchProcess):
                child.kill()


def log_of(user: User) -> str:
    return (user.cluster.data / "logs" / "r1.log").read_text()


@pytest.fixture(scope="module")
def user(make_cluster: Callable[..., LocalCluster]) -> User:
    return User(make_cluster(routers=1, overrides={"partitions": {"count": 2}}))


@pytest.mark.fast
def test_a_spreadsheet_is_imported_but_for_its_bad_row(user: User) -> None:
    text = 'Stock\r\n\r\npk;n;v\r\na;1;old\r\nb;1,5;\r\n;;\r\na;2;"zwölf\r\nZeilen"\r\n'
    user.files.put("sheet/1.csv", zstd.compress(text.encode("utf-16")))
    with ThreadPoolExecutor() as pool:
        (arn,) = set(pool.map(partial(user.load, InputCompressionType="ZSTD", ClientToken="t"), ["sheet"] * 4))
    shown = user.wait(arn)
    assert (counts(shown), shown["FailureCode"]) == (("FAILED", 3, 2, 1), "ItemValidationError")
    assert "sheet/1.csv, line 5, column 2: attribute 'n'" in shown["FailureMessage"]
    assert json.loads(user.files.get(shown["FailureMessage"].partition("s3://files/")[2]))["text"] == "b;1,5;"
    wanted = [record("a", n={"N": "2"}, v={"S": "zwölf\r\nZeilen"})["Item"]]
    assert user.items("sheet") == wanted
    until(lambda: user.db.scan(TableName="sheet", IndexName="numbers")["Items"] == wanted, what="the index has it")
    assert [one["ImportArn"] for one in user.db.list_imports(TableArn=shown["TableArn"])["ImportSummaryList"]] == [arn]
    with pytest.raises(ClientError, match="ImportConflict"):
        user.load("sheet", ClientToken="t")
    with pytest.raises(ClientError, match="ResourceInUse"):
        user.load("sheet")
    with pytest.raises(ClientError, match="ImportNotFound"):
        user.wait(arn.replace("sheet", "other"))

    user.files.delete("sheet/1.csv")
    user.files.put("sheet/2.ion", b'{Item:{pk:"c",n:3}} {Item:{pk:"d",n:"text"}}')
    shown = user.wait(user.bulk("sheet", "ION"))
    assert counts(shown) == ("COMPLETED_WITH_ERRORS", 2, 1)
    assert shown["BulkOperationUsage"][0]["GlobalSecondaryIndexes"] == {"numbers": {"BulkPutBytes": 1024}}


def test_vectors_are_validated_indexed_and_counted(user: User) -> None:
    items = [vector_item("far", 2, 0), vector_item("short", 1), vector_item("typed", 1, 0) | {"kind": {"N": "1"}}]
    user.files.put("vectors/1", lines({"Item": item} for item in items))
    table, source = {"TableName": "vectors", **VECTOR_TABLE}, {"S3Bucket": "files", "S3KeyPrefix": "vectors/"}
    begun = user.db.import_table(InputFormat=JSON, TableCreationParameters=table, S3BucketSource=source)
    shown = user.wait(arn := begun["ImportTableDescription"]["ImportArn"])
    assert (counts(shown), shown["TableCreationParameters"]) == (("FAILED", 3, 1, 2), table)
    errors = [row["errorMessages"][0].partition(":")[0] for row in user.report(arn, "errors")]
    assert errors == ["attribute 'v'", "attribute 'kind'"]
    assert nearest(user.db, "vectors") == ["far"]

    # Each file is a batch of its own. The first one does not change the index.
    for number in (2, 3):
        user.files.put(f"vectors/{number}", lines([{"Item": vector_item("near", 1 / number, 0)}]))
    shown = user.wait(user.bulk("vectors"))
    (usage,) = shown["BulkOperationUsage"]
    assert counts(shown) == ("COMPLETED_WITH_ERRORS", 5, 2)
    assert (usage["BulkPutBytes"], usage["VectorIndexes"]) == (3072, {"near": {"BulkPutVectorBytes": 2048}})
    wait_nearest(user.db, "vectors", "near", "far")


def test_an_import_that_fails_as_a_whole_leaves_no_table(user: User) -> None:
    user.files.put("ItemValidationError/1", b"id\na")
    sources = {
        "S3NoSuchBucket": {"S3Bucket": "nowhere"},
        "S3InvalidKey": {"S3Bucket": "files", "S3KeyPrefix": "../"},
        "ItemValidationError": {"S3Bucket": "files", "S3KeyPrefix": "Item"},
    }
    arns = [user.load(code, S3BucketSource=source) for code, source in sources.items()]
    assert [user.wait(arn)["FailureCode"] for arn in arns] == list(sources)
    assert not sources.keys() & user.db.list_tables()["TableNames"]
    first = user.db.list_imports(PageSize=2)
    second = user.db.list_imports(PageSize=2, NextToken=first["NextToken"])
    assert [one["ImportArn"] for page in (first, second) for one in page["ImportSummaryList"]][:3] == arns[::-1]


def test_an_empty_bucket_gives_an_empty_table(user: User) -> None:
    (user.cluster.data / "buckets" / "empty").mkdir()
    source = {"S3Bucket": "empty", "S3BucketOwner": "123456789012"}
    shown = user.wait(user.load("empty", S3BucketSource=source))
    assert (counts(shown), shown["S3BucketSource"], user.items("empty")) == (("COMPLETED", 0, 0, 0), source, [])
    output = OUTPUT | {"S3SseAlgorithm": "KMS", "S3SseKmsKeyId": "alias/reports", "S3BucketOwner": "123456789012"}
    shown = user.wait(user.bulk("empty", OutputS3Configuration=output))
    assert (counts(shown), shown["OutputS3Configuration"]) == (("COMPLETED", 0, 0), output)


def test_what_cannot_be_done_is_refused_by_name(user: User) -> None:
    for begin, told, members in (
        (
            user.load,
            "Trizone accepts",
            {"InputFormatOptions": {"Csv": {"HeaderList": ["pk", "x" * 65_000, "y" * 65_536, "z" * 999]}}},
        ),
        (user.load, "HeaderList", {"InputFormatOptions": {"Csv": {"HeaderList": ["id"]}}}),
        (user.load, "InputFormatOptions", {"kind": "ION", "InputFormatOptions": {"Csv": {"Delimiter": ";"}}}),
        (user.bulk, "S3SseKmsKeyId", {"OutputS3Configuration": OUTPUT | {"S3SseKmsKeyId": "a\nb"}}),
        (user.bulk, "OutputType", {"OutputS3Configuration": OUTPUT | {"OutputType": []}}),
        (user.bulk, "ResourceNotFound", {}),
    ):
        with pytest.raises(ClientError, match=told):
            begin("refused", **members)


def test_exports_come_back_equal(user: User) -> None:
    make_table(user.db, "origin")
    values = [{"N": "9" * 38}, {"N": "-1E-130"}, {"B": b"\xff\xff"}, {"NULL": True}, {"BOOL": False}, {"L": []}]
    values += [{"S": '😀\0\n"\u2028' * 30_000}, {"SS": ["", "é"]}, {"NS": ["1", "1.5"]}, {"M": {"$4": {"BS": [b""]}}}]
    for number, value in enumerate(values):
        user.db.put_item(TableName="origin", **record(number, Item=value))
    recovery = {"PointInTimeRecoveryEnabled": True}
    user.db.update_continuous_backups(TableName="origin", PointInTimeRecoverySpecification=recovery)
    table_arn = user.db.describe_table(TableName="origin")["Table"]["TableArn"]
    for kind in (JSON, "ION"):
        request = {"TableArn": table_arn, "S3Bucket": "files", "S3Prefix": kind, "ExportFormat": kind}
        user.wait(user.db.export_table_to_point_in_time(**request)["ExportDescription"]["ExportArn"])
        assert counts(user.wait(user.load(kind, kind, InputCompressionType="GZIP"))) == ("COMPLETED", 10, 10, 0)
        assert user.items(kind) == user.items("origin")


def test_bulk_puts_obey_conditions_and_reach_the_stream(user: User) -> None:
    make_table(user.db, "guarded", stream_view="NEW_IMAGE")
    first, second, third = (record("a", v={"N": number}) for number in "123")
    newer = {"ConditionExpression": "v < :v", "ExpressionAttributeValues": {":v": {"N": "3"}}}
    user.files.put("guarded/0", lines([first | NEW, second | NEW, third | newer, first | {"ConditionExpression": "("}]))
    for number in range(1, 53):
        user.files.put(f"guarded/{number}", b"")
    arn = user.bulk("guarded", ClientToken="t")
    shown = user.wait(arn)
    assert counts(shown) == ("COMPLETED_WITH_ERRORS", 4, 1)
    assert shown["ProcessedInputBytes"] == shown["TotalInputBytes"]
    changes = StreamReader(user.db.meta.endpoint_url, "guarded").at_least(2)
    assert [one["dynamodb"]["NewImage"] for one in changes] == [first["Item"], third["Item"]]
    (unmet,), (error,) = user.report(arn, "/condition-check-failures/"), user.report(arn, "/errors/")
    assert (unmet["oldImage"], unmet["newImage"], error["itemLocation"]["line"]) == (first["Item"], second["Item"], 4)
    assert [one["processedRanges"] for one in user.report(arn, "manifest-files")] == [[[0, 3]]] + [[]] * 52
    assert user.bulk("guarded", ClientToken="t") == arn
    assert user.db.list_bulk_operations(MaxResults=1)["BulkOperationsSummaryList"][0]["BulkOperationArn"] == arn
    with pytest.raises(ClientError, match="IdempotentParameterMismatch"):
        user.bulk("guarded", "ION", ClientToken="t")
    with pytest.raises(ClientError, match="cannot be cancelled"):
        user.db.cancel_bulk_operation(BulkOperationArn=arn)


def test_counts_are_right_behind_a_killed_worker(user: User) -> None:
    user.files.put("loaded/1", lines(record(number if number % 1000 else "") for number in range(12_000)))
    user.files.put("filled/1", lines(record(number if number % 1000 else "") | NEW for number in range(2000)))
    make_table(user.db, "filled")
    filling, loading = user.bulk("filled", MaxWriteRequestUnits=1024), user.load("loaded", JSON)
    user.wait(loading, "ProcessedItemCount")
    user.kill_worker()
    assert counts(user.wait(loading)) == ("FAILED", 12_000, 11_988, 12)
    assert [one["itemLocation"]["itemIndex"] for one in user.report(loading, "errors")] == list(range(0, 12_000, 1000))
    assert counts(user.wait(filling)) == ("COMPLETED_WITH_ERRORS", 2000, 2)
    assert (len(user.items("loaded")), len(user.items("filled"))) == (11_988, 1998)
    assert len(user.report(filling, "/output/")) == 2


@pytest.fixture(scope="module")
def s3() -> Iterator[LocalS3]:
    with LocalS3("archive", "files") as server:
        yield server


@pytest.fixture(scope="module")
def s3_user(make_cluster: Callable[..., LocalCluster], s3: LocalS3) -> User:
    sections = {"partitions": {"count": 1}, "s3": s3.settings, "archive": {"url": "s3://archive"}}
    made = User(make_cluster(routers=1, overrides=sections))
    make_table(made.db, "source")
    made.db.put_item(TableName="source", **record("a"))
    assert made.backup("create", "source", "--name", "kept").code == 0
    return made


def test_imports_wait_for_their_turn_and_are_cancelled_in_any_phase(s3_user: User, s3: LocalS3) -> None:
    user = s3_user
    with s3.hanging("files"):
        arns = [user.load(f"waits{number}") for number in range(RUNNING_MAX + 2)]
        wanted = [False] * RUNNING_MAX + [True] * 2
        until(lambda: [job["is_queued"] for job in user.jobs("import")] == wanted, what="the first ones hang in S3")
        assert user.backup("recovery", "source", "on").code == 0
        for number in (-1, 0):
            user.db.delete_table(TableName=arns[number].split("/")[1])
            assert user.wait(arns[number])["ImportStatus"] == "CANCELLED"
        # No request to S3 has timed out, so none of this has waited for one.
        assert "store_unavailable" not in log_of(user)
    assert {user.wait(arn)["ImportStatus"] for arn in arns[1:-1]} == {"COMPLETED"}


def test_a_restore_ends_at_once_when_it_is_cancelled_or_denied(s3_user: User, s3: LocalS3) -> None:
    user = s3_user
    arn = user.db.list_backups()["BackupSummaries"][0]["BackupArn"]
    with s3.hanging("archive/backups") as has_request:
        user.db.restore_table_from_backup(BackupArn=arn, TargetTableName="hanging")
        until(has_request.is_set, what="the restore hangs in S3")
        user.db.delete_table(TableName="hanging")
        until(lambda: user.jobs("restore")[0]["is_cancelled"], what="it is cancelled")
        assert "store_unavailable" not in log_of(user)
    s3.forced_answer = refusal(403, "InvalidObjectState")
    try:
        assert "failed: s3://archive" in user.backup("restore", "kept", "denied").err
    finally:
        s3.forced_answer = None


def test_backups_wait_for_their_turn(s3_user: User, s3: LocalS3) -> None:
    user = s3_user
    with s3.hanging("archive/backups"):
        begun = [user.db.create_backup(TableName="source", BackupName=f"queued{n}") for n in range(RUNNING_MAX + 2)]

        def states() -> list[bool]:
            return [one["is_queued"] for one in user.report_of_backups()["backups"] if one["status"] == "CREATING"]

        until(lambda: states() == [False] * RUNNING_MAX + [True] * 2, what="the first ones hang in S3")
    until(lambda: not states(), what="all are complete")
    assert [one["items"] for one in user.report_of_backups()["backups"]] == [1] * (len(begun) + 1)
    assert "lease_lost" not in log_of(user)


def test_long_work_can_be_called_off(user: User) -> None:
    user.files.put("long/1", gzip.compress(lines(map(record, range(1000))) + b"\n") * 2000)
    user.files.put("long/2", b"")
    arn = user.load("long", JSON)
    assert user.db.describe_table(TableName="long")["Table"]["TableStatus"] == "CREATING"
    user.db.delete_table(TableName="long")
    assert user.wait(arn)["ImportStatus"] == "CANCELLED"

    make_table(user.db, "long")
    user.wait(arn := user.bulk("long", MaxWriteRequestUnits=1024), "ProcessedItemCount")
    with pytest.raises(ClientError, match="ResourceInUse"):
        user.bulk("long")
    assert user.db.cancel_bulk_operation(BulkOperationArn=arn)["BulkOperationStatus"] == "CANCELLING"
    status, processed, _ = counts(user.wait(arn))
    assert status == "CANCELLED"
    assert [one["processedRanges"] for one in user.report(arn, "manifest-files")] == [[[0, processed - 1]], []]

    arn = user.bulk("long", MaxWriteRequestUnits=1024)
    user.db.delete_table(TableName="long")
    assert user.wait(arn)["FailureCode"] == "DynamoDBResourceNotFoundException"
