"""Triggers and Kinesis destinations as their users see them, on real processes."""

from __future__ import annotations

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
from in_process_cli import run_on, run_trizone
from inside_cluster import inside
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
    """Stands for a function, a failure destination and Kinesis. An answer is a status, "error", or JSON."""

    request_queue_size = 64

    def reset(self) -> None:
        self.calls: list[Json] = []
        self.answer: Callable[[Json], object] = lambda _body: None

    def batches(self) -> list[list[int]]:
        return [numbers(call) for call in self.calls if call["path"] == "/2015-03-31/functions/web/invocations"]


class Handler(BaseHTTPRequestHandler):
    server: Mock

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.calls.append(body | {"path": self.path, "signed": self.headers["Authorization"]})
        answer = self.server.answer(body) if "Records" in body else None
        self.send_response_only(answer if isinstance(answer, int) else 200)
        if answer == "error":
            self.send_header("X-Amz-Function-Error", "Unhandled")
        # A caller that timed out is gone.
        with suppress(ConnectionError):
            self.end_headers()
            self.wfile.write(json.dumps(answer).encode())


def numbers(event: Json) -> list[int]:
    return [int(one["dynamodb"]["NewImage"]["n"]["N"]) for one in event["Records"]]


def until(look: Callable[[], Any], what: str) -> Any:
    return wait_until(look, timeout_s=60, what=what)


def code_of(call: Callable[..., object], **request: Any) -> str:
    try:
        call(**request)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return ""


class User:
    """Has a new table with a stream."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.cluster, self.db, self.table = cluster, cluster.dynamodb(retries=True), f"t-{uuid.uuid4().hex[:8]}"
        self.functions = client_of(cluster.endpoint(), service="lambda")
        make_table(self.db, self.table, stream_view="NEW_AND_OLD_IMAGES")
        self.arn = self.db.describe_table(TableName=self.table)["Table"]["LatestStreamArn"]

    def put(self, *values: int, keys: int = 1) -> None:
        for value in values:
            self.db.put_item(TableName=self.table, Item={"pk": {"S": f"k{value % keys}"}, "n": {"N": str(value)}})

    def map(self, **more: Any) -> str:
        request = {"EventSourceArn": self.arn, "FunctionName": "web", "StartingPosition": "TRIM_HORIZON"}
        return self.functions.create_event_source_mapping(**request | more)["UUID"]

    def run(self, *words: object) -> str:
        ended = run_trizone(*words, "--data", self.cluster.data)
        assert ended.code == 0, ended.err
        return ended.out

    def wait(self, **wanted: object) -> Json:
        def look() -> Json | None:
            with urlopen(f"{self.cluster.endpoint()}/triggers") as answer:
                rows = json.load(answer)["triggers"]
            return next((row for row in rows if row | wanted == row and row["table"] == self.table), None)

        return until(look, f"the trigger has {wanted}")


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


def test_the_life_of_a_mapping(user: User, mock: Mock) -> None:
    client = user.functions
    user.put(0)
    made = user.map(StartingPosition="LATEST", Enabled=False, Tags={"a": "ä 1", "b": "2"})
    user.put(1, 2, 3)
    StreamReader(user.cluster.endpoint(), user.table).at_least(4)
    assert client.update_event_source_mapping(UUID=made, Enabled=True, BatchSize=2)["State"] == "Enabling"
    user.wait(delivered=3)
    assert mock.batches() == [[1, 2], [3]]
    assert mock.calls[0]["Records"][0]["eventSourceARN"] == user.arn
    shown = client.get_event_source_mapping(UUID=made)
    assert (shown["State"], shown["LastProcessingResult"]) == ("Enabled", "OK")
    resource = {"Resource": shown["EventSourceMappingArn"]}
    client.tag_resource(**resource, Tags={"c": "3"})
    client.untag_resource(**resource, TagKeys=["b"])
    assert client.list_tags(**resource)["Tags"] == {"a": "ä 1", "c": "3"}
    other = user.map(FunctionName="arn:aws:lambda:us-east-1:123456789012:function:hasty", Enabled=False)
    assert code_of(user.map, FunctionName="hasty") == "ResourceConflictException"
    pages = client.get_paginator("list_event_source_mappings").paginate(PaginationConfig={"PageSize": 1})
    assert [page["EventSourceMappings"][0]["UUID"] for page in pages] == sorted([made, other])
    words = f"lambda list-event-source-mappings --function-name web --endpoint-url {user.cluster.endpoint()}"
    keys = {
        "AWS_ACCESS_KEY_ID": "a",
        "AWS_SECRET_ACCESS_KEY": "a",
        "AWS_DEFAULT_OUTPUT": "json",
        "AWS_DEFAULT_REGION": "us-east-1",
    }
    listed = subprocess.check_output([sys.executable, "-m", "awscli", *words.split()], env=os.environ | keys)
    assert [one["UUID"] for one in json.loads(listed)["EventSourceMappings"]] == [made]
    assert client.delete_event_source_mapping(UUID=made)["State"] == "Deleting"
    assert code_of(client.get_event_source_mapping, UUID=made) == "ResourceNotFoundException"


def test_refusals(user: User) -> None:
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
        assert code_of(user.map, **request) == code, request
    with ThreadPoolExecutor() as pool:
        codes = sorted(pool.map(lambda _: code_of(user.map, Enabled=False), range(4)))
    assert codes == ["", *["ResourceConflictException"] * 3]


def test_clients_cannot_reach_the_table_of_jobs(user: User) -> None:
    user.map(Enabled=False)
    arn = "arn:aws:dynamodb:*system:000000000000:table/jobs"
    for call in (user.db.scan, user.db.describe_table, user.db.delete_table):
        assert code_of(call, TableName=arn) == "ValidationException"
    assert code_of(user.db.list_tags_of_resource, ResourceArn=arn) == "ValidationException"
    assert code_of(user.db.execute_statement, Statement=f'SELECT * FROM "{arn}"') == "ValidationException"
    headers = {"X-Amz-Target": "DynamoDB_20120810.ListTables", "Authorization": "Credential=a/0/*system/dynamodb/a,"}
    with urlopen(Request(user.cluster.endpoint(), b"{}", headers)) as answer:
        assert "jobs" not in json.load(answer)["TableNames"]
    address = user.cluster.settings.routers[0].grpc_address
    with pytest.raises(Exception, match="is not a region"), trizone.Client(address, region="*system") as db:
        db.list_tables()


def test_a_deposed_holder_of_a_lease_writes_nothing(cluster: LocalCluster) -> None:
    async def run() -> None:
        async with inside(cluster) as seen:
            table, clock, job = seen.jobs, seen.clock, Job("test", "a", {})
            assert await table.get("test", "a") is None
            await table.add(job)
            first = Lease(table, job, clock)
            assert await first.take("one")
            assert not await Lease(table, job, clock).take("late")
            assert await Lease(table, first.job, clock).take("two")
            # The second time its renewals are ahead: only the counter stops it.
            for _ in range(2):
                with pytest.raises(LeaseLost):
                    await first.release(is_done=True)
            assert (await table.get("test", "a")).owner == "two"

    asyncio.run(run())


def test_the_states_of_windows_are_deleted_with_their_mapping(user: User) -> None:
    kept, deleted = (user.map(FunctionName=name, Enabled=False) for name in ("web", "hasty"))
    state = random.Random(1).randbytes(2_000_000)

    async def run() -> None:
        async with inside(user.cluster) as seen:
            states = WindowStates(seen.client)
            for mapping in (kept, deleted, "deleted earlier"):
                await states.write(f"{mapping}/1/0", state)
            await asyncio.to_thread(user.functions.delete_event_source_mapping, UUID=deleted)
            assert await states.names() == {f"{kept}/1/0"}
            assert await states.read(f"{kept}/1/0") == state

    asyncio.run(run())


def test_a_bad_record_is_found_and_kept_in_the_failure_folder(user: User, mock: Mock) -> None:
    mock.answer = lambda event: "error" if 2 in numbers(event) else None
    user.put(0, 1, 2, 3)
    # A file in the folder's place: nothing is given up before it is reported.
    folder = user.cluster.data / "failed"
    folder.touch()
    destination = {"OnFailure": {"Destination": "arn:aws:s3:::bucket"}}
    user.map(BisectBatchOnFunctionError=True, MaximumRetryAttempts=1, DestinationConfig=destination)
    until(lambda: "cannot notify the failure destination" in user.wait(discarded=0)["result"], "the destination fails")
    folder.unlink()
    user.wait(delivered=3, discarded=1, result="OK")
    (told,) = [json.loads(file.read_text()) for file in folder.iterdir()]
    assert (told["requestContext"]["approximateInvokeCount"], numbers(json.loads(told["payload"]))) == (2, [2])


def test_filters_windows_partial_answers_and_a_busy_function(user: User, mock: Mock) -> None:
    def answer(event: Json) -> object:
        partial = {"batchItemFailures": [{"itemIdentifier": event["Records"][1]["dynamodb"]["SequenceNumber"]}]}
        return [429, 429, partial, None][len(mock.calls) - 1]

    mock.answer = answer
    user.map(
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


def test_a_url_that_hangs_times_out_and_the_queue_is_told(user: User, mock: Mock) -> None:
    over = threading.Event()
    mock.answer = lambda _event: over.wait(60) and None
    user.put(0)
    destination = {"OnFailure": {"Destination": "arn:aws:sqs:us-east-1:000000000000:queue"}}
    user.map(FunctionName="hasty", MaximumRetryAttempts=0, DestinationConfig=destination)
    user.wait(discarded=1, last_error="timed out after 0.2 s")
    over.set()
    (told,) = [call for call in mock.calls if call["path"] == "/queue"]
    assert (told["DDBStreamBatchInfo"]["streamArn"], "payload" in told) == (user.arn, False)


def test_lanes_keep_the_order_of_items_through_generations_of_shards_to_the_end(user: User, mock: Mock) -> None:
    # Three calls at once, of two partitions.
    meeting, turns = threading.Barrier(3), iter([True] * 3)
    mock.answer = lambda _event: [next(turns, False) and meeting.wait(30)]
    for first in (0, 48):
        user.put(*range(first, first + 48), keys=12)
        user.run("stream", "rollover", user.table)
    user.db.delete_table(TableName=user.table)
    user.map(ParallelizationFactor=4, BatchSize=3)
    user.wait(state="Disabled", result="The stream has ended", errors=0)
    seen = [number for batch in mock.batches() for number in batch]
    assert sorted(seen, key=lambda one: one % 12) == sorted(range(96), key=lambda one: one % 12)


@pytest.mark.fast
def test_the_example_keeps_totals_though_every_record_comes_twice(user: User) -> None:
    make_table(user.db, "Totals")
    for order, customer, amount in ("1a5", "2a7", "3b1", "1a6", "2b7"):
        item = {"pk": {"S": order}, "customer": {"S": customer}, "amount": {"N": amount}}
        user.db.put_item(TableName=user.table, Item=item)
    user.db.delete_item(TableName=user.table, Key={"pk": {"S": "3"}})
    for _ in range(2):
        user.run(
            "trigger", "add", user.table, f"{Path(__file__).parents[2]}/examples/totals.py:handler", "--from-start"
        )
        user.wait(delivered=6)
        items = user.db.scan(TableName="Totals", ConsistentRead=True)["Items"]
        totals = {item["pk"]["S"]: item["amount"]["N"] for item in items if "amount" in item}
        assert totals == {"customer#a": "6", "customer#b": "7"}
        user.run("trigger", "remove", "totals")
    assert code_of(user.map, FunctionName="totals") == INVALID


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
    folder = ClusterFolder(user.cluster.data)
    with closing(RequestLogs(folder)) as logs, closing(RequestFaults(folder)) as faults:
        cursor = logs.read(last=0)["cursor"]
        rule = faults.add({"kind": "duplicate", "table": user.table, "region": "us-east-1", "skip": 1})
        for number in range(3):
            user.put(number, keys=3)
            user.wait(delivered=number + 1)
        faults.remove(rule)
        entries = [one for one in logs.read(cursor)["requests"] if one["caller"]]
    counts = {one["pk"]["S"]: one["n"]["N"] for one in user.db.scan(TableName="Counts", ConsistentRead=True)["Items"]}
    assert counts == {"k0": "1", "k1": "2", "k2": "1"}
    user.wait(calls=4, errors=0)
    writes, deliveries = entries[::2], entries[1::2]
    assert [(one["caller"], one["changed"]) for one in writes] == [
        ("counter.py:6 in handler", changed) for changed in (None, None, True, None)
    ]
    match = ("", ["duplicate"])
    assert [(one["fault"], one["faults"]) for one in deliveries] == [match, match, ("duplicate", []), match]
    wanted = {"operation": "InvokeFunction", "caller": "counter", "tables": [user.table], "items_returned": 1}
    assert all(one == one | wanted | {"outcome": "ok", "shape": deliveries[0]["shape"]} for one in deliveries)


def test_commands_and_console_show_what_a_function_says(user: User, tmp_path: Path) -> None:
    file = tmp_path / "loud.py"
    file.write_text("def handler(*_): print('[/b]\\x1b[2J')")
    user.run("trigger", "add", user.table, file)
    user.run("trigger", "disable", "loud")
    user.wait(state="Disabled")
    user.put(0)
    user.run("trigger", "enable", user.table)
    user.wait(delivered=1, last_output="[/b]\x1b[2J")
    assert all(r"[/b]\x1b[2J" in user.run("trigger", *words) for words in ([], ["show", "loud"]))
    assert json.loads(run_trizone("trigger", "--data", user.cluster.data, "--json", "show", "loud").out)["calls"] == 1
    for words in (["show", "nobody"], ["add", "absent", file], ["add", user.table, file, "--name", "web"]):
        assert run_trizone("trigger", *words, "--data", user.cluster.data).code == 2
    assert re.fullmatch(r"\S+Z  \[/b]\\x1b\[2J\n", user.run("trigger", "logs", "loud"))
    console = user.cluster.settings.routers[0].console
    with urlopen(console) as page:
        token = re.findall(r'console-token" content="(.*?)"', page.read().decode())[0]
    with urlopen(Request(console + "api/triggers", b"{}", {"X-Trizone-Console": token})) as answer:
        assert "loud" in [row["function"] for row in json.load(answer)["triggers"]]
    with urlopen(console + "api/state") as lines:
        snapshots = (json.loads(line[5:]) for line in lines if line.startswith(b"data:"))
        snapshot = next(one for one in snapshots if len(one["streams"]["node_bytes"]) == 3)
    assert snapshot["regions"] == ["us-east-1"]
    assert user.table in [one["table"] for one in snapshot["streams"]["largest"] if one["size_bytes"]]


def test_add_reports_a_function_that_cannot_be_imported_and_a_repair_clears_the_error(user: User, tmp_path) -> None:
    (tmp_path / "app").mkdir()
    file = tmp_path / "app" / "orders.py"
    file.write_text("import absent")
    words = ["trigger", "add", user.table, "app.orders.handler", "--root", str(tmp_path), "--env", "SECRET=s3cret"]
    ended = run_on(user.cluster, *words)
    assert (ended.code, "No module named 'absent'" in ended.err) == (2, True)
    assert user.functions.list_event_source_mappings()["EventSourceMappings"] == []
    user.run(*words, "--no-check")
    user.put(0)
    until(lambda: user.wait()["errors"], "the function fails")
    assert re.search(r"PROBLEM: .* \(\d+ s ago\)", user.run("trigger"))
    file.write_text("import os\ndef handler(*_): assert os.environ['SECRET'] == 's3cret'")
    user.wait(delivered=1, last_message="OK")
    assert "s3cret" not in user.run("trigger", "show", "orders", "--json")


def test_a_tumbling_window_waits_for_delayed_records_and_ends_with_its_shard(user: User, mock: Mock) -> None:
    mock.answer = lambda event: {"state": {"seen": event["state"].get("seen", []) + numbers(event)}}

    def finals() -> list[Json]:
        return [call for call in mock.calls if call["isFinalInvokeForWindow"]]

    # A window of one second, and records that become readable long after it has ended.
    made = user.map(TumblingWindowInSeconds=1, BatchSize=1, MaximumBatchingWindowInSeconds=300)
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
    assert user.functions.update_event_source_mapping(UUID=made, TumblingWindowInSeconds=900)["UUID"] == made
    user.wait(state="Enabled")
    user.put(20)
    user.db.delete_table(TableName=user.table)
    user.wait(state="Disabled", errors=0)
    assert [call["state"] for call in finals()] == [{"seen": [20]}]


def test_what_trizone_lacks_of_lambda_is_refused_by_name(user: User) -> None:
    function = "arn:aws:lambda:us-east-1:000000000000:function:web"
    for call, request in [
        (
            user.map,
            {"EventSourceArn": "arn:aws:sqs:us-east-1:000000000000:queue", "ScalingConfig": {"MaximumConcurrency": 2}},
        ),
        (user.map, {"EventSourceArn": user.arn.replace("000000000000", "123456789012")}),
        (user.map, {"KMSKeyArn": "arn:aws:kms:us-east-1:000000000000:key/1"}),
        (user.map, {"FilterCriteria": {"Filters": [{"Pattern": "{}"}] * 6}}),
        (user.functions.list_tags, {"Resource": function}),
        (user.functions.get_function, {"FunctionName": function}),
    ]:
        with pytest.raises(ClientError, match="Trizone"):
            call(**request)


def test_a_refused_trigger_leaves_no_function_that_clients_could_map(user: User, tmp_path: Path) -> None:
    (tmp_path / "refused.py").write_text("def handler(event, context): pass")
    ended = run_on(user.cluster, "trigger", "add", user.table, tmp_path / "refused.py", *["--filter", "{}"] * 6)
    assert ended.code == 2
    assert code_of(user.map, FunctionName="refused") == INVALID


@pytest.mark.fast
def test_a_kinesis_destination(user: User, mock: Mock) -> None:
    db, named = user.db, {"TableName": user.arn.partition("/stream/")[0], "StreamArn": KINESIS_ARN}

    def has_status(status: str) -> bool:
        (one,) = db.describe_kinesis_streaming_destination(TableName=user.table)["KinesisDataStreamDestinations"]
        return one["DestinationStatus"] == status

    mock.answer = lambda _body: {"Records": [{"ErrorCode": "InternalFailure"} if len(mock.calls) == 1 else {}]}
    user.put(0)
    assert code_of(db.disable_kinesis_streaming_destination, **named) == "ValidationException"
    db.enable_kinesis_streaming_destination(**named)
    assert code_of(db.enable_kinesis_streaming_destination, **named) == "ValidationException"
    until(lambda: has_status("ACTIVE"), "it is active")
    user.put(1)
    user.wait(delivered=1, last_error="InternalFailure")
    finer = {"ApproximateCreationDateTimePrecision": "MICROSECOND"}
    db.update_kinesis_streaming_destination(**named, UpdateKinesisStreamingConfiguration=finer)
    db.put_item(TableName=user.table, Item={"pk": {"S": "k0"}, "n": {"N": "2"}, "blob": {"B": b"\x12\x02\x08{"}})
    db.disable_kinesis_streaming_destination(**named)
    until(lambda: has_status("DISABLED"), "it is disabled")
    user.put(3)
    user.wait(state="Disabled")
    sent = [json.loads(b64decode(one["Data"])) for call in mock.calls for one in call["Records"]]
    assert numbers({"Records": sent}) == [1, 1, 2]
    assert [len(str(one["dynamodb"]["ApproximateCreationDateTime"])) for one in sent] == [13, 13, 16]
    assert (sent[0]["tableName"], sent[0]["dynamodb"]["OldImage"]["n"]) == (user.table, {"N": "0"})
    assert sent[2]["dynamodb"]["NewImage"]["blob"] == {"B": "RWdJSWV3PT0="}
    assert (mock.calls[0]["StreamName"], "Credential=configured/" in mock.calls[0]["signed"]) == ("changes", True)


def test_a_trigger_whose_place_was_trimmed_says_so_and_goes_on(user: User, mock: Mock) -> None:
    user.map(StartingPosition="LATEST", Enabled=False)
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
