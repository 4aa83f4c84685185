"""GetItem, BatchGetItem, Query and Scan through the caches."""

import asyncio

import pytest
from dax_operations_bench import ITEM_TTL_S, QUERY_TTL_S, TABLE, item, key, on_bench, same_error
from refusals import refused
from table_builder import GlobalIndex
from vector_requests import vector_index

from dynamo.arns import table_arn
from dynamo.errors import service_unavailable
from topology.catalog.tables import SYSTEM_REGION
from topology.settings.regions import OtherRegion, RegionSettings

pytestmark = pytest.mark.unit

ELSEWHERE = OtherRegion(name="eu-west-1", routers=("127.0.0.1:1",))
TOTAL = {"ReturnConsumedCapacity": "TOTAL"}
QUERY = {"KeyConditionExpression": "pk = :p", "ExpressionAttributeValues": {":p": {"S": "a"}}}


def batch(*names, **members):
    return {TABLE: {"Keys": [key(name) for name in names], **members}}


@on_bench()
async def test_a_write_that_bypasses_the_cache_stays_unseen_until_the_ttl_ends(bench):
    await bench.http("PutItem", Item=item("a", 1))
    assert (await bench.get("a"), await bench.get("b")) == (item("a", 1), None)
    await bench.http("PutItem", Item=item("a", 2))
    await bench.http("PutItem", Item=item("b", 2))
    await asyncio.sleep(ITEM_TTL_S - 1)
    assert (await bench.cached("a"), await bench.cached("b")) == (item("a", 1), None)
    await asyncio.sleep(1)
    assert (await bench.get("a"), await bench.get("b")) == (item("a", 2), item("b", 2))


@on_bench()
async def test_consumed_capacity_is_reported_for_a_cache_miss_but_not_for_a_hit(bench):
    await bench.http("PutItem", Item=key() | {"v": {"S": "x" * 5000}})
    miss = await bench.dax("GetItem", Key=key(), **TOTAL)
    assert miss == await bench.http("GetItem", Key=key(), **TOTAL)
    assert [call.request["ConsistentRead"] for call in bench.tables.calls] == [True]
    assert await bench.dax("GetItem", Key=key(), **TOTAL) == {"Item": miss["Item"]}


@on_bench()
async def test_a_cache_miss_counts_a_vector_as_four_bytes_for_each_dimension(bench):
    await bench.recreate(VectorIndexes=[vector_index("near", Dimensions=1000)])
    await bench.http("PutItem", Item=key() | {"v": {"L": [{"N": "7" * 38}] * 1000}})
    assert (await bench.dax("GetItem", Key=key(), **TOTAL))["ConsumedCapacity"]["CapacityUnits"] == 0.5


@on_bench()
async def test_a_projected_read_caches_the_whole_item(bench):
    full_item = item() | {"m": {"M": {"l": {"L": [{"S": "x"}, {"B": "AAE="}]}}}}
    await bench.http("PutItem", Item=full_item)
    for text in ("m.l[1]", "pk, v", "absent"):
        request = {"Key": key(), "ProjectionExpression": text}
        assert await bench.dax("GetItem", **request) == await bench.http("GetItem", **request)
    assert await bench.cached() == full_item
    assert len(bench.tables.calls) == 1
    assert await bench.dax("GetItem", Key=key("none"), ProjectionExpression="v") == {}


@on_bench()
async def test_strong_and_transactional_reads_neither_use_nor_fill_the_caches(bench):
    await bench.dax("PutItem", Item=item("a", 1))
    await bench.http("PutItem", Item=item("a", 2))
    for name, expected in (("a", [item("a", 2)]), ("b", [])):
        single = await bench.dax("GetItem", Key=key(name), ConsistentRead=True)
        several = await bench.dax("BatchGetItem", RequestItems=batch(name, ConsistentRead=True))
        together = await bench.dax("TransactGetItems", TransactItems=[{"Get": {"TableName": TABLE, "Key": key(name)}}])
        assert [*single.values()] == several["Responses"][TABLE] == [*together["Responses"][0].values()] == expected
    assert (await bench.dax("Query", ConsistentRead=True, **QUERY))["Items"] == [item("a", 2)]
    assert await bench.cached("a") == item("a", 1)
    assert (len(bench.node.caches.items), len(bench.node.caches.queries)) == (1, 0)


@on_bench()
async def test_get_item_hits_the_cache_with_a_table_arn_and_differently_formatted_numbers(bench):
    await bench.create("numbers", "pk N, sk N")
    await bench.dax("PutItem", TableName="numbers", Item={"pk": {"N": "1.50"}, "sk": {"N": "1E1"}, "v": {"N": "01"}})
    request = {"TableName": table_arn("us-east-1", "numbers"), "Key": {"pk": {"N": "15E-1"}, "sk": {"N": "10.0"}}}
    assert await bench.dax("GetItem", **request) == await bench.http("GetItem", **request)
    assert [call.operation for call in bench.tables.calls] == ["PutItem"]


@on_bench()
async def test_invalid_read_gets_the_same_error_as_over_http_even_if_cached(bench):
    await bench.dax("PutItem", Item=item())
    await bench.dax("Query", **QUERY)
    arn = table_arn("us-east-1", TABLE)
    for operation, request in [
        ("GetItem", {"Key": item()}),
        ("GetItem", {"Key": key("")}),
        ("GetItem", {"Key": {"pk": {"N": "1"}}}),
        ("GetItem", {"Key": key(), "ProjectionExpression": "v, v"}),
        ("GetItem", {"Key": key(), "ProjectionExpression": "pk.x"}),
        ("GetItem", {"Key": key(), "ReturnConsumedCapacity": "ALL"}),
        ("GetItem", {"Key": key(), "TableName": "absent"}),
        ("GetItem", {"Key": key(), "TableName": "absent", "ProjectionExpression": "v, v"}),
        ("GetItem", {"Key": key(), "TableName": arn.replace("000000000000", "111111111111")}),
        ("GetItem", {"Key": key(), "TableName": table_arn(SYSTEM_REGION, "jobs")}),
        ("BatchGetItem", {"RequestItems": batch("a", "a")}),
        ("BatchGetItem", {"RequestItems": batch("a") | {arn: {"Keys": [key()]}}}),
        ("BatchGetItem", {"RequestItems": batch(*map(str, range(101)))}),
        ("BatchGetItem", {"RequestItems": {}}),
        ("Query", QUERY | {"ReturnConsumedCapacity": "ALL"}),
        ("Query", QUERY | {"IndexName": "absent"}),
        ("Scan", {"Segment": 1}),
    ]:
        await same_error(bench.dax(operation, **request), bench.http(operation, **request))


@on_bench(regions=RegionSettings(own="us-east-1", token="t" * 16, others=(ELSEWHERE,)))
async def test_read_addressed_to_an_internal_or_remote_region_is_refused(bench):
    request = {"TableName": "jobs", "Key": {"kind": {"S": "a"}, "id": {"S": "a"}}}
    for region, code in ((SYSTEM_REGION, "ValidationException"), ("eu-west-1", "InvalidSignatureException")):
        for is_strong in (False, True):
            with refused(code):
                await bench.dax("GetItem", region=region, ConsistentRead=is_strong, **request)
        with refused(code):
            await bench.tables.find("GetItem", "jobs", region)


@on_bench(item_ttl_ms=0, query_ttl_ms=60_000)
async def test_cached_results_of_a_deleted_table_are_not_served(bench):
    await bench.dax("PutItem", Item=item())
    assert (await bench.dax("Scan"))["Count"] == 1
    await bench.delete()
    with refused("ResourceNotFoundException"):
        await bench.get()
    with refused("ResourceNotFoundException"):
        await bench.dax("Scan")
    await bench.create()
    assert (await bench.get(), (await bench.dax("Scan"))["Count"]) == (None, 0)


@on_bench()
async def test_batch_get_fetches_only_uncached_keys_and_caches_each_result(bench):
    await bench.create("other")
    await bench.dax("PutItem", Item=item("a", 1))
    for table, name in ((TABLE, "a"), (TABLE, "b"), ("other", "a")):
        await bench.http("PutItem", TableName=table, Item=item(name, 2))
    requested = batch("a", "b", "c") | {"other": {"Keys": [key("a")], "ConsistentRead": True}}
    assert await bench.dax("BatchGetItem", RequestItems=requested, **TOTAL) == {
        "Responses": {TABLE: [item("a", 1), item("b", 2)], "other": [item("a", 2)]},
        "UnprocessedKeys": {},
        "ConsumedCapacity": [{"TableName": "other", "CapacityUnits": 1.0}, {"TableName": TABLE, "CapacityUnits": 1.0}],
    }
    assert (await bench.cached("b"), await bench.cached("c")) == (item("b", 2), None)
    hits = await bench.dax("BatchGetItem", RequestItems=batch("a", "b", "c", ProjectionExpression="v"), **TOTAL)
    assert hits == {"Responses": {TABLE: [{"v": {"N": "1"}}, {"v": {"N": "2"}}]}, "UnprocessedKeys": {}}


@pytest.mark.slow
@on_bench(item_ttl_ms=0)
async def test_batch_get_stops_at_16_mb_whether_or_not_the_items_are_cached(bench):
    names = [str(number) for number in range(43)]
    for name in names:
        await bench.http("PutItem", Item=key(name) | {"v": {"S": "x" * 400_000}})
    for _ in ("misses", "mostly hits", "hits"):
        response = await bench.dax("BatchGetItem", RequestItems=batch(*names, ProjectionExpression="pk"))
        assert response["Responses"] == {TABLE: [key(name) for name in names[:41]]}
        assert response["UnprocessedKeys"] == batch(*names[41:], ProjectionExpression="pk")
    assert len(bench.tables.calls) == 2


@pytest.mark.parametrize("is_known", [True, False], ids=["no majority", "strong read fails"])
@on_bench()
async def test_cache_miss_without_a_quorum_falls_back_to_an_uncached_eventual_read(bench, is_known):
    async def without_quorum(call, run):
        if "'ConsistentRead': True" in str(call.request):
            assert not is_known
            raise service_unavailable()
        return await run(call)

    await bench.http("PutItem", Item=item())
    await bench.replicated()
    bench.reaches_majority, bench.tables.instead = not is_known, without_quorum
    assert await bench.get() == item()
    assert (await bench.dax("BatchGetItem", RequestItems=batch("a", "b")))["Responses"] == {TABLE: [item()]}
    assert len(bench.node.caches.items) == 0


@on_bench()
async def test_slow_read_does_not_overwrite_the_value_cached_by_a_concurrent_write(bench):
    async def slow_read(call, run):
        bench.tables.instead = None
        response = await run(call)
        await bench.dax("PutItem", Item=item("a", 2))
        return response

    await bench.http("PutItem", Item=item("a", 1))
    bench.tables.instead = slow_read
    assert await bench.get() == item("a", 1)
    assert await bench.cached() == item("a", 2)


@on_bench(item_cache_bytes=8192, item_ttl_ms=0)
async def test_the_least_recently_used_item_is_evicted(bench):
    for name in ("used", "unused", *"abcdefghij"):
        await bench.dax("PutItem", Item=key(name) | {"v": {"S": "x" * 1000}})
        await bench.cached("used")
    await bench.cached("j")
    assert await bench.get("unused")
    assert bench.tables.calls[-1].operation == "GetItem"


@on_bench()
async def test_query_cache_ignores_writes_until_its_ttl_expires(bench):
    empty = {"Count": 0, "Items": [], "ScannedCount": 0}
    assert await bench.dax("Query", **QUERY, **TOTAL) == await bench.http("Query", **QUERY, **TOTAL)
    assert await bench.dax("Scan") == empty
    await bench.dax("PutItem", Item=item())
    await asyncio.sleep(QUERY_TTL_S - 1)
    assert await bench.dax("Query", **QUERY, **TOTAL) == await bench.dax("Query", ScanIndexForward=True, **QUERY)
    assert await bench.dax("Query", **QUERY) == await bench.dax("Scan", ConsistentRead=False) == empty
    for other in ({"Limit": 1}, {"ScanIndexForward": False}, {"Select": "COUNT"}):
        assert (await bench.dax("Query", **QUERY, **other))["Count"] == 1
    await asyncio.sleep(1)
    assert (await bench.dax("Query", **QUERY))["Items"] == (await bench.dax("Scan"))["Items"] == [item()]


@on_bench()
async def test_a_query_does_not_fill_the_item_cache(bench):
    await bench.http("PutItem", Item=item())
    await bench.dax("Query", **QUERY)
    assert (len(bench.node.caches.items), len(bench.node.caches.queries)) == (0, 1)


@on_bench(query_ttl_ms=0)
async def test_a_query_ttl_of_0_bypasses_the_query_cache(bench):
    await bench.dax("Scan")
    await bench.dax("Scan")
    assert (len(bench.tables.calls), bench.node.caches.queries.misses) == (2, 0)


@on_bench(query_ttl_ms=600_000)
async def test_results_of_a_dropped_index_are_not_served(bench):
    def index():
        return bench.core.copy.tables.find("us-east-1", TABLE).index("by-v")

    async def create(projection):
        await bench.http("UpdateTable", **GlobalIndex("by-v", "v N", projection).creation())
        await bench.until(lambda _: index() and index().state.name == "ACTIVE")

    await bench.http("PutItem", Item=item() | {"w": {"S": "x"}})
    await create("KEYS_ONLY")
    assert (await bench.dax("Scan", IndexName="by-v"))["Items"] == [item()]
    await bench.http("UpdateTable", GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "by-v"}}])
    await bench.until(lambda _: index() is None)
    await same_error(bench.dax("Scan", IndexName="by-v"), bench.http("Scan", IndexName="by-v"))
    await create("ALL")
    assert (await bench.dax("Scan", IndexName="by-v"))["Items"] == [item() | {"w": {"S": "x"}}]
