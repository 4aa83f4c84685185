"""Requests from AWS's Python client arrive as the user wrote them, and responses and errors return unchanged."""

import base64
import random

import cbor2
import orjson
import pytest
from amazondax.DaxError import DaxServiceError, is_retryable, is_retryable_with_backoff
from dax_wire import SCHEMAS, Wire, frames_of

from dax.protocol.error_replies import error_reply
from dax.protocol.items import encode_item
from dax.protocol.keys import encode_index_key, encode_key
from dax.protocol.methods import Method
from dax.protocol.options import read_options
from dax.protocol.replies import EncodedItem, Reply
from dax.protocol.requests import decode_call, json_request
from dynamo import errors, expressions
from dynamo.errors import DynamoError
from testbed.harness.dax_raw import BATCH_WRITE_ITEM, items, request

pytestmark = pytest.mark.unit

SCAN = -1875390620
JAVASCRIPT, GO, GO_V1 = "DaxJSV3Client-3.1.0", "DaxGoV2Client-1.0.3", "DaxGoClient-1.2.14"

TABLE = {"TableName": "sorted"}
KEY = {"pk": {"S": "ключ"}, "sk": {"N": "-2.5"}}
OTHER_KEY = {"pk": {"S": "b"}, "sk": {"N": "100"}}
ITEM = {
    **KEY,
    "text": {"S": ""},
    "whole": {"N": "-" + "9" * 38},
    "fraction": {"N": "0." + "123456789" * 4 + "12"},
    "bytes": {"B": b"\x00\xff"},
    "nested": {"M": {"list": {"L": [{"NULL": True}, {"BOOL": False}, {"M": {}}, {"L": []}]}}},
    "strings": {"SS": ["a", "😀"]},
    "numbers": {"NS": ["-1", "2.5", "1" + "0" * 30]},
    "binaries": {"BS": [b"", b"a"]},
}
CAPACITY = {
    **TABLE,
    "CapacityUnits": 3.5,
    "Table": {"CapacityUnits": 1.0},
    "GlobalSecondaryIndexes": {"global": {"CapacityUnits": 2.0}},
    "LocalSecondaryIndexes": {"local": {"CapacityUnits": 0.5}},
}
METRICS = {"ItemCollectionKey": {"pk": KEY["pk"]}, "SizeEstimateRangeGB": [0.0, 1.0]}
COUNTED = {"ReturnConsumedCapacity": "INDEXES"}
MEASURED = {**COUNTED, "ReturnItemCollectionMetrics": "SIZE"}
# In the form that decompiling produces, so that the request arrives unchanged.
VALUES = {"ExpressionAttributeValues": {":0": {"N": "1"}}}
CONDITION = {"ConditionExpression": "a<:0", **VALUES}
UPDATE = {"UpdateExpression": "SET a=:0", **VALUES}
QUERY = {**TABLE, "KeyConditionExpression": "pk=:0", **VALUES}
INDEX_KEY = {**KEY, "g": {"B": b"\xff"}}
PART = {"a": {"N": "1"}}

CASES = {
    "get": (
        "get_item",
        {**TABLE, "Key": KEY, "ConsistentRead": True, **COUNTED},
        {"Item": ITEM, "ConsumedCapacity": CAPACITY},
    ),
    "get nothing": ("get_item", {**TABLE, "Key": KEY}, {}),
    "get only a key": ("get_item", {**TABLE, "Key": KEY}, {"Item": KEY}),
    "get an empty projection": ("get_item", {**TABLE, "Key": KEY, "ProjectionExpression": "a"}, {"Item": {}}),
    "put": (
        "put_item",
        {**TABLE, "Item": ITEM, "ReturnValues": "ALL_OLD", **CONDITION, **MEASURED},
        {"Attributes": ITEM, "ItemCollectionMetrics": METRICS, "ConsumedCapacity": {**TABLE, "CapacityUnits": 1.0}},
    ),
    "put only a key": ("put_item", {**TABLE, "Item": KEY, "ReturnValues": "ALL_OLD"}, {"Attributes": KEY}),
    "update": ("update_item", {**TABLE, "Key": KEY, **UPDATE, "ReturnValues": "ALL_NEW"}, {"Attributes": ITEM}),
    "update returning a part": (
        "update_item",
        {**TABLE, "Key": KEY, **UPDATE, "ReturnValues": "UPDATED_OLD"},
        {"Attributes": {"nested": ITEM["nested"], **PART}},
    ),
    "delete": ("delete_item", {**TABLE, "Key": KEY, **CONDITION}, {}),
    "query": (
        "query",
        {**QUERY, "FilterExpression": "a>:0", "Limit": 2, "ScanIndexForward": False, "ExclusiveStartKey": KEY},
        {"Items": [ITEM, OTHER_KEY], "Count": 2, "ScannedCount": 3, "LastEvaluatedKey": OTHER_KEY},
    ),
    "query an index": (
        "query",
        {**QUERY, "IndexName": "local", "Select": "ALL_ATTRIBUTES", "ExclusiveStartKey": INDEX_KEY},
        {"Items": [INDEX_KEY], "Count": 1, "ScannedCount": 1, "LastEvaluatedKey": INDEX_KEY},
    ),
    "count": ("query", {**QUERY, "Select": "COUNT", "ConsistentRead": True}, {"Count": 0, "ScannedCount": 0}),
    "scan": (
        "scan",
        {**TABLE, "Segment": 0, "TotalSegments": 2, "ProjectionExpression": "sk,a"},
        {"Items": [PART, {"sk": KEY["sk"]}, {}], "Count": 3, "ScannedCount": 3},
    ),
    "batch get": (
        "batch_get_item",
        {
            "RequestItems": {
                "sorted": {"Keys": [KEY, OTHER_KEY], "ConsistentRead": True},
                "simple": {"Keys": [{"pk": {"S": "a"}}], "ProjectionExpression": "b,a"},
            },
            **COUNTED,
        },
        {
            "Responses": {"sorted": [ITEM], "simple": [PART]},
            "UnprocessedKeys": {"sorted": {"Keys": [OTHER_KEY], "ConsistentRead": True}},
            "ConsumedCapacity": [CAPACITY, {"TableName": "simple", "CapacityUnits": 0.5}],
        },
    ),
    "batch write": (
        "batch_write_item",
        {
            "RequestItems": {"sorted": [{"PutRequest": {"Item": ITEM}}, {"DeleteRequest": {"Key": OTHER_KEY}}]},
            **MEASURED,
        },
        {
            "UnprocessedItems": {"sorted": [{"DeleteRequest": {"Key": OTHER_KEY}}]},
            "ConsumedCapacity": [CAPACITY],
            "ItemCollectionMetrics": {"sorted": [METRICS]},
        },
    ),
    "transact get": (
        "transact_get_items",
        {
            "TransactItems": [
                {"Get": {**TABLE, "Key": KEY}},
                {"Get": {"TableName": "simple", "Key": {"pk": {"S": "a"}}}},
                {"Get": {**TABLE, "Key": OTHER_KEY, "ProjectionExpression": "a"}},
            ],
            **COUNTED,
        },
        {
            "Responses": [{"Item": ITEM}, {}, {"Item": PART}],
            "ConsumedCapacity": [{**CAPACITY, "ReadCapacityUnits": 3.5}],
        },
    ),
    "transact write": (
        "transact_write_items",
        {
            "TransactItems": [
                {"Put": {**TABLE, "Item": ITEM, **CONDITION, "ReturnValuesOnConditionCheckFailure": "ALL_OLD"}},
                {"Update": {**TABLE, "Key": OTHER_KEY, **UPDATE}},
                {"Delete": {"TableName": "simple", "Key": {"pk": {"S": "a"}}}},
                {"ConditionCheck": {"TableName": "simple", "Key": {"pk": {"S": "b"}}, **CONDITION}},
            ],
            "ClientRequestToken": "token",
            **MEASURED,
        },
        {"ConsumedCapacity": [{**CAPACITY, "WriteCapacityUnits": 3.5}], "ItemCollectionMetrics": {"sorted": [METRICS]}},
    ),
}


def as_json(parameters: object) -> dict:
    """Binary values in base64, as the engine has them."""
    return orjson.loads(orjson.dumps(parameters, default=lambda data: base64.b64encode(data).decode()))


def all_items(data: bytes) -> list:
    return cbor2.loads(b"\x9f" + data + b"\xff")


@pytest.mark.parametrize("case", CASES)
def test_requests_and_responses_round_trip_through_the_dax_encoding(case: str) -> None:
    operation, parameters, response = CASES[case]
    wire = Wire()
    assert wire.call(operation, parameters, as_json(response)) == response
    assert wire.request == as_json(parameters)


@pytest.mark.parametrize("types", ["S", "N", "B", *[first + second for first in "SNB" for second in "SNB"]])
def test_primary_keys_of_every_type_combination_round_trip(types: str) -> None:
    schema = tuple(zip(("pk", "sk"), types, strict=False))
    key = {name: {kind: {"S": "é" * 20, "N": "-10.25", "B": b"\xff\x00"}[kind]} for name, kind in schema}
    wire = Wire({"sorted": schema})
    response = {"Items": [key], "LastEvaluatedKey": key}
    assert wire.call("scan", {**TABLE, "ExclusiveStartKey": key}, as_json(response)) == response
    assert wire.request["ExclusiveStartKey"] == as_json(key)


def test_cached_items_are_sent_without_re_encoding() -> None:
    wire = Wire()
    wire.lists[2] = ("a",)
    cached = EncodedItem(encode_key(SCHEMAS["sorted"], KEY), encode_item(2, ["a"], PART))
    assert wire.call("get_item", {**TABLE, "Key": KEY}, {"Item": cached}) == {"Item": KEY | PART}
    batch = {"RequestItems": {"sorted": {"Keys": [KEY, OTHER_KEY]}}}
    found = wire.call("batch_get_item", batch, {"Responses": {"sorted": [cached, OTHER_KEY]}})
    assert found["Responses"] == {"sorted": [KEY | PART, OTHER_KEY]}


def test_unprocessed_items_of_a_batch_write_are_returned_as_the_client_sent_them() -> None:
    writes = {"simple": [b"a", items(2, 1), b"b", None]}
    call = decode_call(frames_of(request(BATCH_WRITE_ITEM, writes, None))[0])
    reply = Reply(call, {"UnprocessedItems": json_request(call, SCHEMAS, {2: ["v"]})["RequestItems"]}, SCHEMAS)
    assert reply.attribute_lists == {("v",)}
    assert reply.encode({("v",): 2}) == items([], writes, [], {})


def random_value(rng: random.Random, depth: int) -> dict:
    if not depth or rng.random() < 0.15:
        return {"N": str(rng.randrange(1000))}
    if rng.random() < 0.6:
        return {"L": [random_value(rng, depth - 1) for _ in range(rng.randint(1, 3))]}
    return {"M": {name: random_value(rng, depth - 1) for name in rng.sample("xy", rng.randint(1, 2))}}


def random_paths(rng: random.Random, prefix: str, depth: int) -> list[str]:
    if not depth or rng.random() < 0.15:
        return [prefix]
    steps = ["[0]", "[1]", "[2]"] if rng.random() < 0.6 else [".x", ".y"]
    return [path for step in rng.sample(steps, 2) for path in random_paths(rng, prefix + step, depth - 1)]


@pytest.mark.parametrize("seed", range(2))
def test_results_of_random_nested_projections_reach_the_python_client_unchanged(seed: int) -> None:
    rng = random.Random(seed)
    wire = Wire()
    for _ in range(20):
        paths = random_paths(rng, "a", 3)
        text = ", ".join(rng.sample(paths, len(paths)))
        projection, bindings = expressions.parse_projection(text), expressions.Bindings({}, {})
        found = [expressions.project(projection, {"a": random_value(rng, 3)}, bindings) for _ in range(40)]
        assert wire.call("scan", {**TABLE, "ProjectionExpression": text}, {"Items": found}) == {"Items": found}


@pytest.mark.parametrize(
    ("text", "element"),
    [("a[0].x, a[1]", {"M": {}}), ("a[0][0], a[1]", {"L": []}), ("a[0].x.y, a[1].x", {"M": {"x": {"M": {}}}})],
)
def test_empty_map_or_list_inside_a_projected_list_reaches_the_client(text: str, element: dict) -> None:
    found = {"Item": {"a": {"L": [element]}}}
    assert Wire().call("get_item", {**TABLE, "Key": KEY, "ProjectionExpression": text}, found) == found


def test_explicit_default_options_do_not_change_a_decoded_scan() -> None:
    """Options are sent by number: 11 is IndexName, 13 is Limit and 15 is Select. See dax/protocol/options.py."""

    def scan(options: object, user_agent: str) -> bytes:
        call = decode_call(frames_of(request(SCAN, b"simple", options))[0], user_agent)
        return orjson.dumps(json_request(call, SCHEMAS, {}))

    expected = scan({11: b"index", 13: 5}, JAVASCRIPT)
    assert scan({13: 5, 15: 1, 3: 0, 11: b"index"}, GO) == expected
    assert scan({13: 5, 15: 2, 2: 0, 11: b"index", 1: {}, 7: 2}, "") == expected
    assert scan({13: 5, 15: 1, 11: b"index"}, JAVASCRIPT) != expected


@pytest.mark.parametrize("method", [Method.QUERY, Method.SCAN])
@pytest.mark.parametrize("user_agent", [GO, GO_V1, JAVASCRIPT, "DaxPythonClient-2.1.0", "DaxJavaClient-2.0.5", ""])
def test_select_option_is_decoded_correctly_for_every_client(method: Method, user_agent: str) -> None:
    def select(sent: dict[int, object]) -> object:
        return read_options(method, sent, user_agent).get("Select")

    unset, all_attributes = ({15: 1}, {}) if user_agent == GO else ({}, {15: 1})
    index, projection = {11: b"index"}, {0: b"compiled"}
    for options in (index, projection, index | projection):
        assert (select(options | unset), select(options | all_attributes)) == (None, "ALL_ATTRIBUTES")
    assert [select(sent) for sent in (unset, all_attributes, index | {15: 2}, projection | {15: 4})] == [None] * 4
    assert select(index | {15: 3}) == "COUNT"
    assert "Select" not in read_options(Method.GET_ITEM, projection, user_agent)


def test_index_key_is_encoded_as_an_indefinite_length_cbor_map_for_the_go_client() -> None:
    assert encode_index_key({"g": {"N": "1.5"}}) == bytes.fromhex("bf 61 67 c4 82 20 0f ff")


def raised_by(operation: str, parameters: dict, error: DynamoError) -> DaxServiceError:
    with pytest.raises(DaxServiceError) as raised:
        Wire().call(operation, parameters, error)
    return raised.value


@pytest.mark.parametrize(
    ("error", "is_write", "is_retried", "codes"),
    [
        (errors.conditional_check_failed(b'{"a":{"N":"1"}}'), True, False, [4, 37, 38, 39, 43]),
        (errors.validation("no"), False, False, [4, 37, 38, 39, 46]),
        (errors.resource_not_found(), False, False, [4, 37, 38, 39, 41]),
        (errors.item_collection_too_large(), True, False, [4, 37, 38, 39, 48]),
        (errors.transaction_conflict(), True, False, [4, 37, 38, 39, 57]),
        (errors.idempotent_parameter_mismatch(), True, False, [4, 37, 38, 39, 60]),
        (DynamoError("AccessDeniedException", "no"), False, False, [4, 37, 38, 39, 0]),
        (DynamoError("InvalidSignatureException", "no"), False, True, [4, 23, 31, 33]),
        (errors.history_full(), True, True, [4, 37, 38, 39, 50]),
        (errors.transaction_in_progress(), True, True, [1, 37, 38, 39, 59]),
        (errors.replicated_write_conflict(), True, True, [1, 37, 38, 39, 0]),
        (errors.service_unavailable(), True, True, [1, 37, 38, 39, 0]),
        (errors.internal_server_error(), False, True, [1, 37, 38, 39, 47]),
        (errors.internal_server_error(), True, False, [4, 37, 38, 39, 47]),
    ],
    ids=lambda value: value.code if isinstance(value, DynamoError) else "",
)
def test_client_gets_the_dynamodb_error_code_and_retries_only_retryable_errors(
    error: DynamoError, is_write: bool, is_retried: bool, codes: list[int]
) -> None:
    raised = raised_by("delete_item" if is_write else "get_item", {**TABLE, "Key": KEY}, error)
    assert raised.response["Error"] == {"Code": error.code, "Message": error.message}
    assert bool(is_retryable(raised)) == is_retried
    assert is_retryable_with_backoff(raised) == (error.code == "ThrottlingException")
    reply = error_reply(error, request_id="R1", user_agent=JAVASCRIPT, is_write=is_write)
    assert all_items(reply) == [codes, error.message, ["R1", error.code, error.status]]


def test_go_client_receives_service_unavailable_as_error_code_1() -> None:
    reply = error_reply(errors.service_unavailable(), request_id="R1", user_agent=GO, is_write=True)
    assert all_items(reply)[0] == [1]


def test_cancelled_transaction_returns_a_cancellation_reason_for_each_action() -> None:
    failed = {"Code": "ConditionalCheckFailed", "Message": "failed", "Item": KEY | PART}
    error = errors.transaction_canceled([failed, *[{"Code": "None"}] * 3])
    other_actions = ["None", None, None] * 3
    raised = raised_by("transact_write_items", CASES["transact write"][1], error)
    assert raised.code == "TransactionCanceledException"
    assert raised.cancellation_reasons == ["ConditionalCheckFailed", "failed", items(3, 1), *other_actions]
    without_items = all_items(error_reply(error, request_id="R1", user_agent=GO, is_write=True))
    assert without_items[2][3] == ["ConditionalCheckFailed", "failed", None, *other_actions]
