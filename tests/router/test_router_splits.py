"""A router whose map lacks a split gives the same responses, and counts the same capacity, as before the split."""

import random
from typing import Any

import pytest

from dynamo.limits import PAGE_BYTES_MAX
from node.storage import keyspace
from router.routing.pending import Failure
from wire import catalog_pb2, data_pb2

pytestmark = pytest.mark.unit

ITEMS = 120
FOUNDERS = range(1, 7)


def item(number: int, value: str = "old") -> dict[str, Any]:
    return {"pk": {"S": f"key-{number}"}, "g": {"S": f"group-{number % 40}"}, "v": {"S": value}}


@pytest.fixture
def bench(store_bench: Any) -> Any:
    store_bench.add_table("things", "pk S")
    store_bench.add_table("indexed", "pk S", store_bench.index("by-g", catalog_pb2.INDEX_GLOBAL, "g S"))
    for number in range(ITEMS):
        store_bench.store("things", item(number))
        store_bench.store("indexed", item(number))
    return store_bench


def split_at_a_row(bench: Any, partition: int, rng: random.Random) -> None:
    hashes = sorted({keyspace.without_table(key)[:16] for key in bench.partitions[partition].rows})
    if hashes[1:]:
        bench.split(partition, rng.choice(hashes[1:]))


def split_all_twice(bench: Any) -> None:
    """Each founder gets two children, and one of them a child of its own."""
    rng = random.Random(1)
    for _ in range(2):
        for partition in list(bench.partitions):
            split_at_a_row(bench, partition, rng)


def counted_units(bench: Any) -> float:
    return float(sum(usage.units for usage in bench.meter.drain()))


def pages(bench: Any, request: dict[str, Any], rng: random.Random | None = None) -> list[Any]:
    """With `rng`, partitions split between the pages and between the reads of one page."""
    found: list[Any] = []
    while not found or "LastEvaluatedKey" in found[-1]:
        start = {"ExclusiveStartKey": found[-1]["LastEvaluatedKey"]} if found else {}
        call = bench.dispatch("Scan", request | start)
        while bench.submitted:
            if rng is not None and rng.random() < 0.3:
                split_at_a_row(bench, rng.choice(bench.submitted).partition, rng)
            bench.run(operations_max=1)
        found.append(call.response)
    return found


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize(
    "members",
    [{}, {"Limit": 7}, {"Limit": 70}, {"IndexName": "by-g", "Limit": 50}, {"Segment": 1, "TotalSegments": 2}],
    ids=["one page", "small pages", "reading ahead", "index", "segment"],
)
def test_scan_returns_the_same_pages_when_partitions_split_mid_scan(
    bench: Any, members: dict[str, Any], seed: int
) -> None:
    request = {"TableName": "indexed", "ReturnConsumedCapacity": "TOTAL", **members}
    expected = pages(bench, request), counted_units(bench)
    rng = random.Random(seed)
    split_at_a_row(bench, rng.choice(FOUNDERS[3:]), rng)
    assert (pages(bench, request, rng), counted_units(bench)) == expected
    assert bench.copy.partition_map.count > len(FOUNDERS)


def query(table: str, name: str, value: str, **more: Any) -> tuple[str, dict[str, Any]]:
    condition = {"KeyConditionExpression": f"{name} = :v", "ExpressionAttributeValues": {":v": {"S": value}}}
    return "Query", {"TableName": table, **condition, **more}


KEYS = [{"pk": item(number)["pk"]} for number in range(100)]
READS = {
    "Query": [query("things", "pk", f"key-{number}", ConsistentRead=True) for number in range(30)],
    "Query of an index": [query("indexed", "g", f"group-{number}", IndexName="by-g") for number in range(30)],
    "BatchGetItem": [("BatchGetItem", {"RequestItems": {"things": {"Keys": KEYS}}})],
    "PartiQL scan": [("ExecuteStatement", {"Statement": "SELECT * FROM things"})],
    "PartiQL query": [
        ("ExecuteStatement", {"Statement": """SELECT * FROM indexed."by-g" WHERE g IN ['group-1', 'group-2']"""})
    ],
}


@pytest.mark.parametrize("name", READS)
def test_read_returns_the_same_result_when_its_partition_splits_in_flight(bench: Any, name: str) -> None:
    expected = [bench.call(*read).response for read in READS[name]], counted_units(bench)
    calls = [bench.dispatch(*read) for read in READS[name]]
    split_all_twice(bench)
    bench.run()
    assert ([call.response for call in calls], counted_units(bench)) == expected
    assert bench.copy.partition_map.count > len(FOUNDERS)


def test_item_count_is_correct_when_partitions_split_during_counting(bench: Any) -> None:
    for number in range(0, ITEMS, 2):
        bench.store("indexed", item(number, "x" * (PAGE_BYTES_MAX // 4)))
    call = bench.dispatch("DescribeTable", {"TableName": "indexed"})
    bench.run(operations_max=8)
    split_all_twice(bench)
    bench.run()
    table = call.response["Table"]
    assert (table["ItemCount"], table["GlobalSecondaryIndexes"][0]["ItemCount"]) == (ITEMS, ITEMS)


WRITES = [{"PutRequest": {"Item": item(number, "new")}} for number in range(20)]
WRITES += [{"DeleteRequest": {"Key": key}} for key in KEYS[20:25]]


def test_batch_write_is_applied_and_charged_once_when_partitions_split_in_flight(bench: Any) -> None:
    call = bench.dispatch("BatchWriteItem", {"RequestItems": {"things": WRITES}})
    split_all_twice(bench)
    bench.run()
    assert call.response == {"UnprocessedItems": {}}
    assert counted_units(bench) == len(WRITES)
    shared = [operation.request_id for operation in bench.served if operation.kind == data_pb2.WRITE_ROWS]
    assert len(set(shared)) == len(shared) > len(FOUNDERS)
    found = [bench.call("GetItem", {"TableName": "things", "Key": key}).response.get("Item") for key in KEYS[:25]]
    assert found == [item(number, "new") for number in range(20)] + [None] * 5


def test_batch_write_returns_unprocessed_items_if_a_new_partition_is_unreachable(bench: Any) -> None:
    call = bench.dispatch("BatchWriteItem", {"RequestItems": {"things": WRITES}})
    shared = max(bench.submitted, key=lambda part: len(part.rows))
    last = max(shared.rows, key=lambda row: row.key)
    bench.failures[bench.split(shared.partition, last.key[:16])] = Failure.NOT_DONE
    bench.run()
    assert call.response == {"UnprocessedItems": {"things": [WRITES[last.position]]}}
