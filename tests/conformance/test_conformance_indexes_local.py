"""Local secondary indexes: order, projections, items fetched from the table, and invalid key values.

Sources: developer guide (local secondary indexes), the API reference (Query), recorded responses of the service.
"""

from typing import Any

import pytest
from conformance_support import INVALID, VALIDATION, Tables, item, projected, unwrap, values
from refusals import refusal
from table_builder import LocalIndex

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

INDEXES = [
    LocalIndex("by_age", "pk, age N"),
    LocalIndex("by_name", "pk, name", "KEYS_ONLY"),
    LocalIndex("by_bin", "pk, bin B", ["extra"]),
]
EMPTY = (
    "One or more parameter values are not valid. A value specified for a secondary index key is not supported. "
    "The AttributeValue for a key attribute cannot contain an empty "
)
ANN = item(pk="a", sk=1, age=30, name="ann", bin=b"\x02", extra="x1", oth="o1")
BOB = item(pk="a", sk=2, age=4, name="bob", bin=b"\x01", extra="x2", oth="o2")
CARL = item(pk="a", sk=3, age=-5, name="carl", oth="o3")
UNINDEXED = item(pk="a", sk=4, oth="o4")
DORA = item(pk="b", sk=1, age=1, name="dora", oth="o5")


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    return tables.create("pk, sk N", ANN, BOB, CARL, UNINDEXED, DORA, indexes=INDEXES)


def read(client: Any, table: str, index: str, condition: str = "pk = :p", **members: Any) -> list[Any]:
    placeholders = values(p="a") | members.pop("placeholders", {})
    found: list[Any] = client.query(
        TableName=table,
        IndexName=index,
        KeyConditionExpression=condition,
        ExpressionAttributeValues=placeholders,
        **{"ConsistentRead": True} | members,
    )["Items"]
    return found


def test_local_index_is_sparse_and_ordered_by_its_sort_key(client: Any, table: str) -> None:
    assert read(client, table, "by_age") == [CARL, BOB, ANN]
    assert read(client, table, "by_age", ScanIndexForward=False) == [ANN, BOB, CARL]
    assert [unwrap(row, "sk") for row in read(client, table, "by_bin")] == ["2", "1"]


@pytest.mark.parametrize(
    ("index", "condition", "placeholder", "sort_keys"),
    [
        pytest.param("by_age", "age = :x", 4, ["2"], id="number, ="),
        pytest.param("by_age", "age < :x", 30, ["3", "2"], id="number, <"),
        pytest.param("by_age", "age BETWEEN :x AND :x", 30, ["1"], id="number, BETWEEN"),
        pytest.param("by_name", "begins_with(#n, :x)", "b", ["2"], id="string, begins_with"),
        pytest.param("by_name", "#n >= :x", "bob", ["2", "3"], id="string, >="),
        pytest.param("by_bin", "bin > :x", b"\x01", ["1"], id="binary, >"),
    ],
)
def test_key_condition_selects_local_index_entries(
    client: Any, table: str, index: str, condition: str, placeholder: Any, sort_keys: list[str]
) -> None:
    names = {"ExpressionAttributeNames": {"#n": "name"}} if "#n" in condition else {}
    found = read(client, table, index, f"pk = :p AND {condition}", placeholders=values(x=placeholder), **names)
    assert [unwrap(row, "sk") for row in found] == sort_keys


@pytest.mark.parametrize(
    ("index", "members", "expected"),
    [
        pytest.param("by_name", {}, [projected(ANN, "pk", "sk", "name")], id="KEYS_ONLY returns table and index keys"),
        pytest.param(
            "by_name",
            {"Select": "ALL_PROJECTED_ATTRIBUTES"},
            [projected(ANN, "pk", "sk", "name")],
            id="projected attributes of KEYS_ONLY",
        ),
        pytest.param("by_name", {"Select": "ALL_ATTRIBUTES"}, [ANN], id="all attributes are fetched from the table"),
        pytest.param(
            "by_name", {"ProjectionExpression": "oth, sk"}, [projected(ANN, "oth", "sk")], id="one attribute is fetched"
        ),
        pytest.param(
            "by_bin",
            {},
            [projected(ANN, "pk", "sk", "bin", "extra")],
            id="INCLUDE returns keys and included attributes",
        ),
        pytest.param("by_age", {}, [ANN], id="ALL returns all attributes"),
    ],
)
def test_local_index_query_returns_projected_or_fetched_attributes(
    client: Any, table: str, index: str, members: dict[str, Any], expected: list[Any]
) -> None:
    found = [row for row in read(client, table, index, **members) if unwrap(row, "sk") == "1"]
    assert found == expected


def test_local_index_query_can_filter_on_attributes_fetched_from_the_base_table(client: Any, table: str) -> None:
    placeholders = values(o="o2")
    members = {"Select": "ALL_ATTRIBUTES", "FilterExpression": "oth = :o", "placeholders": placeholders}
    assert read(client, table, "by_name", **members) == [BOB]


def test_select_count_counts_local_index_entries(client: Any, table: str) -> None:
    response = client.query(
        TableName=table,
        IndexName="by_age",
        KeyConditionExpression="pk = :p",
        ExpressionAttributeValues=values(p="a"),
        Select="COUNT",
        ConsistentRead=True,
    )
    assert (response["Count"], response["ScannedCount"]) == (3, 3)


def test_local_index_scan_returns_all_entries(client: Any, table: str) -> None:
    found = client.scan(TableName=table, IndexName="by_name", ConsistentRead=True)["Items"]
    names = sorted(unwrap(row, "name") for row in found)
    assert names == ["ann", "bob", "carl", "dora"]
    assert all(row.keys() == {"pk", "sk", "name"} for row in found)


def test_local_index_scan_can_fetch_all_attributes(client: Any, table: str) -> None:
    found = client.scan(TableName=table, IndexName="by_name", Select="ALL_ATTRIBUTES", ConsistentRead=True)["Items"]
    assert sorted(unwrap(row, "oth") for row in found) == ["o1", "o2", "o3", "o5"]


def test_local_index_reflects_every_kind_of_write_immediately(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk, sk N", indexes=INDEXES)
    key = item(pk="a", sk=1)

    def ages() -> list[Any]:
        return [unwrap(row, "age") for row in read(client, table, "by_age")]

    client.put_item(TableName=table, Item=key | item(age=10))
    assert ages() == ["10"]
    client.update_item(
        TableName=table, Key=key, UpdateExpression="SET age = age + :x", ExpressionAttributeValues=values(x=5)
    )
    assert ages() == ["15"]
    client.update_item(TableName=table, Key=key, UpdateExpression="REMOVE age")
    assert ages() == []
    client.batch_write_item(RequestItems={table: [{"PutRequest": {"Item": key | item(age=1)}}]})
    assert ages() == ["1"]
    client.delete_item(TableName=table, Key=key)
    assert ages() == []


def test_local_index_allows_duplicate_keys(tables: Tables) -> None:
    client = tables.client
    table = tables.create("pk, sk N", *(item(pk="a", sk=n, age=7) for n in range(12)), indexes=INDEXES)
    found = read(client, table, "by_age", "pk = :p AND age = :x", placeholders=values(x=7))
    assert sorted(int(unwrap(row, "sk")) for row in found) == list(range(12))


# --- invalid index keys -----------------------------------------------------------------------------------------------

PUT_REFUSALS = [
    pytest.param(
        item(age="old"),
        INVALID + "Type mismatch for Index Key age Expected: N Actual: S IndexName: by_age",
        id="wrong type",
    ),
    pytest.param(
        item(age=None),
        INVALID + "Type mismatch for Index Key age Expected: N Actual: NULL IndexName: by_age",
        id="NULL",
    ),
    pytest.param(
        item(name=["x"]),
        INVALID + "Type mismatch for Index Key name Expected: S Actual: L IndexName: by_name",
        id="list",
    ),
    pytest.param(item(name=""), EMPTY + "string value. IndexName: by_name, IndexKey: name", id="empty string"),
    pytest.param(item(bin=b""), EMPTY + "binary value. IndexName: by_bin, IndexKey: bin", id="empty binary"),
    pytest.param(
        item(name="x" * 1025),
        INVALID + "Size limit exceeded for Index Key name Actual Size: 1025 bytes Max Size: 1024 bytes "
        "IndexName: by_name",
        id="over 1024 bytes",
    ),
]


@pytest.mark.parametrize(("attributes", "message"), PUT_REFUSALS)
def test_put_with_an_invalid_local_index_key_is_refused(
    client: Any, table: str, attributes: dict[str, Any], message: str
) -> None:
    invalid = item(pk="refused", sk=1) | attributes
    assert refusal(client.put_item, TableName=table, Item=invalid) == (VALIDATION, message)
    assert "Item" not in client.get_item(TableName=table, Key=item(pk="refused", sk=1), ConsistentRead=True)


@pytest.mark.parametrize(
    ("attribute", "content"),
    [("age", "old"), ("age", None), ("name", ""), ("name", "x" * 1025), ("bin", b""), ("bin", {"a": 1})],
    ids=["wrong type", "NULL", "empty string", "over 1024 bytes", "empty binary", "map"],
)
def test_update_to_an_invalid_local_index_key_is_refused(client: Any, table: str, attribute: str, content: Any) -> None:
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


# --- CreateTable ------------------------------------------------------------------------------------------------------


def test_describe_table_shows_the_indexes(client: Any, table: str) -> None:
    found = client.describe_table(TableName=table)["Table"]
    shown = {index["IndexName"]: index for index in found["LocalSecondaryIndexes"]}
    assert shown.keys() == {"by_age", "by_name", "by_bin"}
    assert shown["by_age"]["KeySchema"] == [
        {"AttributeName": "pk", "KeyType": "HASH"},
        {"AttributeName": "age", "KeyType": "RANGE"},
    ]
    assert shown["by_age"]["Projection"] == {"ProjectionType": "ALL"}
    assert shown["by_bin"]["Projection"] == {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["extra"]}
    assert shown["by_name"]["IndexArn"] == found["TableArn"] + "/index/by_name"
    assert "IndexStatus" not in shown["by_age"]


def test_an_item_and_its_local_entries_share_the_size_limit(client, tables):
    table, text = tables.create("pk, sk N", indexes=INDEXES), "x" * 210_000
    too_large = (VALIDATION, "Item size has exceeded the maximum allowed size")
    put = {"Item": item(pk="a", sk=1, age=1, text=text)}
    assert refusal(client.put_item, TableName=table, **put) == too_large
    assert refusal(client.batch_write_item, RequestItems={table: [{"PutRequest": put}]}) == too_large
    assert refusal(client.transact_write_items, TransactItems=[{"Put": put | {"TableName": table}}]) == too_large
    # The index of names holds only keys.
    client.put_item(TableName=table, Item=item(pk="a", sk=1, name="ann", text=text))
    update = {"UpdateExpression": "SET age = :age", "ExpressionAttributeValues": values(age=1)}
    message = refusal(client.update_item, TableName=table, Key=item(pk="a", sk=1), **update).message
    assert message == "Item size to update has exceeded the maximum allowed size"


def test_a_query_cannot_filter_by_an_attribute_that_it_does_not_read(client, table):
    filtered = {"FilterExpression": "oth = :o", "placeholders": values(o="o1")}
    assert refusal(read, client, table, "by_name", **filtered) == (
        VALIDATION,
        INVALID + "Secondary index by_name does not project one or more filter attributes: [oth]",
    )
    assert read(client, table, "by_name", Select="ALL_ATTRIBUTES", **filtered) == [ANN]


def test_partiql_accepts_an_unprojected_attribute_in_only_some_branches(client, table):
    where = "(pk = 'a' AND name = 'ann' AND oth = 'o1') OR (pk = 'a' AND name = 'bob')"
    found = client.execute_statement(
        Statement=f'SELECT name FROM "{table}"."by_name" WHERE {where}', ConsistentRead=True
    )
    assert found["Items"] == [item(name="bob")]
