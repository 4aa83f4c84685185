"""Imports and bulk puts with boto3 against real processes."""

import gzip
import json
from collections.abc import Callable, Iterable, Iterator
from compression import zstd
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any

import psutil
import pytest
from in_process_cli import CommandResult, run_on
from refusals import refusal, refused
from s3_server import LocalS3, error_response
from stream_reader import StreamReader
from table_builder import GlobalIndex, table_definition
from vector_table import VECTOR_TABLE, nearest, vector_item, wait_nearest

from services.archive.folder_store import FolderStore
from services.jobs.queues import RUNNING_MAX
from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400), pytest.mark.rotating("services/imports", "services/jobs")]

Json = dict[str, Any]
until = partial(wait_until, timeout_s=150)
JSON = "DYNAMODB_JSON"
IF_ABSENT = {"ConditionExpression": "attribute_not_exists(pk)"}
OUTPUT = {"S3Bucket": "files", "S3KeyPrefix": "out/", "OutputType": ["ERROR", "CONDITION_CHECK_FAILURE"]}


def lines(records: Iterable[Json]) -> bytes:
    return "\n".join(map(json.dumps, records)).encode()


def record(key: object, **attributes: Json) -> Json:
    return {"Item": {"pk": {"S": str(key)}, **attributes}}


def counts(job: Json) -> tuple[Any, ...]:
    names = "ImportStatus BulkOperationStatus ProcessedItemCount ImportedItemCount ErrorCount FailedItemCount"
    return tuple(job[name] for name in names.split() if name in job)


class User:
    """A table's input files are stored under the table's name in the bucket `files`."""

    def __init__(self, cluster: LocalCluster) -> None:
        cluster.wait_preferred()
        self.cluster, self.db = cluster, cluster.dynamodb(retries=True)
        self.files = FolderStore(cluster.data / "buckets" / "files")
        self.files.create()

    def start_import(self, name: str, kind: str = "CSV", **members: Any) -> str:
        table = table_definition(name, "pk", GlobalIndex("numbers", "n N"))
        members.setdefault("S3BucketSource", {"S3Bucket": "files", "S3KeyPrefix": f"{name}/"})
        response = self.db.import_table(InputFormat=kind, TableCreationParameters=table, **members)
        return response["ImportTableDescription"]["ImportArn"]

    def start_bulk_put(self, name: str, kind: str = JSON, **members: Any) -> str:
        source = {"S3Bucket": "files", "S3KeyPrefix": f"{name}/", "InputFormat": kind}
        request = {"TableName": name, "InputS3Configuration": source, "OutputS3Configuration": OUTPUT} | members
        return self.db.start_bulk_put_items(**request)["BulkOperationDescription"]["BulkOperationArn"]

    def wait(self, arn: str, member: str = "EndTime") -> Json:
        def describe() -> Json:
            if "/import/" in arn:
                return self.db.describe_import(ImportArn=arn)["ImportTableDescription"]
            if "/export/" in arn:
                return self.db.describe_export(ExportArn=arn)["ExportDescription"]
            return self.db.describe_bulk_operation(BulkOperationArn=arn)["BulkOperationDescription"]

        return until(lambda: job if (job := describe()).get(member) else None, what=f"{arn} has {member}")

    def items(self, name: str) -> list[Json]:
        pages = self.db.get_paginator("scan").paginate(TableName=name, ConsistentRead=True)
        return sorted(pages.search("Items"), key=lambda item: item["pk"]["S"])

    def report(self, arn: str, part: str) -> list[Json]:
        prefix = "AWSDynamoDB/Import/" if "/import/" in arn else "out/AWSDynamoDB/BulkOperation/000000000000:"
        names = [file.name for file in self.files.list(prefix + arn.rpartition("/")[2]) if part in file.name]
        data = b"".join((gzip.decompress if name.endswith(".gz") else bytes)(self.files.get(name)) for name in names)
        return [json.loads(line) for line in data.splitlines()]

    def backup(self, *arguments: str) -> CommandResult:
        return run_on(self.cluster, "backup", *arguments)

    def report_of_backups(self) -> Json:
        return json.loads(self.backup("list", "--json").out)

    def jobs(self, kind: str) -> list[Json]:
        return [job for job in self.report_of_backups()["jobs"] if job["kind"] == kind]

    def kill_worker(self) -> None:
        for child in psutil.Process(self.cluster.pid("r1")).children():
            with suppress(psutil.NoSuchProcess):
                child.kill()


def router_log(user: User) -> str:
    return (user.cluster.data / "logs" / "r1.log").read_text()


@pytest.fixture(scope="module")
def user(make_cluster: Callable[..., LocalCluster]) -> User:
    return User(make_cluster(routers=1, overrides={"partitions": {"count": 2}}))


def test_csv_import_skips_and_reports_an_invalid_row(user: User) -> None:
    text = 'Stock\r\n\r\npk;n;v\r\na;1;old\r\nb;1,5;\r\n;;\r\na;2;"zwölf\r\nZeilen"\r\n'
    user.files.put("sheet/1.csv", zstd.compress(text.encode("utf-16")))
    with ThreadPoolExecutor() as pool:
        (arn,) = set(pool.map(partial(user.start_import, InputCompressionType="ZSTD", ClientToken="t"), ["sheet"] * 4))
    job = user.wait(arn)
    assert (counts(job), job["FailureCode"]) == (("FAILED", 3, 2, 1), "ItemValidationError")
    assert "sheet/1.csv, line 5, column 2: attribute 'n'" in job["FailureMessage"]
    assert json.loads(user.files.get(job["FailureMessage"].partition("s3://files/")[2]))["text"] == "b;1,5;"
    expected = [record("a", n={"N": "2"}, v={"S": "zwölf\r\nZeilen"})["Item"]]
    assert user.items("sheet") == expected
    until(lambda: user.db.scan(TableName="sheet", IndexName="numbers")["Items"] == expected, what="the item is indexed")
    assert [row["ImportArn"] for row in user.db.list_imports(TableArn=job["TableArn"])["ImportSummaryList"]] == [arn]
    assert refusal(user.start_import, "sheet", ClientToken="t").code == "ImportConflictException"
    assert refusal(user.start_import, "sheet").code == "ResourceInUseException"
    other = arn.replace("sheet", "other")
    missing = f"Import not found: Import with arn: {other} doesn't exist"
    assert refusal(user.wait, other) == ("ImportNotFoundException", missing)

    user.files.delete("sheet/1.csv")
    user.files.put("sheet/2.ion", b'{Item:{pk:"c",n:3}} {Item:{pk:"d",n:"text"}}')
    job = user.wait(user.start_bulk_put("sheet", "ION"))
    assert counts(job) == ("COMPLETED_WITH_ERRORS", 2, 1)
    assert job["BulkOperationUsage"][0]["GlobalSecondaryIndexes"] == {"numbers": {"BulkPutBytes": 1024}}


def test_bulk_loads_index_valid_vectors_and_report_invalid_ones(user: User) -> None:
    items = [vector_item("far", 2, 0), vector_item("short", 1), vector_item("typed", 1, 0) | {"kind": {"N": "1"}}]
    user.files.put("vectors/1", lines({"Item": item} for item in items))
    table, source = {"TableName": "vectors", **VECTOR_TABLE}, {"S3Bucket": "files", "S3KeyPrefix": "vectors/"}
    started = user.db.import_table(InputFormat=JSON, TableCreationParameters=table, S3BucketSource=source)
    job = user.wait(arn := started["ImportTableDescription"]["ImportArn"])
    assert (counts(job), job["TableCreationParameters"]) == (("FAILED", 3, 1, 2), table)
    errors = [row["errorMessages"][0].partition(":")[0] for row in user.report(arn, "errors")]
    assert errors == ["attribute 'v'", "attribute 'kind'"]
    assert nearest(user.db, "vectors") == ["far"]

    # Each file is a batch of its own. The first one does not change the index.
    for number in (2, 3):
        user.files.put(f"vectors/{number}", lines([{"Item": vector_item("near", 1 / number, 0)}]))
    job = user.wait(user.start_bulk_put("vectors"))
    (usage,) = job["BulkOperationUsage"]
    assert counts(job) == ("COMPLETED_WITH_ERRORS", 5, 2)
    assert (usage["BulkPutBytes"], usage["VectorIndexes"]) == (3072, {"near": {"BulkPutVectorBytes": 2048}})
    wait_nearest(user.db, "vectors", "near", "far")


def test_import_that_fails_entirely_leaves_no_table(user: User) -> None:
    user.files.put("ItemValidationError/1", b"id\na")
    sources = {
        "S3NoSuchBucket": {"S3Bucket": "nowhere"},
        "S3InvalidKey": {"S3Bucket": "files", "S3KeyPrefix": "../"},
        "ItemValidationError": {"S3Bucket": "files", "S3KeyPrefix": "Item"},
    }
    arns = [user.start_import(code, S3BucketSource=source) for code, source in sources.items()]
    assert [user.wait(arn)["FailureCode"] for arn in arns] == list(sources)
    assert not sources.keys() & user.db.list_tables()["TableNames"]
    first = user.db.list_imports(PageSize=2)
    second = user.db.list_imports(PageSize=2, NextToken=first["NextToken"])
    assert [row["ImportArn"] for page in (first, second) for row in page["ImportSummaryList"]][:3] == arns[::-1]


def test_import_table_reads_the_typed_csv_of_trizone_export(user: User) -> None:
    user.files.put("typed/1.csv", b"pk,v,(trizone)\r\n'+1,7,\r\n")
    job = user.wait(user.start_import("typed"))
    items = user.db.scan(TableName=job["TableArn"], ConsistentRead=True)["Items"]
    assert items == [{"pk": {"S": "+1"}, "v": {"N": "7"}}]


def test_an_empty_bucket_gives_an_empty_table(user: User) -> None:
    (user.cluster.data / "buckets" / "empty").mkdir()
    source = {"S3Bucket": "empty", "S3BucketOwner": "123456789012"}
    job = user.wait(user.start_import("empty", S3BucketSource=source))
    assert (counts(job), job["S3BucketSource"], user.items("empty")) == (("COMPLETED", 0, 0, 0), source, [])
    output = OUTPUT | {"S3BucketOwner": "123456789012"}
    job = user.wait(user.start_bulk_put("empty", OutputS3Configuration=output))
    assert (counts(job), job["OutputS3Configuration"]) == (("COMPLETED", 0, 0), output)


def test_invalid_import_or_bulk_put_request_gets_a_specific_error_message(user: User) -> None:
    long_header = ["pk", "x" * 65_000, "y" * 65_536, "z" * 999]
    for start, message, members in (
        (user.start_import, "Trizone accepts", {"InputFormatOptions": {"Csv": {"HeaderList": long_header}}}),
        (user.start_import, "HeaderList", {"InputFormatOptions": {"Csv": {"HeaderList": ["id"]}}}),
        (user.start_import, "InputFormatOptions", {"kind": "ION", "InputFormatOptions": {"Csv": {"Delimiter": ";"}}}),
        (user.start_bulk_put, "S3SseKmsKeyId", {"OutputS3Configuration": OUTPUT | {"S3SseKmsKeyId": "a\nb"}}),
        (user.start_bulk_put, "not encrypted", {"OutputS3Configuration": OUTPUT | {"S3SseAlgorithm": "KMS"}}),
        (user.start_bulk_put, "OutputType", {"OutputS3Configuration": OUTPUT | {"OutputType": []}}),
        (user.start_bulk_put, "ResourceNotFound", {}),
    ):
        assert message in str(refusal(start, "refused", **members))


def test_importing_an_export_reproduces_the_items(user: User) -> None:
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
        assert counts(user.wait(user.start_import(kind, kind, InputCompressionType="GZIP"))) == ("COMPLETED", 10, 10, 0)
        assert user.items(kind) == user.items("origin")


def test_bulk_put_checks_condition_expressions_and_writes_stream_records(user: User) -> None:
    make_table(user.db, "guarded", stream_view="NEW_IMAGE")
    first, second, third = (record("a", v={"N": number}) for number in "123")
    newer = {"ConditionExpression": "v < :v", "ExpressionAttributeValues": {":v": {"N": "3"}}}
    malformed = {"ConditionExpression": "("}
    user.files.put("guarded/0", lines([first | IF_ABSENT, second | IF_ABSENT, third | newer, first | malformed]))
    for number in range(1, 53):
        user.files.put(f"guarded/{number}", b"")
    arn = user.start_bulk_put("guarded", ClientToken="t")
    job = user.wait(arn)
    assert counts(job) == ("COMPLETED_WITH_ERRORS", 4, 1)
    assert job["ProcessedInputBytes"] == job["TotalInputBytes"]
    changes = StreamReader(user.db.meta.endpoint_url, "guarded").wait_for_records(2)
    assert [change["dynamodb"]["NewImage"] for change in changes] == [first["Item"], third["Item"]]
    (unmet,), (error,) = user.report(arn, "/condition-check-failures/"), user.report(arn, "/errors/")
    assert (unmet["oldImage"], unmet["newImage"], error["itemLocation"]["line"]) == (first["Item"], second["Item"], 4)
    assert [file["processedRanges"] for file in user.report(arn, "manifest-files")] == [[[0, 3]]] + [[]] * 52
    assert user.start_bulk_put("guarded", ClientToken="t") == arn
    assert user.db.list_bulk_operations(MaxResults=1)["BulkOperationsSummaryList"][0]["BulkOperationArn"] == arn
    with refused("IdempotentParameterMismatchException", "token was already used"):
        user.start_bulk_put("guarded", "ION", ClientToken="t")
    assert "cannot be cancelled" in refusal(user.db.cancel_bulk_operation, BulkOperationArn=arn).message


def test_item_counts_are_exact_after_the_worker_is_killed(user: User) -> None:
    user.files.put("loaded/1", lines(record(number if number % 1000 else "") for number in range(12_000)))
    user.files.put("filled/1", lines(record(number if number % 1000 else "") | IF_ABSENT for number in range(2000)))
    make_table(user.db, "filled")
    filling, loading = user.start_bulk_put("filled", MaxWriteRequestUnits=1024), user.start_import("loaded", JSON)
    user.wait(loading, "ProcessedItemCount")
    user.kill_worker()
    assert counts(user.wait(loading)) == ("FAILED", 12_000, 11_988, 12)
    failed_indexes = [error["itemLocation"]["itemIndex"] for error in user.report(loading, "errors")]
    assert failed_indexes == list(range(0, 12_000, 1000))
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
    user = User(make_cluster(routers=1, overrides=sections))
    make_table(user.db, "source")
    user.db.put_item(TableName="source", **record("a"))
    assert user.backup("create", "source", "--name", "kept").code == 0
    return user


def test_imports_are_queued_and_can_be_cancelled_while_queued_or_running(s3_user: User, s3: LocalS3) -> None:
    user = s3_user
    with s3.hanging("files"):
        arns = [user.start_import(f"waits{number}") for number in range(RUNNING_MAX + 2)]
        expected = [False] * RUNNING_MAX + [True] * 2
        until(lambda: [job["is_queued"] for job in user.jobs("import")] == expected, what="the first jobs hang in S3")
        assert user.backup("recovery", "source", "on").code == 0
        for number in (-1, 0):
            user.db.delete_table(TableName=arns[number].split("/")[1])
            assert user.wait(arns[number])["ImportStatus"] == "CANCELLED"
        # No request to S3 has timed out, so these operations did not wait for one.
        assert "store_unavailable" not in router_log(user)
    assert {user.wait(arn)["ImportStatus"] for arn in arns[1:-1]} == {"COMPLETED"}


def test_restore_ends_promptly_when_it_is_cancelled_or_s3_denies_access(s3_user: User, s3: LocalS3) -> None:
    user = s3_user
    arn = user.db.list_backups()["BackupSummaries"][0]["BackupArn"]
    with s3.hanging("archive/backups") as has_request:
        user.db.restore_table_from_backup(BackupArn=arn, TargetTableName="hanging")
        until(has_request.is_set, what="the restore hangs in S3")
        user.db.delete_table(TableName="hanging")
        until(lambda: user.jobs("restore")[0]["is_cancelled"], what="the restore is cancelled")
        assert "store_unavailable" not in router_log(user)
    s3.forced_response = error_response(403, "InvalidObjectState")
    try:
        assert "failed: s3://archive" in user.backup("restore", "kept", "denied").err
    finally:
        s3.forced_response = None


def test_backups_beyond_the_concurrency_limit_are_queued(s3_user: User, s3: LocalS3) -> None:
    user = s3_user
    with s3.hanging("archive/backups"):
        started = [user.db.create_backup(TableName="source", BackupName=f"queued{n}") for n in range(RUNNING_MAX + 2)]

        def states() -> list[bool]:
            backups = user.report_of_backups()["backups"]
            return [backup["is_queued"] for backup in backups if backup["status"] == "CREATING"]

        until(lambda: states() == [False] * RUNNING_MAX + [True] * 2, what="the first jobs hang in S3")
    until(lambda: not states(), what="all backups are complete")
    assert [backup["items"] for backup in user.report_of_backups()["backups"]] == [1] * (len(started) + 1)
    assert "lease_lost" not in router_log(user)


def test_running_import_and_bulk_put_can_be_cancelled(user: User) -> None:
    user.files.put("long/1", gzip.compress(lines(map(record, range(1000))) + b"\n") * 2000)
    user.files.put("long/2", b"")
    arn = user.start_import("long", JSON)
    assert user.db.describe_table(TableName="long")["Table"]["TableStatus"] == "CREATING"
    assert refusal(user.start_import, "long", JSON) == ("ResourceInUseException", "Table already exists: long")
    user.db.delete_table(TableName="long")
    assert user.wait(arn)["ImportStatus"] == "CANCELLED"

    make_table(user.db, "long")
    user.wait(arn := user.start_bulk_put("long", MaxWriteRequestUnits=1024), "ProcessedItemCount")
    assert refusal(user.start_bulk_put, "long").code == "ResourceInUseException"
    assert user.db.cancel_bulk_operation(BulkOperationArn=arn)["BulkOperationStatus"] == "CANCELLING"
    status, processed, _ = counts(user.wait(arn))
    assert status == "CANCELLED"
    assert [file["processedRanges"] for file in user.report(arn, "manifest-files")] == [[[0, processed - 1]], []]

    arn = user.start_bulk_put("long", MaxWriteRequestUnits=1024)
    user.db.delete_table(TableName="long")
    assert user.wait(arn)["FailureCode"] == "DynamoDBResourceNotFoundException"
