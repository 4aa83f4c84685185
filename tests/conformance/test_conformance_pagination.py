"""Pagination of Query and Scan: where a page ends, when it has a LastEvaluatedKey, and what that key contains.

Sources: developer guide (paginating query results), and responses of the service recorded by public suites. A page
that reaches a limit has a LastEvaluatedKey even if no item follows.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from conformance_support import Tables, all_items, assert_eventually, item, item_size, pages, unwrap, values
from table_builder import GlobalIndex, LocalIndex

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

ITEMS = 10
PAGE_BYTES = 1 << 20
BIG_ITEM_BYTES = 100_000
# The item that crosses 1 MB is the last of its page.
BIG_ITEMS_PER_PAGE = -(-PAGE_BYTES // BIG_ITEM_BYTES)
BY_KEY: dict[str, Any] = {"KeyConditionExpression": "pk = :p", "ExpressionAttributeValues": values(p="a")}


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    return tables.create(
        "pk, sk N",
        *(item(pk="a", sk=n, same="s", team="t", v=n % 2) for n in range(ITEMS)),
        indexes=[LocalIndex("by_same", "pk, same", "KEYS_ONLY"), GlobalIndex("by_team", "team, same", "KEYS_ONLY")],
    )


@pytest.fixture(scope="module")
def big_table(tables: Tables) -> str:
    """25 items of 100,000 bytes under one partition key."""
    overhead = len("pk") + len("a") + len("sk") + 2 + len("v")
    return tables.create("pk, sk N", *(item(pk="a", sk=n + 10, v="x" * (BIG_ITEM_BYTES - overhead)) for n in range(25)))


@pytest.fixture(params=["query", "scan"])
def read(request: pytest.FixtureRequest, client: Any, table: str) -> Callable[..., Any]:
    """A strongly consistent Query or Scan of the ten items."""
    if request.param == "query":
        return lambda **members: client.query(TableName=table, ConsistentRead=True, **BY_KEY, **members)
    return lambda **members: client.scan(TableName=table, ConsistentRead=True, **members)


def keys(page: Any) -> list[int]:
    return [int(unwrap(row, "sk")) for row in page["Items"]]


def test_last_evaluated_key_is_the_last_item_of_a_page_that_reaches_the_limit(read: Callable[..., Any]) -> None:
    page = read(Limit=4)
    assert keys(page) == [0, 1, 2, 3]
    assert page["LastEvaluatedKey"] == item(pk="a", sk=3)
    assert keys(read(ExclusiveStartKey=page["LastEvaluatedKey"])) == [4, 5, 6, 7, 8, 9]


def test_limit_equal_to_the_item_count_returns_a_last_evaluated_key(read: Callable[..., Any]) -> None:
    page = read(Limit=ITEMS)
    assert page["LastEvaluatedKey"] == item(pk="a", sk=9)
    rest = read(ExclusiveStartKey=page["LastEvaluatedKey"], Limit=ITEMS)
    assert (rest["Items"], rest["Count"], rest["ScannedCount"]) == ([], 0, 0)
    assert "LastEvaluatedKey" not in rest


def test_limit_above_the_item_count_returns_no_last_evaluated_key(read: Callable[..., Any]) -> None:
    page = read(Limit=ITEMS + 1)
    assert len(page["Items"]) == ITEMS
    assert "LastEvaluatedKey" not in page


def test_limit_counts_items_before_the_filter(client: Any, table: str) -> None:
    placeholders = {"ExpressionAttributeValues": values(p="a", none="nothing")}
    page = client.query(
        TableName=table, ConsistentRead=True, Limit=3, FilterExpression="v = :none", **BY_KEY | placeholders
    )
    assert (page["Items"], page["Count"], page["ScannedCount"]) == ([], 0, 3)
    assert page["LastEvaluatedKey"] == item(pk="a", sk=2)


def test_start_key_need_not_belong_to_an_item(read: Callable[..., Any]) -> None:
    assert keys(read(ExclusiveStartKey=item(pk="a", sk=100))) == []
    # 7.5, in exponent notation, is between two sort keys.
    assert keys(read(ExclusiveStartKey={"pk": {"S": "a"}, "sk": {"N": "75E-1"}})) == [8, 9]


def test_backward_query_paginates_in_descending_order(client: Any, table: str) -> None:
    found = list(pages(client.query, TableName=table, ConsistentRead=True, ScanIndexForward=False, Limit=4, **BY_KEY))
    assert [keys(page) for page in found] == [[9, 8, 7, 6], [5, 4, 3, 2], [1, 0]]
    assert found[0]["LastEvaluatedKey"] == item(pk="a", sk=6)


def test_pagination_stays_within_the_key_range(client: Any, table: str) -> None:
    request = {
        "KeyConditionExpression": "pk = :p AND sk BETWEEN :x AND :y",
        "ExpressionAttributeValues": values(p="a", x=2, y=6),
    }
    found = list(pages(client.query, TableName=table, ConsistentRead=True, Limit=2, **request))
    assert [keys(page) for page in found] == [[2, 3], [4, 5], [6]]


def test_pagination_continues_when_the_last_evaluated_item_is_deleted(tables: Tables) -> None:
    table = tables.create("pk, sk N", *(item(pk="a", sk=n) for n in range(6)))
    first = tables.client.query(TableName=table, ConsistentRead=True, Limit=3, **BY_KEY)
    tables.client.delete_item(TableName=table, Key=first["LastEvaluatedKey"])
    rest = tables.client.query(
        TableName=table, ConsistentRead=True, ExclusiveStartKey=first["LastEvaluatedKey"], **BY_KEY
    )
    assert keys(rest) == [3, 4, 5]


def test_last_evaluated_key_of_a_local_index_has_table_and_index_keys(client: Any, table: str) -> None:
    found = list(pages(client.query, TableName=table, IndexName="by_same", ConsistentRead=True, Limit=3, **BY_KEY))
    # All items have the same index sort key, so their order is undefined.
    assert [len(page["Items"]) for page in found] == [3, 3, 3, 1]
    assert sorted(key for page in found for key in keys(page)) == list(range(ITEMS))
    assert found[0]["LastEvaluatedKey"] == item(pk="a", sk=keys(found[0])[-1], same="s")


def test_last_evaluated_key_of_a_global_index_has_table_and_index_keys(client: Any, table: str) -> None:
    request = {"KeyConditionExpression": "team = :t", "ExpressionAttributeValues": values(t="t")}

    def keys_and_page_sizes() -> Any:
        found = list(pages(client.query, TableName=table, IndexName="by_team", Limit=4, **request))
        return sorted(key for page in found for key in keys(page)), [len(page["Items"]) for page in found]

    assert_eventually(keys_and_page_sizes, (list(range(ITEMS)), [4, 4, 2]))
    last = client.query(TableName=table, IndexName="by_team", Limit=4, **request)["LastEvaluatedKey"]
    assert last.keys() == {"pk", "sk", "team", "same"}


@pytest.mark.parametrize("index", ["by_same", "by_team"])
def test_an_index_is_scanned_in_pages(client: Any, table: str, index: str) -> None:
    assert_eventually(
        lambda: sorted(keys({"Items": all_items(client.scan, TableName=table, IndexName=index, Limit=3)})),
        list(range(ITEMS)),
    )


# --- 1 MB -------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("forward", [True, False], ids=["forwards", "backwards"])
def test_a_query_page_ends_with_the_item_that_crosses_a_megabyte(client: Any, big_table: str, forward: bool) -> None:
    found = list(pages(client.query, TableName=big_table, ConsistentRead=True, ScanIndexForward=forward, **BY_KEY))
    assert [len(page["Items"]) for page in found] == [
        BIG_ITEMS_PER_PAGE,
        BIG_ITEMS_PER_PAGE,
        25 - 2 * BIG_ITEMS_PER_PAGE,
    ]
    ordered = [key for page in found for key in keys(page)]
    assert ordered == (list(range(10, 35)) if forward else list(range(34, 9, -1)))


def test_a_scan_page_ends_with_the_item_that_crosses_a_megabyte(client: Any, big_table: str) -> None:
    found = list(pages(client.scan, TableName=big_table, ConsistentRead=True))
    assert [len(page["Items"]) for page in found] == [
        BIG_ITEMS_PER_PAGE,
        BIG_ITEMS_PER_PAGE,
        25 - 2 * BIG_ITEMS_PER_PAGE,
    ]


def test_page_size_is_measured_before_filter_and_projection(client: Any, big_table: str) -> None:
    page = client.scan(
        TableName=big_table, ConsistentRead=True, FilterExpression="attribute_not_exists(v)", ProjectionExpression="sk"
    )
    assert (page["Items"], page["ScannedCount"]) == ([], BIG_ITEMS_PER_PAGE)
    assert page["LastEvaluatedKey"] == item(pk="a", sk=9 + BIG_ITEMS_PER_PAGE)


def test_select_count_page_ends_at_a_megabyte(client: Any, big_table: str) -> None:
    page = client.query(TableName=big_table, ConsistentRead=True, Select="COUNT", **BY_KEY)
    assert (page["Count"], page["LastEvaluatedKey"]) == (BIG_ITEMS_PER_PAGE, item(pk="a", sk=9 + BIG_ITEMS_PER_PAGE))


def test_page_ends_at_the_item_limit_or_a_megabyte_whichever_is_first(client: Any, big_table: str) -> None:
    assert len(client.scan(TableName=big_table, ConsistentRead=True, Limit=5)["Items"]) == 5
    assert len(client.scan(TableName=big_table, ConsistentRead=True, Limit=20)["Items"]) == BIG_ITEMS_PER_PAGE


WIDE_KEYS = sorted(f"key-{n}" for n in range(40))


@pytest.fixture(scope="module")
def wide_table(tables: Tables) -> str:
    """40 items of about 60,000 bytes, each with its own partition key."""
    return tables.create("pk", *(item(pk=key, v="x" * 60_000) for key in WIDE_KEYS))


def test_a_scan_over_many_partition_keys_pages_at_a_megabyte(client: Any, wide_table: str) -> None:
    found = list(pages(client.scan, TableName=wide_table, ConsistentRead=True, ReturnConsumedCapacity="TOTAL"))
    full = -(-PAGE_BYTES // 60_009)
    assert [len(page["Items"]) for page in found] == [full, full, 40 - 2 * full]
    assert sorted(unwrap(row, "pk") for page in found for row in page["Items"]) == WIDE_KEYS
    assert found[0]["ConsumedCapacity"]["CapacityUnits"] == -(-sum(map(item_size, found[0]["Items"])) // 4096)


@pytest.mark.parametrize("total", [2, 16])
def test_parallel_scan_of_large_items_returns_each_item_once(client: Any, wide_table: str, total: int) -> None:
    request = {"TableName": wide_table, "TotalSegments": total, "ProjectionExpression": "pk", "ConsistentRead": True}
    with ThreadPoolExecutor(4) as pool:
        segments = pool.map(lambda segment: all_items(client.scan, Segment=segment, **request), range(total))
        assert sorted(unwrap(row, "pk") for segment in segments for row in segment) == WIDE_KEYS


def test_the_counts_of_a_filtered_scan_add_up_over_its_pages(client: Any, wide_table: str) -> None:
    request = {"FilterExpression": "begins_with(pk, :p)", "ExpressionAttributeValues": values(p="key-3")}
    found = list(pages(client.scan, TableName=wide_table, Select="COUNT", ConsistentRead=True, **request))
    assert sum(page["Count"] for page in found) == 11
    assert sum(page["ScannedCount"] for page in found) == len(WIDE_KEYS)
    assert not any("Items" in page for page in found)
