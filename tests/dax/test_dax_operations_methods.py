"""Data and session methods, from the request frame to the encoded reply."""

import asyncio

import cbor2
import pytest
from dax_operations_bench import TABLE, item, key, on_bench, same_error
from refusals import refused

from access.callers import UNRESTRICTED
from dax.operations.methods import CanceledTransaction
from dax.protocol.methods import Method
from dax.protocol.reader import Frame
from dynamo.errors import service_unavailable
from testbed.harness.dax_raw import items

pytestmark = pytest.mark.unit

NAME = TABLE.encode()
UPDATE_EXPRESSION, RETURN_VALUES, ALL_NEW = 8, 7, 4


async def send(bench, method, *arguments):
    reply = await bench.methods.run(Frame(method, items(*arguments)), UNRESTRICTED, "us-east-1")
    assert reply[0] == 0x80
    return cbor2.loads(reply[1:])


def set_and_return(bench, name):
    """SET name = 1, with ALL_NEW."""
    update = items([1, [[19, [18, name], [17, 0]]], [1]])
    return send(bench, Method.UPDATE_ITEM, NAME, b"a", {UPDATE_EXPRESSION: update, RETURN_VALUES: ALL_NEW})


@on_bench()
async def test_put_get_and_scan_work_over_the_dax_binary_protocol(bench):
    assert await send(bench, Method.DEFINE_KEY_SCHEMA, NAME) == {"pk": "S"}
    list_id = await send(bench, Method.DEFINE_ATTRIBUTE_LIST_ID, ["v"])
    assert await send(bench, Method.DEFINE_ATTRIBUTE_LIST, list_id) == ["v"]
    assert await send(bench, Method.PUT_ITEM, NAME, b"a", items(list_id, 1), None) == {}
    assert await bench.http("GetItem", Key=key(), ConsistentRead=True) == {"Item": item()}
    assert await send(bench, Method.GET_ITEM, NAME, b"a", None) == {0: items(list_id, 1)}
    for _ in ("miss", "hit"):
        assert await send(bench, Method.SCAN, NAME, None) == {7: [[b"a", items(list_id, 1)]], 8: 1, 10: 1}
    assert [call.operation for call in bench.tables.calls] == ["PutItem", "Scan"]


@on_bench()
async def test_request_with_an_unknown_table_or_invalid_attribute_list_is_refused(bench):
    for name in ("absent", "a b", ""):
        await same_error(
            bench.http("GetItem", TableName=name, Key=key()),
            send(bench, Method.DEFINE_KEY_SCHEMA, name.encode()),
            send(bench, Method.GET_ITEM, name.encode(), b"a", None),
        )
    for list_id in (7, await send(bench, Method.DEFINE_ATTRIBUTE_LIST_ID, ["pk"])):
        with refused("ValidationException"):
            await send(bench, Method.PUT_ITEM, NAME, b"a", items(list_id, "b"), None)
    assert not bench.tables.calls


@on_bench()
async def test_write_completes_and_is_cached_after_its_client_disconnects(bench):
    arrived, released, ended = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def held(call, run):
        arrived.set()
        await released.wait()
        response = await run(call)
        ended.set()
        return response

    bench.tables.instead = held
    client = asyncio.create_task(send(bench, Method.PUT_ITEM, NAME, b"a", items(1), None))
    await arrived.wait()
    client.cancel()
    await asyncio.wait([client])
    released.set()
    await ended.wait()
    assert await bench.cached() == key()


@on_bench(attribute_lists_max=1)
async def test_write_over_the_limit_on_attribute_lists_changes_nothing(bench):
    for name in "vw":
        assert await set_and_return(bench, name)
    with refused("LimitExceededException"):
        await set_and_return(bench, "x")
    assert list((await bench.http("GetItem", Key=key(), ConsistentRead=True))["Item"]) == ["pk", "v", "w"]


@on_bench()
async def test_error_says_the_write_was_applied_when_its_response_cannot_be_encoded(bench):
    async def unavailable(*_arguments):
        raise service_unavailable()

    bench.store.add = unavailable
    with refused("InternalServerError") as error:
        await set_and_return(bench, "v")
    assert error.message.startswith("The write was applied,")


@on_bench()
async def test_cancelled_transaction_returns_the_old_item_in_the_dax_encoding(bench):
    await bench.http("PutItem", Item=item())
    is_absent = items([1, [12, [18, "pk"]], []])
    with pytest.raises(CanceledTransaction) as raised:
        await send(bench, Method.TRANSACT_WRITE_ITEMS, [12], [NAME], [b"a"], [None], None, [2], [is_absent], [None], {})
    assert await bench.store.count() == 1
    assert cbor2.loads(raised.value.reasons)[2] == items(await bench.lists.id_of(("v",)), 1)


@on_bench()
async def test_scan_uses_the_new_key_schema_when_the_table_is_recreated_mid_request(bench):
    async def recreate():
        await bench.recreate("id B")
        await bench.http("PutItem", Item={"id": {"B": "AAE="}})
        await bench.replicated()

    bench.tables.after_check = recreate
    assert (await send(bench, Method.SCAN, NAME, None))[7] == [[b"\0\1", items(1)]]
