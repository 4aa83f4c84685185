"""Triggers and Kinesis destinations through their public APIs and commands, on real processes."""

import asyncio
import json
import os
import random
import re
import subprocess
import sys
import threading
import uuid
from base64 import b64decode
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest
import trizone
from botocore.exceptions import ClientError
from console_snapshots import console_snapshot
from in_process_cli import run_on, run_trizone
from inside_cluster import worker_view
from refusals import refusal, refused
from stream_reader import StreamReader

from local.clients.request_faults import RequestFaults
from local.clients.request_log import RequestLogs
from local.data_dir.folder import ClusterFolder
from services.jobs.leases import Lease, LeaseLost
from services.jobs.table import Job
from services.triggers.window_states import WindowStates
from testbed.harness.clients import client_of, make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("services/triggers", "services/jobs")]

KINESIS_ARN = "arn:aws:kinesis:us-east-1:000000000000:stream/changes"
INVALID = "InvalidParameterValueException"
Json = dict[str, Any]


class Mock(ThreadingHTTPServer):
    """A fake function, failure destination and Kinesis. `respond` returns an HTTP status, "error" or a JSON value."""

    request_queue_size = 64

    def reset(self) -> None:
        self.calls: list[Json] = []
        self.respond: Callable[[Json], object] = lambda _body: None

    def batches(self) -> list[list[int]]:
        return [numbers(call) for call in self.calls if call["path"] == "/2015-03-31/functions/web/invocations"]


class Handler(BaseHTTPRequestHandler):
    server: Mock

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.calls.append(body | {"path": self.path, "signed": self.headers["Authorization"]})
        response = self.server.respond(body) if "Records" in body else None
        self.send_response_only(response if isinstance(response, int) else 200)
        if response == "error":
            self.send_header("X-Amz-Function-Error", "Unhandled")
        # A caller that timed out is gone.
        with suppress(ConnectionError):
            self.end_headers()
            self.wfile.write(json.dumps(response).encode())


def numbers(event: Json) -> list[int]:
    return [int(record["dynamodb"]["NewImage"]["n"]["N"]) for record in event["Records"]]


def until(poll: Callable[[], Any], what: str) -> Any:
    return wait_until(poll, timeout_s=60, what=what)


class User:
    """Clients and commands for a new table with a stream."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.cluster, self.db, self.table = cluster, cluster.dynamodb(retries=True), f"t-{uuid.uuid4().hex[:8]}"
        self.functions = client_of(cluster.endpoint(), service="lambda")
        make_table(self.db, self.table, stream_view="NEW_AND_OLD_IMAGES")
        self.arn = self.db.describe_table(TableName=self.table)["Table"]["LatestStreamArn"]

    def put(self, *values: int, keys: int = 1) -> None:
        for value in values:
            self.db.put_item(TableName=self.table, Item={"pk": {"S": f"k{value % keys}"}, "n": {"N": str(value)}})

    def create_mapping(self, **members: Any) -> str:
        request = {"EventSourceArn": self.arn, "FunctionName": "web", "StartingPosition": "TRIM_HORIZON"}
        return self.functions.create_event_source_mapping(**request | members)["UUID"]

    def run(self, *arguments: object) -> str:
        result = run_on(self.cluster, *arguments)
        assert result.code == 0, result.err
        return result.out

    def wait(self, **expected: object) -> Json:
        def poll() -> Json | None:
            with urlopen(f"{self.cluster.endpoint()}/triggers") as response:
                rows = json.load(response)["triggers"]
            return next((row for row in rows if row | expected == row and row["table"] == self.table), None)

        return until(poll, f"the trigger has {expected}")


@pytest.fixture(scope="module")
def mock() -> Iterator[Mock]:
    with Mock(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster], mock: Mock) -> LocalCluster:
    url = f"http://127.0.0.1:{mock.server_port}"
    sections = {
        "partitions": {"count": 2},
        "fault_injection": {"enabled": True},
        "functions": [{"name": "web", "target": url}, {"name": "hasty", "target": url, "timeout_ms": 200}],
        "failure_destinations": [{"name": "bucket", "target": "failed"}, {"name": "queue", "target": f"{url}/queue"}],
        "kinesis": {"endpoint": url, "access_key_id": "configured"},
    }
    return make_cluster(overrides=sections)


@pytest.fixture
def user(cluster: LocalCluster, mock: Mock) -> Iterator[User]:
    mock.reset()
    cluster.wait_preferred()
    user = User(cluster)
    yield user
    for mapping in user.functions.list_event_source_mappings()["EventSourceMappings"]:
        user.functions.delete_event_source_mapping(UUID=mapping["UUID"])


def test_event_source_mapping_can_be_created_updated_and_deleted(user: User, mock: Mock) -> None:
    client = user.functions
    user.put(0)
    mapping_id = user.create_mapping(StartingPosition="LATEST", Enabled=False, Tags={"a": "ä 1", "b": "2"})
    user.put(1, 2, 3)
    StreamReader(user.cluster.endpoint(), user.table).wait_for_records(4)
    assert client.update_event_source_mapping(UUID=mapping_id, Enabled=True, BatchSize=2)["State"] == "Enabling"
    user.wait(delivered=3)
    assert mock.batches() == [[1, 2], [3]]
    assert mock.calls[0]["Records"][0]["eventSourceARN"] == user.arn
    description = client.get_event_source_mapping(UUID=mapping_id)
    assert (description["State"], description["LastProcessingResult"]) == ("Enabled", "OK")
    resource = {"Resource": description["EventSourceMappingArn"]}
    client.tag_resource(**resource, Tags={"c": "3"})
    client.untag_resource(**resource, TagKeys=["b"])
    assert client.list_tags(**resource)["Tags"] == {"a": "ä 1", "c": "3"}
    other = user.create_mapping(FunctionName="arn:aws:lambda:us-east-1:123456789012:function:hasty", Enabled=False)
    assert refusal(user.create_mapping, FunctionName="hasty", http_status=409).code == "ResourceConflictException"
    pages = client.get_paginator("list_event_source_mappings").paginate(PaginationConfig={"PageSize": 1})
    assert [page["EventSourceMappings"][0]["UUID"] for page in pages] == sorted([mapping_id, other])
    arguments = f"lambda list-event-source-mappings --function-name web --endpoint-url {user.cluster.endpoint()}"
    keys = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "a"}
    environment = os.environ | keys | {"AWS_DEFAULT_OUTPUT": "json", "AWS_DEFAULT_REGION": "us-east-1"}
    listed = subprocess.check_output([sys.executable, "-m", "awscli", *arguments.split()], env=environment)
    assert [mapping["UUID"] for mapping in json.loads(listed)["EventSourceMappings"]] == [mapping_id]
    assert client.delete_event_source_mapping(UUID=mapping_id)["State"] == "Deleting"
    with refused("ResourceNotFoundException", http_status=404):
        client.get_event_source_mapping(UUID=mapping_id)


def test_invalid_and_duplicate_mappings_are_rejected(user: User) -> None:
    for code, request in [
        (INVALID, {"FunctionName": "unknown"}),
        (INVALID, {"FunctionName": "totals.py:handler"}),
        ("ValidationException", {"FunctionName": user.cluster.endpoint()}),
        ("ValidationException", {"BatchSize": 10_001}),
        (INVALID, {"EventSourceArn": user.arn + "0"}),
        (INVALID, {"EventSourceArn": KINESIS_ARN}),
        (INVALID, {"StartingPosition": "AT_TIMESTAMP"}),
        (INVALID, {"MaximumRecordAgeInSeconds": 5}),
        (INVALID, {"TumblingWindowInSeconds": 5, "ParallelizationFactor": 2}),
        (INVALID, {"FilterCriteria": {"Filters": [{"Pattern": '{"a": 1}'}]}}),
        (INVALID, {"DestinationConfig": {"OnFailure": {"Destination": "arn:aws:s3:::../ports"}}}),
    ]:
        assert refusal(user.create_mapping, **request).code == code, request
    with ThreadPoolExecutor() as pool:
        attempts = [pool.submit(user.create_mapping, Enabled=False) for _ in range(4)]
    errors = [error for attempt in attempts if (error := attempt.exception())]
    assert [error.response["Error"]["Code"] for error in errors] == ["ResourceConflictException"] * 3


def test_clients_cannot_access_the_internal_jobs_table(user: User) -> None:
    user.create_mapping(Enabled=False)
    arn = "arn:aws:dynamodb:*system:000000000000:table/jobs"
    for call in (user.db.scan, user.db.describe_table, user.db.delete_table):
        assert refusal(call, TableName=arn).code == "ValidationException"
    assert refusal(user.db.list_tags_of_resource, ResourceArn=arn).code == "ValidationException"
    assert refusal(user.db.execute_statement, Statement=f'SELECT * FROM "{arn}"').code == "ValidationException"
    headers = {"X-Amz-Target": "DynamoDB_20120810.ListTables", "Authorization": "Credential=a/0/*system/dynamodb/a,"}
    with urlopen(Request(user.cluster.endpoint(), b"{}", headers)) as response:
        assert "jobs" not in json.load(response)["TableNames"]
    address = user.cluster.settings.routers[0].grpc_address
    with pytest.raises(Exception, match="is not a region"), trizone.Client(address, region="*system") as db:
        db.list_tables()


def test_worker_that_lost_its_lease_cannot_update_the_job(cluster: LocalCluster) -> None:
    async def run() -> None:
        async with worker_view(cluster) as internals:
            table, clock, job = internals.jobs, internals.clock, Job("test", "a", {})
            assert await table.get("test", "a") is None
            await table.add(job)
            first = Lease(table, job, clock)
            assert await first.take("one")
            assert not await Lease(table, job, clock).take("late")
            assert await Lease(table, first.job, clock).take("two")
            # On the second attempt its renewal count is ahead, so only the lease counter stops the write.
            for _ in range(2):
                with pytest.raises(LeaseLost):
                    await first.release(is_done=True)
            assert (await table.get("test", "a")).owner == "two"

    asyncio.run(run())


def test_deleting_an_event_source_mapping_deletes_its_tumbling_window_state(user: User) -> None:
    kept, deleted = (user.create_mapping(FunctionName=name, Enabled=False) for name in ("web", "hasty"))
    state = random.Random(1).randbytes(2_000_000)

    async def run() -> None:
        async with worker_view(user.cluster) as internals:
            states = WindowStates(internals.client)
            for mapping in (kept, deleted, "deleted earlier"):
                await states.write(f"{mapping}/1/0", state)
            await asyncio.to_thread(user.functions.delete_event_source_mapping, UUID=deleted)
            assert await states.names() == {f"{kept}/1/0"}
            assert await states.read(f"{kept}/1/0") == state

    asyncio.run(run())


def test_stream_record_that_keeps_failing_is_sent_to_the_on_failure_destination(user: User, mock: Mock) -> None:
    mock.respond = lambda event: "error" if 2 in numbers(event) else None
    user.put(0, 1, 2, 3)
    # A file blocks the directory. No record may be discarded before the destination is notified.
    directory = user.cluster.data / "failed"
    directory.touch()
    destination = {"OnFailure": {"Destination": "arn:aws:s3:::bucket"}}
    user.create_mapping(BisectBatchOnFunctionError=True, MaximumRetryAttempts=1, DestinationConfig=destination)
    until(lambda: "cannot notify the failure destination" in user.wait(discarded=0)["result"], "the destination fails")
    directory.unlink()
    user.wait(delivered=3, discarded=1, result="OK")
    (notice,) = [json.loads(file.read_text()) for file in directory.iterdir()]
    assert (notice["requestContext"]["approximateInvokeCount"], numbers(json.loads(notice["payload"]))) == (2, [2])


def test_lambda_batch_is_retried_after_throttling_and_a_partial_failure(user: User, mock: Mock) -> None:
    def respond(event: Json) -> object:
        partial_failure = {"batchItemFailures": [{"itemIdentifier": event["Records"][1]["dynamodb"]["SequenceNumber"]}]}
        return [429, 429, partial_failure, None][len(mock.calls) - 1]

    mock.respond = respond
    user.create_mapping(
        FilterCriteria={"Filters": [{"Pattern": '{"eventName": ["MODIFY"]}'}]},
        FunctionResponseTypes=["ReportBatchItemFailures"],
        MaximumRetryAttempts=1,
        MaximumBatchingWindowInSeconds=300,
        BatchSize=3,
    )
    user.put(0, 1)
    until(lambda: user.wait(filtered=1)["lag_ms"], "a record waits")
    user.put(2, 3)
    user.wait(delivered=3)
    assert mock.batches() == [[1, 2, 3]] * 3 + [[2, 3]]


def test_lambda_invocation_that_hangs_times_out_and_notifies_the_on_failure_queue(user: User, mock: Mock) -> None:
    over = threading.Event()
    mock.respond = lambda _event: over.wait(60) and None
    user.put(0)
    destination = {"OnFailure": {"Destination": "arn:aws:sqs:us-east-1:000000000000:queue"}}
    user.create_mapping(FunctionName="hasty", MaximumRetryAttempts=0, DestinationConfig=destination)
    user.wait(discarded=1, last_error="timed out after 0.2 s")
    over.set()
    (notice,) = [call for call in mock.calls if call["path"] == "/queue"]
    assert (notice["DDBStreamBatchInfo"]["streamArn"], "payload" in notice) == (user.arn, False)


def test_parallelization_factor_keeps_per_item_order_across_shard_rollovers(user: User, mock: Mock) -> None:
    # Two partitions must produce three concurrent calls.
    barrier, turns = threading.Barrier(3), iter([True] * 3)
    mock.respond = lambda _event: [next(turns, False) and barrier.wait(30)]
    for first in (0, 48):
        user.put(*range(first, first + 48), keys=12)
        user.run("stream", "rollover", user.table)
    user.db.delete_table(TableName=user.table)
    user.create_mapping(ParallelizationFactor=4, BatchSize=3)
    user.wait(state="Disabled", result="The stream has ended", errors=0)
    seen = [number for batch in mock.batches() for number in batch]
    assert sorted(seen, key=lambda number: number % 12) == sorted(range(96), key=lambda number: number % 12)


def test_example_trigger_computes_correct_totals_despite_duplicate_deliveries(user: User) -> None:
    make_table(user.db, "Totals")
    for order, customer, amount in ("1a5", "2a7", "3b1", "1a6", "2b7"):
        item = {"pk": {"S": order}, "customer": {"S": customer}, "amount": {"N": amount}}
        user.db.put_item(TableName=user.table, Item=item)
    user.db.delete_item(TableName=user.table, Key={"pk": {"S": "3"}})
    handler = f"{Path(__file__).parents[2]}/examples/totals.py:handler"
    for options in ([], ["--no-check"]):
        user.run("trigger", "add", user.table, handler, "--from-start", *options)
        user.wait(delivered=6)
        items = user.db.scan(TableName="Totals", ConsistentRead=True)["Items"]
        totals = {item["pk"]["S"]: item["amount"]["N"] for item in items if "amount" in item}
        assert totals == {"customer#a": "6", "customer#b": "7"}
        user.run("trigger", "remove", "totals")
    assert refusal(user.create_mapping, FunctionName="totals").code == INVALID


COUNTER = """import boto3
db = boto3.client("dynamodb")
def handler(event, context):
    for record in event["Records"]:
        key, values = record["dynamodb"]["Keys"], {":one": {"N": "1"}}
        db.update_item(TableName="Counts", Key=key, UpdateExpression="ADD n :one", ExpressionAttributeValues=values)
"""


def test_a_duplicate_delivery_calls_the_function_again_and_is_logged(user: User, tmp_path: Path) -> None:
    make_table(user.db, "Counts")
    (tmp_path / "counter.py").write_text(COUNTER)
    user.run("trigger", "add", user.table, tmp_path / "counter.py", "--no-check")
    data = ClusterFolder(user.cluster.data)
    with closing(RequestLogs(data)) as logs, closing(RequestFaults(data)) as faults:
        cursor = logs.read(last=0)["cursor"]
        rule = faults.add({"kind": "duplicate", "table": user.table, "region": "us-east-1", "skip": 1})
        for number in range(3):
            user.put(number, keys=3)
            user.wait(delivered=number + 1)
        faults.remove(rule)
        entries = [entry for entry in logs.read(cursor)["requests"] if entry["caller"]]
    items = user.db.scan(TableName="Counts", ConsistentRead=True)["Items"]
    counts = {item["pk"]["S"]: item["n"]["N"] for item in items}
    assert counts == {"k0": "1", "k1": "2", "k2": "1"}
    user.wait(calls=4, errors=0)
    writes, deliveries = entries[::2], entries[1::2]
    assert [(entry["caller"], entry["changed"]) for entry in writes] == [
        ("counter.py:6 in handler", changed) for changed in (None, None, True, None)
    ]
    match = ("", ["duplicate"])
    assert [(entry["fault"], entry["faults"]) for entry in deliveries] == [match, match, ("duplicate", []), match]
    expected = {"operation": "InvokeFunction", "caller": "counter", "tables": [user.table], "items_returned": 1}
    assert all(entry == entry | expected | {"outcome": "ok", "shape": deliveries[0]["shape"]} for entry in deliveries)


def test_cli_escapes_control_characters_in_trigger_output(user: User, tmp_path: Path) -> None:
    file = tmp_path / "loud.py"
    file.write_text("def handler(*_): print('[/b]\\x1b[2J')")
    user.run("trigger", "add", user.table, file)
    user.run("trigger", "disable", "loud")
    user.wait(state="Disabled")
    user.put(0)
    user.run("trigger", "enable", user.table)
    user.wait(delivered=1, last_output="[/b]\x1b[2J")
    assert all(r"[/b]\x1b[2J" in user.run("trigger", *arguments) for arguments in ([], ["show", "loud"]))
    assert json.loads(run_trizone("trigger", "--data", user.cluster.data, "--json", "show", "loud").out)["calls"] == 1
    for arguments in (["show", "nobody"], ["add", "absent", file], ["add", user.table, file, "--name", "web"]):
        assert run_on(user.cluster, "trigger", *arguments).code == 2
    assert re.fullmatch(r"\S+Z  \[/b]\\x1b\[2J\n", user.run("trigger", "logs", "loud"))
    console = user.cluster.settings.routers[0].console
    with urlopen(console) as page:
        token = re.findall(r'console-token" content="(.*?)"', page.read().decode())[0]
    with urlopen(Request(console + "api/triggers", b"{}", {"X-Trizone-Console": token})) as response:
        assert "loud" in [row["function"] for row in json.load(response)["triggers"]]
    snapshot = console_snapshot(user.cluster, where=lambda state: len(state["streams"]["node_bytes"]) == 3)
    assert snapshot["regions"] == ["us-east-1"]
    assert user.table in [stream["table"] for stream in snapshot["streams"]["largest"] if stream["size_bytes"]]


def test_function_import_error_is_reported_and_clears_once_the_file_is_fixed(user: User, tmp_path) -> None:
    (tmp_path / "app").mkdir()
    file = tmp_path / "app" / "orders.py"
    file.write_text("import absent")
    arguments = ["trigger", "add", user.table, "app.orders.handler", "--root", str(tmp_path), "--env", "SECRET=s3cret"]
    assert "No module named 'absent'" in refusal(run_on, user.cluster, *arguments).usage_message
    assert user.functions.list_event_source_mappings()["EventSourceMappings"] == []
    user.run(*arguments, "--no-check")
    user.put(0)
    until(lambda: user.wait()["errors"], "the function fails")
    assert re.search(r"PROBLEM: .* \(\d+ s ago\)", user.run("trigger"))
    file.write_text("import os\ndef handler(*_): assert os.environ['SECRET'] == 's3cret'")
    user.wait(delivered=1, last_message="OK")
    assert "s3cret" not in user.run("trigger", "show", "orders", "--json")


def test_tumbling_window_includes_late_records_and_closes_when_the_shard_ends(user: User, mock: Mock) -> None:
    mock.respond = lambda event: {"state": {"seen": event["state"].get("seen", []) + numbers(event)}}

    def finals() -> list[Json]:
        return [call for call in mock.calls if call["isFinalInvokeForWindow"]]

    # A window of one second, and records that become readable long after it has ended.
    mapping_id = user.create_mapping(TumblingWindowInSeconds=1, BatchSize=1, MaximumBatchingWindowInSeconds=300)
    user.wait(state="Enabled")
    user.run("stream", "delay", "3500")
    try:
        user.put(*range(20))
        until(lambda: finals() and 19 in finals()[-1]["state"]["seen"], "the last window of a quiet shard ends")
    finally:
        user.run("stream", "delay", "--setting")
    assert [number for call in finals() for number in call["state"]["seen"]] == list(range(20))
    assert len({call["window"]["start"] for call in finals()}) == len(finals())

    mock.calls.clear()
    updated = user.functions.update_event_source_mapping(UUID=mapping_id, TumblingWindowInSeconds=900)
    assert updated["UUID"] == mapping_id
    user.wait(state="Enabled")
    user.put(20)
    user.db.delete_table(TableName=user.table)
    user.wait(state="Disabled", errors=0)
    assert [call["state"] for call in finals()] == [{"seen": [20]}]


def test_unsupported_lambda_features_are_rejected_as_trizone_limitations(user: User) -> None:
    function = "arn:aws:lambda:us-east-1:000000000000:function:web"
    queue = "arn:aws:sqs:us-east-1:000000000000:queue"
    for call, request in [
        (user.create_mapping, {"EventSourceArn": queue, "ScalingConfig": {"MaximumConcurrency": 2}}),
        (user.create_mapping, {"EventSourceArn": user.arn.replace("000000000000", "123456789012")}),
        (user.create_mapping, {"KMSKeyArn": "arn:aws:kms:us-east-1:000000000000:key/1"}),
        (user.create_mapping, {"FilterCriteria": {"Filters": [{"Pattern": "{}"}] * 6}}),
        (user.functions.list_tags, {"Resource": function}),
        (user.functions.get_function, {"FunctionName": function}),
    ]:
        with pytest.raises(ClientError, match="Trizone"):
            call(**request)


def test_rejected_trigger_add_command_leaves_no_function_registered(user: User, tmp_path: Path) -> None:
    (tmp_path / "refused.py").write_text("def handler(event, context): pass")
    too_many_filters = ["--filter", "{}"] * 6
    assert run_on(user.cluster, "trigger", "add", user.table, tmp_path / "refused.py", *too_many_filters).code == 2
    assert refusal(user.create_mapping, FunctionName="refused").code == INVALID


@pytest.mark.fast
def test_kinesis_destination_receives_changes_only_while_it_is_enabled(user: User, mock: Mock) -> None:
    db, named = user.db, {"TableName": user.arn.partition("/stream/")[0], "StreamArn": KINESIS_ARN}

    def has_status(status: str) -> bool:
        response = db.describe_kinesis_streaming_destination(TableName=user.table)
        (destination,) = response["KinesisDataStreamDestinations"]
        return destination["DestinationStatus"] == status

    mock.respond = lambda _body: {"Records": [{"ErrorCode": "InternalFailure"} if len(mock.calls) == 1 else {}]}
    user.put(0)
    assert "state to enable" in refusal(db.disable_kinesis_streaming_destination, **named).validation_message
    db.enable_kinesis_streaming_destination(**named)
    assert refusal(db.enable_kinesis_streaming_destination, **named).code == "ValidationException"
    until(lambda: has_status("ACTIVE"), "the destination is active")
    user.put(1)
    user.wait(delivered=1, last_error="InternalFailure")
    finer = {"ApproximateCreationDateTimePrecision": "MICROSECOND"}
    db.update_kinesis_streaming_destination(**named, UpdateKinesisStreamingConfiguration=finer)
    db.put_item(TableName=user.table, Item={"pk": {"S": "k0"}, "n": {"N": "2"}, "blob": {"B": b"\x12\x02\x08{"}})
    db.disable_kinesis_streaming_destination(**named)
    until(lambda: has_status("DISABLED"), "the destination is disabled")
    user.put(3)
    user.wait(state="Disabled")
    sent = [json.loads(b64decode(entry["Data"])) for call in mock.calls for entry in call["Records"]]
    assert numbers({"Records": sent}) == [1, 1, 2]
    assert [len(str(record["dynamodb"]["ApproximateCreationDateTime"])) for record in sent] == [13, 13, 16]
    assert (sent[0]["tableName"], sent[0]["dynamodb"]["OldImage"]["n"]) == (user.table, {"N": "0"})
    assert sent[2]["dynamodb"]["NewImage"]["blob"] == {"B": "RWdJSWV3PT0="}
    assert (mock.calls[0]["StreamName"], "Credential=configured/" in mock.calls[0]["signed"]) == ("changes", True)


def test_trigger_reports_an_error_and_continues_when_unread_records_were_trimmed(user: User, mock: Mock) -> None:
    user.create_mapping(StartingPosition="LATEST", Enabled=False)
    streams = client_of(user.cluster.endpoint(), service="dynamodbstreams")
    before = streams.describe_stream(StreamArn=user.arn)["StreamDescription"]["Shards"]
    user.put(0)
    user.run("stream", "retention", "1000")
    until(lambda: streams.describe_stream(StreamArn=user.arn)["StreamDescription"]["Shards"] != before, "a trim")
    user.run("stream", "retention", "86400000")
    user.run("trigger", "enable", "web")
    user.put(1)
    assert "trimmed before they were read" in user.wait(delivered=1)["last_error"]
    assert mock.batches() == [[1]]
