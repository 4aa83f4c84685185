"""SearchVectors over partitions in memory, which the node's own reader serves."""

import math
import random
from collections.abc import Iterable
from typing import Any

import pytest
from vector_requests import numbers, vector_index

from dynamo.keys import KeyAttribute, KeySchema
from dynamo.records import encode_record
from dynamo.requests.vector_indexes import parse_vector_indexes
from dynamo.vectors import billed_size, encode_entry, packed_item_size
from node.storage import keyspace
from router.limits import CATALOG_READ_INTERVAL_MS_MAX, SEARCH_S_MAX
from router.operations.index_messages import index_message
from router.operations.search_limit import SearchLimit, SizeSamples
from router.routing.pending import Failure
from wire import catalog_pb2

pytestmark = pytest.mark.unit

INVALID = "Invalid SearchConditionExpression: "
SEARCH = {"TableName": "docs", "IndexName": "near", "SearchVector": numbers(0, 0), "TopK": 100}
RED = {"S": "red"}
# Three of these fill a page.
PADDING = {"S": "x" * 350_000}


def add_table(bench: Any, state: int = catalog_pb2.INDEX_ACTIVE, **members: Any) -> None:
    listed, types = (
        [vector_index("near", "EUCLIDEAN", **members)],
        {"tenant": "S", "color": "S", "shop": "N", "cost": "N"},
    )
    (parsed,) = parse_vector_indexes(listed, KeySchema(KeyAttribute("pk", "N")), types, "PAY_PER_REQUEST")
    index = index_message(parsed)
    index.state = state
    bench.add_table("docs", "pk N", index, bench.index("ordinary", catalog_pb2.INDEX_GLOBAL, "g S"))


def store(bench: Any, number: int, vector: tuple[object, ...] = (0, 0), **more: Any) -> None:
    bench.store("docs", {"pk": {"N": str(number)}, "v": {"L": numbers(*vector)}, **more})


def where(text: str, value: dict[str, str] = RED) -> dict[str, Any]:
    return {"SearchConditionExpression": text, "ExpressionAttributeValues": {":v": value}}


def scores_and_keys(call: Any) -> list[tuple[float, int]]:
    return [(result["Score"], int(result["Item"]["pk"]["N"])) for result in call.response["SearchResults"]]


@pytest.mark.parametrize("top_k", [1, 7, 100])
@pytest.mark.parametrize("hashed", ["", "tenant"])
def test_search_returns_the_same_results_when_partitions_split_mid_search(
    store_bench: Any, hashed: str, top_k: int
) -> None:
    bench, rng = store_bench, random.Random(top_k)
    add_table(bench, hashed=hashed, filters=["color"])
    vectors = [(rng.randrange(3), rng.randrange(3)) for _ in range(40)]
    for number, vector in enumerate(vectors):
        store(bench, number, vector, tenant=RED, padding=PADDING, **({"color": RED} if number % 4 else {}))
    table = bench.copy.tables.by_id[100]

    def rank(number: int) -> tuple[float, bytes]:
        item = {"pk": {"N": str(number)}, "tenant": RED}
        return math.hypot(*vectors[number]), table.indexes[0].entry_key(item, table.key_schema.item_key_of_item(item))

    request = SEARCH | where("color = :v AND :v = tenant" if hashed else "color = :v")
    call = bench.dispatch("SearchVectors", request | {"TopK": top_k, "ProjectionExpression": "pk"})
    while bench.submitted:
        partition = bench.submitted[0].partition
        hashes = sorted({keyspace.without_table(key)[:16] for key in bench.partitions[partition].rows})[1:]
        if hashes and len(bench.served) % 3 == 1:
            bench.split(partition, rng.choice(hashes))
        bench.run(operations_max=1)
    assert len(bench.partitions) > 6
    best = sorted((number for number in range(40) if number % 4), key=rank)[:top_k]
    assert scores_and_keys(call) == [(pytest.approx(rank(number)[0]), number) for number in best]


def test_numeric_partition_key_is_matched_without_float_rounding(store_bench: Any) -> None:
    add_table(store_bench, hashed="shop", filters=["cost"])
    exact, rounded = numbers(2**53, 2**53 + 1)
    store(store_bench, 1, shop=exact, cost=rounded)
    store(store_bench, 2, shop=rounded, cost=rounded)
    assert scores_and_keys(store_bench.call("SearchVectors", SEARCH | where("shop = :v AND cost = :v", exact))) == [
        (0.0, 1)
    ]


def test_a_search_fails_if_one_partition_does_not_respond(store_bench: Any) -> None:
    add_table(store_bench)
    store_bench.failures = {5: Failure.NOT_DONE}
    assert store_bench.call("SearchVectors", SEARCH).error.code == "ServiceUnavailable"


def test_a_search_is_abandoned_at_its_deadline(store_bench: Any) -> None:
    add_table(store_bench)
    call = store_bench.dispatch("SearchVectors", SEARCH)
    store_bench.pass_ms(SEARCH_S_MAX * 1000 + 1)
    store_bench.run()
    assert (call.error.code, len(store_bench.served)) == ("ServiceUnavailable", 1)


def test_a_search_starts_again_if_its_index_is_replaced(store_bench: Any) -> None:
    bench = store_bench
    add_table(bench)
    call = bench.dispatch("SearchVectors", SEARCH)
    for new_id in (150, 151):
        bench.run(operations_max=3)
        table = bench.catalog.tables[0]
        for rows in bench.partitions.values():
            rows.dropped_tables.add(table.indexes[0].index_id)
        table.indexes[0].index_id = table.revision = bench.catalog.version = new_id
        bench.copy.replace(bench.catalog)
        store(bench, new_id)
        bench.pass_ms(CATALOG_READ_INTERVAL_MS_MAX)
    bench.run()
    assert scores_and_keys(call) == [(0.0, 151)]


@pytest.mark.parametrize(("allowed", "more"), [(8, {}), (2, {"text": {"S": "x" * 4000}})], ids=["count", "bytes"])
def test_a_search_stops_reading_at_its_size_limit(store_bench: Any, allowed: int, more: dict[str, Any]) -> None:
    bench = type(store_bench)(search_limit=SearchLimit(8192))
    add_table(bench)
    for number in range(allowed):
        store(bench, number, **more)
    assert len(scores_and_keys(bench.call("SearchVectors", SEARCH))) == allowed
    store(bench, allowed, **more)
    code, message = bench.call("SearchVectors", SEARCH).error
    assert code == "ValidationException"
    assert "limit of 8192 bytes or 8 vectors" in message
    assert "vectors.search_bytes_max" in message
    for number in range(120):
        store(bench, number, **more)
    bench.served.clear()
    assert bench.call("SearchVectors", SEARCH).error == (code, message)
    assert len(bench.served) == 1


def sampled_bench(store_bench: Any, fractions: Iterable[float]) -> Any:
    """An index with a limit of 64 MiB, and an entry of 100 KB at each of these fractions of the ring."""
    bench = type(store_bench)(search_limit=SearchLimit(64 << 20))
    add_table(bench)
    index_id = bench.copy.tables.by_id[100].indexes[0].index_id
    value = encode_entry({"pk": {"N": "1"}, "padding": {"S": "x" * 99_982}}, "v", bytes(8))
    for fraction in fractions:
        key = int(2**128 * fraction).to_bytes(16) + b"k"
        bench.partitions[bench.locate(key[:16])].rows[keyspace.item_key(index_id, key)] = value
    return bench


def test_search_of_an_oversized_vector_index_is_refused_without_reading_all_of_it(store_bench: Any) -> None:
    bench = sampled_bench(store_bench, [number / 1500 for number in range(1500)])
    assert "exceeds Trizone's limit" in bench.call("SearchVectors", SEARCH).error.message
    assert sum(operation.range.HasField("search") for operation in bench.served) == 1
    assert len(bench.served) < 40


@pytest.mark.parametrize("segments", [1, 13, 34])
def test_uneven_key_distribution_does_not_trigger_the_search_size_limit(store_bench: Any, segments: int) -> None:
    """Like a partial copy by a parallel Scan, it is as dense as an oversized index at the start of each segment."""
    fractions = [number / 2000 for number in range(2000) if number / 2000 * segments % 1 < 0.3]
    bench = sampled_bench(store_bench, fractions)
    response = bench.call("SearchVectors", SEARCH | {"TopK": 1}).response
    assert len(response["SearchResults"]) == 1
    assert any(operation.range.count_only for operation in bench.served)


@pytest.mark.parametrize("filled", [1.0, 0.95, 0.5])
def test_size_estimate_does_not_reject_an_index_exactly_at_the_size_limit(filled: float) -> None:
    limit, rng = 512 << 20, random.Random(1)
    for _ in range(50):
        samples = SizeSamples(limit, rng, counts_entries=False)
        while not samples.is_done:
            start, end = (min(filled, int.from_bytes(key) / 2**128) for key in samples.draw_range())
            samples.add(1, int(limit * (end - start) / filled))
        assert not samples.is_exceeded


def test_search_refused_as_too_large_is_refused_again_for_a_short_time(store_bench: Any) -> None:
    bench, request = type(store_bench)(search_limit=SearchLimit(1024)), SEARCH | where("tenant = :v")
    add_table(bench, hashed="tenant")
    for number in range(2):
        store(bench, number, tenant=RED)
    first = bench.dispatch("SearchVectors", request)
    bench.pass_ms(100)
    bench.run()
    assert bench.dispatch("SearchVectors", request).error == first.error
    assert scores_and_keys(bench.call("SearchVectors", SEARCH | where("tenant = :v", {"S": "blue"}))) == []
    bench.clear()
    bench.pass_ms(1001)
    assert scores_and_keys(bench.call("SearchVectors", request)) == []


def test_vector_search_is_refused_if_large_items_push_the_response_over_16_mb(store_bench: Any) -> None:
    add_table(store_bench)
    for number in range(1, 50):
        store(store_bench, number, ("0.123456789", "-0.123456789"), padding=PADDING)
    size = 49 * (4 + 9 + 350_007)
    table = store_bench.call("DescribeTable", {"TableName": "docs"}).response["Table"]
    (index,) = table["VectorIndexes"]
    assert (table["TableSizeBytes"], index["IndexSizeBytes"], index["ItemCount"]) == (size, size, 49)
    assert "exceed the limit of 16 MB" in store_bench.call("SearchVectors", SEARCH).error.message


@pytest.mark.parametrize(
    ("members", "message"),
    [
        ({"TopK": 101}, "Provided TopK value '101' is out of valid range"),
        ({"TopK": 0}, "1 validation error detected: Value at 'TopK' failed"),
        ({"SearchVector": []}, "1 validation error detected: Value at 'SearchVector' failed"),
        ({"SearchVector": numbers(1)}, "Input search vector dimension 1 does not match vector index dimension 2"),
        ({"SearchVector": numbers(1, "3.5e38")}, "Search vector contains invalid values"),
        ({"SearchVector": numbers(1, "NaN")}, "Search vector contains invalid values"),
        ({"SearchVector": [{"L": numbers(1, 2)}]}, "Search vector contains invalid values"),
        ({"IndexName": "missing"}, "The table does not have the specified index: missing"),
        ({"IndexName": "ordinary"}, "The table does not have the specified index: ordinary"),
        ({"ProjectionExpression": "a, a"}, "Invalid ProjectionExpression: Two document paths overlap"),
        ({"ExpressionAttributeValues": {":v": RED}}, "ExpressionAttributeValues can only be specified when"),
        ({}, "SearchConditionExpression must be provided when SearchSchema has a HASH key"),
        (where("color = :v"), "SearchConditionExpression must have all HASH attributes"),
        (where("tenant = :v AND pk = :v"), "SearchConditionExpression must not contain any attributes that is not"),
        (where("tenant = :v", {"N": "1"}), "Type of 'tenant' attribute in SearchConditionExpression (N) does not"),
        (where("tenant = :v", {"S": ""}), "One or more parameter values are not valid. The AttributeValue for a key"),
        (where(""), INVALID + "The expression can not be empty"),
        (where("tenant = :w"), INVALID + "An expression attribute value used in expression is not defined"),
        (where("tenant = :v OR color = :v"), "SearchConditionExpression must use = on the HASH attribute"),
    ],
)
def test_an_invalid_search_is_refused(store_bench: Any, members: dict[str, Any], message: str) -> None:
    add_table(store_bench, hashed="tenant", filters=["color"])
    code, text = store_bench.call("SearchVectors", SEARCH | members).error
    assert (code, text[: len(message)]) == ("ValidationException", message)


@pytest.mark.parametrize(
    ("members", "code"),
    [
        ({"ProjectionExpression": None}, "SerializationException"),
        ({"TopK": None}, "SerializationException"),
        ({"SearchVector": [{"N": 1}]}, "SerializationException"),
        ({"SearchVector": {"L": numbers(1, 2)}}, "SerializationException"),
        ({"TableName": "missing"}, "ResourceNotFoundException"),
    ],
)
def test_search_with_a_wrong_json_type_or_a_missing_table_gets_the_matching_error(
    store_bench: Any, members: dict[str, Any], code: str
) -> None:
    add_table(store_bench)
    assert store_bench.call("SearchVectors", SEARCH | members).error.code == code


def test_a_backfilling_index_cannot_be_searched(store_bench: Any) -> None:
    add_table(store_bench, catalog_pb2.INDEX_BACKFILLING)
    assert store_bench.call("SearchVectors", SEARCH).error.message == "Cannot search backfilling vector index: near"


@pytest.mark.parametrize("state", [catalog_pb2.INDEX_ACTIVE, catalog_pb2.INDEX_BACKFILLING])
def test_query_scan_and_partiql_refuse_a_vector_index(store_bench: Any, state: int) -> None:
    add_table(store_bench, state, hashed="tenant")
    scan, text = {"TableName": "docs", "IndexName": "near"}, "operation not supported on this index type"
    query = scan | {"KeyConditionExpression": "tenant = :v", "ExpressionAttributeValues": {":v": RED}}
    statement = {"Statement": """SELECT * FROM "docs"."near" WHERE tenant = 'red'"""}
    assert store_bench.call("Query", query).error.message == f"Query {text}."
    store_bench.pass_ms(CATALOG_READ_INTERVAL_MS_MAX)
    assert store_bench.call("Scan", scan).error.message == f"Scan {text}."
    assert store_bench.call("ExecuteStatement", statement).error.message == f"Scan {text}"


@pytest.mark.parametrize(
    ("members", "size"),
    [({"TopK": 1, "ProjectionExpression": "pk"}, 1024), ({"TopK": 1}, 5000), ({"TopK": 10}, 50_000)],
)
def test_a_search_is_charged_for_what_it_returns(store_bench, members, size):
    add_table(store_bench)
    for number in range(20):
        store(store_bench, number, padding={"S": "x" * 5000})
    response = store_bench.call("SearchVectors", SEARCH | members | {"ReturnConsumedCapacity": "TOTAL"}).response
    assert response["ConsumedCapacity"] == {"VectorSearchRequestBytes": pytest.approx(size, rel=0.05)}


@pytest.mark.parametrize("number", ["7", "7" * 38])
def test_every_read_counts_four_bytes_for_each_dimension(store_bench, number):
    add_table(store_bench, Dimensions=4096)
    store(store_bench, 1, (number,) * 4096)
    table, key = {"TableName": "docs", "ConsistentRead": True}, {"pk": {"N": "1"}}

    def units(operation, request):
        consumed = store_bench.call(operation, request | {"ReturnConsumedCapacity": "TOTAL"}).response[
            "ConsumedCapacity"
        ]
        return (consumed[0] if isinstance(consumed, list) else consumed)["CapacityUnits"]

    assert units("GetItem", table | {"Key": key}) == 5
    assert units("BatchGetItem", {"RequestItems": {"docs": {"Keys": [key], "ConsistentRead": True}}}) == 5
    assert (
        units("Query", table | {"KeyConditionExpression": "pk = :k", "ExpressionAttributeValues": {":k": key["pk"]}})
        == 5
    )
    assert units("Scan", table) == 5


@pytest.mark.parametrize("number", ["7", "7" * 38])
def test_scan_page_ends_at_one_megabyte_of_stored_items_whatever_their_vectors_cost(store_bench, number):
    add_table(store_bench, Dimensions=1000)
    store_bench.add_table("plain", "pk N")
    for key in range(120):
        item = {"pk": {"N": str(key)}, "v": {"L": numbers(*[number] * 1000)}, "text": {"S": "x" * 10_000}}
        store_bench.store("docs", item)
        store_bench.store("plain", item)
    docs, plain = (store_bench.call("Scan", {"TableName": name, "Select": "COUNT"}) for name in ("docs", "plain"))
    assert docs.response["Count"] == plain.response["Count"] < 120


VECTOR = {"L": numbers(1, "7" * 38)}


@pytest.mark.parametrize(
    "item",
    [
        pytest.param({"a": RED, "v": VECTOR, "w": VECTOR, "z": VECTOR}, id="two vectors"),
        pytest.param({"m": {"M": {"v": VECTOR}}}, id="a nested list of the same name"),
        pytest.param({"m": {"M": {"v": VECTOR}}, "v": VECTOR}, id="a nested list before the vector"),
        pytest.param({"m": {"M": {"v": {"L": numbers(1)}}}, "v": VECTOR}, id="a shorter nested list before it"),
        pytest.param({'x"v': VECTOR, "v": VECTOR}, id="a name that ends alike"),
        pytest.param({"v": {"L": [*numbers(1, 2), {"S": "]}"}]}}, id="a string after the numbers"),
        pytest.param({"v": {"L": [{"L": numbers(1, 2)}]}}, id="a list in a list"),
        pytest.param({"v": {"L": [*numbers(1, 2), {"L": []}]}}, id="an empty list after the numbers"),
    ],
)
def test_billed_size_finds_only_the_real_vectors_in_a_record(item):
    dimensions = {"v": 2, "w": 2}
    assert billed_size(encode_record(item), dimensions) == packed_item_size(item, dimensions)
