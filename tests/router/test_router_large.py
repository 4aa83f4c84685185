"""Requests with many thousands of values are refused by a count, or parsed in a thread with the usual result."""

import json
import queue
from collections.abc import Iterator
from typing import Any

import orjson
import pytest
from hypothesis import given
from hypothesis import strategies as st
from recorded_call import RecordedCall
from refusals import refused

from dynamo.json_pieces import PIECE_BYTES, loads
from router import limits
from router.operations.large import LargeCalls, check_size, has_long_text, has_much_to_parse, is_large, release
from router.routing.pending import Failure
from runtime.offload import Offload
from wire import data_pb2

pytestmark = pytest.mark.unit

TEXTS = st.text(alphabet='ab"\\{}[],: é\n', max_size=12)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-5, 10**6) | st.floats(allow_nan=False, allow_infinity=False) | TEXTS,
    lambda inner: st.lists(inner, max_size=6) | st.dictionaries(TEXTS, inner, max_size=6),
    max_leaves=40,
)


def long_list(count: int, element: str = '{"N": "1"}') -> str:
    return f'{{"L": [{", ".join([element] * count)}]}}'


# --- incremental parsing ----------------------------------------------------------------------------------------------


@given(VALUES, st.booleans(), st.sampled_from([None, 1]))
def test_incremental_json_parser_round_trips_any_value(value: Any, is_ascii: bool, indent: int | None) -> None:
    assert loads(json.dumps(value, ensure_ascii=is_ascii, indent=indent).encode()) == value


@given(
    VALUES, st.integers(0, 200), st.sampled_from([b"", *(bytes([byte]) for byte in b',]}"{[:\\ 1')]), st.integers(0, 1)
)
def test_incremental_parser_agrees_with_orjson_on_damaged_json(
    value: Any, position: int, inserted: bytes, removed: int
) -> None:
    text = json.dumps(value).encode()
    text = text[:position] + inserted + text[position + removed :]
    try:
        expected = orjson.loads(text)
    except orjson.JSONDecodeError:
        with pytest.raises(orjson.JSONDecodeError):
            loads(text)
    else:
        assert loads(text) == expected


@pytest.mark.parametrize(
    "text",
    [
        long_list(20_000),
        json.dumps({"long": "x" * 3 * PIECE_BYTES, "list": ["y" * 2 * PIECE_BYTES, 1]}),
        json.dumps([[[["deep"] * 3000] * 2] * 2] * 2),
        json.dumps({str(number): {"S": "z"} for number in range(5000)}),
        "[" * 100 + "]" * 100,
        json.dumps([{"L": [{"N": str(number)} for number in range(2000)]}] * 3),
        json.dumps(["a", "b,c", "d]", {"e": 1, "f": 2}] * 2000),
    ],
    ids=["a list", "texts", "lists of lists", "a map", "levels", "vectors", "commas and brackets inside elements"],
)
def test_incremental_parser_handles_json_that_spans_several_chunks(text: str) -> None:
    assert loads(text.encode()) == json.loads(text)


@pytest.mark.parametrize("text", [b"[ ,1]", b"[1,,2]", b"[1,2,]", b"[1 2,3]", b'[{"a":1,2]'])
def test_a_misplaced_comma_in_a_list_is_refused(text: bytes) -> None:
    with pytest.raises(orjson.JSONDecodeError):
        loads(text)


def test_excessively_nested_json_is_refused() -> None:
    with pytest.raises(orjson.JSONDecodeError):
        loads(b"[" * 5_000_000)


# --- counting ---------------------------------------------------------------------------------------------------------

ITEM = '{"TableName": "things", "Item": {"pk": {"S": "a"}, "l": %s}}'
BATCH = '{"RequestItems": {"things": [%s]}}'
TEXT = '{"S": "%s"}'
TEXT_SET = '{"SS": [%s]}'
UPDATE = '{"ExpressionAttributeValues": {":v": %s}}'
KEY = '{"Key": {"pk": %s}}'
LIST = '{"Limit": [%s]}'
PUT = '{"PutRequest": {"Item": {"pk": {"S": "%d"}, "l": %s}}}'


@pytest.mark.parametrize(
    ("operation", "body"),
    [
        ("PutItem", ITEM % long_list(500_000)),
        ("PutItem", ITEM % (TEXT_SET % ",".join(['""'] * 500_000))),
        ("PutItem", ITEM % ("[" * 500_000)),
        ("UpdateItem", UPDATE % long_list(1_500_000)),
        ("GetItem", KEY % long_list(500_000)),
        ("BatchWriteItem", BATCH % (PUT % (1, '{"NULL": true}') + "," + PUT % (2, long_list(500_000)))),
        ("ListTables", LIST % ",".join(["1"] * 100_000)),
    ],
    ids=["list", "set", "nesting", "expression value", "key", "batch", "ListTables"],
)
def test_request_with_too_many_json_values_is_refused_before_parsing(operation: str, body: str) -> None:
    assert is_large(body.encode())
    with refused("ValidationException"):
        check_size(f"DynamoDB_20120810.{operation}".encode(), body.encode())


@pytest.mark.parametrize(
    ("operation", "body"),
    [
        # The most values that 400 KB can have.
        ("PutItem", ITEM % long_list(409_500, '{"S": ""}')),
        ("PutItem", ITEM % (TEXT % ("{" * 409_500))),
        ("BatchWriteItem", BATCH % ",".join(PUT % (number, long_list(60_000)) for number in range(25))),
        ("PutItem", UPDATE % long_list(600_000)),
    ],
    ids=["list", "braces in a string", "batch", "expression value"],
)
def test_early_size_check_does_not_reject_large_requests_within_dynamodb_limits(operation: str, body: str) -> None:
    assert is_large(body.encode())
    check_size(f"DynamoDB_20120810.{operation}".encode(), body.encode())


def test_one_long_string_does_not_make_a_request_count_as_expensive_to_parse() -> None:
    assert not is_large((ITEM % (TEXT % ("x" * 400_000))).encode())


CONDITION = '{"TableName": "things", "Item": {}, "ExpressionAttributeValues": {":v": {"S": "%s"}}}'


@pytest.mark.parametrize(
    ("operation", "body", "is_refused"),
    [
        ("PutItem", ITEM % (TEXT % ("x" * 3_000_000)), True),
        ("PutItem", ITEM % (TEXT % ("\\u0041" * 409_600)), False),
        ("PutItem", ITEM % (TEXT % "x" + " " * 15_000_000), False),
        ("PutItem", CONDITION % ("\\u0041" * 2_000_000), False),
        ("PutItem", CONDITION % ("x" * 16_000_000), True),
        ("UpdateItem", CONDITION % ("\\u0041" * 2_000_000), False),
        ("BatchWriteItem", BATCH % (PUT % (1, TEXT % ("x" * 3_000_000))), True),
        ("BatchWriteItem", BATCH % ",".join(PUT % (number, TEXT % ("x" * 400_000)) for number in range(25)), False),
        ("CreateTable", '{"TableName": "%s"}' % ("x" * 16_000_000), True),
    ],
    ids=["text", "escaped", "blanks", "condition", "long condition", "update", "batch", "full batch", "name"],
)
def test_oversized_string_is_detected_before_the_request_is_parsed(operation: str, body: str, is_refused: bool) -> None:
    assert has_long_text(f"DynamoDB_20120810.{operation}".encode(), body.encode()) == is_refused


def test_oversized_put_item_is_refused_without_parsing_its_body(store_bench: Any) -> None:
    store_bench.add_table("things", "pk S")
    # The body is invalid JSON, so parsing it would give a different error.
    call = RecordedCall("PutItem", (ITEM % (TEXT % ("x" * 3_000_000))).encode() + b"}")
    store_bench.operations.dispatch(call.target, call)
    assert call.error.message == "Item size has exceeded the maximum allowed size"


@given(st.integers(0, 40_000), st.integers(0, 200_000), st.sampled_from(["{", "[", ","]))
def test_request_with_many_json_delimiters_counts_as_large(count: int, between: int, delimiter: str) -> None:
    body = (delimiter * (count // 2) + "x" * between + delimiter * (count - count // 2)).ljust(140_000)
    assert is_large(body.encode()) == (count > limits.LIGHT_BODY_VALUES_MAX)


def test_releasing_a_parsed_request_frees_only_its_long_lists() -> None:
    value = {"Key": {"pk": {"S": "a"}}, "l": {"L": list(range(5000))}}
    release(value)
    assert value["Key"] == {"pk": {"S": "a"}}
    assert len(value["l"]["L"]) <= 1000


# --- in the thread ----------------------------------------------------------------------------------------------------


class Threaded:
    """A router whose large requests go to threads; `call` waits for them."""

    def __init__(self, bench: Any) -> None:
        self.bench = bench
        self.results: queue.Queue = queue.Queue()
        self.handed_back = 0
        self.calls = LargeCalls(Offload(self, "counted", waiting_max=2), Offload(self, "read", waiting_max=2))
        bench.operations.read_in_threads(self.calls)

    def call_soon_threadsafe(self, callback, *arguments: object) -> None:
        self.handed_back += 1
        self.results.put((callback, arguments))

    def call(self, operation: str, body: str) -> Any:
        return self.wait_for(self.bench.call(operation, body.encode()))

    def wait_for(self, call: Any) -> Any:
        self.bench.run()
        while not call.responses:
            self.take_result()
            self.bench.run()
        return call

    def take_result(self) -> None:
        callback, arguments = self.results.get(timeout=60)
        callback(*arguments)


@pytest.fixture
def threaded(store_bench: Any) -> Iterator[Threaded]:
    store_bench.add_table("things", "pk S")
    threaded = Threaded(store_bench)
    yield threaded
    threaded.calls.close()


def test_a_large_item_is_put_and_read(threaded: Threaded) -> None:
    assert threaded.call("PutItem", ITEM % long_list(20_000, '{"N": "1.0"}')).response == {}
    read = threaded.bench.call("GetItem", {"TableName": "things", "Key": {"pk": {"S": "a"}}}).response
    assert read["Item"]["l"] == {"L": [{"N": "1"}] * 20_000}


@pytest.mark.parametrize("operation", ["PutItem", "BatchWriteItem", "Query", "Scan"])
def test_request_parsed_in_a_thread_is_sent_to_nodes_from_the_event_loop(threaded: Threaded, operation: str) -> None:
    values = {":k": {"S": "a"}, ":l": json.loads(ITEM % long_list(20_000))["Item"]["l"]}
    page = {"TableName": "things", "ExpressionAttributeValues": values}
    body = {
        "PutItem": ITEM % long_list(20_000),
        "BatchWriteItem": BATCH % ",".join(PUT % (number, long_list(4_000)) for number in range(5)),
        "Query": json.dumps(page | {"KeyConditionExpression": "pk = :k", "FilterExpression": "l = :l"}),
        "Scan": json.dumps(page | {"FilterExpression": "pk = :k AND l = :l"}),
    }[operation]
    threaded.bench.call(operation, body.encode())
    threaded.take_result()
    # The thread has finished, but the event loop has not handled its result yet.
    callback, arguments = threaded.results.get(timeout=60)
    assert not threaded.bench.submitted
    callback(*arguments)
    assert threaded.bench.submitted


def test_large_batch_write_succeeds_or_returns_its_items_as_unprocessed(threaded: Threaded) -> None:
    batch = BATCH % ",".join(PUT % (number, long_list(4_000)) for number in range(5))
    assert threaded.call("BatchWriteItem", batch).response == {"UnprocessedItems": {}}
    threaded.bench.failures = dict.fromkeys(range(1, 7), Failure.NOT_DONE)
    unprocessed = threaded.call("BatchWriteItem", batch).response["UnprocessedItems"]["things"]
    assert unprocessed == json.loads(batch)["RequestItems"]["things"]


def test_batch_write_in_progress_is_not_refused_when_the_parser_queue_fills_up(threaded: Threaded) -> None:
    batch = BATCH % ",".join(PUT % (number, long_list(4_000)) for number in range(5))
    call = threaded.bench.call("BatchWriteItem", batch.encode())
    # The request is counted, then parsed. Its writes are now waiting for the store.
    threaded.take_result()
    threaded.take_result()
    for _ in range(2):
        threaded.calls.run(call, lambda: None)
    assert threaded.wait_for(call).response == {"UnprocessedItems": {}}


def test_large_transaction_is_parsed_in_a_background_thread(threaded: Threaded) -> None:
    puts = [{"Put": {"TableName": "things", "Item": json.loads(ITEM % long_list(4_000))["Item"]}} for _ in range(5)]
    for number, put in enumerate(puts):
        put["Put"]["Item"]["pk"] = {"S": str(number)}
    threaded.bench.failures = dict.fromkeys(range(1, 7), Failure.NOT_DONE)
    assert threaded.call("TransactWriteItems", json.dumps({"TransactItems": puts})).error.code == "ServiceUnavailable"
    votes = [operation for operation in threaded.bench.served if operation.kind == data_pb2.TRANSACT]
    actions = [action for vote in votes for action in data_pb2.Transaction.FromString(vote.item).actions]
    assert sorted(action.id for action in actions) == [0, 1, 2, 3, 4]
    puts[4] = puts[3]
    twice = threaded.call("TransactWriteItems", json.dumps({"TransactItems": puts}))
    assert twice.error == ("ValidationException", "Transaction request cannot include multiple operations on one item")


@pytest.mark.parametrize(
    ("operation", "body", "error"),
    [
        ("PutItem", ITEM % long_list(500_000), "ValidationException"),
        ("PutItem", ITEM % long_list(20_000, '{"N": 1}'), "SerializationException"),
        ("PutItem", ITEM % long_list(20_000, '{"N": "x"}'), "ValidationException"),
        ("PutItem", (ITEM % long_list(20_000))[:-1], "SerializationException"),
        ("PutItem", (ITEM % long_list(20_000)).replace("things", "nothing"), "ResourceNotFoundException"),
    ],
    ids=["too many values", "wrong JSON type", "invalid number", "truncated", "missing table"],
)
def test_invalid_large_request_gets_the_same_error_code_as_a_small_one(
    threaded: Threaded, operation: str, body: str, error: str
) -> None:
    assert threaded.call(operation, body).error.code == error


@pytest.mark.parametrize(("distinct", "is_in_thread"), [(25, True), (1, False)])
def test_batch_of_many_distinct_statements_is_parsed_in_a_thread(
    threaded: Threaded, distinct: int, is_in_thread: bool
) -> None:
    texts = [f"SELECT a{number % distinct} FROM \"things\" WHERE pk = '{'k' * 1000}'" for number in range(25)]
    body = json.dumps({"Statements": [{"Statement": text} for text in texts]})
    assert threaded.call("BatchExecuteStatement", body).response == {"Responses": [{"TableName": "things"}] * 25}
    assert bool(threaded.handed_back) is is_in_thread


def test_long_expressions_count_as_costly_to_parse_but_long_values_do_not() -> None:
    def body(member: str) -> bytes:
        return json.dumps([{member: f"a{number} = :v" * 100} for number in range(100)]).encode()

    assert has_much_to_parse(b"DynamoDB_20120810.TransactWriteItems", body("ConditionExpression"))
    assert not has_much_to_parse(b"DynamoDB_20120810.TransactWriteItems", body("S"))


def test_large_request_gets_503_when_the_thread_queue_is_full(threaded: Threaded) -> None:
    calls = [threaded.bench.call("PutItem", (ITEM % long_list(20_000)).encode()) for _ in range(3)]
    assert [call.error.code for call in calls if call.responses] == ["ServiceUnavailable"]
