"""Backups, restores, exports and imports against SeaweedFS, a real S3-compatible server."""

import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from in_process_cli import run_on
from table_builder import table_definition

from local.settings.ports import is_free, spare_ports
from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.settings import HOST
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400), pytest.mark.rotating("services/archive")]

Json = dict[str, Any]
BUCKETS = ("archive", "files", "private")
ACTIONS = [f"{action}:{bucket}" for action in ("Read", "Write", "List") for bucket in BUCKETS[:2]]
IDENTITIES = [
    {"name": name, "credentials": [{"accessKey": name, "secretKey": "secret"}], "actions": actions}
    for name, actions in (("admin", ["Admin", "Read", "Write", "List"]), ("trizone", ACTIONS))
]


@pytest.fixture(scope="module")
def s3(program: Callable[[str], Path], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """An administrator's client."""
    directory = tmp_path_factory.mktemp("weed")
    (directory / "s3.json").write_text(json.dumps({"identities": IDENTITIES}))
    names = [f"{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]
    ports = dict(zip(names, (port for port in spare_ports(directory) if is_free(HOST, port)), strict=False))
    command = [program("weed"), "server", "-s3", f"-ip={HOST}", f"-ip.bind={HOST}", f"-dir={directory}"]
    command += [f"-{name}={port}" for name, port in ports.items()]
    command += ["-s3.config=s3.json", "-s3.port.iceberg=0", "-master.telemetry=false", "-master.peers=none"]
    command += ["-master.volumeSizeLimitMB=16", "-volume.max=50", "-volume.minFreeSpace=0"]
    client = boto3.client(
        "s3",
        "us-east-1",
        endpoint_url=f"http://{HOST}:{ports['s3.port']}",
        aws_access_key_id="admin",
        aws_secret_access_key="secret",
        config=Config(retries={"total_max_attempts": 1}, request_checksum_calculation="when_required"),
    )

    def is_up() -> bool:
        with suppress(BotoCoreError, ClientError):
            return bool(client.list_buckets())
        return False

    with (
        (directory / "log").open("wb") as log,
        subprocess.Popen(command, cwd=directory, stdout=log, stderr=log) as weed,
    ):
        try:
            wait_until(is_up, what=f"SeaweedFS serves (see {log.name})", timeout_s=120)
            for bucket in BUCKETS:
                client.create_bucket(Bucket=bucket)
            yield client
        finally:
            weed.kill()
            # SeaweedFS has no option for the location of most of these sockets.
            for port in ports.values():
                for socket in Path("/tmp").glob(f"seaweedfs-*-{port}.sock"):
                    socket.unlink()


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster], s3: Any) -> LocalCluster:
    keys = {"endpoint": s3.meta.endpoint_url, "access_key_id": "trizone", "secret_access_key": "secret"}
    sections = {"s3": keys | {"import_encoding": "cp1252"}, "archive": {"url": "s3://archive/trizone"}}
    cluster = make_cluster(routers=1, overrides=sections | {"partitions": {"count": 2}})
    cluster.wait_preferred()
    return cluster


@pytest.fixture(scope="module")
def db(cluster: LocalCluster) -> Any:
    client = cluster.dynamodb(retries=True)
    make_table(client, "Orders")
    for number in range(20):
        client.put_item(TableName="Orders", Item={"pk": {"S": str(number)}, "v": {"S": "é" * 1000}})
    assert run_on(cluster, "backup", "recovery", "Orders", "on").code == 0
    return client


def items(db: Any, table: str) -> list[Json]:
    return sorted(db.scan(TableName=table, ConsistentRead=True)["Items"], key=str)


def wait_for_job(describe: Callable[[], Json]) -> Json:
    return wait_until(lambda: "EndTime" in (job := describe()) and job, what="the job has ended", timeout_s=120)


def exported(db: Any, **members: str) -> Json:
    table_arn = db.describe_table(TableName="Orders")["Table"]["TableArn"]
    arn = db.export_table_to_point_in_time(TableArn=table_arn, **members)["ExportDescription"]["ExportArn"]
    return wait_for_job(lambda: db.describe_export(ExportArn=arn)["ExportDescription"])


def imported(db: Any, table: str, kind: str, **source: str) -> Json:
    response = db.import_table(S3BucketSource=source, InputFormat=kind, TableCreationParameters=table_definition(table))
    arn = response["ImportTableDescription"]["ImportArn"]
    return wait_for_job(lambda: db.describe_import(ImportArn=arn)["ImportTableDescription"])


def test_a_table_is_restored_from_a_real_bucket(cluster: LocalCluster, db: Any, s3: Any) -> None:
    for arguments in (
        ("create", "Orders", "--name", "nightly"),
        ("restore", "nightly", "FromBackup"),
        ("restore", "Orders", "FromRecovery", "--at", "latest"),
    ):
        result = run_on(cluster, "backup", *arguments)
        assert result.code == 0, result
    assert items(db, "FromBackup") == items(db, "FromRecovery") == items(db, "Orders")
    assert s3.list_objects_v2(Bucket="archive", Prefix="trizone/manifests/")["KeyCount"] == 1

    arguments = "restore", "Orders", "FromArchive", "--at", "latest", "--from", "s3://archive/trizone"
    wait_until(lambda: run_on(cluster, "backup", *arguments).code == 0, what="a restore from the archive", timeout_s=90)
    assert items(db, "FromArchive") == items(db, "Orders")


def test_an_encrypted_export_is_imported_again(db: Any, s3: Any) -> None:
    job = exported(db, S3Bucket="files", S3Prefix="out", S3SseAlgorithm="AES256", S3BucketOwner="123456789012")
    assert (job["ExportStatus"], job["S3SseAlgorithm"]) == ("COMPLETED", "AES256")
    assert s3.head_object(Bucket="files", Key=job["ExportManifest"])["ServerSideEncryption"] == "AES256"
    assert imported(db, "Again", "DYNAMODB_JSON", S3Bucket="files", S3KeyPrefix="out/")["ImportStatus"] == "COMPLETED"
    assert items(db, "Again") == items(db, "Orders")


def test_objects_are_imported_in_name_order_with_the_configured_encoding(db: Any, s3: Any) -> None:
    # SeaweedFS lists these two the other way round.
    for key, value in (("in/day.csv", "first"), ("in/day/1.csv", "später")):
        s3.put_object(Bucket="files", Key=key, Body=f"pk,v\na,{value}".encode("cp1252"))
    assert imported(db, "Days", "CSV", S3Bucket="files", S3KeyPrefix="in/")["ImportStatus"] == "COMPLETED"
    assert items(db, "Days") == [{"pk": {"S": "a"}, "v": {"S": "später"}}]


def test_import_and_export_fail_with_s3_access_denied_on_a_private_bucket(db: Any) -> None:
    assert imported(db, "Denied", "CSV", S3Bucket="private")["FailureCode"] == "S3AccessDenied"
    assert exported(db, S3Bucket="private")["FailureCode"] == "S3AccessDenied"
