"""Small parts of the HTTP endpoint and of node links: scopes, responses, ids, metrics, the frame queue, pacing."""

import asyncio
import re
from zlib import crc32

import orjson
import pytest
from hypothesis import given
from hypothesis import strategies as st
from prometheus_client import CollectorRegistry, generate_latest
from refusals import refused

from dynamo.errors import DynamoError, conditional_check_failed, serialization, validation
from router import limits
from router.counts import Counts, Histogram
from router.http.authorization import DEFAULT_SCOPE, CredentialScope, parse_scope
from router.http.responses import ResponseWriter, error_body, error_status, without_body
from router.metrics import Gauges, RouterCollector
from router.operations.call import WriteIds
from router.operations.tables import split_table_name
from router.routing.batch_sender import BatchSender
from router.routing.link_queue import LinkQueue
from router.routing.pending import Failure, Pending
from router.transactions.counting import TransactionCounts
from router.transactions.outcome import Ending, TransactionOutcome
from runtime.clock import ManualClock, SystemClock
from runtime.memory import MemoryBudget
from runtime.pacing import Pacer
from wire import data_pb2 as pb

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(
    ("header", "scope"),
    [
        (
            b"AWS4-HMAC-SHA256 Credential=AKID/20240101/eu-west-1/dynamodb/aws4_request, SignedHeaders=a, Signature=b",
            CredentialScope("AKID", "eu-west-1"),
        ),
        (
            b"AWS4-HMAC-SHA256 Credential=AK/ID/20240101/us-east-1/dynamodb/aws4_request",
            CredentialScope("AK/ID", "us-east-1"),
        ),
        (
            b"AWS4-HMAC-SHA256 Credential=AKID/20240101/local host/dynamodb/aws4_request",
            CredentialScope("AKID", "us-east-1"),
        ),
        (b"AWS4-HMAC-SHA256 Credential=AKID", DEFAULT_SCOPE),
        (b"Basic abc", DEFAULT_SCOPE),
        (b"", DEFAULT_SCOPE),
        (b"Credential=" + b"x" * 5000, DEFAULT_SCOPE),
    ],
    ids=["usual", "slash in the key", "impossible region", "no scope", "other scheme", "none", "huge"],
)
def test_credential_scope_is_parsed_from_the_authorization_header(header: bytes, scope: CredentialScope) -> None:
    assert parse_scope(header) == scope


@given(st.binary(max_size=200))
def test_region_parsing_never_fails_on_a_malformed_authorization_header(header: bytes) -> None:
    assert parse_scope(b"Credential=" + header).region


def test_every_response_has_a_unique_request_id() -> None:
    writers = ResponseWriter(b"\x01" * 32, 0), ResponseWriter(b"\x02" * 32, 0)
    heads = [
        response
        for writer in writers
        for _ in range(100)
        for response in (writer.ok(b""), writer.any(200, b"", keep_alive=True))
    ]
    request_ids = {re.findall(rb"x-amzn-RequestId: (\S+)", head)[0] for head in heads}
    assert len(request_ids) == 400
    assert {len(request_id) for request_id in request_ids} == {52}


def test_optimized_ok_response_equals_the_generic_response() -> None:
    writers = ResponseWriter(b"\x01" * 32, 1_700_000_000_000), ResponseWriter(b"\x01" * 32, 0)
    writers[1].set_time(1_700_000_000_000)
    usual, other = writers[0].ok(b"{}"), writers[1].any(200, b"{}", keep_alive=True)
    assert usual == other
    assert b"\r\nDate: Tue, 14 Nov 2023 22:13:20 GMT\r\n" in usual


def test_write_ids_differ_and_are_16_bytes() -> None:
    ids = WriteIds(b"12345678")
    assert {len(ids.next()), len(ids.next())} == {16}
    assert ids.next() != ids.next()


@pytest.mark.parametrize(
    ("error", "body"),
    [
        (serialization(), {"__type": "com.amazon.coral.service#SerializationException"}),
        (
            serialization("Unexpected field type"),
            {"__type": "com.amazon.coral.service#SerializationException", "Message": "Unexpected field type"},
        ),
        (
            conditional_check_failed(b'{"a":{"S":"x"}}'),
            {
                "__type": "com.amazonaws.dynamodb.v20120810#ConditionalCheckFailedException",
                "message": "The conditional request failed",
                "Item": {"a": {"S": "x"}},
            },
        ),
        (
            validation('quote " and \ud800'),
            {"__type": "com.amazon.coral.validate#ValidationException", "message": 'quote " and ?'},
        ),
    ],
    ids=[
        "no message",
        "capitalized Message",
        "members",
        "unpaired surrogate",
    ],
)
def test_error_body_has_the_type_the_message_and_any_extra_fields(error: DynamoError, body: object) -> None:
    assert orjson.loads(error_body(error)) == body


@pytest.mark.parametrize(("given_status", "sent"), [(400, 400), (503, 503), (502, 500), (409, 409), (410, 400)])
def test_unsupported_http_error_status_falls_back_to_400_or_500(given_status: int, sent: int) -> None:
    assert error_status(DynamoError("X", "", status=given_status)) == sent


def test_head_response_has_the_headers_of_the_omitted_body() -> None:
    response = ResponseWriter(b"\x01" * 32, 0).any(200, b"text", keep_alive=True)
    assert b"Content-Length: 4\r\n" in without_body(response)
    assert b"x-amz-crc32: %d\r\n" % crc32(b"text") in response
    assert response == without_body(response) + b"text"


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("plain", ("r", "plain")),
        ("arn:aws:dynamodb:eu-west-1:123456789012:table/named", ("eu-west-1", "named")),
        ("arn:aws:dynamodb::123456789012:table/named", ("r", "named")),
    ],
)
def test_table_name_or_arn_is_split_into_region_and_name(name: str, expected: tuple[str, str]) -> None:
    assert split_table_name(name, "r") == expected


@pytest.mark.parametrize(
    "name", ["arn:", "arn:aws:s3:::x", "arn:aws:dynamodb:r:1:table/", "arn:aws:dynamodb:r:1:table/x/y"]
)
def test_arn_of_something_other_than_a_table_is_refused(name: str) -> None:
    with refused():
        split_table_name(name, "r")


def test_histogram_buckets_are_inclusive_and_cumulative() -> None:
    histogram = Histogram((1, 2))
    for value in (1, 2, 2, 3):
        histogram.observe(value)
    assert histogram.buckets() == [("1", 1), ("2", 3), ("+Inf", 4)]
    assert histogram.total == 8


def test_metrics_export_the_counters_and_gauges() -> None:
    counts = Counts(("unknown", "GetItem"))
    counts.observe(1, "", 0.004)
    counts.observe(1, "ThrottlingException", 0.2)
    counts.stream("n1").frames_sent = 3
    counts.refuse(413)
    registry, clock = CollectorRegistry(), ManualClock()
    transactions = TransactionCounts(clock.monotonic)
    endings: list[TransactionOutcome] = []
    first, second = transactions.watched(endings.append), transactions.watched(endings.append)
    cancelled = TransactionOutcome(Ending.CANCELLED, {0: pb.Result(status=pb.TRANSACTION_CONFLICT)})
    first(cancelled)
    clock.advance(0.25)
    gauges = Gauges(
        parked=lambda: 4,
        outstanding=lambda: {"n1": 5},
        catalog_version=lambda: 6,
        catalog_reads=lambda: 7,
        memory=MemoryBudget(8),
        transactions={"write": transactions},
    )
    registry.register(RouterCollector(counts, gauges))
    text = generate_latest(registry).decode()
    for line in (
        'trizone_router_requests_total{error="",operation="GetItem"} 1.0',
        'trizone_router_requests_total{error="ThrottlingException",operation="GetItem"} 1.0',
        'trizone_router_request_seconds_bucket{le="0.005",operation="GetItem"} 1.0',
        'trizone_router_request_seconds_count{operation="GetItem"} 2.0',
        'trizone_router_frames_sent_total{node="n1"} 3.0',
        'trizone_router_outstanding_operations{node="n1"} 5.0',
        "trizone_router_parked_operations 4.0",
        "trizone_router_catalog_version 6.0",
        "trizone_router_catalog_reads_total 7.0",
        'trizone_router_http_refusals_total{status="413"} 1.0',
        'trizone_router_transactions_total{ending="cancelled",kind="write"} 1.0',
        'trizone_router_transaction_conflicts_total{kind="write"} 1.0',
        'trizone_router_transactions_open{kind="write"} 1.0',
        'trizone_router_transaction_oldest_open_ms{kind="write"} 250.0',
    ):
        assert line in text
    second(TransactionOutcome(Ending.COMMITTED, {}))
    assert (endings[0], transactions.open, transactions.oldest_ms) == (cancelled, 0, 0.0)


class NeverEnding(Pending):
    """An operation that must not complete or fail in these tests."""

    def complete(self, result: pb.Result) -> None:
        raise AssertionError("unexpected result")

    def give_up(self, failure: Failure) -> None:
        raise AssertionError("unexpected failure")


def pending(number: int, item_bytes: int = 10) -> NeverEnding:
    operation = NeverEnding(pb.PUT, 1)
    operation.id = number
    operation.item = b"x" * item_bytes
    operation.deadline_s = 1.0
    operation.node = "n1"
    return operation


async def make_link() -> LinkQueue:
    return LinkQueue("n1", BatchSender(SystemClock.monotonic), lambda: None)


def test_operations_queued_for_a_node_are_sent_in_order_in_one_frame() -> None:
    link = asyncio.run(make_link())
    waiting = [pending(number) for number in range(5)]
    assert all(link.send(operation) for operation in waiting)
    waiting[2].done = True
    assert [taken.id for taken in link._take()] == [0, 1, 3, 4]
    assert [operation.sent for operation in waiting] == [True, True, False, True, True], (
        "an operation that ended in the queue is not sent"
    )
    assert link._take() == []


def test_queued_request_is_not_sent_twice_or_after_being_rerouted() -> None:
    link = asyncio.run(make_link())
    moved, returned = pending(1), pending(2)
    for operation in (moved, returned, returned):
        link.send(operation)
    moved.node = "n2"
    assert [taken.id for taken in link._take()] == [2]


def test_operations_beyond_the_frame_size_limit_go_in_later_frames() -> None:
    link = asyncio.run(make_link())
    size = limits.FRAME_BYTES_MAX // 2
    waiting = [pending(number, size) for number in range(3)]
    assert all(link.send(operation) for operation in waiting)
    assert [len(link._take()) for _ in range(3)] == [1, 1, 1]


def test_operation_larger_than_the_frame_size_limit_is_still_sent() -> None:
    link = asyncio.run(make_link())
    assert link.send(pending(1, limits.FRAME_BYTES_MAX * 2))
    assert len(link._take()) == 1


def test_in_flight_request_count_excludes_queries_and_scans() -> None:
    link = asyncio.run(make_link())
    waiting = [pending(number) for number in range(1, 9)]
    for operation in waiting[:3]:
        operation.kind = pb.RANGE_EVENTUAL
    assert all(link.send(operation) for operation in waiting)
    link._take()
    stream = link._stream
    assert stream.in_flight == 5
    assert link._pages_in([pb.Result(id=number) for number in (1, 2, 7)]) == 2
    assert link._pages == {3}
    link.lost()
    assert (stream.in_flight, link._pages) == (0, set())


def test_full_send_queue_accepts_operations_again_once_a_batch_is_sent() -> None:
    link = asyncio.run(make_link())
    size = limits.QUEUED_BYTES_MAX // 8
    number = 0
    while link.send(pending(number, size)):
        number += 1
    assert number == 7
    link._take()
    assert link.send(pending(99, size))


@pytest.mark.parametrize("pause_us", [0, 300, 2000])
def test_pacing_delay_lasts_for_the_configured_time(pause_us: int) -> None:
    async def scenario() -> float:
        loop = asyncio.get_running_loop()
        pacer = Pacer(pause_us)
        began_s = loop.time()
        await asyncio.wait_for(asyncio.gather(pacer.pause(), pacer.pause()), 5)
        elapsed_s = loop.time() - began_s
        # Closing ends the pauses that are in progress.
        waiting = asyncio.ensure_future(pacer.pause())
        await asyncio.sleep(0)
        pacer.close()
        await asyncio.wait_for(waiting, 5)
        return elapsed_s

    assert asyncio.run(scenario()) >= pause_us / 1_000_000 * 0.9
