"""A request that runs as a task, or as a job, never acts on a new table that has replaced the authorized one."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import orjson
import pytest
from refusals import refused
from scripted_cluster import Json, ScriptedCluster
from table_builder import table_definition

from access.accounts import user_principal
from access.callers import Caller
from access.policy import parse_policy
from dynamo.arns import table_arn
from dynamo.records import encode_record
from router.operations.registry import target_of
from server.features import TASKS
from services.backups.backup_api import begin_backup
from services.imports.batches import Batch, ImportFailed, Position
from services.imports.bulk_writes import BatchWriter
from services.imports.checks import Put
from services.jobs.client import AwaitedCall
from services.jobs.context import Context
from services.jobs.table import Job
from simulation.base.loop import run_on
from simulation.cluster.router import REGION
from topology.base.job_kinds import BULK_PUT
from topology.catalog.tables import TableInfo

pytestmark = [pytest.mark.simulation, pytest.mark.fast]

TABLE = "Notes"
ARN = table_arn(REGION, TABLE)
UNLESS_SECRET = {
    "Effect": "Allow",
    "Action": "*",
    "Resource": "*",
    "Condition": {"Null": {"aws:ResourceTag/secret": "true"}},
}
ALICE = Caller(user_principal("alice", (parse_policy({"Statement": UNLESS_SECRET}, "identity", "own"),), {}))
REQUESTS: dict[str, Json] = {
    "ExportTableToPointInTime": {"TableArn": ARN, "S3Bucket": "data"},
    "StartBulkPutItems": {
        "TableName": TABLE,
        "InputS3Configuration": {"S3Bucket": "data", "InputFormat": "DYNAMODB_JSON"},
        "OutputS3Configuration": {"S3Bucket": "reports", "OutputType": ["ERROR"]},
    },
    "CreateBackup": {"TableName": TABLE, "BackupName": "nightly"},
}


class Replaced:
    """A cluster whose table was replaced by a secret one after the router r2 had authorized Alice's requests."""

    def __init__(self) -> None:
        self.database = database = ScriptedCluster()
        database.start()
        database.settle()
        self._process: Any = database.routers["r2"].process
        self.cluster = self._process.core.cluster
        self.old = self._create()
        self.old_tables = self.cluster.copy.tables
        self.calls = {operation: self.run(self._authorized(operation)) for operation in REQUESTS}
        database.request("DeleteTable", TableName=TABLE)
        database.run_until(lambda: self.cluster.copy.tables.find(REGION, TABLE) is None)
        self._create(Tags=[{"Key": "secret", "Value": "yes"}])

    def run(self, work: Any) -> Any:
        return self.database.complete(run_on(self._process.loop, work))

    def _create(self, **members: Any) -> TableInfo:
        self.database.request("CreateTable", **table_definition(TABLE, "k", **members))
        self.database.run_until(lambda: (REGION, TABLE) in self.cluster.copy.tables.active)
        return self.cluster.copy.tables.active[REGION, TABLE]

    async def _authorized(self, operation: str) -> AwaitedCall:
        call = AwaitedCall(target_of(operation), orjson.dumps(REQUESTS[operation]), REGION)
        call.caller, call.catalog_confirmed = ALICE, True
        self.cluster.services.authorize(operation, call, REQUESTS[operation])
        return call


@pytest.fixture(scope="module")
def replaced() -> Iterator[Replaced]:
    replaced = Replaced()
    yield replaced
    replaced.database.end()


@pytest.mark.parametrize("operation", ["ExportTableToPointInTime", "StartBulkPutItems"])
def test_export_and_bulk_put_are_authorized_again_if_the_table_was_replaced(replaced: Replaced, operation: str) -> None:
    with refused(message_part=f"not authorized to perform: dynamodb:{operation}"):
        replaced.run(TASKS[operation](replaced.cluster, replaced.calls[operation], REQUESTS[operation]))


def test_create_backup_is_denied_if_the_table_is_recreated_after_authorization(replaced: Replaced) -> None:
    async def start() -> None:
        call = replaced.calls["CreateBackup"]
        replaced.cluster.services.run_task("CreateBackup", call, dict(REQUESTS["CreateBackup"]))
        await call.response

    with refused(message_part="not authorized to perform: dynamodb:CreateBackup"):
        replaced.run(start())


def test_a_backup_fails_if_its_table_was_replaced_after_the_lookup(replaced: Replaced) -> None:
    with refused(message_part="Table: Notes not found"):
        replaced.run(begin_backup(replaced.cluster, replaced.old, "nightly", replaced.cluster.new_id()))


class HeldLease:
    def __init__(self, job: Job) -> None:
        self.job = job

    def check(self) -> None:
        pass


def test_bulk_put_does_not_write_to_a_table_recreated_under_the_same_name(replaced: Replaced) -> None:
    request = {"PerformanceTier": "STANDARD", "TableDetails": [{"TableId": replaced.old.uuid}]}
    lease: Any = HeldLease(Job(BULK_PUT, "job", {"table_arn": ARN, "asked": request}, progress={"in_doubt": 1}))
    place: Any = "line 1"
    batch = Batch("input", Position(), [Put(place, b"a", encode_record({"k": {"S": "a"}}), b"{}")])
    no_output: Any = None
    writer = BatchWriter(Context(replaced.cluster, Path(), "r2"), lease, no_output, batch, [0])

    async def write() -> None:
        current, replaced.cluster.copy.tables = replaced.cluster.copy.tables, replaced.old_tables
        try:
            await writer.write()
        finally:
            replaced.cluster.copy.tables = current

    with pytest.raises(ImportFailed, match="Requested resource not found"):
        replaced.run(write())
    assert replaced.database.request("Scan", TableName=TABLE, ConsistentRead=True)["Items"] == []
