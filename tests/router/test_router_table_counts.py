"""The item counts and sizes in DescribeTable, counted with the node's real range reader."""

from typing import Any

import pytest

from dynamo.limits import PAGE_BYTES_MAX
from dynamo.values import canonical_item, item_size
from router import limits
from router.routing.pending import Failure
from wire import catalog_pb2, data_pb2

pytestmark = pytest.mark.unit


def item(number: int, **more: Any) -> dict[str, Any]:
    return {"pk": {"S": f"key-{number}"}, "sk": {"N": "1"}, "v": {"S": "x" * number}, **more}


def described(bench: Any) -> dict[str, Any]:
    return dict(bench.call("DescribeTable", {"TableName": "things"}).response["Table"])


def count_and_size(bench: Any) -> tuple[int, int]:
    table = described(bench)
    return table["ItemCount"], table["TableSizeBytes"]


def sizes(items: list[dict[str, Any]]) -> tuple[int, int]:
    return len(items), sum(item_size(canonical_item(row)) for row in items)


@pytest.fixture
def bench(store_bench: Any) -> Any:
    store_bench.add_table("things", "pk S sk N")
    return store_bench


def test_a_table_and_its_indexes_are_counted_over_all_partitions(store_bench: Any) -> None:
    index = store_bench.index
    store_bench.add_table(
        "things",
        "pk S sk N",
        index("local", catalog_pb2.INDEX_LOCAL, "pk S / l S", included=["l"]),
        index("global", catalog_pb2.INDEX_GLOBAL, "g S"),
        index("late", catalog_pb2.INDEX_GLOBAL, "g S", state=catalog_pb2.INDEX_CREATING),
    )
    items = [item(n, **({"g": {"S": "a"}, "l": {"S": "b"}} if n % 3 == 0 else {})) for n in range(40)]
    for row in items:
        store_bench.store("things", row)
    indexed = [row for row in items if "g" in row]
    projected = [{name: row[name] for name in ("pk", "sk", "l")} for row in indexed]
    table = described(store_bench)
    assert (table["ItemCount"], table["TableSizeBytes"]) == sizes(items)
    found = {
        entry["IndexName"]: (entry["ItemCount"], entry["IndexSizeBytes"])
        for entry in (*table["LocalSecondaryIndexes"], *table["GlobalSecondaryIndexes"])
    }
    assert found == {"local": sizes(projected), "global": sizes(indexed), "late": (0, 0)}
    # A count transfers no items, and any replica can serve it.
    assert all(served.range.count_only and served.kind == data_pb2.RANGE_EVENTUAL for served in store_bench.served)


def test_table_with_many_pages_is_counted_completely(bench: Any) -> None:
    items = [item(n, v={"S": "x" * 300_000}) for n in range(40)]
    for row in items:
        bench.store("things", row)
    assert sizes(items)[1] > 10 * PAGE_BYTES_MAX
    assert count_and_size(bench) == sizes(items)


def make_large(bench: Any) -> int:
    """Store just too many bytes for a small table, and return the number of items."""
    count = limits.SMALL_COUNT_BYTES_MAX // 400_000 + 1
    for number in range(count):
        bench.store("things", item(1000 + number, v={"S": "x" * 400_000}))
    return count


def test_count_of_a_small_table_includes_every_earlier_write_and_is_read_from_the_leaders(bench: Any) -> None:
    for number in range(3):
        call = bench.dispatch("DescribeTable", {"TableName": "things"})
        assert [pending.prefers_leader for pending in bench.submitted] == [True] * len(bench.partitions)
        bench.run()
        assert call.response["Table"]["ItemCount"] == number
        bench.store("things", item(number))


def test_requests_that_arrive_during_a_count_of_a_small_table_share_the_next_count(bench: Any) -> None:
    first = bench.dispatch("DescribeTable", {"TableName": "things"})
    bench.run(operations_max=len(bench.partitions) - 1)
    for number in range(30):
        bench.store("things", item(number))
    later = [bench.dispatch("DescribeTable", {"TableName": "things"}) for _ in range(5)]
    bench.run()
    assert first.response["Table"]["ItemCount"] < 30
    assert [call.response["Table"]["ItemCount"] for call in later] == [30] * 5
    assert len(bench.served) == 2 * len(bench.partitions)


def test_polling_a_small_table_waits_in_proportion_to_its_size_and_is_still_current(bench: Any) -> None:
    for number in range(10 * limits.SMALL_COUNT_ITEMS_PER_MS):
        bench.store("things", item(number, v={"S": ""}))
    count = count_and_size(bench)[0]
    bench.served.clear()
    first = bench.call("DescribeTable", {"TableName": "things"})
    bench.pass_ms(9)
    bench.store("things", item(count))
    second = bench.call("DescribeTable", {"TableName": "things"})
    assert bench.served == []
    bench.pass_ms(2)
    bench.run()
    assert [call.response["Table"]["ItemCount"] for call in (first, second)] == [count + 1] * 2


def test_request_that_waits_for_the_next_count_gets_the_last_one_in_time(bench: Any) -> None:
    bench.store("things", item(1))
    _, later = (bench.dispatch("DescribeTable", {"TableName": "things"}) for _ in range(2))
    bench.run(operations_max=len(bench.partitions))
    assert later.responses == []
    bench.pass_ms(limits.COUNT_WAIT_MS_MAX)
    bench.run()
    assert (len(later.responses), later.response["Table"]["ItemCount"]) == (1, 1)


@pytest.mark.parametrize("large_by", ["bytes", "items"])
def test_count_of_a_large_table_is_cached_until_the_refresh_interval_has_passed(bench: Any, large_by: str) -> None:
    count = make_large(bench) if large_by == "bytes" else limits.SMALL_COUNT_ITEMS_MAX + 1
    for number in range(count if large_by == "items" else 0):
        bench.store("things", item(1000 + number, v={"S": ""}))
    assert count_and_size(bench)[0] == count
    bench.store("things", item(2))
    bench.served.clear()
    bench.pass_ms(limits.COUNT_INTERVAL_MS_MIN - 1)
    assert count_and_size(bench)[0] == count
    assert bench.served == []
    bench.pass_ms(1)
    assert count_and_size(bench)[0] == count + 1


def test_describe_table_does_not_block_on_a_slow_item_count(bench: Any) -> None:
    count = make_large(bench)
    call = bench.dispatch("DescribeTable", {"TableName": "things"})
    bench.pass_ms(limits.COUNT_WAIT_MS_MAX - 1)
    assert call.responses == []
    bench.pass_ms(1)
    assert call.response["Table"]["ItemCount"] == 0
    # The count continues, and the next caller gets it. The pause after it is proportional to its duration.
    bench.run()
    bench.served.clear()
    bench.pass_ms(limits.COUNT_INTERVAL_MS_MIN)
    assert count_and_size(bench)[0] == count
    assert bench.served == []
    # The next count would take too long as well, so the last one is returned immediately.
    bench.store("things", item(10))
    bench.pass_ms(limits.COUNT_WAIT_MS_MAX * limits.COUNT_REST_FACTOR)
    again = bench.dispatch("DescribeTable", {"TableName": "things"})
    assert again.response["Table"]["ItemCount"] == count
    bench.run()
    assert count_and_size(bench)[0] == count + 1


def test_describe_table_returns_the_previous_item_count_when_no_replica_responds(bench: Any) -> None:
    bench.store("things", item(1))
    assert count_and_size(bench)[0] == 1
    bench.store("things", item(2))
    bench.failures = dict.fromkeys(bench.partitions, Failure.NOT_DONE)
    bench.pass_ms(limits.COUNT_INTERVAL_MS_MIN)
    call = bench.call("DescribeTable", {"TableName": "things"})
    for _ in range(limits.COUNT_FAILURES_MAX):
        bench.pass_ms(limits.RETRY_MS_MAX)
        bench.run()
    assert call.response["Table"]["ItemCount"] == 1
    # The count was abandoned, so nothing is read until the next DescribeTable.
    bench.served.clear()
    bench.failures = {}
    bench.pass_ms(limits.COUNT_INTERVAL_MS_MIN)
    bench.run()
    assert bench.served == []
    assert count_and_size(bench)[0] == 2


def test_describe_table_retries_a_failed_read_while_counting_items(bench: Any) -> None:
    for number in range(20):
        bench.store("things", item(number))
    bench.failures = {3: Failure.OVERLOADED}
    call = bench.call("DescribeTable", {"TableName": "things"})
    assert call.responses == []
    bench.failures = {}
    bench.pass_ms(limits.RETRY_MS_MAX)
    bench.run()
    assert call.response["Table"]["ItemCount"] == 20


def test_counting_a_large_table_does_not_delay_the_count_of_a_small_table(store_bench: Any) -> None:
    for name in ("large", "small"):
        store_bench.add_table(name, "pk S sk N")
    for number in range(60):
        store_bench.store("large", item(number, v={"S": "x" * 350_000}))
    store_bench.store("small", item(1))
    large, small = (store_bench.dispatch("DescribeTable", {"TableName": name}) for name in ("large", "small"))
    while not small.responses:
        store_bench.run(operations_max=1)
    assert small.response["Table"]["ItemCount"] == 1
    assert large.responses == []
    store_bench.run()
    assert large.response["Table"]["ItemCount"] == 60


def test_item_counting_limits_concurrent_reads_across_tables(store_bench: Any) -> None:
    names = [f"table-{number}" for number in range(10)]
    for number, name in enumerate(names):
        store_bench.add_table(name, "pk S sk N")
        for item_number in range(number):
            store_bench.store(name, item(item_number))
    calls = [store_bench.dispatch("DescribeTable", {"TableName": name}) for name in names]
    assert len(store_bench.submitted) <= limits.COUNT_PAGES_AT_ONCE_MAX
    store_bench.run()
    assert [call.response["Table"]["ItemCount"] for call in calls] == list(range(10))


def test_counting_items_is_rate_limited_for_a_table_with_many_indexes(store_bench: Any) -> None:
    # A page of each partition for the table and for each index: more than are read without a pause.
    indexes = [store_bench.index(f"by-{n}", catalog_pb2.INDEX_GLOBAL, "g S") for n in range(11)]
    assert (1 + len(indexes)) * len(store_bench.partitions) > limits.COUNT_PAGES_UNPACED_MAX
    store_bench.add_table("things", "pk S sk N", *indexes)
    for number in range(20):
        store_bench.store("things", item(number, g={"S": "a"}))
    call = store_bench.call("DescribeTable", {"TableName": "things"})
    assert call.responses == []
    for _ in range(10):
        store_bench.pass_ms(1)
        store_bench.run()
    described_indexes = call.response["Table"]["GlobalSecondaryIndexes"]
    assert [call.response["Table"]["ItemCount"], *[entry["ItemCount"] for entry in described_indexes]] == [20] * 12
