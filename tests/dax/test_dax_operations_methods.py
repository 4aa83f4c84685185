"""From a frame to its reply."""

from __future__ import annotations

import asyncio

import cbor2
import pytest
from dax_operations_bench import TABLE, item, key, on_bench, refusal

from access.callers import UNRESTRICTED
from dax.operations.methods import CanceledTransaction
from dax.protocol.methods import Method
from dax.protocol.reader import Frame
from dynamo.errors import service_unavailable

pytestmark = pytest.mark.unit

NAME = TABLE.encode()
UPDATE_EXPRESSION, RETURN_VALUES, ALL_NEW = 8, 7, 4


def encoded(*values):
    return b"".join(map(cbor2.dumps, values))


async def send(bench, method, *arguments):
    reply = await bench.methods.run(Frame(method, encoded(*arguments)), UNRESTRICTED, "us-east-1")
    assert reply[0] == 0x80
    return cbor2.loads(reply[1:])


def set_and_return(bench, name):
    """SET name = 1, with ALL_NEW."""
    update = encoded([1, [[19, [18, name], [17, 0]]], [1]])
    return send(bench, Method.UPDATE_ITEM, NAME, b"a", {UPDATE_EXPRESSION: update, RETURN_VALUES: ALL_NEW})


@on_bench()
async def test_a_client_defines_names_and_then_writes_and_reads(bench):
    assert await send(bench, Method.DEFINE_KEY_SCHEMA, NAME) == {"pk": "S"}
    list_id = await send(bench, Method.DEFINE_ATTRIBUTE_LIST_ID, ["v"])
    assert await send(bench, Method.DEFINE_ATTRIBUTE_LIST, list_id) == ["v"]
    assert await send(bench, Method.PUT_ITEM, NAME, b"a", encoded(list_id, 1), None) == {}
    assert await bench.http("GetItem", Key=key(), ConsistentRead=True) == {"Item": item()}
    assert await send(bench, Method.GET_ITEM, NAME, b"a", None) == {0: encoded(list_id, 1)}
    for _ in ("miss", "hit"):
        assert await send(bench, Method.SCAN, NAME, None) == {7: [[b"a", encoded(list_id, 1)]], 8: 1, 10: 1}
    assert [call.operation for call in bench.tables.calls] == ["PutItem", "Scan"]


@on_bench()
async def test_unknown_tables_and_lists_and_a_key_in_a_list_are_refused(bench):
    for name in ("absent", "a b", ""):
        expected = await refusal(bench.http("GetItem", TableName=name, Key=key()))
        assert await refusal(send(bench, Method.DEFINE_KEY_SCHEMA, name.encode())) == expected
        assert await refusal(send(bench, Method.GET_ITEM, name.encode(), b"a", None)) == expected
    for list_id in (7, await send(bench, Method.DEFINE_ATTRIBUTE_LIST_ID, ["pk"])):
        put = send(bench, Method.PUT_ITEM, NAME, b"a", encoded(list_id, "b"), None)
        assert (await refusal(put))[0] == "ValidationException"
    assert not bench.tables.calls


@on_bench()
async def test_a_write_continues_when_its_client_disconnects(bench):
    arrived, released, ended = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def held(call, run):
        arrived.set()
        await released.wait()
        response = await run(call)
        ended.set()
        return response

    bench.tables.instead = held
    client = asyncio.create_task(send(bench, Method.PUT_ITEM, NAME, b"a", encoded(1), None))
    await arrived.wait()
    client.cancel()
    await asyncio.wait([client])
    released.set()
    await ended.wait()
    assert await bench.cached() == key()


@on_bench(attribute_lists_max=1)
async def test_the_list_limit_refuses_a_write_before_it_happens_or_not_at_all(bench):
    for name in "vw":
        assert await set_and_return(bench, name)
    assert (await refusal(set_and_return(bench, "x")))[0] == "LimitExceededException"
    assert list((await bench.http("GetItem", Key=key(), ConsistentRead=True))["Item"]) == ["pk", "v", "w"]


@on_bench()
async def test_a_write_whose_response_cannot_be_encoded_does_not_claim_that_it_had_no_effect(bench):
    async def unavailable(*_arguments):
        raise service_unavailable()

    bench.store.add = unavailable
    code, message = await refusal(set_and_return(bench, "v"))
    assert (code, message.partition(",")[0]) == ("InternalServerError", "The write was applied")


@on_bench()
async def test_a_canceled_transaction_has_the_old_item_with_a_stored_list(bench):
    await bench.http("PutItem", Item=item())
    is_absent = encoded([1, [12, [18, "pk"]], []])
    with pytest.raises(CanceledTransaction) as raised:
        await send(bench, Method.TRANSACT_WRITE_ITEMS, [12], [NAME], [b"a"], [None], None, [2], [is_absent], [None], {})
    assert await bench.store.count() == 1
    assert cbor2.loads(raised.value.reasons)[2] == encoded(await bench.lists.id_of(("v",)), 1)


@on_bench()
async def test_a_page_of_a_recreated_table_is_encoded_with_its_own_keys(bench):
    async def recreate():
        await bench.recreate("id B")
        await bench.http("PutItem", Item={"id": {"B": "AAE="}})
        await bench.replicated()

    bench.tables.after_check = recreate
    assert (await send(bench, Method.SCAN, NAME, None))[7] == [[b"\0\1", encoded(1)]]
