"""Writes through the item cache."""

import asyncio
import gc
from dataclasses import replace

import pytest
from dax_operations_bench import REGION, TABLE, item, key, on_bench, same_error
from refusals import refused
from table_builder import LocalIndex

from dax.operations.writes import BATCH_RETRY_PAUSES_S
from dynamo.errors import internal_server_error, item_collection_too_large, service_unavailable
from router.operations.batch import Batch
from services.capacity.history import read_minutes

pytestmark = pytest.mark.unit

ADD = {"UpdateExpression": "ADD v :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
ABSENT = {"ConditionExpression": "attribute_not_exists(pk)"}


def puts(*items):
    return {TABLE: [{"PutRequest": {"Item": entry}} for entry in items]}


def actions(**by_kind):
    return [{kind: {"TableName": TABLE, **action}} for kind, action in by_kind.items()]


@on_bench()
async def test_puts_and_deletes_leave_the_cached_item_identical_to_the_stored_item(bench):
    assert await bench.get() is None
    await bench.dax("PutItem", Item=key() | {"n": {"N": "1.50"}, "s": {"NS": ["10", "2.0"]}, "t": {"SS": ["b", "a"]}})
    stored = (await bench.http("GetItem", Key=key(), ConsistentRead=True))["Item"]
    assert await bench.cached() == stored
    assert await bench.dax("DeleteItem", Key=key(), ReturnValues="ALL_OLD") == {"Attributes": stored}
    assert await bench.cached() is None
    await bench.dax("PutItem", Item=key())
    assert await bench.cached() == key()
    assert [call.operation for call in bench.tables.calls] == ["GetItem", "PutItem", "DeleteItem", "PutItem"]
    # DynamoDB's metrics count the requests that the cache forwards, but not its hits.
    cluster = bench.core.cluster
    minutes = await read_minutes(cluster, cluster.copy.tables.find(REGION, TABLE), None, 0, cluster.clock.wall_ms() + 1)
    requests = [entry for minute in minutes for entry in minute.requests.items()]
    counted = [operation for (_, operation), samples in requests for _ in range(samples.number)]
    assert sorted(counted) == ["DeleteItem", "GetItem", "PutItem", "PutItem"]


@on_bench()
async def test_update_caches_the_whole_item_regardless_of_return_values(bench):
    for returned in ("NONE", "ALL_NEW", "ALL_OLD", "UPDATED_OLD", "UPDATED_NEW"):
        request = {"Key": key(), "ReturnValues": returned, "ReturnConsumedCapacity": "TOTAL", **ADD}
        await bench.http("PutItem", Item=item() | {"w": {"S": returned}})
        expected = await bench.http("UpdateItem", **request)
        await bench.http("PutItem", Item=item() | {"w": {"S": returned}})
        bench.tables.calls.clear()
        assert await bench.dax("UpdateItem", **request) == expected
        assert await bench.cached() == item("a", 2) | {"w": {"S": returned}}
        assert len(bench.tables.calls) == (1 if returned in ("NONE", "ALL_NEW") else 2)
    assert bench.node.caches.items.misses == 0
    await bench.dax("UpdateItem", Key=key("new"))
    assert await bench.cached("new") == (await bench.http("GetItem", Key=key("new"), ConsistentRead=True)).get("Item")


@on_bench()
async def test_refused_write_gets_the_same_error_as_over_http_and_is_not_cached(bench):
    await bench.dax("PutItem", Item=item("a", 1))
    await bench.http("PutItem", Item=item("a", 2))
    for operation, request in [
        ("PutItem", {"Item": item("a", 3), **ABSENT}),
        ("PutItem", {"Item": {"v": {"N": "1"}}}),
        ("PutItem", {"Item": key() | {"v": {"SS": []}}}),
        ("PutItem", {"Item": key() | {"v": {"S": "x" * 410_000}}}),
        ("PutItem", {"Item": item(), "ReturnValues": "ALL_NEW"}),
        ("DeleteItem", {"Key": key(), **ABSENT}),
        ("DeleteItem", {"Key": item()}),
        ("UpdateItem", {"Key": key(), **ADD, **ABSENT}),
        ("UpdateItem", {"Key": key(), "UpdateExpression": "REMOVE pk"}),
        ("UpdateItem", {"Key": key(), "UpdateExpression": "SET v = absent"}),
        ("BatchWriteItem", {"RequestItems": puts(item(), item())}),
        ("BatchWriteItem", {"RequestItems": puts(item(), {})}),
        ("BatchWriteItem", {"RequestItems": {}}),
        ("TransactWriteItems", {"TransactItems": actions(Put={"Item": item("a", 3), **ABSENT})}),
        ("TransactWriteItems", {"TransactItems": actions(Put={"Item": item()}, Delete={"Key": key()})}),
        ("TransactWriteItems", {"TransactItems": actions(Put={"Item": item()}, Delete={"Key": item("b")})}),
    ]:
        await same_error(bench.dax(operation, **request), bench.http(operation, **request))
        assert await bench.cached() == item("a", 1)


@pytest.mark.parametrize(
    ("operation", "request_", "error"),
    [
        ("PutItem", {"Item": item("a", 2)}, internal_server_error()),
        ("BatchWriteItem", {"RequestItems": puts(item("a", 2))}, item_collection_too_large()),
    ],
    ids=["unknown outcome", "batch that fails in part"],
)
@on_bench()
async def test_write_error_with_an_unknown_outcome_invalidates_the_cached_item(bench, operation, request_, error):
    async def fail_afterwards(call, run):
        bench.tables.instead = None
        await run(call)
        raise error

    await bench.dax("PutItem", Item=item("a", 1))
    bench.tables.instead = fail_afterwards
    with refused(error.code):
        await bench.dax(operation, **request_)
    assert await bench.get() == item("a", 2)


@pytest.mark.parametrize("is_slow", [False, True], ids=["fails", "hangs"])
@on_bench()
async def test_update_succeeds_even_if_rereading_the_item_for_the_cache_fails(bench, is_slow):
    async def fail_reads(call, run):
        if call.operation != "GetItem":
            return await run(call)
        if is_slow:
            await asyncio.Event().wait()
        raise service_unavailable()

    await bench.dax("PutItem", Item=item("a", 1))
    bench.tables.instead = fail_reads
    assert await bench.dax("UpdateItem", Key=key(), ReturnValues="ALL_OLD", **ADD) == {"Attributes": item("a", 1)}
    bench.tables.instead = None
    assert await bench.get() == item("a", 2)


@on_bench(attribute_lists_max=1)
async def test_update_succeeds_even_if_the_new_item_cannot_be_cached(bench):
    await bench.dax("PutItem", Item=item())
    assert await bench.dax("UpdateItem", Key=key(), UpdateExpression="SET w = v") == {}
    assert len(bench.node.caches.items) == 0
    assert await bench.dax("GetItem", Key=key(), ProjectionExpression="w") == {"Item": {"w": {"N": "1"}}}


@on_bench()
async def test_batch_write_applies_its_puts_and_deletes_to_the_cache(bench):
    await bench.dax("PutItem", Item=item("a"))
    requested = {TABLE: [{"DeleteRequest": {"Key": key("a")}}, {"PutRequest": {"Item": item("b")}}]}
    assert await bench.dax("BatchWriteItem", RequestItems=requested) == {"UnprocessedItems": {}}
    assert (await bench.cached("a"), await bench.cached("b")) == (None, item("b"))


async def _write_first_only(call, run):
    first, *rest = call.request["RequestItems"][TABLE]
    response = await run(replace(call, request=call.request | {"RequestItems": {TABLE: [first]}}))
    return response | {"UnprocessedItems": {TABLE: rest} if rest else {}}


@on_bench()
async def test_batch_write_retries_unprocessed_items_and_merges_capacity_and_metrics(bench):
    await bench.recreate("pk, sk", LocalIndex("by-v", "pk, v N"))

    def request(value):
        items = [item(name, value) | {"sk": {"S": f"{value}{sort}"}} for name, sort in ("ax", "ay", "bx")]
        return {
            "RequestItems": puts(*items),
            "ReturnConsumedCapacity": "INDEXES",
            "ReturnItemCollectionMetrics": "SIZE",
        }

    bench.tables.instead = _write_first_only
    assert await bench.dax("BatchWriteItem", **request(1)) == await bench.http("BatchWriteItem", **request(2))
    assert (await bench.http("Scan", ConsistentRead=True))["Count"] == 6


@on_bench()
async def test_items_that_stay_unprocessed_are_returned_and_are_not_cached(bench):
    items = [item(str(number), 2) for number in range(len(BATCH_RETRY_PAUSES_S) + 2)]
    last = items[-1]["pk"]["S"]
    await bench.dax("PutItem", Item=item(last, 1))
    bench.tables.instead = _write_first_only
    assert await bench.dax("BatchWriteItem", RequestItems=puts(*items)) == {"UnprocessedItems": puts(items[-1])}
    bench.tables.instead = None
    assert await bench.get(last) == item(last, 1)
    # The write arrives late.
    await bench.http("PutItem", Item=items[-1])
    assert await bench.get(last) == items[-1]


@on_bench()
async def test_partly_written_batch_returns_unprocessed_items_instead_of_an_error(bench):
    async def then_unavailable(call, run):
        if len(bench.tables.calls) > 1:
            raise service_unavailable()
        return await _write_first_only(call, run)

    bench.tables.instead = then_unavailable
    response = await bench.dax("BatchWriteItem", RequestItems=puts(item("a"), item("b")))
    assert response == {"UnprocessedItems": puts(item("b"))}


@on_bench()
async def test_partly_failed_batch_write_leaves_no_stale_item_in_the_cache(bench):
    async def write_then_fail(call, run):
        await run(call)
        raise service_unavailable()

    await bench.dax("PutItem", Item=item("a", 1))
    bench.tables.instead = write_then_fail
    with refused("ServiceUnavailable"):
        await bench.dax("BatchWriteItem", RequestItems=puts(item("a", 2)))
    bench.tables.instead = None
    assert await bench.get() == item("a", 2)


@on_bench()
async def test_transaction_updates_the_cache_only_for_written_items(bench):
    for name in "bcd":
        await bench.dax("PutItem", Item=item(name, 1))
    await bench.http("PutItem", Item=item("d", 2))
    check = {"Key": key("d"), "ConditionExpression": "attribute_exists(pk)"}
    written = actions(Put={"Item": item("a")}, Update={"Key": key("b"), **ADD}, Delete={"Key": key("c")})
    await bench.dax("TransactWriteItems", TransactItems=written + actions(ConditionCheck=check))
    await bench.dax("TransactWriteItems", TransactItems=actions(ConditionCheck=check))
    assert [await bench.cached(name) for name in "abcd"] == [item("a"), item("b", 2), None, item("d", 1)]


@on_bench()
async def test_idempotent_transaction_retry_does_not_overwrite_a_newer_cached_item(bench):
    request = {"TransactItems": actions(Put={"Item": item("a", 1)}), "ClientRequestToken": "once"}
    await bench.dax("TransactWriteItems", **request)
    await bench.dax("PutItem", Item=item("a", 2))
    await bench.dax("TransactWriteItems", **request)
    assert await bench.cached() == item("a", 2)


@pytest.mark.parametrize(
    ("operation", "request_"),
    [
        ("PutItem", {"Item": item()}),
        ("UpdateItem", {"Key": key(), **ADD}),
        ("BatchWriteItem", {"RequestItems": puts(item())}),
        ("TransactWriteItems", {"TransactItems": actions(Put={"Item": item()})}),
    ],
    ids=["put", "update", "batch", "transaction"],
)
@on_bench()
@pytest.mark.slow
async def test_write_invalidates_the_cache_even_if_the_table_is_recreated_during_the_write(bench, operation, request_):
    async def recreate_and_read():
        await bench.recreate()
        assert await bench.get() is None

    bench.tables.after_check = recreate_and_read
    await bench.dax(operation, **request_)
    assert await bench.get() == item()


@on_bench()
async def test_batch_request_is_freed_without_the_cyclic_garbage_collector(bench):
    def batches():
        return sum(isinstance(tracked, Batch) for tracked in gc.get_objects())

    gc.disable()
    try:
        before = batches()
        await bench.dax("BatchWriteItem", RequestItems=puts(item("a"), item("b")))
        await bench.dax("BatchGetItem", RequestItems={TABLE: {"Keys": [key("a"), key("c")]}})
        assert batches() == before
    finally:
        gc.enable()
