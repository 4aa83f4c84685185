"""ConsumedCapacity and ItemCollectionMetrics of every operation, on tables with and without indexes.

Sources: the developer guide, the API reference (ConsumedCapacity), figures measured on the service by public
suites: index writes, identical overwrites, reads before filter and projection.
"""

import uuid
from collections.abc import Callable
from typing import Any

import pytest
from conformance_support import Tables, assert_eventually, item, item_size, values
from table_builder import GlobalIndex, LocalIndex

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

KB = 1024


@pytest.fixture(scope="module")
def plain_table(tables: Tables) -> str:
    return tables.create("pk, sk N")


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    """The local index projects all attributes. The global index projects the keys and `proj`."""
    return tables.create(
        "pk, sk N",
        indexes=[LocalIndex("lsi", "pk, ls"), GlobalIndex("gsi", "gp", ["proj"])],
    )


@pytest.fixture
def key() -> dict[str, Any]:
    """A key that no other test uses."""
    return item(pk=uuid.uuid4().hex[:8], sk=1)


def units_by_part(consumed: dict[str, Any]) -> dict[str, Any]:
    """Flatten ConsumedCapacity to {total, table, lsi, gsi}. Indexes that it does not list are omitted."""
    indexes = consumed.get("LocalSecondaryIndexes", {}) | consumed.get("GlobalSecondaryIndexes", {})
    found = {"total": consumed["CapacityUnits"], "table": consumed["Table"]["CapacityUnits"]}
    return found | {name: index["CapacityUnits"] for name, index in indexes.items()}


def item_of_size(key: dict[str, Any], size: int) -> dict[str, Any]:
    """An item with this key and size in bytes. The numeric sort key counts as 2 bytes."""
    names = {name: content for name, content in key.items() if "N" not in content}
    rest = item_size(names) + len("sk") + 2 + len("v")
    return key | item(v="x" * (size - rest))


# --- writes without indexes -------------------------------------------------------------------------------------------

WRITE_SIZES = [(1, 1 * KB), (2, 1 * KB + 1), (2, 2 * KB), (10, 10 * KB)]


@pytest.mark.parametrize(("units", "size"), WRITE_SIZES)
def test_a_put_costs_a_unit_for_each_kilobyte(
    client: Any, plain_table: str, key: dict[str, Any], units: int, size: int
) -> None:
    response = client.put_item(TableName=plain_table, Item=item_of_size(key, size), ReturnConsumedCapacity="TOTAL")
    assert response["ConsumedCapacity"] == {"TableName": plain_table, "CapacityUnits": float(units)}


def test_write_is_charged_for_the_larger_of_the_old_and_new_item(
    client: Any, plain_table: str, key: dict[str, Any]
) -> None:
    client.put_item(TableName=plain_table, Item=item_of_size(key, 5 * KB))
    shrunk = client.put_item(TableName=plain_table, Item=key, ReturnConsumedCapacity="TOTAL")
    assert shrunk["ConsumedCapacity"]["CapacityUnits"] == 5
    client.put_item(TableName=plain_table, Item=item_of_size(key, 3 * KB))
    deleted = client.delete_item(TableName=plain_table, Key=key, ReturnConsumedCapacity="TOTAL")
    assert deleted["ConsumedCapacity"]["CapacityUnits"] == 3
    absent = client.delete_item(TableName=plain_table, Key=key, ReturnConsumedCapacity="TOTAL")
    assert absent["ConsumedCapacity"]["CapacityUnits"] == 1


def test_consumed_capacity_is_omitted_unless_requested(client: Any, plain_table: str, key: dict[str, Any]) -> None:
    assert "ConsumedCapacity" not in client.put_item(TableName=plain_table, Item=key)
    assert "ConsumedCapacity" not in client.put_item(TableName=plain_table, Item=key, ReturnConsumedCapacity="NONE")


def test_consumed_capacity_breakdown_lists_only_the_table_if_it_has_no_indexes(
    client: Any, plain_table: str, key: dict[str, Any]
) -> None:
    response = client.put_item(TableName=plain_table, Item=key, ReturnConsumedCapacity="INDEXES")
    assert response["ConsumedCapacity"] == {
        "TableName": plain_table,
        "CapacityUnits": 1.0,
        "Table": {"CapacityUnits": 1.0},
    }


# --- writes with indexes ----------------------------------------------------------------------------------------------

FULL = item(gp="g", ls="l", proj="p", oth="o")


def put(client: Any, table: str, attributes: dict[str, Any]) -> dict[str, Any]:
    response = client.put_item(TableName=table, Item=attributes, ReturnConsumedCapacity="INDEXES")
    return units_by_part(response["ConsumedCapacity"])


@pytest.mark.parametrize(
    ("attributes", "expected"),
    [
        pytest.param(item(gp="g", proj="p"), {"total": 2, "table": 1, "gsi": 1}, id="item in the global index"),
        pytest.param(item(ls="l"), {"total": 2, "table": 1, "lsi": 1}, id="item in the local index"),
        pytest.param(FULL, {"total": 3, "table": 1, "gsi": 1, "lsi": 1}, id="item in both indexes"),
        pytest.param(item(oth="o"), {"total": 1, "table": 1}, id="item in no index"),
        pytest.param(
            item(gp="g", oth="x" * 3000),
            {"total": 4, "table": 3, "gsi": 1},
            id="a large attribute that is not projected",
        ),
        pytest.param(
            item(gp="g", proj="x" * 3000), {"total": 6, "table": 3, "gsi": 3}, id="a large projected attribute"
        ),
    ],
)
def test_put_is_charged_for_its_index_entries(
    client: Any, table: str, key: dict[str, Any], attributes: dict[str, Any], expected: dict[str, Any]
) -> None:
    assert put(client, table, key | attributes) == expected


def test_return_consumed_capacity_total_gives_one_sum_for_the_table_and_its_indexes(
    client: Any, table: str, key: dict[str, Any]
) -> None:
    response = client.put_item(TableName=table, Item=key | FULL, ReturnConsumedCapacity="TOTAL")
    assert response["ConsumedCapacity"] == {"TableName": table, "CapacityUnits": 3.0}


def test_identical_overwrite_consumes_no_index_capacity(client: Any, table: str, key: dict[str, Any]) -> None:
    put(client, table, key | FULL)
    assert put(client, table, key | FULL) == {"total": 1, "table": 1}


@pytest.mark.parametrize(
    ("expression", "placeholders", "expected"),
    [
        pytest.param(
            "SET oth = :v", {"v": "o2"}, {"total": 2, "table": 1, "lsi": 1}, id="not projected by the global index"
        ),
        pytest.param("SET proj = :v", {"v": "p2"}, {"total": 3, "table": 1, "lsi": 1, "gsi": 1}, id="projected"),
        pytest.param(
            "SET gp = :v", {"v": "g2"}, {"total": 4, "table": 1, "lsi": 1, "gsi": 2}, id="key of the global index"
        ),
        pytest.param(
            "REMOVE gp", {}, {"total": 3, "table": 1, "lsi": 1, "gsi": 1}, id="key of the global index removed"
        ),
        pytest.param("SET ls = :v", {"v": "l2"}, {"total": 3, "table": 1, "lsi": 2}, id="key of the local index"),
    ],
)
def test_update_is_charged_for_the_index_entries_it_changes(
    client: Any,
    table: str,
    key: dict[str, Any],
    expression: str,
    placeholders: dict[str, Any],
    expected: dict[str, Any],
) -> None:
    put(client, table, key | FULL)
    request = {"ExpressionAttributeValues": values(**placeholders)} if placeholders else {}
    response = client.update_item(
        TableName=table, Key=key, UpdateExpression=expression, ReturnConsumedCapacity="INDEXES", **request
    )
    assert units_by_part(response["ConsumedCapacity"]) == expected


@pytest.mark.parametrize(
    ("attributes", "expected"),
    [
        pytest.param(FULL, {"total": 3, "table": 1, "lsi": 1, "gsi": 1}, id="item in both indexes"),
        pytest.param(item(oth="o"), {"total": 1, "table": 1}, id="item in no index"),
    ],
)
def test_delete_is_charged_for_the_index_entries_it_removes(
    client: Any, table: str, key: dict[str, Any], attributes: dict[str, Any], expected: dict[str, Any]
) -> None:
    put(client, table, key | attributes)
    response = client.delete_item(TableName=table, Key=key, ReturnConsumedCapacity="INDEXES")
    assert units_by_part(response["ConsumedCapacity"]) == expected


def test_batch_write_reports_capacity_per_table(client: Any, table: str, plain_table: str, key: dict[str, Any]) -> None:
    second = key | item(sk=2)
    requests = {
        table: [{"PutRequest": {"Item": key | item(gp="g")}}, {"PutRequest": {"Item": second}}],
        plain_table: [{"PutRequest": {"Item": item_of_size(key, 3 * KB)}}, {"DeleteRequest": {"Key": second}}],
    }
    response = client.batch_write_item(RequestItems=requests, ReturnConsumedCapacity="INDEXES")
    found = {cost["TableName"]: units_by_part(cost) for cost in response["ConsumedCapacity"]}
    assert found == {table: {"total": 3, "table": 2, "gsi": 1}, plain_table: {"total": 4, "table": 4}}


# --- reads ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("strong", "factor"), [(True, 1.0), (False, 0.5)], ids=["strong", "eventual"])
@pytest.mark.parametrize(("units", "size"), [(1, 4 * KB), (2, 4 * KB + 1), (3, 12 * KB)])
def test_a_get_costs_a_unit_for_each_4_kilobytes(
    client: Any, plain_table: str, key: dict[str, Any], units: int, size: int, strong: bool, factor: float
) -> None:
    client.put_item(TableName=plain_table, Item=item_of_size(key, size))

    def item_and_units() -> Any:
        response = client.get_item(
            TableName=plain_table,
            Key=key,
            ConsistentRead=strong,
            ReturnConsumedCapacity="TOTAL",
            ProjectionExpression="sk",
        )
        return response.get("Item"), response["ConsumedCapacity"]["CapacityUnits"]

    assert_eventually(item_and_units, (item(sk=1), units * factor))


def test_get_of_a_missing_item_consumes_the_minimum_capacity(client: Any, plain_table: str) -> None:
    absent = {"Key": item(pk="absent", sk=1), "ReturnConsumedCapacity": "TOTAL"}
    for strong, units in ((True, 1.0), (False, 0.5)):
        response = client.get_item(TableName=plain_table, ConsistentRead=strong, **absent)
        assert "Item" not in response
        assert response["ConsumedCapacity"]["CapacityUnits"] == units


def test_batch_get_rounds_up_the_capacity_of_each_item(client: Any, plain_table: str, key: dict[str, Any]) -> None:
    second = key | item(sk=2)
    client.put_item(TableName=plain_table, Item=item_of_size(key, 5 * KB))
    client.put_item(TableName=plain_table, Item=second)
    requests = {plain_table: {"Keys": [key, second, key | item(sk=3)], "ConsistentRead": True}}
    response = client.batch_get_item(RequestItems=requests, ReturnConsumedCapacity="TOTAL")
    # Two units for the 5 KB item, one for the small item and one for the missing item.
    assert response["ConsumedCapacity"] == [{"TableName": plain_table, "CapacityUnits": 4.0}]


@pytest.fixture(scope="module")
def read_table(tables: Tables) -> str:
    """Ten items of 1,000 bytes with the same partition key. Their entries in both indexes have only a few bytes."""
    items = [item_of_size(item(pk="a", sk=n), 990) | item(ls=f"l{n}", gp="g") for n in range(10)]
    name = tables.create(
        "pk, sk N",
        *items,
        indexes=[LocalIndex("lsi", "pk, ls", "KEYS_ONLY"), GlobalIndex("gsi", "gp, ls", "KEYS_ONLY")],
    )
    assert_eventually(lambda: tables.client.scan(TableName=name, IndexName="gsi")["Count"], 10)
    return name


BY_KEY: dict[str, Any] = {"KeyConditionExpression": "pk = :p", "ExpressionAttributeValues": values(p="a")}
BY_TEAM: dict[str, Any] = {"KeyConditionExpression": "gp = :g", "ExpressionAttributeValues": values(g="g")}


@pytest.mark.parametrize(("strong", "units"), [(True, 3.0), (False, 1.5)], ids=["strong", "eventual"])
@pytest.mark.parametrize("operation", ["query", "scan"])
@pytest.mark.parametrize(
    "members",
    [
        pytest.param({}, id="everything"),
        pytest.param({"FilterExpression": "attribute_not_exists(v)"}, id="a filter that matches nothing"),
        pytest.param({"ProjectionExpression": "sk"}, id="a projection"),
        pytest.param({"Select": "COUNT"}, id="a count"),
    ],
)
def test_query_and_scan_are_charged_for_the_total_size_of_the_items_read(
    client: Any, read_table: str, operation: str, members: dict[str, Any], strong: bool, units: float
) -> None:
    request = (BY_KEY if operation == "query" else {}) | members
    call: Callable[..., Any] = getattr(client, operation)
    response = call(TableName=read_table, ConsistentRead=strong, ReturnConsumedCapacity="TOTAL", **request)
    assert response["ConsumedCapacity"] == {"TableName": read_table, "CapacityUnits": units}


def test_a_query_costs_only_the_items_in_its_range(client: Any, read_table: str) -> None:
    request = {"KeyConditionExpression": "pk = :p AND sk < :x", "ExpressionAttributeValues": values(p="a", x=5)}
    response = client.query(TableName=read_table, ConsistentRead=True, ReturnConsumedCapacity="TOTAL", **request)
    assert (response["Count"], response["ConsumedCapacity"]["CapacityUnits"]) == (5, 2.0)


@pytest.mark.parametrize(("strong", "units"), [(True, 1.0), (False, 0.5)], ids=["strong", "eventual"])
def test_empty_query_consumes_the_minimum_capacity(client: Any, read_table: str, strong: bool, units: float) -> None:
    request = BY_KEY | {"ExpressionAttributeValues": values(p="absent")}
    response = client.query(TableName=read_table, ConsistentRead=strong, ReturnConsumedCapacity="TOTAL", **request)
    assert response["ConsumedCapacity"]["CapacityUnits"] == units


@pytest.mark.parametrize(
    ("index", "request_members", "expected"),
    [
        pytest.param("lsi", BY_KEY, {"total": 0.5, "table": 0, "lsi": 0.5}, id="entries of the local index"),
        pytest.param(
            "lsi",
            BY_KEY | {"ConsistentRead": True},
            {"total": 1, "table": 0, "lsi": 1},
            id="strong read of the local index",
        ),
        pytest.param(
            "lsi",
            BY_KEY | {"Select": "ALL_ATTRIBUTES", "ConsistentRead": True},
            {"total": 11, "table": 10, "lsi": 1},
            id="each item fetched from the table is rounded up separately",
        ),
        pytest.param(
            "lsi",
            BY_KEY | {"ProjectionExpression": "v"},
            {"total": 5.5, "table": 5, "lsi": 0.5},
            id="eventually consistent fetch from the table",
        ),
        pytest.param("gsi", BY_TEAM, {"total": 0.5, "table": 0, "gsi": 0.5}, id="entries of the global index"),
    ],
)
def test_index_query_is_charged_for_index_entries_and_fetched_items(
    client: Any, read_table: str, index: str, request_members: dict[str, Any], expected: dict[str, Any]
) -> None:
    response = client.query(TableName=read_table, IndexName=index, ReturnConsumedCapacity="INDEXES", **request_members)
    assert units_by_part(response["ConsumedCapacity"]) == expected


# --- item collections -------------------------------------------------------------------------------------------------


def test_write_returns_item_collection_metrics(client: Any, table: str, key: dict[str, Any]) -> None:
    expected = {"ItemCollectionKey": {"pk": key["pk"]}, "SizeEstimateRangeGB": [0.0, 1.0]}
    size = {"TableName": table, "ReturnItemCollectionMetrics": "SIZE"}
    assert client.put_item(Item=key | FULL, **size)["ItemCollectionMetrics"] == expected
    updated = client.update_item(Key=key, UpdateExpression="SET v = :v", ExpressionAttributeValues=values(v=1), **size)
    assert updated["ItemCollectionMetrics"] == expected
    assert client.delete_item(Key=key, **size)["ItemCollectionMetrics"] == expected


def test_batch_write_returns_item_collection_metrics(client: Any, table: str, key: dict[str, Any]) -> None:
    response = client.batch_write_item(
        RequestItems={table: [{"PutRequest": {"Item": key}}]}, ReturnItemCollectionMetrics="SIZE"
    )
    expected = {"ItemCollectionKey": {"pk": key["pk"]}, "SizeEstimateRangeGB": [0.0, 1.0]}
    assert response["ItemCollectionMetrics"] == {table: [expected]}


def test_item_collection_metrics_are_omitted_without_local_indexes(
    client: Any, plain_table: str, key: dict[str, Any]
) -> None:
    response = client.put_item(TableName=plain_table, Item=key, ReturnItemCollectionMetrics="SIZE")
    assert "ItemCollectionMetrics" not in response


def test_item_collection_metrics_are_omitted_unless_requested(client: Any, table: str, key: dict[str, Any]) -> None:
    assert "ItemCollectionMetrics" not in client.put_item(TableName=table, Item=key)
    assert "ItemCollectionMetrics" not in client.put_item(TableName=table, Item=key, ReturnItemCollectionMetrics="NONE")
