"""Legacy parameters of the item operations become expressions; writes on tables with indexes are metered."""

from types import SimpleNamespace
from typing import Any

import orjson
import pytest

from dynamo.expressions import Bindings, apply_update, matches, parse_condition, parse_update
from router.counts import Subject
from wire import catalog_pb2, data_pb2

pytestmark = pytest.mark.unit

VALIDATION = "ValidationException"
ONE_ERROR = "1 validation error detected: "
KEY = {"pk": {"S": "a"}, "sk": {"N": "1"}}
WRITES = ("PutItem", "UpdateItem", "DeleteItem")


@pytest.fixture
def bench(store_bench: Any) -> Any:
    store_bench.add_table(
        "things",
        "pk S sk N",
        store_bench.index("by_at", catalog_pb2.INDEX_LOCAL, "pk S / at N"),
        store_bench.index("by_kind", catalog_pb2.INDEX_GLOBAL, "kind S"),
    )
    store_bench.add_table("global_only", "pk S sk N", store_bench.index("by_kind", catalog_pb2.INDEX_GLOBAL, "kind S"))
    return store_bench


def request(name: str, **members: Any) -> dict[str, Any]:
    return {"TableName": "things", ("Item" if name == "PutItem" else "Key"): dict(KEY)} | members


def sent(bench: Any) -> data_pb2.Operation:
    (pending,) = bench.submitted
    return bench.written(pending)


@pytest.mark.parametrize("name", WRITES)
def test_expected_parameter_is_translated_to_a_condition_expression(bench: Any, name: str) -> None:
    expected = {
        "a": {"ComparisonOperator": "EQ", "AttributeValueList": [{"N": "1.0"}]},
        "b": {"Exists": False},
    }
    call = bench.dispatch(name, request(name, Expected=expected, ConditionalOperator="OR"))
    assert call.responses == []
    texts = orjson.loads(sent(bench).expressions)
    condition = parse_condition(texts["condition"], may_be_translated=True)
    bindings = Bindings(texts["names"], texts["values"])
    assert matches(condition, {"a": {"N": "1"}, "b": {"S": "x"}}, bindings)
    assert matches(condition, {"a": {"N": "2"}}, bindings)
    assert not matches(condition, {"a": {"N": "2"}, "b": {"S": "x"}}, bindings)


def test_attribute_updates_parameter_is_translated_to_an_update_expression(bench: Any) -> None:
    updates = {
        "a": {"Value": {"S": "new"}},
        "b": {"Action": "ADD", "Value": {"N": "2"}},
        "c": {"Action": "DELETE"},
    }
    bench.dispatch("UpdateItem", request("UpdateItem", AttributeUpdates=updates, Expected={"c": {"Value": {"S": "x"}}}))
    texts = orjson.loads(sent(bench).expressions)
    bindings = Bindings(texts["names"], texts["values"])
    old = {**KEY, "b": {"N": "1"}, "c": {"S": "x"}}
    updated = apply_update(parse_update(texts["update"], may_be_translated=True), old, bindings)
    assert updated.item == {**KEY, "a": {"S": "new"}, "b": {"N": "3"}}
    assert matches(parse_condition(texts["condition"], may_be_translated=True), old, bindings)


@pytest.mark.parametrize("members", [{"AttributeUpdates": {}}, {"Expected": {}}])
def test_empty_legacy_parameters_produce_no_expression(bench: Any, members: dict[str, Any]) -> None:
    bench.dispatch("UpdateItem", request("UpdateItem", **members))
    assert sent(bench).expressions == b""


def test_legacy_expected_parameter_works_with_return_values_on_condition_check_failure(bench: Any) -> None:
    members = {"Expected": {"a": {"Exists": False}}, "ReturnValuesOnConditionCheckFailure": "ALL_OLD"}
    bench.dispatch("PutItem", request("PutItem", **members))
    assert sent(bench).flags == data_pb2.RETURN_OLD_ON_CONDITION_FAILURE


@pytest.mark.parametrize(
    ("name", "members", "text"),
    [
        (
            "PutItem",
            {"ConditionalOperator": "AND"},
            ONE_ERROR + "ConditionalOperator cannot be used without Filter or Expected",
        ),
        (
            "PutItem",
            {"Expected": {"a": {}}},
            ONE_ERROR + "One or more parameter values were invalid: "
            "Value must be provided when Exists is null for Attribute: a",
        ),
        (
            "UpdateItem",
            {"AttributeUpdates": {"pk": {"Value": {"S": "b"}}}},
            "One or more parameter values were invalid: Cannot update attribute pk. This attribute is part of the key",
        ),
        (
            "UpdateItem",
            {"AttributeUpdates": {"a": {"Action": "ADD", "Value": {"S": "b"}}}},
            ONE_ERROR + "One or more parameter values were invalid: ADD action is not supported for the type S",
        ),
        (
            "GetItem",
            {"AttributesToGet": ["a", "b", "a"]},
            "One or more parameter values were invalid: Duplicate value in attribute name: a",
        ),
        (
            "GetItem",
            {"ProjectionExpression": "pk.a"},
            "Key attributes must be scalars; list random access '[]' and map lookup '.' are not allowed: Key: pk",
        ),
        (
            "UpdateItem",
            {"UpdateExpression": "REMOVE kind[0]"},
            "Key attributes must be scalars; list random access '[]' and map lookup '.' are not allowed: "
            "IndexKey: kind",
        ),
        (
            "PutItem",
            {"Item": {**KEY, "kind": {"N": "1"}}},
            "One or more parameter values were invalid: "
            "Type mismatch for Index Key kind Expected: S Actual: N IndexName: by_kind",
        ),
    ],
)
def test_invalid_item_request_gets_the_exact_validation_message(
    bench: Any, name: str, members: dict[str, Any], text: str
) -> None:
    assert bench.dispatch(name, request(name, **members)).error == (VALIDATION, text)


UNITS = [data_pb2.IndexUnits(index_id=101, units=1), data_pb2.IndexUnits(index_id=102, units=2)]


@pytest.mark.parametrize("name", WRITES)
@pytest.mark.parametrize(
    ("mode", "expected"),
    [
        ("TOTAL", {"TableName": "things", "CapacityUnits": 5.0}),
        (
            "INDEXES",
            {
                "TableName": "things",
                "CapacityUnits": 5.0,
                "Table": {"CapacityUnits": 2.0},
                "LocalSecondaryIndexes": {"by_at": {"CapacityUnits": 1.0}},
                "GlobalSecondaryIndexes": {"by_kind": {"CapacityUnits": 2.0}},
            },
        ),
    ],
)
def test_consumed_capacity_of_a_write_includes_its_indexes(
    bench: Any, name: str, mode: str, expected: dict[str, Any]
) -> None:
    call = bench.dispatch(name, request(name, ReturnConsumedCapacity=mode))
    assert sent(bench).flags & ~data_pb2.MEASURE == data_pb2.RETURN_SIZES
    result = data_pb2.Result(status=data_pb2.OK, old_size=100, new_size=1500, index_units=UNITS)
    bench.submitted.pop().complete(result)
    assert call.response == {"ConsumedCapacity": expected}


@pytest.mark.parametrize("name", WRITES)
@pytest.mark.parametrize(
    ("collection_bytes", "bounds"),
    [(0, [0.0, 1.0]), ((1 << 30) - 1, [0.0, 1.0]), (1 << 30, [1.0, 2.0]), (5 << 30, [5.0, 6.0])],
)
def test_collection_metrics_give_the_size_range_in_gigabytes(
    bench: Any, name: str, collection_bytes: int, bounds: list[float]
) -> None:
    call = bench.dispatch(name, request(name, ReturnItemCollectionMetrics="SIZE"))
    assert sent(bench).flags & ~data_pb2.MEASURE == data_pb2.RETURN_COLLECTION_SIZE
    bench.submitted.pop().complete(data_pb2.Result(status=data_pb2.OK, collection_bytes=collection_bytes))
    assert call.response == {
        "ItemCollectionMetrics": {"ItemCollectionKey": {"pk": {"S": "a"}}, "SizeEstimateRangeGB": bounds}
    }


@pytest.mark.parametrize("name", WRITES)
def test_a_table_without_local_indexes_has_no_collection_metrics(bench: Any, name: str) -> None:
    call = bench.dispatch(name, request(name, TableName="global_only", ReturnItemCollectionMetrics="SIZE"))
    assert sent(bench).flags & ~data_pb2.MEASURE == 0
    bench.submitted.pop().complete(data_pb2.Result(status=data_pb2.OK))
    assert call.response == {}


# --- operations that another operation runs ---------------------------------------------------------------------------


def inner_call(target: str) -> Any:
    call = SimpleNamespace(
        body=b"{}", target=target.encode(), metric=3, region="us-east-1", client_write=None, catalog_confirmed=False
    )
    call.host, call.subject = "localhost", Subject()
    call.responses = []
    call.succeed = call.responses.append
    call.fail = lambda error: call.responses.append(error.code)
    return call


def test_put_item_does_not_mutate_the_request_passed_in_by_partiql(bench: Any) -> None:
    inner = inner_call("DynamoDB_20120810.ExecuteStatement")
    given = request("PutItem")
    bench.operations.run_native("PutItem", inner, given)
    bench.submitted.pop().complete(data_pb2.Result(status=data_pb2.OK))
    assert inner.responses == [b"{}"]
    assert given == request("PutItem"), "the caller's request must not be modified"


def test_partiql_read_of_a_missing_table_fails_after_one_catalog_lookup(bench: Any) -> None:
    inner = inner_call("DynamoDB_20120810.ExecuteStatement")
    bench.operations.run_native("GetItem", inner, request("GetItem", TableName="gone"))
    (read,) = bench.submitted
    assert read.kind == data_pb2.CATALOG_READ
    bench.submitted.clear()
    read.complete(data_pb2.Result(status=data_pb2.OK, item=bench.catalog.SerializeToString()))
    assert inner.responses == ["ResourceNotFoundException"]


def test_partiql_write_is_retried_if_a_node_reports_the_table_missing(bench: Any) -> None:
    inner = inner_call("DynamoDB_20120810.ExecuteStatement")
    bench.operations.run_native("PutItem", inner, request("PutItem"))
    bench.submitted.pop().complete(data_pb2.Result(status=data_pb2.TABLE_GONE))
    (read,) = bench.submitted
    bench.submitted.clear()
    read.complete(data_pb2.Result(status=data_pb2.OK, item=bench.catalog.SerializeToString()))
    assert sent(bench).kind == data_pb2.PUT


def test_invalid_put_item_issued_by_partiql_returns_a_validation_error(bench: Any) -> None:
    inner = inner_call("DynamoDB_20120810.ExecuteStatement")
    bench.operations.run_native("PutItem", inner, {"TableName": "things", "Item": {}})
    assert inner.responses == [VALIDATION]


TRANSLATED_EXPRESSION = "\x00AND\nEQ #a :a"
QUERIED = {"KeyConditionExpression": "pk = :a"}
TEXTS = [
    *[(name, "ConditionExpression", {}) for name in WRITES],
    ("UpdateItem", "UpdateExpression", {}),
    ("GetItem", "ProjectionExpression", {}),
    ("BatchGetItem", "ProjectionExpression", {}),
    ("Query", "KeyConditionExpression", {}),
    ("Query", "FilterExpression", QUERIED),
    ("Query", "ProjectionExpression", QUERIED),
    ("Scan", "FilterExpression", {}),
    ("Scan", "ProjectionExpression", {}),
]


@pytest.mark.parametrize(("name", "parameter", "members"), TEXTS, ids=[f"{text[0]} {text[1]}" for text in TEXTS])
@pytest.mark.parametrize("padding", [0, 5000], ids=["short", "long"])
def test_expression_syntax_reserved_for_internal_use_is_refused_from_clients(
    bench: Any, name: str, parameter: str, members: dict[str, Any], padding: int
) -> None:
    text = TRANSLATED_EXPRESSION + " " * padding
    parameters: dict[str, Any] = {parameter: text, "ExpressionAttributeNames": {"#a": "a"}, **members}
    if parameter != "ProjectionExpression" or members:
        parameters["ExpressionAttributeValues"] = {":a": {"S": "x"}}
    if name == "BatchGetItem":
        body: dict[str, Any] = {"RequestItems": {"things": {"Keys": [KEY], **parameters}}}
    else:
        body = (request(name) if name not in ("Query", "Scan") else {"TableName": "things"}) | parameters
    expected = (
        "Expression size has exceeded the maximum allowed size;"
        if padding
        else 'Syntax error; token: "\x00", near: "\x00AND"'
    )
    prefix = ONE_ERROR if name in WRITES else ""
    assert bench.dispatch(name, body).error == (VALIDATION, f"{prefix}Invalid {parameter}: {expected}")
    assert bench.submitted == []


def test_attribute_updates_with_15000_attributes_are_translated(bench: Any) -> None:
    updates = {f"a{number}": {"Action": "PUT", "Value": {"N": "1"}} for number in range(15_000)}
    bench.dispatch("UpdateItem", request("UpdateItem", AttributeUpdates=updates))
    texts = orjson.loads(sent(bench).expressions)
    update = parse_update(texts["update"], may_be_translated=True)
    assert len(apply_update(update, {**KEY}, Bindings(texts["names"], texts["values"])).item) == 15_002
