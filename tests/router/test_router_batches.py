"""BatchGetItem and BatchWriteItem over partitions in memory."""

from typing import Any

import pytest

from dynamo.limits import BATCH_GET_RESPONSE_BYTES_MAX
from router.routing.pending import Failure
from wire import catalog_pb2, data_pb2

pytestmark = pytest.mark.unit

LOCAL = catalog_pb2.INDEX_LOCAL
GLOBAL = catalog_pb2.INDEX_GLOBAL
VALIDATION = "ValidationException"
DUPLICATES = "Provided list of item keys contains duplicates"
THINGS_ARN = "arn:aws:dynamodb:us-east-1:000000000000:table/things"
MISMATCH = "The provided key element does not match the schema"


def key(name: str) -> dict[str, Any]:
    return {"pk": {"S": name}}


def put(name: str, **attributes: Any) -> dict[str, Any]:
    return {"PutRequest": {"Item": {**key(name), **attributes}}}


def delete(name: str) -> dict[str, Any]:
    return {"DeleteRequest": {"Key": key(name)}}


@pytest.fixture
def bench(store_bench: Any) -> Any:
    store_bench.add_table("things", "pk S")
    store_bench.add_table("others", "pk S")
    store_bench.add_table(
        "indexed",
        "pk S sk N",
        store_bench.index("by_at", LOCAL, "pk S / at N", included=[]),
        store_bench.index("by_kind", GLOBAL, "kind S"),
    )
    return store_bench


def partition_of(bench: Any, name: str) -> int:
    table = bench.copy.tables.find("us-east-1", "things")
    return int(bench.copy.partition_map.locate(table.key_schema.item_key_of_key(key(name))[:16]))


# --- BatchGetItem -----------------------------------------------------------------------------------------------------


def test_batch_get_returns_existing_items_by_table_in_request_order(bench: Any) -> None:
    for name in "abc":
        bench.store("things", {**key(name), "v": {"N": "1.0"}})
    bench.store("others", key("x"))
    response = bench.call(
        "BatchGetItem",
        {
            "RequestItems": {
                "things": {"Keys": [key("c"), key("missing"), key("a")]},
                "others": {"Keys": [key("x")], "ConsistentRead": True},
            }
        },
    ).response
    assert response == {
        "Responses": {
            "things": [{**key("c"), "v": {"N": "1"}}, {**key("a"), "v": {"N": "1"}}],
            "others": [key("x")],
        },
        "UnprocessedKeys": {},
    }
    kinds = {operation.table_id: operation.kind for operation in bench.served}
    assert kinds == {100: data_pb2.GET_EVENTUAL, 200: data_pb2.GET_STRONG}


@pytest.mark.parametrize(
    "members",
    [
        pytest.param({"ProjectionExpression": "#v", "ExpressionAttributeNames": {"#v": "v"}}, id="expression"),
        pytest.param({"AttributesToGet": ["v"]}, id="legacy"),
    ],
)
def test_batch_get_applies_the_projection_to_each_item(bench: Any, members: dict[str, Any]) -> None:
    bench.store("things", {**key("a"), "v": {"N": "1"}, "w": {"N": "2"}})
    bench.store("things", key("b"))
    response = bench.call(
        "BatchGetItem", {"RequestItems": {"things": {"Keys": [key("a"), key("b")], **members}}}
    ).response
    assert response["Responses"] == {"things": [{"v": {"N": "1"}}, {}]}


def test_batch_get_rounds_consumed_capacity_per_item(bench: Any) -> None:
    bench.store("things", {**key("a"), "v": {"S": "x" * 5000}})
    bench.store("things", key("b"))
    request = {
        "RequestItems": {
            "things": {"Keys": [key("a"), key("b"), key("missing")]},
            "others": {"Keys": [key("missing")], "ConsistentRead": True},
        },
        "ReturnConsumedCapacity": "INDEXES",
    }
    assert bench.call("BatchGetItem", request).response["ConsumedCapacity"] == [
        {"TableName": "things", "CapacityUnits": 2.0, "Table": {"CapacityUnits": 2.0}},
        {"TableName": "others", "CapacityUnits": 1.0, "Table": {"CapacityUnits": 1.0}},
    ]


@pytest.mark.parametrize("failure", [Failure.NOT_DONE, Failure.OVERLOADED])
def test_keys_of_an_unavailable_partition_are_returned_unprocessed(bench: Any, failure: Failure) -> None:
    names = [f"k{number}" for number in range(30)]
    for name in names:
        bench.store("things", key(name))
    unavailable = partition_of(bench, "k0")
    bench.failures[unavailable] = failure
    table_request = {"Keys": [key(name) for name in names], "ConsistentRead": True, "AttributesToGet": ["pk"]}
    response = bench.call("BatchGetItem", {"RequestItems": {"things": table_request}}).response
    unprocessed = [key(name) for name in names if partition_of(bench, name) == unavailable]
    assert response["UnprocessedKeys"] == {"things": {**table_request, "Keys": unprocessed}}
    assert response["Responses"]["things"] == [key(name) for name in names if key(name) not in unprocessed]


def test_batch_fails_with_503_when_every_partition_is_overloaded(bench: Any) -> None:
    bench.failures = dict.fromkeys(range(1, 7), Failure.OVERLOADED)
    request = {"RequestItems": {"things": {"Keys": [key("a"), key("b")]}}}
    assert bench.call("BatchGetItem", request).error.code == "ServiceUnavailable"
    writes = {"RequestItems": {"things": [put("a"), delete("b")]}}
    assert bench.call("BatchWriteItem", writes).error.code == "ServiceUnavailable"


def test_keys_beyond_the_response_size_limit_are_returned_unprocessed(bench: Any) -> None:
    names = [f"k{number:02}" for number in range(50)]
    for name in names:
        bench.store("things", {**key(name), "v": {"S": "x" * 400_000}})
    table_request = {"Keys": [key(name) for name in names]}
    response = bench.call("BatchGetItem", {"RequestItems": {"things": table_request}}).response
    assert len(response["Responses"]["things"]) == 41
    assert response["UnprocessedKeys"] == {"things": {"Keys": [key(name) for name in names[41:]]}}


@pytest.mark.parametrize(
    ("requested", "code", "text"),
    [
        ({"gone": {"Keys": [key("a")]}}, "ResourceNotFoundException", "Requested resource not found"),
        ({"things": {"Keys": [key("a"), key("b"), key("a")]}}, VALIDATION, DUPLICATES),
        ({"gone": {"Keys": [key("a"), key("a")]}}, VALIDATION, DUPLICATES),
        ({"things": {"Keys": [key("a")]}, THINGS_ARN: {"Keys": [key("a")]}}, VALIDATION, DUPLICATES),
        (
            {"things": {"Keys": [key(str(n)) for n in range(100)]}, "others": {"Keys": [key("a")]}},
            VALIDATION,
            "Too many items requested for the BatchGetItem call",
        ),
        ({"things": {"Keys": [{}]}}, VALIDATION, MISMATCH),
        ({"things": {"Keys": [{"pk": {"N": "1"}}]}}, VALIDATION, MISMATCH),
        ({"gone": {"Keys": [{}]}}, "ResourceNotFoundException", "Requested resource not found"),
        (
            {"things": {"Keys": [key("a")], "AttributesToGet": ["a", "a"]}},
            VALIDATION,
            "One or more parameter values were invalid: Duplicate value in attribute name: a",
        ),
        (
            {"things": {"Keys": [key("a")], "AttributesToGet": ["a"], "ProjectionExpression": "a"}},
            VALIDATION,
            "Can not use both expression and non-expression parameters in the same request: "
            "Non-expression parameters: {AttributesToGet} Expression parameters: {ProjectionExpression}",
        ),
    ],
)
def test_invalid_batch_get_is_refused_before_any_read(
    bench: Any, requested: dict[str, Any], code: str, text: str
) -> None:
    assert bench.call("BatchGetItem", {"RequestItems": requested}).error == (code, text)
    assert [op for op in bench.served if op.kind != data_pb2.CATALOG_READ] == []


def test_batch_get_limits_the_json_size_of_its_response(bench: Any) -> None:
    # Six characters of JSON for each byte of the item.
    for number in range(16):
        bench.store("things", {**key(str(number)), "v": {"S": "\x01" * 400_000}})
    keys = [key(str(number)) for number in range(16)]
    response = bench.call("BatchGetItem", {"RequestItems": {"things": {"Keys": keys}}}).response
    assert len(response["Responses"]["things"]) == BATCH_GET_RESPONSE_BYTES_MAX // 2_400_000
    assert response["UnprocessedKeys"]["things"]["Keys"] == keys[len(response["Responses"]["things"]) :]


# --- BatchWriteItem ---------------------------------------------------------------------------------------------------


def test_batch_write_puts_and_deletes_items_in_several_tables(bench: Any) -> None:
    bench.store("things", key("old"))
    request = {"RequestItems": {"things": [put("new", v={"N": "1.0"}), delete("old")], "others": [put("x")]}}
    assert bench.call("BatchWriteItem", request).response == {"UnprocessedItems": {}}
    read = {"RequestItems": {"things": {"Keys": [key("new"), key("old")]}, "others": {"Keys": [key("x")]}}}
    assert bench.call("BatchGetItem", read).response["Responses"] == {
        "things": [{**key("new"), "v": {"N": "1"}}],
        "others": [key("x")],
    }


def test_batch_write_reports_consumed_capacity_by_table(bench: Any) -> None:
    bench.store("things", {**key("old"), "v": {"S": "x" * 2000}})
    request = {
        "RequestItems": {"things": [put("new"), delete("old")], "others": [put("x")]},
        "ReturnConsumedCapacity": "TOTAL",
    }
    assert bench.call("BatchWriteItem", request).response["ConsumedCapacity"] == [
        {"TableName": "things", "CapacityUnits": 3.0},
        {"TableName": "others", "CapacityUnits": 1.0},
    ]


@pytest.mark.parametrize("failure", [Failure.NOT_DONE, Failure.OVERLOADED, Failure.UNKNOWN])
def test_failed_or_unknown_writes_are_returned_unprocessed(bench: Any, failure: Failure) -> None:
    names = [f"k{number}" for number in range(25)]
    unavailable = partition_of(bench, "k0")
    bench.failures[unavailable] = failure
    writes = [put(name, v={"N": "1"}) for name in names]
    response = bench.call("BatchWriteItem", {"RequestItems": {"things": writes}}).response
    unprocessed = [write for write, name in zip(writes, names, strict=True) if partition_of(bench, name) == unavailable]
    assert response["UnprocessedItems"] == {"things": unprocessed}


def test_write_to_a_just_dropped_table_is_returned_unprocessed(bench: Any) -> None:
    call = bench.dispatch("BatchWriteItem", {"RequestItems": {"things": [put("a")]}})
    bench.submitted.pop().complete(data_pb2.Result(status=data_pb2.TABLE_GONE))
    assert call.response == {"UnprocessedItems": {"things": [put("a")]}}


def test_oversized_item_collection_fails_the_whole_batch_write(bench: Any) -> None:
    call = bench.dispatch("BatchWriteItem", {"RequestItems": {"things": [put("a")]}})
    bench.submitted.pop().complete(data_pb2.Result(status=data_pb2.COLLECTION_TOO_LARGE))
    assert call.error.code == "ItemCollectionSizeLimitExceededException"


def test_small_writes_to_one_partition_are_combined_into_one_storage_request(bench: Any) -> None:
    names = [f"k{number}" for number in range(25)]
    partition = partition_of(bench, "k0")
    names_in_partition = [name for name in names if partition_of(bench, name) == partition]
    writes = [put(name, v={"S": "x" * (9_000 if name == "k0" else 10)}) for name in names]
    call = bench.dispatch("BatchWriteItem", {"RequestItems": {"things": writes}})
    sent = sorted((bench.written(pending) for pending in bench.submitted), key=lambda one: one.kind)
    kinds = [operation.kind for operation in sent if operation.partition == partition]
    assert kinds == [data_pb2.PUT, data_pb2.WRITE_ROWS]
    assert len(
        data_pb2.Rows.FromString(
            next(operation for operation in sent[::-1] if operation.partition == partition).item
        ).keys
    ) == (len(names_in_partition) - 1)
    assert len({operation.request_id for operation in sent}) == len(sent)
    bench.run()
    assert call.response == {"UnprocessedItems": {}}


def test_batch_write_falls_back_to_single_puts_if_an_index_was_just_added(bench: Any) -> None:
    names = [f"k{number}" for number in range(25)]
    call = bench.dispatch("BatchWriteItem", {"RequestItems": {"things": [put(name) for name in names]}})
    for pending in list(bench.submitted):
        if pending.kind == data_pb2.WRITE_ROWS:
            bench.submitted.remove(pending)
            pending.deadline_s = 7.0
            pending.complete(data_pb2.Result(status=data_pb2.TABLE_INDEXED))
    assert call.responses == []
    assert {pending.kind for pending in bench.submitted} == {data_pb2.PUT}
    assert {pending.deadline_s for pending in bench.submitted} <= {0.0, 7.0}
    assert len({pending.request_id for pending in bench.submitted}) == len(names)
    bench.run()
    assert call.response == {"UnprocessedItems": {}}
    response = bench.call(
        "BatchGetItem", {"RequestItems": {"things": {"Keys": [key(name) for name in names]}}}
    ).response
    assert response["Responses"]["things"] == [key(name) for name in names]


def test_item_collection_metrics_are_returned_once_per_partition_key(bench: Any) -> None:
    item = {"pk": {"S": "a"}, "sk": {"N": "1"}}
    request = {
        "RequestItems": {
            "indexed": [{"PutRequest": {"Item": item}}, {"DeleteRequest": {"Key": {**item, "sk": {"N": "2"}}}}],
            "things": [put("x")],
        },
        "ReturnItemCollectionMetrics": "SIZE",
    }
    response = bench.call("BatchWriteItem", request).response
    assert response["ItemCollectionMetrics"] == {
        "indexed": [{"ItemCollectionKey": {"pk": {"S": "a"}}, "SizeEstimateRangeGB": [0.0, 1.0]}]
    }


@pytest.mark.parametrize(
    ("requested", "code", "text"),
    [
        ({"gone": [put("a")]}, "ResourceNotFoundException", "Requested resource not found"),
        ({"things": [put("a"), delete("a")]}, VALIDATION, DUPLICATES),
        ({"things": [delete("a"), put("a", v={"N": "1"})]}, VALIDATION, DUPLICATES),
        ({"things": [put("a")], THINGS_ARN: [delete("a")]}, VALIDATION, DUPLICATES),
        (
            {"things": [{}]},
            VALIDATION,
            "Supplied AttributeValue has more than one datatypes set, must contain exactly one of the supported "
            "datatypes",
        ),
        (
            {"things": [put(str(n)) for n in range(20)], "others": [put(str(n)) for n in range(6)]},
            VALIDATION,
            "Too many items requested for the BatchWriteItem call",
        ),
        ({"gone": [put("a", v={"S": "x" * 410_000})]}, VALIDATION, "Item size has exceeded the maximum allowed size"),
        ({"things": [{"PutRequest": {"Item": {}}}]}, VALIDATION, MISMATCH),
        ({"things": [{"PutRequest": {"Item": {"pk": {"N": "1"}}}}]}, VALIDATION, MISMATCH),
        ({"things": [{"DeleteRequest": {"Key": {**key("a"), "b": {"N": "1"}}}}]}, VALIDATION, MISMATCH),
        (
            {"indexed": [{"PutRequest": {"Item": {**key("a"), "sk": {"N": "1"}, "kind": {"N": "1"}}}}]},
            VALIDATION,
            "One or more parameter values were invalid: "
            "Type mismatch for Index Key kind Expected: S Actual: N IndexName: by_kind",
        ),
    ],
)
def test_invalid_batch_write_is_refused_before_any_write(
    bench: Any, requested: dict[str, Any], code: str, text: str
) -> None:
    assert bench.call("BatchWriteItem", {"RequestItems": requested}).error == (code, text)
    assert [op for op in bench.served if op.kind != data_pb2.CATALOG_READ] == []
