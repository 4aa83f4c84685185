"""Vector indexes: what they contain, how they score it, which writes they refuse, and what writes cost.

Sources: the developer guide (vector search), and responses of the service that Dynoxide and ExtendDB recorded.
"""

from typing import Any

import pytest
from conformance_support import VALIDATION, Tables, assert_eventually, item, unwrap, values
from refusals import refusal
from table_builder import wait_active
from vector_requests import numbers, vector_index

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

INDEXES = [
    vector_index("by-tenant", hashed="tenant", filters=["stars"], Projection={"ProjectionType": "KEYS_ONLY"}),
    vector_index("dot", "DOT_PRODUCT"),
    vector_index("euclid", "EUCLIDEAN", Projection={"ProjectionType": "INCLUDE", "NonKeyAttributes": ["title"]}),
]
ITEMS = [
    item(pk="a", v=[3, 0], tenant="t", stars=5, title="A", extra="x"),
    item(pk="b", v=[0, 4], tenant="t"),
    item(pk="c", v=[-1, 0], tenant="t", stars=5),
    item(pk="no tenant", v=[2, 0]),
    item(pk="other tenant", v=[1, 0], tenant="u", stars=5),
    item(pk="no vector", tenant="t"),
]
TENANT = {"SearchConditionExpression": "tenant = :t", "ExpressionAttributeValues": values(t="t")}


def search(client: Any, table: str, index: str, **members: Any) -> list[Any]:
    request = {"TableName": table, "IndexName": index, "SearchVector": numbers(3, 0), "TopK": 10}
    return client.search_vectors(**request | members)["SearchResults"]


def scores(client: Any, table: str, index: str, **members: Any) -> list[tuple[str, float]]:
    return [(unwrap(hit["Item"], "pk"), hit["Score"]) for hit in search(client, table, index, **members)]


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    name = tables.create("pk", *ITEMS, VectorIndexes=INDEXES, attributes="tenant, stars N")
    searches = (("by-tenant", TENANT), ("dot", {}), ("euclid", {}))
    assert_eventually(
        lambda: [len(search(tables.client, name, index, **members)) for index, members in searches], [3, 5, 5]
    )
    return name


def test_search_returns_the_best_scores_first(client: Any, table: str) -> None:
    assert scores(client, table, "by-tenant", **TENANT) == [("a", 0), ("b", 1), ("c", 2)]
    assert scores(client, table, "dot") == [("a", 9), ("no tenant", 6), ("other tenant", 3), ("b", 0), ("c", -3)]
    assert scores(client, table, "euclid", TopK=4) == [("a", 0), ("no tenant", 1), ("other tenant", 2), ("c", 4)]


def test_filter_applies_before_the_top_k_are_chosen(client: Any, table: str) -> None:
    condition = {
        "SearchConditionExpression": "tenant = :t AND #s = :s",
        "ExpressionAttributeNames": {"#s": "stars"},
        "ExpressionAttributeValues": {":t": {"S": "t"}, ":s": {"N": "5.0"}},
    }
    assert scores(client, table, "by-tenant", TopK=2, **condition) == [("a", 0), ("c", 2)]


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ("stars >= :s", "ac"),
        ("stars < :s", ""),
        ("stars BETWEEN :s AND :s", "ac"),
        ("stars IN (:s)", "ac"),
        ("stars <> :s", "b"),
        ("NOT stars = :s", "b"),
        ("(stars > :s OR attribute_not_exists(stars))", "b"),
    ],
)
def test_vector_search_returns_only_items_that_match_the_search_condition(
    client: Any, table: str, condition: str, expected: str
) -> None:
    members = {
        "SearchConditionExpression": f"tenant = :t AND {condition}",
        # This number rounds to the double 5.
        "ExpressionAttributeValues": {":t": {"S": "t"}, ":s": {"N": "5.00000000000000000001"}},
    }
    assert [key for key, _ in scores(client, table, "by-tenant", **members)] == list(expected)


def test_the_vector_is_returned_only_on_request(client: Any, table: str) -> None:
    def best(index: str, **members: Any) -> dict[str, Any]:
        return search(client, table, index, **members)[0]["Item"]

    assert best("dot") == item(pk="a", tenant="t", stars=5, title="A", extra="x")
    assert best("euclid") == item(pk="a", title="A")
    assert best("by-tenant", **TENANT) == item(pk="a", tenant="t", stars=5)
    assert best("euclid", ProjectionExpression="v, extra") == {"v": {"L": numbers("3.0", "0.0")}}


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("v", {"L": numbers(1)}, "Invalid size for parameter v, Expected: 2, Actual: 1"),
        ("v", {"NS": ["1", "2"]}, "Invalid type for parameter v, Expected: 32-bit floating point number list"),
        ("v", {"L": [{"N": "1"}, {"S": "2"}]}, "Invalid type for parameter v[1], Expected: 32-bit floating point"),
        ("v", {"L": numbers(1, "3.4028236E38")}, "is outside valid range [-3.4028235E38, 3.4028235E38]"),
        ("tenant", {"N": "1"}, "Attribute 'tenant' type mismatch. Expected: S, Actual: N. IndexName: by-tenant"),
        ("tenant", {"S": ""}, "cannot contain an empty string value"),
        ("stars", {"S": "5"}, "Attribute 'stars' type mismatch. Expected: N, Actual: S. IndexName: by-tenant"),
    ],
)
def test_write_with_an_invalid_vector_or_search_attribute_is_refused(
    client: Any, table: str, name: str, value: Any, reason: str
) -> None:
    key, bad = item(pk="new"), item(pk="bad") | {name: value}
    update = {"UpdateExpression": f"SET {name} = :v", "ExpressionAttributeValues": {":v": value}}
    for error in (
        refusal(client.put_item, TableName=table, Item=bad),
        refusal(client.update_item, TableName=table, Key=key, **update),
        refusal(client.batch_write_item, RequestItems={table: [{"PutRequest": {"Item": row}} for row in (key, bad)]}),
    ):
        assert reason in error.validation_message
    refusal(client.transact_write_items, TransactItems=[{"Update": {"TableName": table, "Key": key, **update}}])
    assert "Item" not in client.get_item(TableName=table, Key=key, ConsistentRead=True)


def test_vector_index_backfill_skips_items_with_invalid_vectors(client: Any, tables: Tables) -> None:
    short = item(pk="short", v=[1])
    table = tables.create("pk", item(pk="a", v=[1, 0]), short, item(pk="text", v=[1, "2"]))
    client.update_table(TableName=table, VectorIndexUpdates=[{"Create": vector_index("dot", "DOT_PRODUCT")}])
    wait_active(client, table)
    assert scores(client, table, "dot") == [("a", 3)]
    assert refusal(client.put_item, TableName=table, Item=short).code == VALIDATION
    for expression in ("SET extra = :two", "SET v[1] = :two"):
        update = {"UpdateExpression": expression, "ExpressionAttributeValues": values(two=2)}
        client.update_item(TableName=table, Key=item(pk="text"), **update)
    client.transact_write_items(TransactItems=[{"Put": {"TableName": table, "Item": item(pk="short", v=[2, 0])}}])
    client.delete_item(TableName=table, Key=item(pk="a"))
    assert_eventually(lambda: scores(client, table, "dot"), [("short", 6), ("text", 3)])


def test_vector_index_write_is_charged_four_bytes_per_dimension(client: Any, tables: Tables) -> None:
    indexes = [vector_index("wide", hashed="t", Dimensions=400)]
    table = tables.create("pk", VectorIndexes=indexes, attributes="t")

    def cost(element: str, tenant: str = "t", mode: str = "INDEXES") -> tuple[float, Any]:
        written = item(pk="a", t=tenant) | {"v": {"L": numbers(*[element] * 400)}}
        consumed = client.put_item(TableName=table, Item=written, ReturnConsumedCapacity=mode)["ConsumedCapacity"]
        return consumed["CapacityUnits"], consumed.get("VectorIndexes")

    assert cost("0.12345678901234") == (2, {"wide": {"VectorWriteRequestBytes": 1606}})
    assert cost("0.12345678901235") == (2, None)
    assert cost("0.12345678901235", "u") == (2, {"wide": {"VectorWriteRequestBytes": 3212}})
    assert cost("0.22345678901235", mode="TOTAL") == (2, None)
    unchanged = {"Key": item(pk="a"), "UpdateExpression": "REMOVE absent", "ReturnConsumedCapacity": "TOTAL"}
    assert client.update_item(TableName=table, **unchanged)["ConsumedCapacity"]["CapacityUnits"] == 2
    check = {"ConditionCheck": {"TableName": table, "Key": item(pk="a"), "ConditionExpression": "attribute_exists(v)"}}
    response = client.transact_write_items(TransactItems=[check], ReturnConsumedCapacity="TOTAL")
    assert response["ConsumedCapacity"][0]["CapacityUnits"] == 4
