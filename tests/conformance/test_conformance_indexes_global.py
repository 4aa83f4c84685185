"""Global secondary indexes: contents, propagation of writes, multi-attribute keys and invalid key values.

Sources: developer guide (global secondary indexes), the API reference, recorded responses of the service.
"""

from typing import Any

import pytest
from conformance_support import (
    INVALID,
    VALIDATION,
    Tables,
    all_items,
    assert_eventually,
    item,
    multi_attribute_index,
    projected,
    unwrap,
    values,
)
from refusals import refusal
from table_builder import GlobalIndex

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

INDEXES = [
    GlobalIndex("all", "team, score N"),
    GlobalIndex("keys", "team", "KEYS_ONLY"),
    GlobalIndex("some", "num N, bin B", ["extra"]),
    GlobalIndex("turned", "sk N, pk", "KEYS_ONLY"),
]
A1 = item(pk="a", sk=1, team="red", score=10, num=7, bin=b"\x01", extra="x", oth="o")
A2 = item(pk="a", sk=2, team="red", score=-3, oth="o")
B1 = item(pk="b", sk=1, team="red", score=5, num=7, bin=b"\x00", oth="o")
B2 = item(pk="b", sk=2, team="blue", score=5)
NO_SCORE = item(pk="c", sk=1, team="red", oth="o")
NO_TEAM = item(pk="c", sk=2, score=1)
ITEMS = [A1, A2, B1, B2, NO_SCORE, NO_TEAM]


def read(client: Any, table: str, index: str, condition: str, **placeholders: Any) -> list[Any]:
    request = {"KeyConditionExpression": condition, "ExpressionAttributeValues": values(**placeholders)}
    return all_items(client.query, TableName=table, IndexName=index, **request)


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    """A table whose indexes have caught up."""
    name = tables.create("pk, sk N", *ITEMS, indexes=INDEXES)
    for index, count in (("all", 4), ("keys", 5), ("some", 2), ("turned", 6)):
        assert_eventually(
            lambda index=index: len(all_items(tables.client.scan, TableName=name, IndexName=index)), count
        )
    return name


def test_global_index_is_sparse_and_ordered_by_its_sort_key(client: Any, table: str) -> None:
    assert read(client, table, "all", "team = :t", t="red") == [A2, B1, A1]
    assert read(client, table, "all", "team = :t", t="blue") == [B2]
    assert read(client, table, "all", "team = :t", t="green") == []


def test_global_index_without_a_sort_key_allows_duplicate_keys(client: Any, table: str) -> None:
    found = read(client, table, "keys", "team = :t", t="red")
    expected = [projected(row, "pk", "sk", "team") for row in (A1, A2, B1, NO_SCORE)]
    assert sorted(found, key=lambda row: unwrap(row, "pk", "sk")) == expected


@pytest.mark.parametrize(
    ("index", "condition", "placeholders", "expected"),
    [
        pytest.param("all", "team = :t AND score > :s", {"t": "red", "s": -3}, [B1, A1], id="number, >"),
        pytest.param("all", "team = :t AND score BETWEEN :s AND :s", {"t": "red", "s": 5}, [B1], id="number, BETWEEN"),
        pytest.param(
            "some",
            "num = :n",
            {"n": 7},
            [projected(row, "pk", "sk", "num", "bin", "extra") for row in (B1, A1)],
            id="INCLUDE returns keys and included attributes",
        ),
        pytest.param(
            "some",
            "num = :n AND begins_with(bin, :b)",
            {"n": 7, "b": b"\x01"},
            [projected(A1, "pk", "sk", "num", "bin", "extra")],
            id="binary, begins_with",
        ),
        pytest.param(
            "turned",
            "sk = :s",
            {"s": 1},
            [projected(row, "pk", "sk") for row in (A1, B1, NO_SCORE)],
            id="the table's keys in the other order",
        ),
    ],
)
def test_key_condition_selects_global_index_entries(
    client: Any, table: str, index: str, condition: str, placeholders: dict[str, Any], expected: list[Any]
) -> None:
    assert read(client, table, index, condition, **placeholders) == expected


def test_global_index_query_can_filter_on_a_table_key(client: Any, table: str) -> None:
    response = client.query(
        TableName=table,
        IndexName="all",
        KeyConditionExpression="team = :t",
        FilterExpression="pk = :p",
        ExpressionAttributeValues=values(t="red", p="a"),
    )
    # The table's key attributes are not keys of this index, so a filter may use them.
    assert (response["Items"], response["ScannedCount"]) == ([A2, A1], 3)


def test_global_index_eventually_reflects_every_kind_of_write(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk, sk N", indexes=[GlobalIndex("all", "team, score N")])
    key = item(pk="a", sk=1)

    def entries() -> list[Any]:
        found = all_items(client.scan, TableName=table, IndexName="all")
        return sorted(unwrap(row, "team", "score", "v") for row in found)

    client.put_item(TableName=table, Item=key | item(team="red", score=1))
    assert_eventually(entries, [("red", "1", None)])
    client.update_item(
        TableName=table, Key=key, UpdateExpression="SET v = :v", ExpressionAttributeValues=values(v="new")
    )
    assert_eventually(entries, [("red", "1", "new")])
    client.update_item(
        TableName=table, Key=key, UpdateExpression="SET team = :t", ExpressionAttributeValues=values(t="blue")
    )
    assert_eventually(entries, [("blue", "1", "new")])
    client.update_item(TableName=table, Key=key, UpdateExpression="REMOVE score")
    assert_eventually(entries, [])
    client.batch_write_item(RequestItems={table: [{"PutRequest": {"Item": key | item(team="red", score=9)}}]})
    assert_eventually(entries, [("red", "9", None)])
    client.delete_item(TableName=table, Key=key)
    assert_eventually(entries, [])


def test_global_index_converges_to_the_last_of_many_rapid_writes(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk", indexes=[GlobalIndex("all", "team, score N")])
    for number in range(60):
        moved = item(pk=f"k{number % 3}", team=f"t{number % 4}", score=number)
        client.put_item(TableName=table, Item=moved)
    assert_eventually(
        lambda: sorted(
            unwrap(row, "pk", "team", "score") for row in all_items(client.scan, TableName=table, IndexName="all")
        ),
        [("k0", "t1", "57"), ("k1", "t2", "58"), ("k2", "t3", "59")],
    )


# --- multi-attribute keys ---------------------------------------------------------------------------------------------

MULTI_KEY_INDEX = multi_attribute_index("multiple", partition_key="h1, h2 N", sort_key="r1, r2 N, r3 B")
MULTI_KEY_ITEMS = [
    item(pk="1", h1="x", h2=1, r1="a", r2=2, r3=b"\x01"),
    item(pk="2", h1="x", h2=1, r1="a", r2=10, r3=b"\x01"),
    item(pk="3", h1="x", h2=1, r1="a", r2=10, r3=b"\x02"),
    item(pk="4", h1="x", h2=1, r1="b", r2=-1, r3=b"\x00"),
    item(pk="5", h1="x", h2=2, r1="a", r2=2, r3=b"\x01"),
    item(pk="6", h1="x", h2=1, r1="c", r3=b"\x01"),
]


@pytest.fixture(scope="module")
def multi_key_table(tables: Tables) -> str:
    name = tables.create("pk", *MULTI_KEY_ITEMS, indexes=[MULTI_KEY_INDEX])
    assert_eventually(lambda: len(all_items(tables.client.scan, TableName=name, IndexName="multiple")), 5)
    return name


@pytest.mark.parametrize(
    ("condition", "placeholders", "expected"),
    [
        pytest.param("h1 = :h AND h2 = :n", {}, "1234", id="all hash attributes"),
        pytest.param("h1 = :h AND h2 = :n AND r1 = :r", {"r": "a"}, "123", id="the first range attribute"),
        pytest.param("h1 = :h AND h2 = :n AND r1 > :r", {"r": "a"}, "4", id="a range of the first"),
        pytest.param("h1 = :h AND h2 = :n AND r1 = :r AND r2 = :s", {"r": "a", "s": 10}, "23", id="the first two"),
        pytest.param(
            "h1 = :h AND h2 = :n AND r1 = :r AND r2 < :s", {"r": "a", "s": 10}, "1", id="a range of the second"
        ),
        pytest.param(
            "h1 = :h AND h2 = :n AND r1 = :r AND r2 = :s AND r3 >= :b",
            {"r": "a", "s": 10, "b": b"\x02"},
            "3",
            id="a range of the last",
        ),
        pytest.param("r1 = :r AND h2 = :n AND h1 = :h", {"r": "b"}, "4", id="in any order"),
    ],
)
def test_key_condition_selects_by_a_multi_attribute_key(
    client: Any, multi_key_table: str, condition: str, placeholders: dict[str, Any], expected: str
) -> None:
    found = read(client, multi_key_table, "multiple", condition, h="x", n=1, **placeholders)
    assert "".join(unwrap(row, "pk") for row in found) == expected


@pytest.mark.parametrize(
    ("condition", "placeholders", "message"),
    [
        pytest.param(
            "h1 = :h AND h2 = :n AND r2 = :s",
            {"s": 2},
            "RANGE key attributes r1 must have equality conditions specified in the query because a condition is "
            "present on key attribute r2",
            id="first sort key attribute skipped",
        ),
        pytest.param(
            "h1 = :h AND h2 = :n AND r1 > :r AND r2 = :s",
            {"r": "a", "s": 2},
            "RANGE key attributes r1 must have equality conditions specified in the query because a condition is "
            "present on key attribute r2",
            id="range on an earlier attribute",
        ),
    ],
)
def test_key_condition_needs_equality_on_all_earlier_sort_key_attributes(
    client: Any, multi_key_table: str, condition: str, placeholders: dict[str, Any], message: str
) -> None:
    error = refusal(
        client.query,
        TableName=multi_key_table,
        IndexName="multiple",
        KeyConditionExpression=condition,
        ExpressionAttributeValues=values(h="x", n=1, **placeholders),
    )
    assert message in error.validation_message


def test_key_condition_needs_all_partition_key_attributes(client: Any, multi_key_table: str) -> None:
    request = {"KeyConditionExpression": "h1 = :h", "ExpressionAttributeValues": values(h="x")}
    assert refusal(client.query, TableName=multi_key_table, IndexName="multiple", **request) == (
        VALIDATION,
        "HASH key attributes h2 must have equality conditions specified in the query",
    )


def test_query_paginates_over_a_multi_attribute_key(client: Any, multi_key_table: str) -> None:
    request = {
        "IndexName": "multiple",
        "KeyConditionExpression": "h1 = :h AND h2 = :n",
        "ExpressionAttributeValues": values(h="x", n=1),
        "Limit": 1,
    }
    first = client.query(TableName=multi_key_table, **request)
    assert first["LastEvaluatedKey"].keys() == {"pk", "h1", "h2", "r1", "r2", "r3"}
    assert "".join(unwrap(row, "pk") for row in all_items(client.query, TableName=multi_key_table, **request)) == "1234"


# --- refusals ---------------------------------------------------------------------------------------------------------

QUERY_REFUSALS = [
    pytest.param(
        {"IndexName": "keys", "Select": "ALL_ATTRIBUTES"},
        INVALID + "Select type ALL_ATTRIBUTES is not supported for global secondary index keys because its projection "
        "type is not ALL",
        id="all attributes of a KEYS_ONLY index",
    ),
    pytest.param(
        {"IndexName": "keys", "ProjectionExpression": "oth"},
        INVALID + "Global secondary index keys does not project [oth]",
        id="attribute that is not projected",
    ),
    pytest.param(
        {"IndexName": "keys", "ConsistentRead": True},
        "Consistent reads are not supported on global secondary indexes",
        id="strong read",
    ),
    pytest.param(
        {"IndexName": "all", "ExclusiveStartKey": item(team="red", score=1)},
        "The provided starting key is invalid",
        id="start key without the table's keys",
    ),
]


@pytest.mark.parametrize(("members", "message"), QUERY_REFUSALS)
def test_invalid_global_index_query_is_refused(client: Any, table: str, members: dict[str, Any], message: str) -> None:
    request = {"KeyConditionExpression": "team = :t", "ExpressionAttributeValues": values(t="red")}
    assert refusal(client.query, TableName=table, **request, **members) == (VALIDATION, message)


EMPTY = (
    "One or more parameter values are not valid. A value specified for a secondary index key is not supported. "
    "The AttributeValue for a key attribute cannot contain an empty "
)
PUT_REFUSALS = [
    pytest.param(
        item(score="high"),
        INVALID + "Type mismatch for Index Key score Expected: N Actual: S IndexName: all",
        id="wrong type",
    ),
    pytest.param(
        item(score=None),
        INVALID + "Type mismatch for Index Key score Expected: N Actual: NULL IndexName: all",
        id="NULL",
    ),
    pytest.param(
        item(num={1}), INVALID + "Type mismatch for Index Key num Expected: N Actual: NS IndexName: some", id="set"
    ),
    pytest.param(item(bin=b""), EMPTY + "binary value. IndexName: some, IndexKey: bin", id="empty binary"),
]


@pytest.mark.parametrize(("attributes", "message"), PUT_REFUSALS)
def test_put_with_an_invalid_global_index_key_is_refused(
    client: Any, table: str, attributes: dict[str, Any], message: str
) -> None:
    invalid = item(pk="refused", sk=1) | attributes
    assert refusal(client.put_item, TableName=table, Item=invalid) == (VALIDATION, message)
    assert "Item" not in client.get_item(TableName=table, Key=item(pk="refused", sk=1), ConsistentRead=True)


@pytest.mark.parametrize(
    ("attribute", "content"),
    [("score", "high"), ("score", None), ("team", ""), ("team", "x" * 2049), ("bin", b""), ("team", ["a"])],
    ids=["wrong type", "NULL", "empty string", "over 2048 bytes", "empty binary", "list"],
)
def test_update_to_an_invalid_global_index_key_is_refused(
    client: Any, table: str, attribute: str, content: Any
) -> None:
    error = refusal(
        client.update_item,
        TableName=table,
        Key=item(pk="refused", sk=2),
        UpdateExpression="SET #a = :v",
        ExpressionAttributeNames={"#a": attribute},
        ExpressionAttributeValues=values(v=content),
    )
    assert error.code == VALIDATION
    assert "Item" not in client.get_item(TableName=table, Key=item(pk="refused", sk=2), ConsistentRead=True)


def test_describe_table_shows_the_indexes(client: Any, table: str) -> None:
    found = client.describe_table(TableName=table)["Table"]
    shown = {index["IndexName"]: index for index in found["GlobalSecondaryIndexes"]}
    assert shown.keys() == {"all", "keys", "some", "turned"}
    assert all(index["IndexStatus"] == "ACTIVE" for index in shown.values())
    assert shown["some"]["Projection"] == {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["extra"]}
    assert shown["some"]["KeySchema"] == [
        {"AttributeName": "num", "KeyType": "HASH"},
        {"AttributeName": "bin", "KeyType": "RANGE"},
    ]
    assert shown["keys"]["IndexArn"] == found["TableArn"] + "/index/keys"
