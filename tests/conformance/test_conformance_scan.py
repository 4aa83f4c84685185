"""Scan: completeness, filters, parallel segments and invalid requests.

Sources: the API reference (Scan), responses of the service recorded by public suites.
"""

from typing import Any

import pytest
from conformance_support import (
    INVALID,
    NOT_FOUND,
    VALIDATION,
    Tables,
    all_items,
    assert_eventually,
    item,
    pages,
    unwrap,
    values,
)
from refusals import refusal
from table_builder import GlobalIndex

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

COUNT = 60
STARTING_KEY = "The provided starting key is invalid"


@pytest.fixture(scope="module")
def table(tables: Tables) -> str:
    """Sixty items. Every third one has the attribute `third`, the key of a global index that projects only `v`."""
    return tables.create(
        "pk",
        *(item(pk=f"key-{n}", n=n, v="x" * 10, **({"third": "yes"} if n % 3 == 0 else {})) for n in range(COUNT)),
        indexes=[GlobalIndex("thirds", "third", ["v"])],
    )


def numbers(found: list[Any]) -> list[int]:
    return sorted(int(unwrap(row, "n")) for row in found)


def test_a_scan_reads_every_item_once(client: Any, table: str) -> None:
    response = client.scan(TableName=table, ConsistentRead=True)
    assert numbers(response["Items"]) == list(range(COUNT))
    assert (response["Count"], response["ScannedCount"]) == (COUNT, COUNT)
    assert "LastEvaluatedKey" not in response


def test_repeated_scans_return_the_same_order(client: Any, table: str) -> None:
    first, second = (client.scan(TableName=table, ConsistentRead=True)["Items"] for _ in range(2))
    assert first == second


def test_scan_of_an_empty_table_returns_an_empty_page(tables: Tables) -> None:
    response = tables.client.scan(TableName=tables.create("pk"))
    assert (response["Items"], response["Count"], response["ScannedCount"]) == ([], 0, 0)
    assert "LastEvaluatedKey" not in response


def test_scan_returns_the_items_of_a_partition_key_in_sort_key_order(tables: Tables) -> None:
    table = tables.create("pk, sk N", *(item(pk=pk, sk=n * 7 % 10) for pk in "abc" for n in range(10)))
    found = all_items(tables.client.scan, TableName=table, ConsistentRead=True, Limit=4)
    for pk in "abc":
        assert [int(unwrap(row, "sk")) for row in found if unwrap(row, "pk") == pk] == list(range(10))


@pytest.mark.parametrize("total", [1, 2, 3, 7, 100])
def test_segments_cover_the_table_without_overlap(client: Any, table: str, total: int) -> None:
    segments = [
        all_items(client.scan, TableName=table, Segment=segment, TotalSegments=total, ConsistentRead=True, Limit=7)
        for segment in range(total)
    ]
    assert numbers([row for segment in segments for row in segment]) == list(range(COUNT))


def test_scan_accepts_a_million_segments(client: Any, table: str) -> None:
    response = client.scan(TableName=table, Segment=999_999, TotalSegments=1_000_000, ConsistentRead=True)
    assert response["Count"] in (0, 1)
    assert "LastEvaluatedKey" not in response


@pytest.mark.parametrize("limit", [1, 7, 59, 60, 61])
def test_scan_returns_every_item_once_with_any_page_size(client: Any, table: str, limit: int) -> None:
    found = list(pages(client.scan, TableName=table, Limit=limit, ConsistentRead=True))
    assert numbers([row for page in found for row in page["Items"]]) == list(range(COUNT))
    assert all(page["ScannedCount"] == limit for page in found[:-1])


def test_filter_reduces_count_but_not_scanned_count(client: Any, table: str) -> None:
    request = {"FilterExpression": "n < :n", "ExpressionAttributeValues": values(n=5)}
    response = client.scan(TableName=table, ConsistentRead=True, **request)
    assert numbers(response["Items"]) == [0, 1, 2, 3, 4]
    assert (response["Count"], response["ScannedCount"]) == (5, COUNT)


def test_a_scan_may_filter_on_keys(client: Any, table: str) -> None:
    request = {"FilterExpression": "pk = :p", "ExpressionAttributeValues": values(p="key-7")}
    assert numbers(client.scan(TableName=table, ConsistentRead=True, **request)["Items"]) == [7]


def test_scan_with_select_count_returns_no_items(client: Any, table: str) -> None:
    response = client.scan(TableName=table, Select="COUNT", FilterExpression="attribute_exists(third)")
    assert_eventually(lambda: client.scan(TableName=table, Select="COUNT")["Count"], COUNT)
    assert response["ScannedCount"] >= response["Count"]
    assert "Items" not in response


def test_projection_returns_only_the_listed_attributes(client: Any, table: str) -> None:
    response = client.scan(TableName=table, ProjectionExpression="n, absent", ConsistentRead=True)
    assert all(row.keys() == {"n"} for row in response["Items"])
    assert numbers(response["Items"]) == list(range(COUNT))


def test_global_index_scan_returns_only_projected_attributes(client: Any, table: str) -> None:
    def entries() -> list[Any]:
        found = all_items(client.scan, TableName=table, IndexName="thirds", Limit=6)
        return sorted((unwrap(row, "pk"), sorted(row)) for row in found)

    names = sorted(f"key-{n}" for n in range(0, COUNT, 3))
    assert_eventually(entries, [(name, ["pk", "third", "v"]) for name in names])


# --- filters ----------------------------------------------------------------------------------------------------------

ROW = item(
    pk="only",
    txt="hello",
    num=5,
    flag=True,
    nil=None,
    bin=b"\x01\x02",
    words={"a", "b"},
    seq=["x", 1, {"deep": [10, 20]}],
    doc={"a": {"b": "c"}},
)


@pytest.fixture(scope="module")
def row_table(tables: Tables) -> str:
    return tables.create("pk", ROW)


FILTERS = [
    ("txt = :v", "hello", True),
    ("txt <> :v", "hello", False),
    ("txt <> :v", 5, True),
    ("num > :v", 4, True),
    ("num >= :v", 5, True),
    ("num < :v", 5, False),
    ("num < :v", "9", False),
    ("absent = :v", 1, False),
    ("absent <> :v", 1, True),
    ("txt BETWEEN :v AND txt", "a", True),
    ("num IN (:v, num)", 1, True),
    (":v IN (txt, num)", 5, True),
    ("begins_with(txt, :v)", "he", True),
    ("begins_with(bin, :v)", b"\x01", True),
    ("begins_with(txt, :v)", "lo", False),
    ("contains(txt, :v)", "ell", True),
    ("contains(words, :v)", "a", True),
    ("contains(words, :v)", "ab", False),
    ("contains(seq, :v)", 1, True),
    ("contains(num, :v)", "5", False),
    ("attribute_type(nil, :v)", "NULL", True),
    ("attribute_type(doc, :v)", "M", True),
    ("attribute_type(absent, :v)", "S", False),
    ("size(txt) = :v", 5, True),
    ("size(seq) = :v", 3, True),
    ("size(bin) = :v", 2, True),
    ("size(num) = :v", 1, False),
    ("size(absent) < :v", 9, False),
    ("seq[2].deep[1] = :v", 20, True),
    ("seq[9] = :v", 1, False),
    ("doc.a.b = :v", "c", True),
    ("doc = :v", {"a": {"b": "c"}}, True),
    ("words = :v", {"b", "a"}, True),
    ("flag = :v", True, True),
    ("flag > :v", 1, False),
    ("NOT num = :v", 5, False),
    ("num = :v OR txt = :v", 5, True),
    ("num = :v AND txt = :v", 5, False),
    ("txt = :v OR num > size(txt) AND flag = :v", "hello", True),
    ("NOT (num = :v AND txt = :v)", 5, True),
]
# A set's order differs between processes, and every worker must collect the same ids.
FILTER_IDS = [f"{text} for {sorted(value) if isinstance(value, set) else value!r}" for text, value, _ in FILTERS]


@pytest.mark.parametrize(("text", "placeholder", "matches"), FILTERS, ids=FILTER_IDS)
def test_filter_expression_includes_or_excludes_the_item(
    client: Any, row_table: str, text: str, placeholder: Any, matches: bool
) -> None:
    request = {"FilterExpression": text, "ExpressionAttributeValues": values(v=placeholder)}
    response = client.scan(TableName=row_table, ConsistentRead=True, **request)
    assert (response["Count"], response["ScannedCount"]) == (int(matches), 1)
    assert response["Items"] == ([ROW] if matches else [])


# --- refusals ---------------------------------------------------------------------------------------------------------

REFUSALS = [
    pytest.param(
        {"Segment": 1},
        "The TotalSegments parameter is required but was not present in the request when Segment parameter is present",
        id="segment without total",
    ),
    pytest.param(
        {"Segment": 0},
        "The TotalSegments parameter is required but was not present in the request when Segment parameter is present",
        id="segment 0 without total",
    ),
    pytest.param(
        {"TotalSegments": 4},
        "The Segment parameter is required but was not present in the request when parameter TotalSegments is present",
        id="total without segment",
    ),
    pytest.param(
        {"Segment": 5, "TotalSegments": 5},
        "The Segment parameter is zero-based and must be less than parameter TotalSegments",
        id="segment not below total",
    ),
    pytest.param(
        {"Segment": 0, "TotalSegments": 1_000_001},
        "1 validation error detected: Value at 'TotalSegments' failed to satisfy constraint: Member must "
        "have value less than or equal to 1000000",
        id="more than a million segments",
    ),
    pytest.param(
        {"Segment": -1, "TotalSegments": 0},
        "2 validation errors detected: Value '0' at 'totalSegments' failed to satisfy constraint: Member must have "
        "value greater than or equal to 1; Value '-1' at 'segment' failed to satisfy constraint: Member must have "
        "value greater than or equal to 0",
        id="two numbers out of range in one message",
    ),
    pytest.param(
        {"Limit": 0},
        "1 validation error detected: Value '0' at 'limit' failed to satisfy constraint: Member must have value "
        "greater than or equal to 1",
        id="Limit 0",
    ),
    pytest.param({"IndexName": "absent"}, "The table does not have the specified index: absent", id="unknown index"),
    pytest.param(
        {"IndexName": "thirds", "ConsistentRead": True},
        "Consistent reads are not supported on global secondary indexes",
        id="strong read of a global index",
    ),
    pytest.param(
        {"IndexName": "thirds", "Select": "ALL_ATTRIBUTES"},
        INVALID
        + "Select type ALL_ATTRIBUTES is not supported for global secondary index thirds because its projection "
        "type is not ALL",
        id="all attributes of an INCLUDE index",
    ),
    pytest.param(
        {"FilterExpression": ""}, "Invalid FilterExpression: The expression can not be empty;", id="empty filter"
    ),
    pytest.param(
        {"ExpressionAttributeValues": values(v=1)},
        "ExpressionAttributeValues can only be specified when using expressions",
        id="values without an expression",
    ),
    pytest.param(
        {"ExpressionAttributeNames": {"#n": "n"}},
        "ExpressionAttributeNames can only be specified when using expressions",
        id="names without an expression",
    ),
    pytest.param(
        {"ProjectionExpression": "n", "AttributesToGet": ["n"]},
        "Can not use both expression and non-expression parameters in the same request: Non-expression parameters: "
        "{AttributesToGet} Expression parameters: {ProjectionExpression}",
        id="ProjectionExpression and AttributesToGet",
    ),
    pytest.param(
        {"ExclusiveStartKey": item(pk="a", n=1)},
        STARTING_KEY,
        id="start key with an extra attribute",
    ),
    pytest.param(
        {"ExclusiveStartKey": item(pk=1)},
        f"{STARTING_KEY}: The provided key element does not match the schema",
        id="start key of the wrong type",
    ),
]


@pytest.mark.parametrize(("request_members", "message"), REFUSALS)
def test_invalid_scan_is_refused(client: Any, table: str, request_members: dict[str, Any], message: str) -> None:
    assert refusal(client.scan, TableName=table, **request_members) == (VALIDATION, message)


def test_a_start_key_of_another_segment_is_refused(client: Any, table: str) -> None:
    segment = next(
        number
        for number in range(4)
        if client.scan(TableName=table, Segment=number, TotalSegments=4, ConsistentRead=True)["Items"]
    )
    start = client.scan(TableName=table, Segment=segment, TotalSegments=4, Limit=1, ConsistentRead=True)
    other = (segment + 1) % 4
    assert refusal(
        client.scan, TableName=table, Segment=other, TotalSegments=4, ExclusiveStartKey=start["LastEvaluatedKey"]
    ) == (
        VALIDATION,
        f"{STARTING_KEY}: Invalid ExclusiveStartKey. Please use ExclusiveStartKey with correct Segment. "
        f"TotalSegments: 4 Segment: {other}",
    )


def test_scan_of_a_missing_table_fails(client: Any) -> None:
    assert refusal(client.scan, TableName="conformance-absent") == NOT_FOUND
