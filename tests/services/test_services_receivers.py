"""Delivery of a trigger's records to a function at a URL, and to Kinesis."""

import asyncio
import json
import random
import threading
from base64 import b64decode
from collections import defaultdict
from http.client import HTTPMessage
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import pytest

from local.settings.config_file import SHIPPED_CONFIG, read_settings
from local.start.one_cluster import warn_of_risks
from runtime.clock import ManualClock
from services.jobs.table import Job
from services.triggers.batches import DeliveryFailure, DeliveryPolicy, Lane, Record
from services.triggers.kinesis import _Kinesis
from services.triggers.kinesis_entries import EntrySender, encode_binaries_again
from services.triggers.status import TriggerStatus
from services.triggers.urls import EMULATOR_PATH, UrlFunction, error_of
from topology.settings.functions import FunctionSettings, KinesisSettings
from wire.http_client import Response


@pytest.mark.unit
@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (b'{"errorMessage": "no", "errorType": "KeyError", "requestId": "1", "stackTrace": []}', "KeyError: no"),
        (b'{"errorMessage": "", "errorType": "Exception"}', "Exception"),
        (b'{"errorType": "Error", "errorMessage": "no", "code": "ENOENT", "trace": []}', "Error: no"),
        (b'{"errorType": "java.lang.NullPointerException", "stackTrace": []}', "java.lang.NullPointerException"),
        (b'{"errorMessage": "Task timed out after 3.00 seconds"}', "Task timed out after 3.00 seconds"),
        (b'{"errorMessage": "\xff", "errorType": "E"}', "E: \ufffd"),
        (b"Task timed out after 3.00 seconds", "Task timed out after 3.00 seconds"),
        *((body, "") for body in (b"", b"null", b"{}", b"done", b'["errorType"]', b'{"requestId": "1"}')),
        (b'{"errorMessage": null, "errorType": null}', ""),
        (b'{"processed": 3, "errorMessage": "none"}', ""),
    ],
)
def test_function_error_is_detected_in_a_response_with_status_200(body, reason) -> None:
    assert error_of(Response(200, HTTPMessage(), body)) == reason


class Emulator(BaseHTTPRequestHandler):
    """Like AWS's Runtime Interface Emulator, it has one path and no header for errors. It echoes the event."""

    def do_POST(self) -> None:
        event = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.paths.append(self.path)
        self.send_response_only(200 if self.path == EMULATOR_PATH else 404)
        if "missing" in self.path:
            self.send_header("x-amzn-ErrorType", "ResourceNotFoundException")
        self.end_headers()
        self.wfile.write(event)


@pytest.fixture
def emulator():
    with ThreadingHTTPServer(("127.0.0.1", 0), Emulator) as server:
        server.paths = []
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield server
        server.shutdown()


def function_at(server, name, emulators, path="", qualifier=""):
    settings = FunctionSettings(name=name, target=f"http://127.0.0.1:{server.server_port}{path}")
    return UrlFunction(settings, qualifier, 2, emulators)


@pytest.mark.integration
def test_lambda_emulator_url_works_with_any_function_name(emulator) -> None:
    async def run() -> None:
        function = function_at(emulator, "audit", {})
        assert await function.invoke(b"7") == b"7"
        assert await function.invoke(b'{"errorType": "E", "errorMessage": "no"}') == DeliveryFailure("E: no")
        assert "HTTP 404" in (await function_at(emulator, "missing", {}, qualifier="PROD").invoke(b"7")).reason

    asyncio.run(run())
    names = ["audit/invocations", *["function/invocations"] * 2, "missing/invocations?Qualifier=PROD"]
    assert emulator.paths == [f"/2015-03-31/functions/{name}" for name in names]


@pytest.mark.integration
def test_calls_from_all_triggers_to_a_lambda_emulator_are_serialized(emulator) -> None:
    async def run() -> None:
        emulators = {}
        first, second = (function_at(emulator, name, emulators, EMULATOR_PATH) for name in "ab")
        calls = [asyncio.create_task(function.invoke(b"7")) for function in (first, first, second)]
        for finished, call in enumerate(calls, start=1):
            assert await call == b"7"
            # Only the next call can have started since.
            assert len(emulator.paths) <= finished + 1
            assert [lock.locked() for lock in emulators.values()] == [finished < 3]

    asyncio.run(run())


@pytest.mark.unit
@pytest.mark.parametrize(("items", "copies_max"), [(1000, 1000), (50, 1500), (1, 1500)])
def test_retry_of_a_partly_failed_kinesis_batch_keeps_per_item_order_with_few_duplicates(items, copies_max) -> None:
    rng, accepted, lane = random.Random(1), [], Lane(DeliveryPolicy(batch_size=500))
    for number in range(1000):
        lane.add(Record(number, b"", 0, b"%d" % (number % items)))

    async def put_records(entries):
        codes = ["Throttled" if rng.random() < 0.1 else "" for _ in entries]
        accepted.extend(entry for entry, code in zip(entries, codes, strict=True) if not code)
        return codes

    async def run() -> None:
        sender = EntrySender(put_records, ManualClock())
        while lane.records:
            batch = lane.batch()
            failure = await sender.send(batch)
            assert set(batch[: failure.taken if failure else None]) <= set(accepted)
            lane.fail(failure, 0) if failure else lane.finish(len(batch))

    asyncio.run(run())
    assert len(accepted) <= copies_max
    last_copies = defaultdict(list)
    for record in dict.fromkeys(reversed(accepted)):
        last_copies[record.key].insert(0, record.number)
    assert last_copies == {b"%d" % item: list(range(item, 1000, items)) for item in range(items)}


@pytest.mark.unit
def test_binary_values_are_base64_encoded_twice_in_kinesis_records() -> None:
    def item(text):
        return {"B": {"M": {"S": {"B": text}, "B": {"S": "EgIIew=="}}}, "l": {"L": [{"BS": [text, ""]}, {"N": "1"}]}}

    changed = item("EgIIew==")
    encode_binaries_again(changed.values())
    assert changed == item("RWdJSWV3PT0=")


def deliver_to_kinesis(respond) -> tuple[DeliveryFailure | None, dict]:
    """Send seven changes of one item, of which 2 and 5 exceed 1 MiB. `respond` gets the records' sizes by number."""
    job = Job("kinesis", "k", {"StreamArn": "a:b:c:d:e:f/g", "EventSourceArn": "table/Orders/stream/1", "TableId": 1})
    settings, clock = SimpleNamespace(kinesis=KinesisSettings(endpoint="http://127.0.0.1:1")), ManualClock()
    context = SimpleNamespace(copy=SimpleNamespace(tables=SimpleNamespace(by_id={})), settings=settings, clock=clock)
    receiver = _Kinesis(context, SimpleNamespace(job=job, check=lambda: None), status := TriggerStatus(job, clock))

    async def post(body, _headers):
        records = [b64decode(entry["Data"]) for entry in json.loads(body)["Records"]]
        code, response = respond({json.loads(record)["eventID"]: len(record) for record in records})
        return Response(code, HTTPMessage(), json.dumps(response).encode())

    def record(number):
        change = {
            name: {"blob": {"B": "A" * (400_000 if number in (2, 5) else 4)}} for name in ("NewImage", "OldImage")
        }
        change |= {"Keys": {}, "SequenceNumber": "1", "StreamViewType": "", "ApproximateCreationDateTime": 1}
        return Record(number, receiver.encode({"dynamodb": change, "eventVersion": "1.1", "eventID": number}), 0)

    receiver._endpoint = SimpleNamespace(post=post)
    failure = asyncio.run(receiver.send([record(number) for number in range(7)]))
    status.finished(None, delivered=failure.taken if failure else 7)
    return failure, status.fields


@pytest.mark.unit
@pytest.mark.parametrize(
    ("status", "error", "expected"),
    [
        (200, "", [0, 1, 2, 3, 4, 5, 6]),
        (200, "InvalidArgumentException", [0, 1, 3, 4, 6]),
        (400, "ValidationException", [0, 1, 3, 4, 6]),
        (400, "InvalidArgumentException", [0, 1, 3, 4, 6]),
        (413, "", [0, 1, 3, 4, 6]),
    ],
)
def test_large_kinesis_record_is_skipped_only_if_the_destination_refuses_it(status, error, expected) -> None:
    received = []

    def respond(sizes):
        if status != 200 and max(sizes.values()) > 1 << 20:
            return status, {"__type": error}
        codes = {number: error if size > 1 << 20 else "" for number, size in sizes.items()}
        received.extend(number for number, code in codes.items() if not code)
        return 200, {"Records": [{"ErrorCode": code} for code in codes.values()]}

    failure, fields = deliver_to_kinesis(respond)
    assert (failure, received) == (None, expected)
    assert (fields["delivered"], fields["discarded"]) == (len(expected), 7 - len(expected))


@pytest.mark.unit
@pytest.mark.parametrize(
    "error", ["ValidationException", "ResourceNotFoundException", "ProvisionedThroughputExceededException"]
)
def test_kinesis_error_that_is_not_about_a_record_skips_nothing(error) -> None:
    failure, fields = deliver_to_kinesis(lambda _: (400, {"__type": error}))
    assert error in failure.reason
    assert (failure.taken, fields["discarded"]) == (0, 0)


@pytest.mark.unit
def test_stored_settings_with_the_removed_kinesis_size_limit_are_accepted_with_a_warning() -> None:
    kinesis, lines = KinesisSettings.model_validate({"record_bytes_max": 1 << 20}), list[str]()
    warn_of_risks(read_settings(SHIPPED_CONFIG).model_copy(update={"kinesis": kinesis}), lines.append)
    assert ["kinesis.record_bytes_max has no effect" in line for line in lines] == [True]
    assert "record_bytes_max" not in kinesis.model_dump()
