"""A bulk put that is interrupted between writing a batch and saving its progress applies no record twice."""

import asyncio
import gzip
from collections.abc import Callable
from typing import Any

import orjson
import pytest
from scripted_cluster import Json, ScriptedCluster, StartCluster, kill

from dynamo.errors import DynamoError, internal_server_error
from node.machine import requests
from server.features import job_kinds
from services.imports.bulk_output import BulkOutput
from services.imports.bulk_writes import BatchWriter
from simulation.cluster.jobs import Workers
from topology.base.job_kinds import BULK_PUT

pytestmark = pytest.mark.simulation

TABLE = "Notes"
KEYS = ("changed", "deleted", "untouched")
# A short memory of request ids, so that a test can outlast it quickly.
MEMORY_MS = 2000


def item(key: str, value: str = "bulk") -> Json:
    return {"k": {"S": key}, "v": {"S": value}}


class BulkPut:
    def __init__(self, cluster: ScriptedCluster, records: list[Json]) -> None:
        self.cluster = cluster
        cluster.create_table(TABLE)
        cluster.workers = Workers(cluster, jobs={BULK_PUT: job_kinds()[BULK_PUT]})
        cluster.start_workers()
        cluster.objects.bucket = lambda *_, **__: cluster.objects
        cluster.objects.stored["input/items.json"] = b"\n".join(map(orjson.dumps, records))
        source = {"S3Bucket": "files", "S3KeyPrefix": "input/", "InputFormat": "DYNAMODB_JSON"}
        output = {"S3Bucket": "files", "S3KeyPrefix": "output/", "OutputType": ["ERROR"]}
        started = cluster.request(
            "StartBulkPutItems", TableName=TABLE, InputS3Configuration=source, OutputS3Configuration=output
        )
        self._arn = started["BulkOperationDescription"]["BulkOperationArn"]

    def _describe(self) -> Json:
        return self.cluster.request("DescribeBulkOperation", BulkOperationArn=self._arn)["BulkOperationDescription"]

    def wait(self) -> str:
        self.cluster.poll_until(lambda: "EndTime" in self._describe())
        return self._describe()["BulkOperationStatus"]

    def values(self) -> dict[str, str]:
        items = self.cluster.request("Scan", TableName=TABLE, ConsistentRead=True)["Items"]
        return {stored["k"]["S"]: stored["v"]["S"] for stored in items}

    def write_newer(self) -> None:
        self.cluster.request("PutItem", TableName=TABLE, Item=item("changed", "newer"))
        self.cluster.request("DeleteItem", TableName=TABLE, Key={"k": {"S": "deleted"}})

    def kill_workers(self) -> None:
        for router_id in self.cluster.routers:
            self.cluster.workers._kill(router_id)


Interrupted = Callable[[list[Json]], BulkPut]


@pytest.fixture
def interrupted(start_cluster: StartCluster, monkeypatch: pytest.MonkeyPatch) -> Interrupted:
    """Starts a bulk put, whose worker hangs once it has written the last batch."""
    close_batch, hung = BulkOutput.close_batch, []

    async def hang_once(output: BulkOutput, batch: Any) -> Json:
        if batch.is_last and not hung:
            hung.append(batch)
            await asyncio.Event().wait()
        return await close_batch(output, batch)

    def start(records: list[Json]) -> BulkPut:
        job = BulkPut(start_cluster(partitions=1), records)
        job.cluster.run_until(lambda: hung)
        return job

    monkeypatch.setattr(BulkOutput, "close_batch", hang_once)
    return start


@pytest.mark.parametrize("kills_leader", [False, True], ids=["worker dies", "worker and leader die"])
def test_resumed_bulk_put_keeps_newer_writes(interrupted: Interrupted, kills_leader: bool) -> None:
    job = interrupted([{"Item": item(key)} for key in KEYS])
    job.write_newer()
    job.kill_workers()
    if kills_leader:
        kill(job.cluster, job.cluster.leaders()[1])
    assert job.wait() == "COMPLETED"
    assert job.values() == {"changed": "newer", "untouched": "bulk"}


def test_resumed_bulk_put_does_not_evaluate_a_condition_after_a_later_record(interrupted: Interrupted) -> None:
    job = interrupted([{"Item": item("a", "first"), "ConditionExpression": "attribute_exists(k)"}, {"Item": item("a")}])
    job.kill_workers()
    assert (job.wait(), job.values()) == ("COMPLETED", {"a": "bulk"})


def test_bulk_put_reports_the_records_that_differ_once_its_writes_are_forgotten(
    interrupted: Interrupted, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(requests, "WINDOW_MS", MEMORY_MS)
    job = interrupted([{"Item": item(key)} for key in KEYS])
    job.cluster.run_for(2 * MEMORY_MS / 1000)
    job.write_newer()
    job.kill_workers()
    assert job.wait() == "COMPLETED_WITH_ERRORS"
    assert job.values() == {"changed": "newer", "untouched": "bulk"}
    (report,) = (data for name, data in job.cluster.objects.stored.items() if "/errors/" in name)
    rows = [orjson.loads(line) for line in gzip.decompress(report).splitlines()]
    assert [KEYS[row["itemLocation"]["itemIndex"]] for row in rows] == ["changed", "deleted"]
    assert all("outcome unknown" in row["errorMessages"][0] for row in rows)


def test_bulk_put_keeps_newer_writes_when_it_retries_after_an_unknown_outcome(
    start_cluster: StartCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempt, lost = BatchWriter._try, []

    async def lose_response(writer: BatchWriter, put: Any, *more: Any) -> DynamoError | None:
        error = await attempt(writer, put, *more)
        if put in lost:
            return error
        lost.append(put)
        # Virtual time, in which the newer writes are made.
        await asyncio.sleep(2)
        return internal_server_error()

    monkeypatch.setattr(BatchWriter, "_try", lose_response)
    job = BulkPut(start_cluster(partitions=1), [{"Item": item(key)} for key in KEYS])
    job.cluster.run_until(lambda: len(lost) == len(KEYS))
    job.write_newer()
    assert (job.wait(), job.values()) == ("COMPLETED", {"changed": "newer", "untouched": "bulk"})


def test_bulk_put_writes_a_record_that_was_refused_for_longer_than_ids_are_remembered(
    start_cluster: StartCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempt, refusals = BatchWriter._try, [DynamoError("ThrottlingException", "slow down")] * 8

    async def throttle(writer: BatchWriter, *arguments: Any) -> DynamoError | None:
        return refusals.pop() if refusals else await attempt(writer, *arguments)

    monkeypatch.setattr(requests, "WINDOW_MS", MEMORY_MS)
    monkeypatch.setattr(BatchWriter, "_try", throttle)
    job = BulkPut(start_cluster(partitions=1), [{"Item": item("a")}])
    assert (job.wait(), job.values()) == ("COMPLETED", {"a": "bulk"})


def test_throttled_bulk_put_that_is_stopped_writes_the_rest_of_its_batch_later(
    start_cluster: StartCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempt, writers = BatchWriter._try, []

    async def throttle_first_writer(writer: BatchWriter, *arguments: Any) -> DynamoError | None:
        writers.append(writer)
        return DynamoError("ThrottlingException", "") if writer is writers[0] else await attempt(writer, *arguments)

    monkeypatch.setattr(requests, "WINDOW_MS", MEMORY_MS)
    monkeypatch.setattr(BatchWriter, "_try", throttle_first_writer)
    job = BulkPut(start_cluster(partitions=1), [{"Item": item(f"k{number}")} for number in range(100)])
    job.cluster.run_until(lambda: writers)
    for _ in range(2):
        job.write_newer()
        job.cluster.run_for(2 * MEMORY_MS / 1000)
    writers[0]._lease.stopping.set()
    assert (job.wait(), len(job.values())) == ("COMPLETED", 101)
