"""Query and Scan over partitions in memory: pages, indexes, selection, capacity, refusals."""

from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from property_tests import examples

from router.routing.pending import Failure
from wire import catalog_pb2, data_pb2

pytestmark = pytest.mark.unit

LOCAL = catalog_pb2.INDEX_LOCAL
GLOBAL = catalog_pb2.INDEX_GLOBAL
VALIDATION = "ValidationException"


def item(pk: str, sk: int, **attributes: Any) -> dict[str, Any]:
    return {"pk": {"S": pk}, "sk": {"N": str(sk)}, **attributes}


@pytest.fixture
def bench(store_bench: Any) -> Any:
    store_bench.add_table(
        "things",
        "pk S sk N",
        store_bench.index("by_at", LOCAL, "pk S / at N", included=["projected"]),
        store_bench.index("by_kind", GLOBAL, "kind S / at N", included=["projected"]),
        store_bench.index("by_all", GLOBAL, "kind S"),
        store_bench.index("backfilling", GLOBAL, "kind S", state=catalog_pb2.INDEX_BACKFILLING),
        store_bench.index("deleting", GLOBAL, "kind S", state=catalog_pb2.INDEX_DELETING),
    )
    store_bench.add_table("plain", "pk S")
    return store_bench


def pages(bench: Any, target: str, request: dict[str, Any]) -> list[dict[str, Any]]:
    found = []
    start = None
    while True:
        response = bench.call(target, request | ({"ExclusiveStartKey": start} if start else {})).response
        found.append(response)
        start = response.get("LastEvaluatedKey")
        if start is None:
            return found
        assert len(found) < 1000, "the pages never end"


def items_of(found: list[dict[str, Any]]) -> list[dict[str, Any]]:
    return [row for page in found for row in page["Items"]]


def by_pk(pk: str, more: str = "", **values: Any) -> dict[str, Any]:
    return {
        "TableName": "things",
        "KeyConditionExpression": "pk = :pk" + more,
        "ExpressionAttributeValues": {":pk": {"S": pk}, **{f":{name}": value for name, value in values.items()}},
    }


# --- Query ------------------------------------------------------------------------------------------------------------


def test_query_returns_one_item_collection_in_numeric_order(bench: Any) -> None:
    for sk in (10, 9, -1, 100):
        bench.store("things", item("a", sk))
        bench.store("things", item("ab", sk))
    call = bench.call("Query", by_pk("a"))
    assert call.response == {"Count": 4, "ScannedCount": 4, "Items": [item("a", sk) for sk in (-1, 9, 10, 100)]}
    assert len(bench.served) == 1
    assert bench.served[0].kind == data_pb2.RANGE_EVENTUAL
    assert call.raw.startswith(b'{"Count":4,"Items":[')


@pytest.mark.parametrize(("account", "is_ours"), [("000000000000", True), ("999999999999", False)])
@pytest.mark.parametrize("target", ["Query", "Scan", "GetItem"])
def test_table_arn_of_another_account_is_denied(bench: Any, target: str, account: str, is_ours: bool) -> None:
    bench.store("things", item("a", 1))
    rest = {"Query": by_pk("a"), "Scan": {}, "GetItem": {"Key": item("a", 1)}}[target]
    arn = f"arn:aws:dynamodb:us-east-1:{account}:table/things"
    call = bench.call(target, {**rest, "TableName": arn})
    if is_ours:
        assert call.response.get("Item", call.response.get("Items"))
    else:
        assert call.error == (
            "AccessDeniedException",
            f"User: arn:aws:iam::000000000000:root is not authorized to perform: dynamodb:{target} on resource: {arn} "
            f"because no resource-based policy allows the dynamodb:{target} action. "
            "Trizone has only one account: use 000000000000 in ARNs, or create the cluster with --account-id",
        )


@pytest.mark.parametrize("target", ["Query", "Scan"])
def test_query_and_scan_accept_the_maximum_limit_parameter(bench: Any, target: str) -> None:
    bench.store("things", item("a", 1))
    request = by_pk("a") if target == "Query" else {"TableName": "things"}
    assert bench.call(target, {**request, "Limit": 2**31 - 1}).response["Count"] == 1


def test_a_consistent_query_is_a_strong_read(bench: Any) -> None:
    bench.call("Query", {**by_pk("a"), "ConsistentRead": True})
    assert bench.served[0].kind == data_pb2.RANGE_STRONG


@pytest.mark.parametrize(
    ("more", "values", "expected"),
    [
        ("", {}, [1, 2, 3, 4, 5]),
        (" AND sk = :x", {"x": {"N": "3.0"}}, [3]),
        (" AND sk < :x", {"x": {"N": "3"}}, [1, 2]),
        (" AND sk <= :x", {"x": {"N": "3"}}, [1, 2, 3]),
        (" AND sk > :x", {"x": {"N": "3"}}, [4, 5]),
        (" AND sk >= :x", {"x": {"N": "3"}}, [3, 4, 5]),
        (" AND sk BETWEEN :x AND :y", {"x": {"N": "2"}, "y": {"N": "4"}}, [2, 3, 4]),
        (" AND sk < :x", {"x": {"N": "-3"}}, []),
    ],
)
@pytest.mark.parametrize("backward", [False, True])
@pytest.mark.parametrize("limit", [None, 2])
def test_sort_key_conditions_select_items_in_both_directions_across_pages(
    bench: Any, more: str, values: dict[str, Any], expected: list[int], backward: bool, limit: int | None
) -> None:
    for sk in range(1, 6):
        bench.store("things", item("a", sk))
    request = {**by_pk("a", more, **values), "ScanIndexForward": not backward}
    if limit:
        request["Limit"] = limit
    found = items_of(pages(bench, "Query", request))
    assert found == [item("a", sk) for sk in (reversed(expected) if backward else expected)]


@pytest.mark.parametrize(
    "members",
    [
        pytest.param(
            {
                "KeyConditionExpression": "pk = :pk AND sk > :two",
                "FilterExpression": "#v = :one",
                "ProjectionExpression": "sk",
                "ExpressionAttributeNames": {"#v": "v"},
                "ExpressionAttributeValues": {":pk": {"S": "a"}, ":two": {"N": "2"}, ":one": {"N": "1"}},
            },
            id="expressions",
        ),
        pytest.param(
            {
                "KeyConditions": {
                    "pk": {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": "a"}]},
                    "sk": {"ComparisonOperator": "GT", "AttributeValueList": [{"N": "2"}]},
                },
                "QueryFilter": {"v": {"ComparisonOperator": "EQ", "AttributeValueList": [{"N": "1"}]}},
                "AttributesToGet": ["sk"],
            },
            id="legacy",
        ),
        pytest.param(
            {
                "KeyConditions": {
                    "pk": {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": "a"}]},
                    "sk": {"ComparisonOperator": "GT", "AttributeValueList": [{"N": "2"}]},
                },
                "FilterExpression": "v = :one",
                "ProjectionExpression": "sk",
                "ExpressionAttributeValues": {":one": {"N": "1"}},
            },
            id="legacy keys with expressions",
        ),
    ],
)
def test_legacy_and_expression_parameters_filter_and_project_alike(bench: Any, members: dict[str, Any]) -> None:
    for sk in range(6):
        bench.store("things", item("a", sk, v={"N": str(sk % 2)}))
    response = bench.call("Query", {"TableName": "things", **members}).response
    assert response == {"Count": 2, "ScannedCount": 3, "Items": [{"sk": {"N": "3"}}, {"sk": {"N": "5"}}]}


def store_indexed_items(bench: Any) -> None:
    for sk in range(4):
        attributes = {"kind": {"S": "k"}, "at": {"N": str(-sk)}, "projected": {"S": "h"}, "unprojected": {"S": "l"}}
        bench.store("things", item("a", sk, **attributes))
    bench.store("things", item("a", 9, unprojected={"S": "in no index"}))
    bench.store("things", item("b", 1, kind={"S": "k"}, at={"N": "-1"}))


def test_local_index_returns_projected_attributes_in_index_order(bench: Any) -> None:
    store_indexed_items(bench)
    found = pages(bench, "Query", {**by_pk("a"), "IndexName": "by_at", "Limit": 2})
    assert [row["sk"]["N"] for row in items_of(found)] == ["3", "2", "1", "0"]
    assert items_of(found)[0] == item("a", 3, at={"N": "-3"}, projected={"S": "h"})
    assert found[0]["LastEvaluatedKey"] == item("a", 2, at={"N": "-2"})


@pytest.mark.parametrize(
    "members",
    [{"Select": "ALL_ATTRIBUTES"}, {"ProjectionExpression": "pk, unprojected"}],
)
def test_local_index_fetches_unprojected_attributes_from_the_table(bench: Any, members: dict[str, Any]) -> None:
    store_indexed_items(bench)
    request = {**by_pk("a"), "IndexName": "by_at", "ReturnConsumedCapacity": "INDEXES", **members}
    response = bench.call("Query", request).response
    assert all(row["unprojected"] == {"S": "l"} for row in response["Items"])
    assert response["ConsumedCapacity"] == {
        "TableName": "things",
        "CapacityUnits": 2.5,
        "Table": {"CapacityUnits": 2.0},
        "LocalSecondaryIndexes": {"by_at": {"CapacityUnits": 0.5}},
    }


def test_global_index_query_reads_only_index_entries(bench: Any) -> None:
    store_indexed_items(bench)
    request = {
        "TableName": "things",
        "IndexName": "by_kind",
        "KeyConditionExpression": "kind = :k AND #at BETWEEN :low AND :high",
        "ExpressionAttributeNames": {"#at": "at"},
        "ExpressionAttributeValues": {":k": {"S": "k"}, ":low": {"N": "-2"}, ":high": {"N": "0"}},
        "Limit": 1,
        "ReturnConsumedCapacity": "INDEXES",
    }
    found = pages(bench, "Query", request)
    assert [(row["pk"]["S"], row["sk"]["N"]) for row in items_of(found)] == [
        ("a", "2"),
        ("a", "1"),
        ("b", "1"),
        ("a", "0"),
    ]
    assert found[0]["LastEvaluatedKey"] == item("a", 2, kind={"S": "k"}, at={"N": "-2"})
    assert found[0]["ConsumedCapacity"] == {
        "TableName": "things",
        "CapacityUnits": 0.5,
        "Table": {"CapacityUnits": 0.0},
        "GlobalSecondaryIndexes": {"by_kind": {"CapacityUnits": 0.5}},
    }
    assert {operation.table_id for operation in bench.served} == {102}


ONE_ERROR = "1 validation error detected: "
MIXED = "Can not use both expression and non-expression parameters in the same request: "


@pytest.mark.parametrize(
    ("members", "text"),
    [
        (
            {"KeyConditionExpression": None},
            "ExpressionAttributeValues can only be specified when using expressions",
        ),
        (
            {"KeyConditionExpression": None, "ExpressionAttributeValues": None},
            "Either the KeyConditions or KeyConditionExpression parameter must be specified in the request.",
        ),
        (
            {"AttributesToGet": ["a"]},
            MIXED + "Non-expression parameters: {AttributesToGet} Expression parameters: {KeyConditionExpression}",
        ),
        (
            {"KeyConditions": {}},
            MIXED + "Non-expression parameters: {KeyConditions} Expression parameters: {KeyConditionExpression}",
        ),
        ({"IndexName": "nothing"}, "The table does not have the specified index: nothing"),
        ({"IndexName": "deleting"}, "The table does not have the specified index: deleting"),
        ({"IndexName": "backfilling"}, "Cannot read from backfilling global secondary index: backfilling"),
        (
            {"IndexName": "by_kind", "ConsistentRead": True},
            "Consistent reads are not supported on global secondary indexes",
        ),
        ({"IndexName": "by_kind"}, "Query condition missed key schema element: kind"),
        ({"ExclusiveStartKey": {"pk": {"S": "a"}}}, "The provided starting key is invalid"),
        (
            {"ExclusiveStartKey": item("b", 2)},
            "The provided starting key is outside query boundaries based on provided conditions",
        ),
        (
            {"FilterExpression": "pk = :pk"},
            "Filter Expression can only contain non-primary key attributes: Primary key attribute: pk",
        ),
        (
            {
                "IndexName": "by_kind",
                "KeyConditionExpression": "kind = :pk",
                "Select": "ALL_ATTRIBUTES",
            },
            "One or more parameter values were invalid: Select type ALL_ATTRIBUTES is not supported for global "
            "secondary index by_kind because its projection type is not ALL",
        ),
        (
            {"IndexName": "by_kind", "KeyConditionExpression": "kind = :pk", "ProjectionExpression": "unprojected"},
            "One or more parameter values were invalid: Global secondary index by_kind does not project [unprojected]",
        ),
        (
            {"ProjectionExpression": "pk.a"},
            "Key attributes must be scalars; list random access '[]' and map lookup '.' are not allowed: Key: pk",
        ),
    ],
)
def test_invalid_query_is_refused_before_any_read(bench: Any, members: dict[str, Any], text: str) -> None:
    request = {name: value for name, value in {**by_pk("a"), **members}.items() if value is not None}
    assert bench.call("Query", request).error == (VALIDATION, text)
    assert [operation for operation in bench.served if operation.kind != data_pb2.CATALOG_READ] == []


def test_expressions_are_validated_before_the_table_is_looked_up(bench: Any) -> None:
    assert bench.call("Query", {**by_pk("a"), "TableName": "gone"}).error.code == "ResourceNotFoundException"
    faulty = {**by_pk("a"), "TableName": "gone", "FilterExpression": "a = :missing"}
    assert bench.call("Query", faulty).error.code == VALIDATION


@pytest.mark.parametrize("values", [{":v": "a"}, {":v": {"S": 1}}])
def test_wrong_json_type_is_reported_before_other_errors(bench: Any, values: dict[str, Any]) -> None:
    request = {"TableName": "things", "ExpressionAttributeValues": values}
    assert bench.call("Query", request).error.code == "SerializationException"


def test_query_refreshes_the_catalog_to_use_an_index_that_just_became_active(bench: Any) -> None:
    table = bench.catalog.tables[0]
    table.indexes[3].state = catalog_pb2.INDEX_ACTIVE
    table.revision += 1
    bench.catalog.version += 1
    request = {**by_pk("a"), "KeyConditionExpression": "kind = :pk", "IndexName": "backfilling"}
    assert bench.call("Query", request).response == {"Count": 0, "ScannedCount": 0, "Items": []}


# --- Scan -------------------------------------------------------------------------------------------------------------


def store_items(bench: Any, count: int) -> list[dict[str, Any]]:
    stored = [{"pk": {"S": f"p{number}"}} for number in range(count)]
    for row in stored:
        bench.store("plain", row)
    return stored


def names(found: list[dict[str, Any]]) -> list[str]:
    return [row["pk"]["S"] for row in found]


@settings(max_examples=examples(60), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(total=st.integers(1, 12), limit=st.integers(1, 9), count=st.integers(0, 30))
def test_segments_cover_a_table_without_gap_or_overlap(bench: Any, total: int, limit: int, count: int) -> None:
    bench.clear()
    stored = store_items(bench, count)
    found: list[str] = []
    for segment in range(total):
        request = {"TableName": "plain", "Segment": segment, "TotalSegments": total, "Limit": limit}
        found += names(items_of(pages(bench, "Scan", request)))
    assert sorted(found) == sorted(names(stored))


def test_a_scan_with_a_limit_reads_no_more_partitions_than_it_needs(bench: Any) -> None:
    store_items(bench, 600)
    bench.call("Scan", {"TableName": "plain", "Limit": 5})
    assert len(bench.served) == 1


def test_scan_of_a_small_table_returns_one_page(bench: Any) -> None:
    store_items(bench, 30)
    response = bench.call("Scan", {"TableName": "plain", "ReturnConsumedCapacity": "TOTAL"}).response
    assert (response["Count"], response["ScannedCount"]) == (30, 30)
    assert "LastEvaluatedKey" not in response
    assert response["ConsumedCapacity"] == {"TableName": "plain", "CapacityUnits": 0.5}
    assert sorted(operation.partition for operation in bench.served) == [1, 2, 3, 4, 5, 6]


@pytest.mark.parametrize(
    "members",
    [
        {"FilterExpression": "begins_with(pk, :p)", "ExpressionAttributeValues": {":p": {"S": "p1"}}},
        {"ScanFilter": {"pk": {"ComparisonOperator": "BEGINS_WITH", "AttributeValueList": [{"S": "p1"}]}}},
    ],
)
def test_scan_filter_may_use_a_key_attribute(bench: Any, members: dict[str, Any]) -> None:
    store_items(bench, 20)
    response = bench.call("Scan", {"TableName": "plain", **members}).response
    assert sorted(names(response["Items"])) == sorted(["p1", *(f"p{number}" for number in range(10, 20))])
    assert (response["Count"], response["ScannedCount"]) == (11, 20)


@pytest.mark.parametrize("index", ["by_at", "by_kind", "by_all"])
@pytest.mark.parametrize("limit", [None, 2])
def test_an_index_is_scanned_over_all_partitions(bench: Any, index: str, limit: int | None) -> None:
    for number in range(30):
        bench.store(
            "things",
            item(f"p{number}", 1, kind={"S": f"k{number % 7}"}, at={"N": str(number)}),
        )
    bench.store("things", item("outside", 1))
    request = {"TableName": "things", "IndexName": index} | ({"Limit": limit} if limit else {})
    found = items_of(pages(bench, "Scan", request))
    assert sorted(names(found)) == sorted(f"p{number}" for number in range(30))


@pytest.mark.parametrize("failure", [Failure.NOT_DONE, Failure.OVERLOADED])
def test_scan_returns_a_single_error_when_several_partitions_are_unavailable(bench: Any, failure: Failure) -> None:
    store_items(bench, 30)
    bench.failures = {3: failure, 5: failure}
    assert bench.call("Scan", {"TableName": "plain"}).error.code == "ServiceUnavailable"


def test_scan_of_a_dropped_table_is_not_found(bench: Any) -> None:
    for partition in bench.partitions.values():
        partition.dropped_tables.add(bench.copy.tables.find("us-east-1", "plain").table_id)
    call = bench.call("Scan", {"TableName": "plain"})
    assert call.error == ("ResourceNotFoundException", "Requested resource not found")


@pytest.mark.parametrize(
    ("members", "text"),
    [
        (
            {"AttributesToGet": ["a", "a"]},
            "One or more parameter values were invalid: Duplicate value in attribute name: a",
        ),
        (
            {"ScanFilter": {}, "FilterExpression": "attribute_exists(a)"},
            MIXED + "Non-expression parameters: {ScanFilter} Expression parameters: {FilterExpression}",
        ),
        (
            {"FilterExpression": "pk.a = :a", "ExpressionAttributeValues": {":a": {"S": "a"}}},
            "Key attributes must be scalars; list random access '[]' and map lookup '.' are not allowed: Key: pk",
        ),
    ],
)
def test_invalid_scan_is_refused(bench: Any, members: dict[str, Any], text: str) -> None:
    assert bench.call("Scan", {"TableName": "plain", **members}).error == (VALIDATION, text)
